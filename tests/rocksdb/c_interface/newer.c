// Writes in parts, reads into buffers, and the calls that take objects with options.

#include "program.h"

static const char *const keys[] = {"ab", "b", "c"};
static const size_t lens[] = {2, 1, 1};

static void on_pair(void *state, const char *key, size_t key_len, const char *value, size_t len) {
    show(key, key_len);
    show(value, len);
}

static void on_key(void *state, const char *key, size_t len) { show(key, len); }

static void write_parts(rocksdb_t *db, family_t *family) {
    rocksdb_writebatch_t *batch = rocksdb_writebatch_create();
    rocksdb_writebatch_delete_rangev(batch, 2, keys, lens, keys + 1, lens + 1);
    MUST(rocksdb_write(db, rocksdb_writeoptions_create(), batch, &error));
    rocksdb_writebatch_clear(batch);
    rocksdb_writebatch_putv(batch, 1, keys, lens, 3, keys, lens);
    rocksdb_writebatch_mergev_cf(batch, family, 1, keys + 1, lens + 1, 2, keys, lens);
    rocksdb_writebatch_deletev(batch, 3, keys, lens);
    MUST(rocksdb_write(db, rocksdb_writeoptions_create(), batch, &error));
    rocksdb_writebatch_put_log_data(batch, "note", 4);
    rocksdb_writebatch_iterate_ld(batch, NULL, on_pair, on_key, on_key);
    rocksdb_writebatch_wi_t *indexed = rocksdb_writebatch_wi_create(0, 1);
    rocksdb_writebatch_wi_putv_cf(indexed, family, 2, keys, lens, 0, NULL, NULL);
    rocksdb_writebatch_wi_iterate(indexed, NULL, on_pair, on_key);
    puts("");
}

static void read_all(rocksdb_t *db) {
    rocksdb_readoptions_t *reading = rocksdb_readoptions_create();
    for (int at = 0; at < 3; at++) {
        char buffer[4] = "", *value = NULL;
        size_t len = 0;
        unsigned char exists = 0, result = rocksdb_get_into_buffer(db, reading, keys[at], lens[at], buffer, 3, &len, &exists, &error);
        printf("buffer: %d %d %zu `%s`", result, exists, len, buffer);
        result = rocksdb_key_may_exist(db, reading, keys[at], lens[at], &value, &len, NULL, 0, &exists);
        printf(", may exist: %d %d %zu\n", result, exists, len);
    }
}

static void lock_all(void) {
    rocksdb_transactiondb_t *db;
    MUST(db = rocksdb_transactiondb_open(usual_options(), rocksdb_transactiondb_options_create(), "locked", &error));
    rocksdb_transaction_options_t *options = rocksdb_transaction_options_create();
    rocksdb_transaction_options_set_lock_timeout(options, 1);
    rocksdb_transaction_t *both[2];
    for (int first = 1; first >= 0; first--) {
        char *values[2], *errors[2];
        size_t value_lens[2];
        both[first] = rocksdb_transaction_begin(db, rocksdb_writeoptions_create(), options, NULL);
        rocksdb_transaction_multi_get_for_update(both[first], rocksdb_readoptions_create(), 2, keys + first, lens + first, values, value_lens, errors);
        for (int at = 0; at < 2; at++) {
            error = errors[at];
            show_copy(values[at], &value_lens[at]);
        }
    }
    puts("");
    rocksdb_transaction_destroy(both[0]);
    rocksdb_transaction_destroy(both[1]);
    rocksdb_transactiondb_close(db);
}

static void back_up(rocksdb_t *db) {
    rocksdb_backup_engine_t *backups;
    MUST(backups = rocksdb_backup_engine_open(usual_options(), "numbered", &error));
    rocksdb_create_backup_options_t *options = rocksdb_create_backup_options_create();
    rocksdb_create_backup_options_set_flush_before_backup(options, 1);
    for (int round = 0; round < 2; round++) {
        uint32_t id;
        MUST(rocksdb_backup_engine_create_new_backup_with_options(backups, db, options, &id, &error));
        rocksdb_column_family_metadata_options_t *choice = rocksdb_column_family_metadata_options_create();
        rocksdb_column_family_metadata_options_set_start_key(choice, &"bz"[round], 1);
        printf("backup %u, %zu tables\n", id, rocksdb_column_family_metadata_get_file_count(rocksdb_get_column_family_metadata_with_options(db, choice)));
    }
    rocksdb_backup_engine_close(backups);
}

void check_newer_calls(void) {
    rocksdb_t *db = open_store("newer", usual_options());
    family_t *family = rocksdb_get_default_column_family_handle(db);
    write_parts(db, family);
    read_all(db);
    back_up(db);
    MUST(rocksdb_verify_checksum(db, &error));
    MUST(rocksdb_set_db_options(db, 1, (const char *[]){"bytes_per_sync"}, (const char *[]){"1M"}, &error));
    rocksdb_column_family_handle_destroy(family);
    rocksdb_close(db);
    lock_all();
}
