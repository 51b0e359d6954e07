// Draws the options that decide which pairs a family keeps, and the shape of the pairs.

#include "program.h"

enum { STORES = 8, FLUSHES = 32, FLUSH_BYTES = 64 << 10, LONGEST = 4000, OVERWRITES = 50000 };

#define DRAW(...) (const char *[]){__VA_ARGS__}[dice(sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *))]

static unsigned char remove_all(void *state, int level, const char *key, size_t key_len, const char *value, size_t len,
                                char **new_value, size_t *new_len, unsigned char *is_changed) {
    return 1;
}

static const char *name(void *state) { return "all"; }

static void draw_options(char *text) {
    strcpy(text, "compaction_style=kCompactionStyleFIFO;compaction_options_fifo={");
    strcat(text, DRAW("max_table_files_size=200k", "max_table_files_size=500k"));
    strcat(text, DRAW("", "", ";allow_compaction=true"));
    strcat(text, DRAW("};", "};", ";max_data_files_size=800k};"));
    strcat(text, DRAW("", "compression=kNoCompression;", "compression=kSnappyCompression;", "compression=kZSTD;", "compression=kZlibCompression;",
                      "compression=kLZ4HCCompression;", "compression=kZSTD;compression_opts={max_dict_bytes=16384};"));
    strcat(text, DRAW("", "", "", "", "enable_blob_files=true;", "disable_auto_compactions=true;"));
    strcat(text, DRAW("", "", "", "blob_compression_type=kZSTD;", "compression_per_level=kNoCompression;"));
    strcat(text, DRAW("", "ttl=1000;"));
    strcat(text, DRAW("", "", "block_based_table_factory={filter_policy=bloomfilter:10};", "block_based_table_factory={block_size=64k};",
                      "block_based_table_factory={block_size=2M};"));
}

static void flush_and_wait(rocksdb_t *db) {
    rocksdb_wait_for_compact_options_t *waiting = rocksdb_wait_for_compact_options_create();
    rocksdb_wait_for_compact_options_set_flush(waiting, 1);
    MUST(rocksdb_wait_for_compact(db, waiting, &error));
    rocksdb_wait_for_compact_options_destroy(waiting);
}

// The values have so many different letters, and repeat with a period. So many neighbours have the same value.
static void fill(rocksdb_t *db, int len, int letters, int period, int neighbours) {
    rocksdb_writeoptions_t *writing = rocksdb_writeoptions_create();
    char key[17], value[LONGEST];
    // Each flush overwrites the keys of this many bytes.
    int hot = dice(2) * FLUSH_BYTES * 3 / 4;
    for (int flush = 0, number = 0; flush < FLUSHES; flush++) {
        for (int bytes = 0; bytes < FLUSH_BYTES; bytes += sizeof key + len) {
            for (int at = 0; at < len && number % neighbours == 0; at++) {
                value[at] = at < period ? dice(letters) : value[at - period];
            }
            MUST(rocksdb_put(db, writing, key, sprintf(key, "%016d", bytes < hot ? -bytes : number), value, len, &error));
            number++;
        }
        flush_and_wait(db);
    }
}

static int count(rocksdb_t *db) {
    int pairs = 0;
    rocksdb_iterator_t *all = rocksdb_create_iterator(db, rocksdb_readoptions_create());
    for (rocksdb_iter_seek_to_first(all); rocksdb_iter_valid(all); rocksdb_iter_next(all)) {
        pairs++;
    }
    MUST(rocksdb_iter_get_error(all, &error));
    rocksdb_iter_destroy(all);
    return pairs;
}

// Each engine flushes when it likes. Most puts overwrite a few keys, and only a flush drops the earlier values.
static void count_pairs_beside_overwrites(void) {
    char text[600], key[17], value[1000];
    strcpy(text, "compaction_style=kCompactionStyleFIFO;write_buffer_size=4M;block_based_table_factory={no_block_cache=true};");
    strcat(text, DRAW("compaction_options_fifo={max_table_files_size=1M};", "compaction_options_fifo={max_table_files_size=2M};"));
    strcat(text, DRAW("", "compression=kNoCompression;", "compression=kZSTD;"));
    strcat(text, DRAW("", "max_total_wal_size=4M;"));
    rocksdb_options_t *options = rocksdb_options_create();
    MUST(rocksdb_get_options_from_string(usual_options(), text, options, &error));
    rocksdb_t *db = open_store("overwritten", options);
    rocksdb_writeoptions_t *writing = rocksdb_writeoptions_create();
    int hot = 100 + dice(200);
    for (int number = 0; number < OVERWRITES; number++) {
        for (size_t at = 0; at < sizeof value; at++) {
            value[at] = dice(256);
        }
        int len = sprintf(key, "%016d", number % 100 == 0 ? number : -1 - (int)dice(hot));
        MUST(rocksdb_put(db, writing, key, len, value, sizeof value, &error));
    }
    flush_and_wait(db);
    printf("%d beside %d overwritten keys: %s\n", count(db), hot, text);
    rocksdb_close(db);
}

void count_kept_pairs(void) {
    count_pairs_beside_overwrites();
    for (char dir[] = "a"; dir[0] < 'a' + STORES; dir[0]++) {
        char text[600];
        draw_options(text);
        rocksdb_options_t *options = rocksdb_options_create();
        MUST(rocksdb_get_options_from_string(usual_options(), text, options, &error));
        if (dice(3) == 0 && !strstr(text, "allow_compaction")) {
            rocksdb_options_set_compaction_filter(options, rocksdb_compactionfilter_create(NULL, free, remove_all, name));
            strcat(text, " and a filter");
        }
        int len = (int[]){0, 8, 100, 1000, LONGEST}[dice(5)];
        int letters = (int[]){2, 16, 256}[dice(3)];
        int period = dice(2) ? len : len / 4;
        int neighbours = (int[]){1, 4, 16}[dice(3)];
        rocksdb_t *db = open_store(dir, options);
        fill(db, len, letters, period, neighbours);
        rocksdb_compact_range(db, NULL, 0, NULL, 0);
        rocksdb_close(db);
        db = open_store(dir, options);
        printf("%d values of %d bytes, %d letters, period %d, %d alike: %s\n", count(db), len, letters, period, neighbours, text);
        rocksdb_close(db);
    }
}
