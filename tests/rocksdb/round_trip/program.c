// A C program for RocksDB that knows nothing of Esker. `run` links it to either library.
//
//   program write DIR ROUND     changes the store, backs it up, writes ROUND.sst beside it, and ends without closing it
//   program ingest DIR FILE
//   program restore DIR ID      from the backups beside it
//   program purge DIR COUNT
//   program dump DIR            opens it for writing, and prints all pairs
//
// The store has a time to live, two families, and a merge operator of its own.
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static char *error;
#define TRY(call) do { call; if (error) { fprintf(stderr, "%s\n", error); exit(2); } } while (0)

static char *join(void *state, const char *key, size_t key_len, const char *value, size_t value_len, const char *const *operands,
                  const size_t *lens, int count, unsigned char *success, size_t *len) {
    char *all;
    FILE *out = open_memstream(&all, len);
    if (value) fwrite(value, 1, value_len, out);
    for (int i = 0; i < count; i++) fwrite(operands[i], 1, lens[i], out);
    fclose(out);
    *success = 1;
    return all;
}

static char *combine(void *state, const char *key, size_t key_len, const char *const *operands, const size_t *lens, int count,
                     unsigned char *success, size_t *len) {
    return join(state, key, key_len, NULL, 0, operands, lens, count, success, len);
}

static const char *name(void *state) { return "join"; }
static void nothing(void *state) {}

static void write_round(rocksdb_t *db, rocksdb_column_family_handle_t **families, int round) {
    rocksdb_writeoptions_t *options = rocksdb_writeoptions_create();
    for (int i = 0; i < 30000; i++) {
        char key[16], value[64];
        int key_len = sprintf(key, "key%05d", (i * 7919 + round) % 5003), value_len = sprintf(value, "<%d of round %d>", i, round);
        rocksdb_column_family_handle_t *family = families[i % 2];
        if (i % 11 == 0) TRY(rocksdb_delete_cf(db, options, family, key, key_len, &error));
        else if (i % 5 == 0) TRY(rocksdb_put_cf(db, options, family, key, key_len, value, value_len, &error));
        else TRY(rocksdb_merge_cf(db, options, family, key, key_len, value, value_len, &error));
        if (i % 12000 == 9999) TRY(rocksdb_flush_cf(db, rocksdb_flushoptions_create(), family, &error));
    }
    TRY(rocksdb_delete_range_cf(db, options, families[1], "key01", 5, "key011", 6, &error));
}

// An ingest does not add the time of the write, so the values bring their own.
static void write_table(rocksdb_options_t *options, const char *round) {
    char path[32];
    sprintf(path, "%s.sst", round);
    rocksdb_sstfilewriter_t *file = rocksdb_sstfilewriter_create(rocksdb_envoptions_create(), options);
    TRY(rocksdb_sstfilewriter_open(file, path, &error));
    TRY(rocksdb_sstfilewriter_delete(file, "key00001", 8, &error));
    TRY(rocksdb_sstfilewriter_merge(file, "key00002", 8, "operand\0\0\0\x7f", 11, &error));
    TRY(rocksdb_sstfilewriter_put(file, "key02000", 8, "value\0\0\0\x7f", 9, &error));
    TRY(rocksdb_sstfilewriter_delete_range(file, "key02", 5, "key021", 6, &error));
    TRY(rocksdb_sstfilewriter_finish(file, &error));
}

int main(int count, char **arguments) {
    const char *command = arguments[1], *dir = arguments[2], *last = arguments[count - 1];
    rocksdb_options_t *options = rocksdb_options_create();
    rocksdb_options_set_create_if_missing(options, !strcmp(command, "write"));
    rocksdb_options_set_create_missing_column_families(options, 1);
    rocksdb_options_set_merge_operator(options, rocksdb_mergeoperator_create(NULL, nothing, join, combine, NULL, name));
    rocksdb_backup_engine_t *backups;
    TRY(backups = rocksdb_backup_engine_open(options, "backups", &error));
    if (!strcmp(command, "restore")) {
        TRY(rocksdb_backup_engine_verify_backup(backups, atoi(last), &error));
        TRY(rocksdb_backup_engine_restore_db_from_backup(backups, dir, dir, rocksdb_restore_options_create(), atoi(last), &error));
        return 0;
    }
    if (!strcmp(command, "purge")) {
        TRY(rocksdb_backup_engine_purge_old_backups(backups, atoi(last), &error));
        return 0;
    }

    const char *names[] = {"default", "other"};
    const rocksdb_options_t *all[] = {options, options};
    rocksdb_column_family_handle_t *families[2];
    rocksdb_t *db;
    TRY(db = rocksdb_open_column_families_with_ttl(options, dir, 2, names, all, families, (int[]){86400, 0}, &error));
    if (!strcmp(command, "write")) {
        write_round(db, families, atoi(last));
        TRY(rocksdb_backup_engine_create_new_backup(backups, db, &error));
        write_table(options, last);
        _exit(0);
    }
    if (!strcmp(command, "ingest")) TRY(rocksdb_ingest_external_file(db, &last, 1, rocksdb_ingestexternalfileoptions_create(), &error));
    for (int i = 0; i < 2 && !strcmp(command, "dump"); i++) {
        rocksdb_iterator_t *iter = rocksdb_create_iterator_cf(db, rocksdb_readoptions_create(), families[i]);
        for (rocksdb_iter_seek_to_first(iter); rocksdb_iter_valid(iter); rocksdb_iter_next(iter)) {
            size_t key_len, value_len;
            const char *key = rocksdb_iter_key(iter, &key_len), *value = rocksdb_iter_value(iter, &value_len);
            printf("%s %.*s %.*s\n", names[i], (int)key_len, key, (int)value_len, value);
        }
        TRY(rocksdb_iter_get_error(iter, &error));
        rocksdb_iter_destroy(iter);
    }
    rocksdb_column_family_handle_destroy(families[0]);
    rocksdb_column_family_handle_destroy(families[1]);
    rocksdb_close(db);
}
