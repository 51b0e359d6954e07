// A listener that reads its store, and prints what it is told.

#include "program.h"
#include <stdatomic.h>
#include <unistd.h>

static atomic_int flushes;

static void on_flush_begin(void *state, rocksdb_t *db, const rocksdb_flushjobinfo_t *job) {
    size_t len;
    const char *family = rocksdb_flushjobinfo_cf_name(job, &len);
    printf("a flush of %.*s begins\n", (int)len, family);
}

static void on_flush_end(void *state, rocksdb_t *db, const rocksdb_flushjobinfo_t *job) {
    size_t len;
    char *own_error = NULL;
    const rocksdb_table_properties_t *table = rocksdb_flushjobinfo_table_properties(job);
    printf("it has the numbers %d to %d, and %d entries; its file exists: %d", (int)rocksdb_flushjobinfo_smallest_seqno(job),
           (int)rocksdb_flushjobinfo_largest_seqno(job), (int)rocksdb_table_properties_num_entries(table),
           access(rocksdb_flushjobinfo_file_path(job, &len), R_OK) == 0);
    char *value = rocksdb_get(db, state, "a", 1, &len, &own_error);
    printf("; a=%.*s\n", (int)len, value);
    flushes++;
}

static void on_compaction(void *state, rocksdb_t *db, const rocksdb_compactionjobinfo_t *job) {
    // Both engines also move single tables, at different times.
    if (rocksdb_compactionjobinfo_input_files_count(job) > 1) {
        printf("a compaction for the reason %d has %d inputs, %d outputs and %d entries\n", rocksdb_compactionjobinfo_compaction_reason(job),
               (int)rocksdb_compactionjobinfo_input_files_count(job), (int)rocksdb_compactionjobinfo_output_files_count(job),
               (int)rocksdb_compactionjobinfo_output_records(job));
    }
}

static void on_ingest(void *state, rocksdb_t *db, const rocksdb_externalfileingestioninfo_t *ingest) {
    size_t len;
    const char *family = rocksdb_externalfileingestioninfo_cf_name(ingest, &len);
    printf("%.*s has ingested a file\n", (int)len, family);
}

static void ingest(rocksdb_t *db) {
    const char *path = "heard.sst";
    rocksdb_sstfilewriter_t *file = rocksdb_sstfilewriter_create(rocksdb_envoptions_create(), usual_options());
    MUST(rocksdb_sstfilewriter_open(file, path, &error));
    MUST(rocksdb_sstfilewriter_put(file, "b", 1, "", 0, &error));
    MUST(rocksdb_sstfilewriter_finish(file, &error));
    MUST(rocksdb_ingest_external_file(db, &path, 1, rocksdb_ingestexternalfileoptions_create(), &error));
}

static void on_part(void *state, const rocksdb_subcompactionjobinfo_t *job) {}
static void on_stall(void *state, const rocksdb_writestallinfo_t *stall) {}
static void on_seal(void *state, const rocksdb_memtableinfo_t *memtable) {}
static void destroy(void *state) { puts("the listener is destroyed"); }

void check_listeners(void) {
    rocksdb_options_t *options = usual_options();
    rocksdb_options_set_disable_auto_compactions(options, 1);
    rocksdb_options_add_eventlistener(options, rocksdb_eventlistener_create(rocksdb_readoptions_create(), destroy, on_flush_begin,
        on_flush_end, on_compaction, on_compaction, on_part, on_part, on_ingest, NULL, on_stall, on_seal));
    rocksdb_t *db = open_store("listened", options);
    rocksdb_options_destroy(options);
    rocksdb_writeoptions_t *writing = rocksdb_writeoptions_create();
    rocksdb_flushoptions_t *flushing = rocksdb_flushoptions_create();
    alarm(60);
    for (int round = 0; round < 2; round++) {
        MUST(rocksdb_put(db, writing, "a", 1, &"12"[round], 1, &error));
        MUST(rocksdb_put(db, writing, &"yz"[round], 1, "", 0, &error));
        rocksdb_flushoptions_set_wait(flushing, round);
        MUST(rocksdb_flush(db, flushing, &error));
        while (flushes == round) {
            usleep(1000);
        }
    }
    rocksdb_compact_range(db, NULL, 0, NULL, 0);
    ingest(db);
    rocksdb_close(db);
    alarm(0);
}
