// What Esker does not have fails with its name: at the call, or at the write if the call has no result.

#include "program.h"

#define REFUSED(words, call)                                                              \
    do {                                                                                  \
        call;                                                                             \
        expect(error && strstr(error, "Not implemented") && strstr(error, words), #call); \
        rocksdb_free(error);                                                              \
        error = NULL;                                                                     \
    } while (0)

static rocksdb_t *db;
static family_t *family;
static rocksdb_options_t *options;
static rocksdb_readoptions_t *reading;
static rocksdb_writeoptions_t *writing;

static void timestamps(void) {
    const char *key = "k", *name = "default";
    const family_t *families = family;
    const rocksdb_options_t *all = options;
    char *value, *time;
    size_t one = 1, len, time_len;
    family_t *opened;
    REFUSED("timestamps", rocksdb_get_with_ts(db, reading, key, 1, &len, &time, &time_len, &error));
    REFUSED("timestamps", rocksdb_get_cf_with_ts(db, reading, family, key, 1, &len, &time, &time_len, &error));
    REFUSED("timestamps", rocksdb_multi_get_with_ts(db, reading, 1, &key, &one, &value, &len, &time, &time_len, &error));
    REFUSED("timestamps", rocksdb_multi_get_cf_with_ts(db, reading, &families, 1, &key, &one, &value, &len, &time, &time_len, &error));
    REFUSED("timestamps", rocksdb_singledelete_with_ts(db, writing, key, 1, "t", 1, &error));
    REFUSED("timestamps", rocksdb_singledelete_cf_with_ts(db, writing, family, key, 1, "t", 1, &error));
    REFUSED("timestamps", rocksdb_open_and_trim_history(options, "other", 1, &name, &all, &opened, "t", 1, &error));
    rocksdb_writebatch_t *batch = rocksdb_writebatch_create();
    rocksdb_writebatch_singledelete_cf_with_ts(batch, family, key, 1, "t", 1);
    REFUSED("timestamps", rocksdb_write(db, writing, batch, &error));
    expect(rocksdb_iter_timestamp_slice(rocksdb_create_iterator(db, reading)).size == 0, "the timestamp of a key");

    rocksdb_optimistictransactiondb_t *other;
    MUST(other = rocksdb_optimistictransactiondb_open(options, "other", &error));
    void (*setters[])(rocksdb_transaction_t *, uint64_t) = {rocksdb_transaction_set_commit_timestamp,
                                                            rocksdb_transaction_set_read_timestamp_for_validation};
    for (int at = 0; at < 2; at++) {
        rocksdb_transaction_t *transaction = rocksdb_optimistictransaction_begin(other, writing, rocksdb_optimistictransaction_options_create(), NULL);
        setters[at](transaction, 1);
        REFUSED("timestamps", rocksdb_transaction_commit(transaction, &error));
    }
}

static void indexed_batches(void) {
    rocksdb_writebatch_wi_t *batch = rocksdb_writebatch_wi_create(0, 1);
    rocksdb_writebatch_wi_delete_range(batch, "a", 1, "z", 1);
    REFUSED("range deletes", rocksdb_write_writebatch_wi(db, writing, batch, &error));
    rocksdb_writebatch_wi_clear(batch);
    rocksdb_writebatch_wi_delete_range_cf(batch, family, "a", 1, "z", 1);
    REFUSED("range deletes", rocksdb_write_writebatch_wi(db, writing, batch, &error));
    rocksdb_writebatch_wi_clear(batch);
    rocksdb_writebatch_wi_put_log_data(batch, "note", 4);
    REFUSED("put_log_data", rocksdb_write_writebatch_wi(db, writing, batch, &error));
    batch = rocksdb_writebatch_wi_create_with_params(NULL, 0, 1, 100, 0);
    REFUSED("max_bytes", rocksdb_write_writebatch_wi(db, writing, batch, &error));
}

static void moves_of_families(void) {
    rocksdb_checkpoint_t *checkpoint;
    MUST(checkpoint = rocksdb_checkpoint_object_create(db, &error));
    REFUSED("export_column_family", rocksdb_checkpoint_export_column_family(checkpoint, family, "export", &error));
    rocksdb_import_column_family_options_t *how = rocksdb_import_column_family_options_create();
    rocksdb_import_column_family_options_set_move_files(how, 1);
    rocksdb_export_import_files_metadata_t *files = rocksdb_export_import_files_metadata_create();
    REFUSED("with_import", rocksdb_create_column_family_with_import(db, options, "new", how, files, &error));
    rocksdb_import_column_family_options_destroy(how);
}

static const char *name_of_filter(void *state) {
    return state;
}

// These say that Esker has no such thing, or have nothing to do.
static void insides(void) {
    rocksdb_memory_allocator_t *allocator;
    REFUSED("jemalloc", allocator = rocksdb_jemalloc_nodump_allocator_create(&error));
    rocksdb_lru_cache_options_set_memory_allocator(rocksdb_lru_cache_options_create(), allocator);
    rocksdb_hyper_clock_cache_options_set_memory_allocator(rocksdb_hyper_clock_cache_options_create(1, 0), allocator);
    rocksdb_memory_allocator_destroy(allocator);
    rocksdb_cache_t *cache = rocksdb_cache_create_lru(1 << 20);
    expect(rocksdb_cache_get_occupancy_count(cache) == (size_t)-1 && rocksdb_cache_get_table_address_count(cache) == 0, "counts of a cache");
    expect(rocksdb_write_buffer_manager_dummy_entries_in_cache_usage(rocksdb_write_buffer_manager_create(1 << 20, false)) == 0, "dummies");
    rocksdb_cache_disown_data(cache);
    rocksdb_compactionfilter_set_ignore_snapshots(rocksdb_compactionfilter_create("filter", NULL, NULL, name_of_filter), 1);
}

static void newer_calls(void) {
    REFUSED("rocksdb_start_trace", rocksdb_start_trace(db, NULL, NULL, rocksdb_trace_options_create(), "trace", &error));
    REFUSED("rocksdb_get_sorted_wal_files", expect(!rocksdb_get_sorted_wal_files(db, &error), "a list"));
    REFUSED("max_total_wal_size", rocksdb_set_db_options(db, 1, (const char *[]){"max_total_wal_size"}, (const char *[]){"1"}, &error));
    rocksdb_transactiondb_options_t *locks = rocksdb_transactiondb_options_create();
    rocksdb_transactiondb_options_set_write_policy(locks, rocksdb_txndb_write_policy_write_prepared);
    REFUSED("write_policy", rocksdb_transactiondb_open(options, locks, "prepared", &error));
    rocksdb_options_t *filtered = usual_options();
    rocksdb_options_set_wal_filter(filtered, rocksdb_walfilter_create(NULL, NULL, NULL, NULL, NULL));
    REFUSED("wal_filter", rocksdb_open(filtered, "filtered", &error));
}

void check_refusals(void) {
    options = usual_options();
    reading = rocksdb_readoptions_create();
    writing = rocksdb_writeoptions_create();
    db = open_store("store", options);
    family = rocksdb_get_default_column_family_handle(db);
    timestamps();
    newer_calls();
    indexed_batches();
    moves_of_families();
    insides();
    puts("all refusals name what is missing");
}
