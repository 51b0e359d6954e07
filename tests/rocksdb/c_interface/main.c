// Calls the functions that the crate rocksdb does not, in the current directory.
//
//   program SEED      prints results that must not depend on the engine
//   program kept:SEED prints how many pairs stay under random options; Esker may keep more
//   program refusals  checks that Esker refuses what it does not have

#include "program.h"

enum { STEPS = 20000 };

char *error;
static unsigned long long state;

unsigned dice(unsigned limit) {
    state = state * 6364136223846793005ULL + 1442695040888963407ULL;
    return (state >> 33) % limit;
}

void expect(int holds, const char *what) {
    if (!holds) {
        fprintf(stderr, "%s: %s\n", what, error ? error : "it is not as expected");
        exit(1);
    }
}

void show_error(void) {
    if (error) {
        printf(" !%.*s", (int)strcspn(error, ":"), error);
    }
    rocksdb_free(error);
    error = NULL;
}

void show(const char *bytes, size_t len) {
    if (!error) {
        printf(bytes ? " `%.*s`" : " none", (int)len, bytes);
    }
    show_error();
}

void show_copy(char *bytes, const size_t *len) {
    show(bytes, *len);
    rocksdb_free(bytes);
}

rocksdb_options_t *usual_options(void) {
    rocksdb_options_t *base = rocksdb_options_create(), *options = rocksdb_options_create();
    MUST(rocksdb_get_options_from_string(base, "create_if_missing=true; merge_operator=stringappend", options, &error));
    rocksdb_options_destroy(base);
    return options;
}

rocksdb_t *open_store(const char *dir, const rocksdb_options_t *options) {
    rocksdb_t *db;
    MUST(db = rocksdb_open(options, dir, &error));
    return db;
}

int main(int count, char **arguments) {
    expect(count == 2, "give a seed, or `refusals`");
    if (strcmp(arguments[1], "refusals") == 0) {
        check_refusals();
        return 0;
    }
    if (sscanf(arguments[1], "kept:%llu", &state) == 1) {
        count_kept_pairs();
        return 0;
    }
    state = strtoull(arguments[1], NULL, 10);
    check_pairs();
    check_batches(STEPS);
    check_objects();
    check_newer_calls();
    check_listeners();
    return 0;
}
