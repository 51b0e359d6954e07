// Caches, managers, lists of tables, backups and the like.

#include "program.h"

static void put_and_flush(rocksdb_t *db, const char *key) {
    rocksdb_writeoptions_t *writing = rocksdb_writeoptions_create();
    rocksdb_flushoptions_t *flushing = rocksdb_flushoptions_create();
    MUST(rocksdb_put(db, writing, "a", 1, "value", 5, &error));
    MUST(rocksdb_put(db, writing, key, strlen(key), "value", 5, &error));
    MUST(rocksdb_flush(db, flushing, &error));
    rocksdb_flushoptions_destroy(flushing);
    rocksdb_writeoptions_destroy(writing);
}

// Returns the bytes of the tables. Their levels and sizes differ between the engines.
static uint64_t show_tables(rocksdb_t *db) {
    rocksdb_column_family_metadata_t *family = rocksdb_get_column_family_metadata(db);
    uint64_t total = 0;
    printf("tables in %zu levels:", rocksdb_column_family_metadata_get_level_count(family));
    for (size_t number = 0; number < rocksdb_column_family_metadata_get_level_count(family); number++) {
        rocksdb_level_metadata_t *level = rocksdb_column_family_metadata_get_level_metadata(family, number);
        uint64_t bytes = 0;
        for (size_t at = 0; at < rocksdb_level_metadata_get_file_count(level); at++) {
            rocksdb_sst_file_metadata_t *file = rocksdb_level_metadata_get_sst_file_metadata(level, at);
            char path[4096], *dir = rocksdb_sst_file_metadata_get_directory(file), *name = rocksdb_sst_file_metadata_get_relative_filename(file);
            snprintf(path, sizeof path, "%s/%s", dir, name);
            FILE *opened = fopen(path, "r");
            expect(opened && !fclose(opened), path);
            size_t len;
            show_copy(rocksdb_sst_file_metadata_get_smallestkey(file, &len), &len);
            show_copy(rocksdb_sst_file_metadata_get_largestkey(file, &len), &len);
            bytes += rocksdb_sst_file_metadata_get_size(file);
            rocksdb_free(dir);
            rocksdb_free(name);
            rocksdb_sst_file_metadata_destroy(file);
        }
        expect(rocksdb_level_metadata_get_level(level) == (int)number && rocksdb_level_metadata_get_size(level) == bytes, "a level");
        total += bytes;
        rocksdb_level_metadata_destroy(level);
    }
    printf("\n");
    rocksdb_column_family_metadata_destroy(family);
    return total;
}

static void list_of_tables(void) {
    rocksdb_livefile_t *file = rocksdb_livefile_create();
    rocksdb_livefile_set_column_family_name(file, "family");
    rocksdb_livefile_set_directory(file, "dir");
    rocksdb_livefile_set_name(file, "/000001.sst");
    rocksdb_livefile_set_level(file, dice(7));
    rocksdb_livefile_set_size(file, dice(1000));
    rocksdb_livefile_set_num_entries(file, dice(1000));
    rocksdb_livefile_set_num_deletions(file, dice(1000));
    rocksdb_livefile_set_smallest_seqno(file, dice(1000));
    rocksdb_livefile_set_largest_seqno(file, dice(1000));
    rocksdb_livefile_set_smallest_key(file, "a", 1);
    rocksdb_livefile_set_largest_key(file, "zz", 2);
    rocksdb_livefile_destroy(rocksdb_livefile_create());
    rocksdb_livefiles_t *files = rocksdb_livefiles_create();
    rocksdb_livefiles_add(files, file);
    rocksdb_export_import_files_metadata_t *export = rocksdb_export_import_files_metadata_create();
    rocksdb_export_import_files_metadata_set_db_comparator_name(export, "order");
    rocksdb_export_import_files_metadata_set_files(export, files);

    files = rocksdb_export_import_files_metadata_get_files(export);
    char *order = (char *)rocksdb_export_import_files_metadata_get_db_comparator_name(export);
    size_t len = strlen(order);
    show_copy(order, &len);
    printf(" %s %s %s %d %zu", rocksdb_livefiles_column_family_name(files, 0), rocksdb_livefiles_directory(files, 0),
           rocksdb_livefiles_name(files, 0), rocksdb_livefiles_level(files, 0), rocksdb_livefiles_size(files, 0));
    printf(" %d %d %d %d\n", (int)rocksdb_livefiles_entries(files, 0), (int)rocksdb_livefiles_deletions(files, 0),
           (int)rocksdb_livefiles_smallest_seqno(files, 0), (int)rocksdb_livefiles_largest_seqno(files, 0));
    rocksdb_livefiles_destroy(files);
    rocksdb_export_import_files_metadata_destroy(export);
}

