// Random writes to a batch with an index, and random reads of it and of the store below.

#include "program.h"

enum { KEYS = 40, FAMILIES = 3, KEY_LEN = 3 };

static rocksdb_t *db;
static rocksdb_options_t *options;
static rocksdb_readoptions_t *reading;
static rocksdb_writeoptions_t *writing;
static rocksdb_writebatch_wi_t *batch;
static family_t *families[FAMILIES];

// Of the current step. The first family is the default one, which the functions without `_cf` use.
static char key[KEY_LEN + 1], value[16];
static family_t *family;
static int is_plain;

#define WRITE(name, ...) \
    (is_plain ? rocksdb_writebatch_wi_##name(batch, __VA_ARGS__) : rocksdb_writebatch_wi_##name##_cf(batch, family, __VA_ARGS__))

static void write_one(void) {
    switch (dice(6)) {
    case 0:
        return WRITE(delete, key, KEY_LEN);
    case 1:
    case 2:
        return WRITE(merge, key, KEY_LEN, value, strlen(value));
    case 3:
        // A single delete needs a key that was put once.
        WRITE(put, value, strlen(value), key, KEY_LEN);
        return WRITE(singledelete, value, strlen(value));
    default:
        return WRITE(put, key, KEY_LEN, value, strlen(value));
    }
}

static void show_pinned(rocksdb_pinnableslice_t *pinned) {
    size_t len = 0;
    const char *bytes = pinned ? rocksdb_pinnableslice_value(pinned, &len) : NULL;
    show(bytes, len);
    rocksdb_pinnableslice_destroy(pinned);
}

static void get(void) {
    size_t len = 0;
    rocksdb_pinnable_handle_t *handle;
    if (is_plain) {
        show_copy(rocksdb_writebatch_wi_get_from_batch(batch, options, key, KEY_LEN, &len, &error), &len);
        show_copy(rocksdb_writebatch_wi_get_from_batch_and_db(batch, db, reading, key, KEY_LEN, &len, &error), &len);
        show_pinned(rocksdb_writebatch_wi_get_pinned_from_batch_and_db(batch, db, reading, key, KEY_LEN, &error));
        handle = rocksdb_get_pinned_v2(db, reading, key, KEY_LEN, &error);
    } else {
        show_copy(rocksdb_writebatch_wi_get_from_batch_cf(batch, options, family, key, KEY_LEN, &len, &error), &len);
        show_copy(rocksdb_writebatch_wi_get_from_batch_and_db_cf(batch, db, reading, family, key, KEY_LEN, &len, &error), &len);
        show_pinned(rocksdb_writebatch_wi_get_pinned_from_batch_and_db_cf(batch, db, reading, family, key, KEY_LEN, &error));
        handle = rocksdb_get_pinned_cf_v2(db, reading, family, key, KEY_LEN, &error);
    }
    const char *bytes = handle ? rocksdb_pinnable_handle_get_value(handle, &len) : NULL;
    show(bytes, len);
    rocksdb_pinnable_handle_destroy(handle);

    rocksdb_slice_t keys[] = {{key, KEY_LEN}, {"k00", KEY_LEN}};
    rocksdb_pinnableslice_t *values[2];
    char *errors[2];
    rocksdb_batched_multi_get_cf_slice(db, reading, family, 2, keys, values, errors, false);
    for (int at = 0; at < 2; at++) {
        error = errors[at];
        show_pinned(values[at]);
    }
}

// Moves an iterator at random, and destroys it.
static void walk(rocksdb_iterator_t *iter) {
    for (int step = 0; step < 12; step++) {
        switch (rocksdb_iter_valid(iter) ? dice(12) : dice(4)) {
        case 0:
            rocksdb_iter_seek_to_first(iter);
            break;
        case 1:
            rocksdb_iter_seek_to_last(iter);
            break;
        case 2:
            rocksdb_iter_seek(iter, key, KEY_LEN);
            break;
        case 3:
            rocksdb_iter_seek_for_prev(iter, key, KEY_LEN);
            break;
        default:
            (dice(3) ? rocksdb_iter_next : rocksdb_iter_prev)(iter);
        }
        if (rocksdb_iter_valid(iter)) {
            rocksdb_slice_t key = rocksdb_iter_key_slice(iter), value = rocksdb_iter_value_slice(iter);
            show(key.data, key.size);
            show(value.data, value.size);
        } else {
            rocksdb_iter_get_error(iter, &error);
            show(NULL, 0);
        }
    }
    rocksdb_iter_destroy(iter);
}

// The batch has the bounds of its base, or only one of them has any.
static void walk_with_batch(void) {
    char lower[KEY_LEN + 1], upper[KEY_LEN + 1];
    snprintf(lower, sizeof lower, "k%02u", dice(KEYS / 2));
    snprintf(upper, sizeof upper, "k%02u", KEYS / 2 + dice(KEYS / 2));
    rocksdb_readoptions_t *bounded = rocksdb_readoptions_create();
    rocksdb_readoptions_set_iterate_lower_bound(bounded, lower, KEY_LEN);
    rocksdb_readoptions_set_iterate_upper_bound(bounded, upper, KEY_LEN);
    rocksdb_iterator_t *base = rocksdb_create_iterator_cf(db, dice(2) ? bounded : reading, family);
    if (dice(2)) {
        walk(rocksdb_writebatch_wi_create_iterator_with_base_cf(batch, base, family));
    } else {
        walk(rocksdb_writebatch_wi_create_iterator_with_base_cf_readopts(batch, base, family, bounded));
    }
    rocksdb_readoptions_destroy(bounded);
}

static void commit(void) {
    rocksdb_iterator_t *iters[FAMILIES];
    MUST(rocksdb_create_iterators(db, reading, families, iters, FAMILIES, &error));
    MUST(rocksdb_write_writebatch_wi(db, writing, batch, &error));
    rocksdb_writebatch_wi_clear(batch);
    for (int at = 0; at < FAMILIES; at++) {
        walk(iters[at]);
    }
}

static void step(int number) {
    snprintf(key, sizeof key, "k%02u", dice(KEYS));
    snprintf(value, sizeof value, "v%d", number);
    unsigned which = dice(FAMILIES), action = dice(100);
    family = families[which];
    is_plain = which == 0 && dice(2);
    printf("%u %s %u:", action, key, which);
    if (action < 50) {
        write_one();
    } else if (action < 75) {
        get();
    } else if (action < 90) {
        walk_with_batch();
    } else if (action < 94) {
        rocksdb_writebatch_wi_set_save_point(batch);
    } else if (action < 97) {
        rocksdb_writebatch_wi_rollback_to_save_point(batch, &error);
        show_error();
    } else if (action < 99) {
        commit();
    } else {
        MUST(rocksdb_suggest_compact_range_cf(db, family, NULL, 0, NULL, 0, &error));
    }
    printf(" %d\n", rocksdb_writebatch_wi_count(batch));
}

// A batch without operands, above the default family and in a transaction.
static void plain_batch(void) {
    batch = rocksdb_writebatch_wi_create(0, 1);
    rocksdb_writebatch_wi_put(batch, "k05", KEY_LEN, "new", 3);
    rocksdb_writebatch_wi_delete(batch, "k06", KEY_LEN);
    walk(rocksdb_writebatch_wi_create_iterator_with_base(batch, rocksdb_create_iterator(db, reading)));
    walk(rocksdb_writebatch_wi_create_iterator_with_base_readopts(batch, rocksdb_create_iterator(db, reading), reading));

    rocksdb_transactiondb_options_t *locks = rocksdb_transactiondb_options_create();
    rocksdb_transaction_options_t *how = rocksdb_transaction_options_create();
    rocksdb_transactiondb_t *locking;
    MUST(locking = rocksdb_transactiondb_open(options, locks, "locking", &error));
    rocksdb_transaction_t *transaction = rocksdb_transaction_begin(locking, writing, how, NULL);
    MUST(rocksdb_transaction_rebuild_from_writebatch_wi(transaction, batch, &error));
    MUST(rocksdb_transaction_commit(transaction, &error));
    size_t len = 0;
    show_copy(rocksdb_transactiondb_get(locking, reading, "k05", KEY_LEN, &len, &error), &len);
    uint64_t deletes = 0;
    expect(!rocksdb_transactiondb_property_int(locking, "rocksdb.num-deletes-active-mem-table", &deletes), "a property");
    printf(" %d\n", (int)deletes);
    rocksdb_transaction_destroy(transaction);
    rocksdb_transactiondb_close(locking);
    rocksdb_transaction_options_destroy(how);
    rocksdb_transactiondb_options_destroy(locks);
    rocksdb_writebatch_wi_destroy(batch);
}

void check_batches(int steps) {
    options = usual_options();
    reading = rocksdb_readoptions_create();
    writing = rocksdb_writeoptions_create();
    db = open_store("batches", options);
    const char *names[] = {"second", "third"};
    size_t count;
    family_t **created;
    MUST(created = rocksdb_create_column_families(db, options, FAMILIES - 1, names, &count, &error));
    families[0] = rocksdb_get_default_column_family_handle(db);
    memcpy(&families[1], created, count * sizeof *created);
    rocksdb_create_column_families_destroy(created);

    batch = rocksdb_writebatch_wi_create(0, dice(2));
    for (int number = 0; number < steps; number++) {
        step(number);
    }
    rocksdb_writebatch_wi_destroy(batch);
    plain_batch();

    for (int at = 0; at < FAMILIES; at++) {
        rocksdb_column_family_handle_destroy(families[at]);
    }
    rocksdb_close(db);
    rocksdb_writeoptions_destroy(writing);
    rocksdb_readoptions_destroy(reading);
    rocksdb_options_destroy(options);
}
