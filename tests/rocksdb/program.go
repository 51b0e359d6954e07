// Writes from several goroutines into the directory `store`, and reads all pairs before and after a reopening.
package main

// #cgo LDFLAGS: -lrocksdb
// #include <rocksdb/c.h>
import "C"

import (
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"unsafe"
)

const writers, pairs = 8, 20000

func must(err *C.char) {
	if err != nil {
		log.Fatal(C.GoString(err))
	}
}

func pair(number int) (string, string) {
	return fmt.Sprintf("%08d", number), strings.Repeat("v", number%100)
}

func start(text string) *C.char {
	return (*C.char)(unsafe.Pointer(unsafe.StringData(text)))
}

func open() *C.rocksdb_t {
	var err *C.char
	options := C.rocksdb_options_create()
	C.rocksdb_options_set_create_if_missing(options, 1)
	db := C.rocksdb_open(options, C.CString("store"), &err)
	must(err)
	return db
}

func write(db *C.rocksdb_t, first int, group *sync.WaitGroup) {
	defer group.Done()
	var err *C.char
	options := C.rocksdb_writeoptions_create()
	for number := first; number < pairs; number += writers {
		key, value := pair(number)
		C.rocksdb_put(db, options, start(key), C.size_t(len(key)), start(value), C.size_t(len(value)), &err)
		must(err)
	}
}

func checkAndClose(db *C.rocksdb_t) {
	iterator, count := C.rocksdb_create_iterator(db, C.rocksdb_readoptions_create()), 0
	for C.rocksdb_iter_seek_to_first(iterator); C.rocksdb_iter_valid(iterator) != 0; C.rocksdb_iter_next(iterator) {
		var keyLen, valueLen C.size_t
		foundKey, foundValue := C.rocksdb_iter_key(iterator, &keyLen), C.rocksdb_iter_value(iterator, &valueLen)
		key, value := pair(count)
		if C.GoStringN(foundKey, C.int(keyLen)) != key || C.GoStringN(foundValue, C.int(valueLen)) != value {
			log.Fatalf("pair %d is wrong", count)
		}
		// Go ends a program that holds a pointer into the first page when its stack grows.
		if address := uintptr(unsafe.Pointer(foundValue)); address > 0 && address < 4096 {
			log.Fatalf("the value of pair %d has the address %d", count, address)
		}
		count++
	}
	if count != pairs {
		log.Fatalf("%d of %d pairs are there", count, pairs)
	}
	C.rocksdb_iter_destroy(iterator)
	C.rocksdb_close(db)
}

func main() {
	db := open()
	var group sync.WaitGroup
	group.Add(writers)
	for first := 0; first < writers; first++ {
		go write(db, first, &group)
	}
	group.Wait()
	checkAndClose(db)
	checkAndClose(open())
	if text, _ := os.ReadFile("store/LOG"); !strings.Contains(string(text), "Esker") {
		log.Fatal("the library is not Esker's")
	}
	fmt.Println(pairs, "pairs are right, also after a reopening")
}