static rocksdb_cache_t *cache(void) {
    rocksdb_hyper_clock_cache_options_t *options = rocksdb_hyper_clock_cache_options_create(1, 0);
    rocksdb_hyper_clock_cache_options_set_capacity(options, (8 + dice(8)) << 20);
    rocksdb_hyper_clock_cache_options_set_estimated_entry_charge(options, 4096);
    rocksdb_hyper_clock_cache_options_set_num_shard_bits(options, 2);
    rocksdb_cache_t *cache = rocksdb_cache_create_hyper_clock_opts(options);
    rocksdb_hyper_clock_cache_options_destroy(options);
    printf("cache of %zu bytes\n", rocksdb_cache_get_capacity(cache));
    return cache;
}

// Options that change no result.
static void tune(rocksdb_options_t *options, rocksdb_cache_t *cache) {
    rocksdb_block_based_table_options_t *tables = rocksdb_block_based_options_create();
    rocksdb_block_based_options_set_block_cache(tables, cache);
    rocksdb_block_based_options_set_block_size_deviation(tables, 5);
    rocksdb_block_based_options_set_use_delta_encoding(tables, 0);
    rocksdb_options_set_block_based_table_factory(options, tables);
    rocksdb_block_based_options_destroy(tables);
    rocksdb_ratelimiter_t *rate = rocksdb_ratelimiter_create_with_mode(1 << 30, 100000, 10, 1, false);
    rocksdb_options_set_ratelimiter(options, rate);
    rocksdb_ratelimiter_destroy(rate);
    rocksdb_options_add_compact_on_deletion_collector_factory(options, 100, 50);
    rocksdb_options_add_compact_on_deletion_collector_factory_min_file_size(options, 100, 50, 0.5, 1000);
    rocksdb_options_set_bottommost_compression_options_max_dict_buffer_bytes(options, 1000, 0);
}

static void ingest(rocksdb_t *db, rocksdb_options_t *options) {
    rocksdb_envoptions_t *env = rocksdb_envoptions_create();
    const char *names[] = {"first.sst", "second.sst"};
    for (int at = 0; at < 2; at++) {
        rocksdb_sstfilewriter_t *writer = rocksdb_sstfilewriter_create_with_comparator(env, options, NULL);
        MUST(rocksdb_sstfilewriter_open(writer, names[at], &error));
        MUST(rocksdb_sstfilewriter_add(writer, "key", 3, names[at], strlen(names[at]), &error));
        MUST(rocksdb_sstfilewriter_finish(writer, &error));
        rocksdb_sstfilewriter_destroy(writer);
    }
    rocksdb_ingestexternalfileoptions_t *how = rocksdb_ingestexternalfileoptions_create();
    rocksdb_ingestexternalfileoptions_set_fail_if_not_bottommost_level(how, 0);
    MUST(rocksdb_ingest_external_file(db, names, 2, how, &error));
    rocksdb_readoptions_t *reading = rocksdb_readoptions_create();
    size_t len;
    show_copy(rocksdb_get(db, reading, "key", 3, &len, &error), &len);
    rocksdb_readoptions_destroy(reading);
    rocksdb_ingestexternalfileoptions_destroy(how);
    rocksdb_envoptions_destroy(env);
}

static void back_up(rocksdb_t *db, rocksdb_env_t *env) {
    rocksdb_backup_engine_options_t *options = rocksdb_backup_engine_options_create("elsewhere");
    rocksdb_backup_engine_options_set_backup_dir(options, "backups");
    rocksdb_backup_engine_options_set_env(options, env);
    for (int round = 0; round < 3; round++) {
        rocksdb_backup_engine_options_set_destroy_old_data(options, round == 2);
        rocksdb_backup_engine_t *backups;
        MUST(backups = rocksdb_backup_engine_open_opts(options, env, &error));
        MUST(rocksdb_backup_engine_create_new_backup(backups, db, &error));
        const rocksdb_backup_engine_info_t *info = rocksdb_backup_engine_get_backup_info(backups);
        printf(" %d backups", rocksdb_backup_engine_info_count(info));
        rocksdb_backup_engine_info_destroy(info);
        rocksdb_backup_engine_close(backups);
    }
    rocksdb_backup_engine_options_destroy(options);
}

