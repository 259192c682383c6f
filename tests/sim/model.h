/* model.h - what collections do, in plain arrays of numbers. It shares no code with the server.
 *
 * A model is of four keys of one type: two names in each of two databases. Names, values and scores are numbers, and a
 * reply is the numbers in it. There is no clock: an expiry is the number of a timer, and a command lets that fire. */
#ifndef KV_TESTS_SIM_MODEL_H
#define KV_TESTS_SIM_MODEL_H

#include "storage/base/bytes.h"
#include "storage/base/prng.h"
#include "storage/format/space.h"

/* Bits of the number of a key. */
#define MODEL_NAME_BIT 1u
#define MODEL_DATABASE_BIT 2u
#define MODEL_KEYS 4u

enum model_reply { MODEL_OK = -1000000, MODEL_NIL, MODEL_ERROR };
#define MODEL_TIMER_NEVER (-1) /* This timer never fires during a run. 0 means no timer. */

struct model {
    struct model_key {
        struct buf items; /* Of a list in its order, else by name. Empty: there is no such key. */
        int32_t timer;
    } keys[MODEL_KEYS];
    struct buf reply; /* int32_t */
};

struct model_call;

struct model_verb {
    /* The command. What stands for the arguments of a model_command:
     *   $k key   $o the other name   $d the other database   $D this one   $m time to live
     *   $n name   $v value   $s value as a score   $f from   $t to   $c count
     *   $i name as an id   $w who: one of two consumers
     *   count times:  $N name   $V name and value   $S score and name */
    const char *form;
    void (*run)(const struct model_call *call);
    uint32_t weight;
    bool is_read;
    /* If nonzero, the reply consists of rows of this many numbers, in any order. */
    uint32_t row_size;
};

struct model_command {
    const struct model_verb *verb;
    uint32_t key;
    int32_t name, value, count;
    int32_t name_count; /* Names wrap around here. */
    int32_t from, to;
    int32_t timer;
};

/* Nobody sends these: the timer of the command fires; all of them do; another client has sent FLUSHALL. */
extern const struct model_verb model_fire, model_fire_all, model_flushall;
extern const struct model_verb model_fire_for_key; /* Like model_fire, but for one key only. */
extern const struct model_verb model_flushdb, model_swapdb;
const struct model_verb *model_verb_any(enum key_type type, struct prng *prng);
const struct model_verb *model_verb_read_all(enum key_type type);
const struct model_verb *model_verb_add(enum key_type type);

/* Those of the @at-th of the count elements of a command. */
int32_t model_name(const struct model_command *command, int32_t at);
int32_t model_value(const struct model_command *command, int32_t at);

/* Returns the digest of the reply. */
uint64_t model_run(struct model *model, const struct model_command *command);
uint64_t model_digest(const struct model_verb *verb, struct slice numbers);
/* Equal states are equal bytes. Saving appends; no bytes are loaded as no keys. */
void model_save(const struct model *model, struct buf *out);
void model_load(struct model *model, struct slice saved);
void model_close(struct model *model);

#endif
