// What the parts of the program share.

#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef rocksdb_column_family_handle_t family_t;

// The error of the last call.
extern char *error;

#define MUST(call)                \
    do {                          \
        call;                     \
        expect(!error, #call);    \
    } while (0)

// A random number below `limit`.
unsigned dice(unsigned limit);

// Ends the program unless the condition holds.
void expect(int holds, const char *what);

// Prints the kind of the error if there is one, and frees it.
void show_error(void);

// Prints bytes, or that there are none, or the error.
void show(const char *bytes, size_t len);

// The same for the result of a call, which it frees.
void show_copy(char *bytes, const size_t *len);

// Options that create a store and its families, and append operands.
rocksdb_options_t *usual_options(void);

rocksdb_t *open_store(const char *dir, const rocksdb_options_t *options);

void check_pairs(void);
void check_batches(int steps);
void check_objects(void);
void check_newer_calls(void);
void check_listeners(void);
void count_kept_pairs(void);
void check_refusals(void);