static void reopen(rocksdb_env_t *env, rocksdb_cache_t *cache) {
    rocksdb_options_t *options, **of_families;
    char **names;
    size_t count;
    MUST(rocksdb_load_latest_options("objects", env, true, cache, &options, &count, &names, &of_families, &error));
    printf(" %zu family %s\n", count, names[0]);
    rocksdb_optimistictransactiondb_t *db;
    rocksdb_checkpoint_t *checkpoint;
    MUST(db = rocksdb_optimistictransactiondb_open(options, "objects", &error));
    MUST(checkpoint = rocksdb_optimistictransactiondb_checkpoint_object_create(db, &error));
    MUST(rocksdb_checkpoint_create(checkpoint, "checkpoint", 0, &error));
    rocksdb_checkpoint_object_destroy(checkpoint);
    rocksdb_optimistictransactiondb_close(db);
    rocksdb_load_latest_options_destroy(options, names, of_families, count);
}

void check_objects(void) {
    list_of_tables();
    rocksdb_env_t *env = rocksdb_create_default_env();
    rocksdb_options_t *options = usual_options();
    rocksdb_cache_t *blocks = cache();
    rocksdb_write_buffer_manager_t *buffers = rocksdb_write_buffer_manager_create_with_cache(64 << 20, blocks, false);
    rocksdb_sst_file_manager_t *files = rocksdb_sst_file_manager_create(env);
    rocksdb_sst_file_manager_set_compaction_buffer_size(files, 0);
    rocksdb_options_set_write_buffer_manager(options, buffers);
    rocksdb_options_set_sst_file_manager(options, files);
    tune(options, blocks);
    rocksdb_t *db = open_store("objects", options);

    put_and_flush(db, "m");
    put_and_flush(db, "n");
    rocksdb_disable_manual_compaction(db);
    rocksdb_compact_range(db, NULL, 0, NULL, 0);
    show_tables(db);
    rocksdb_enable_manual_compaction(db);
    rocksdb_compact_range(db, NULL, 0, NULL, 0);
    MUST(rocksdb_suggest_compact_range(db, "a", 1, "b", 1, &error));
    uint64_t bytes = show_tables(db);
    expect(rocksdb_sst_file_manager_get_total_size(files) == bytes, "the size of the tables");
    for (uint64_t limit = bytes; limit < bytes + 2; limit++) {
        rocksdb_sst_file_manager_set_max_allowed_space_usage(files, limit);
        printf("full: %d %d\n", rocksdb_sst_file_manager_is_max_allowed_space_reached(files),
               rocksdb_sst_file_manager_is_max_allowed_space_reached_including_compactions(files));
    }
    rocksdb_sst_file_manager_set_max_allowed_space_usage(files, 0);
    printf("%d %d", (int)rocksdb_sst_file_manager_get_total_trash_size(files), rocksdb_write_buffer_manager_cost_to_cache(buffers));
    size_t active = rocksdb_write_buffer_manager_mutable_memtable_memory_usage(buffers);
    expect(active <= rocksdb_write_buffer_manager_memory_usage(buffers), "the active memtables");
    ingest(db, options);
    back_up(db, env);

    // The store can be opened again before its handle is destroyed.
    rocksdb_wait_for_compact_options_t *waiting = rocksdb_wait_for_compact_options_create();
    rocksdb_wait_for_compact_options_set_close_db(waiting, 1);
    MUST(rocksdb_wait_for_compact(db, waiting, &error));
    reopen(env, blocks);
    rocksdb_close(db);
    rocksdb_wait_for_compact_options_destroy(waiting);
    rocksdb_sst_file_manager_destroy(files);
    rocksdb_write_buffer_manager_destroy(buffers);
    rocksdb_cache_destroy(blocks);
    rocksdb_options_destroy(options);
    rocksdb_env_destroy(env);
}
