/* mixed_form.h - turns the rows of mixed_forms.def into commands.
 *
 * The reference's clock stands still, and it gets each short TTL as a *timer*: a unique TTL of many minutes. A key's
 * TTL on the reference thus says which command has set it, wherever the key has been renamed or copied. Long TTLs never
 * run out. They are unique too, and so far apart that no clock fault changes their order. */
#ifndef KV_TESTS_SIM_MIXED_MIXED_FORM_H
#define KV_TESTS_SIM_MIXED_MIXED_FORM_H

#include "node/session/traits.h"
#include "storage/base/bytes.h"

/* A key's number is its database times MIXED_NAMES plus its name. A set of keys has a bit for each number. */
#define MIXED_NAMES 21u
#define MIXED_DATABASES 3u
#define MIXED_KEYS (MIXED_NAMES * MIXED_DATABASES)
#define MIXED_ALL_KEYS ((UINT64_C(1) << MIXED_KEYS) - 1)
#define MIXED_MEMBERS_MAX 200u
#define MIXED_ARGS_MAX 512u
#define MIXED_FORMS_MAX 400u
#define MIXED_PAYLOADS 6u
#define MIXED_TIMER_FIRST_S 1000
#define MIXED_LONG_TTL_S 100000 /* Long TTLs are multiples of this. */

struct mixed;

enum mixed_family {
    FAMILY_STRING,
    FAMILY_BITS,
    FAMILY_LOCK,
    FAMILY_LIST,
    FAMILY_HASH,
    FAMILY_SET,
    FAMILY_ZSET,
    FAMILY_LEX,
    FAMILY_GEO,
    FAMILY_STREAM,
    FAMILY_JSON,
    FAMILY_BLOOM,
    FAMILY_KEY, /* This and the following have no keys of their own. */
    FAMILY_SCAN,
    FAMILY_SEARCH,
    FAMILY_FLUSH,
    FAMILY_ACL,
    FAMILY_SERVER,
};

/* How a reply is compared with that of the reference. */
enum mixed_check {
    CHECK_EXACT,
    CHECK_FLUSH, /* Exactly. The command changes keys without looking at them. */
    CHECK_UPKEEP, /* Exactly. The command may write without a visible change and without being committed. */
    CHECK_UNORDERED,    /* The same elements in any order. */
    CHECK_PAIRS,        /* The same pairs in any order. */
    CHECK_SCAN_MEMBERS, /* Likewise, after a cursor. */
    CHECK_SCAN_PAIRS,
    CHECK_NO_INTEGERS, /* Integers are idle times or revisions, and may differ. */
    CHECK_TYPE, /* Only the type of the reply: it describes the encoding, or is a fencing token. */
    CHECK_GET_ANY, /* KV.GET: a string as for CHECK_NO_INTEGERS, and a collection as for CHECK_TYPE. */
    CHECK_RANDOM, /* As many members, each of which exists. */
    CHECK_POP,    /* Likewise, and the reference removes these members. */
    CHECK_NEW_ID, /* The reference must accept the id that the server chose. */
    CHECK_TTL,    /* What remains of the same TTL. */
    CHECK_TTL_MS,
    CHECK_DEADLINE,
    CHECK_DEADLINE_MS,
    CHECK_LISTING, /* Keys of the database. */
    CHECK_COUNT,   /* Their number. */
    CHECK_SEARCH,  /* What a scan of them finds (mixed_search.c). */
    CHECK_UNLOCK,  /* The usual unlock script: like DELIFEQ of its first key. */
    CHECK_XADDS,   /* The script $I: like its two XADDs. */
    CHECK_ORDER, /* The script $R: like its DEL and HSETs, after which it has found the fields in order. */
                 /* The reference does not execute the following. */
    CHECK_SUCCEEDS, /* The reply is no error. */
    CHECK_TIME,     /* Likewise. A script's time does not go back for a key. */
    CHECK_GRANT,    /* Likewise. It changes the permissions of the user `limited`. */
    CHECK_REVOKE,
    CHECK_ANY,      /* Any reply. */
    CHECK_DISRUPTS, /* Any reply. It transfers leadership, and only runs with faults have it. */
    CHECK_LAST,     /* Any reply. The connection is unfit for other commands afterwards. */
};

/* The errors that do not come from a command's own function. */
enum mixed_refusal {
    MIXED_EXECUTED, /* Any other reply. The reference must give it too. */
    MIXED_UNCERTAIN,
    MIXED_UNAVAILABLE,
    MIXED_OOM,
    MIXED_DENIED,
    MIXED_TOO_BIG,
    MIXED_NOT_FINALIZED,
    MIXED_UNKNOWN_COMMAND,
    MIXED_FOREIGN_ONCE,
};

/* One command. */
struct mixed_part {
    const struct command *command;
    enum mixed_check check;
    uint8_t database;
    bool may_block;
    enum mixed_refusal rejection; /* The error that it must get. */
    /* It gets that only when it runs, so the rest of its transaction is executed. */
    bool is_rejected_late;
    uint64_t keys;
    struct buf args; /* Each with its size. */
    uint32_t arg_count;
    uint32_t timer_arg; /* The argument that is a short TTL; 0: none. */
    uint32_t timer;
};

struct mixed_timer {
    uint32_t op;
    char unit;      /* The letter of its argument in a form. */
    uint64_t ms;    /* The TTL, or with the unit 'a' the deadline in simulated time. */
    bool is_logged; /* The deadline had not passed when the command was executed. */
};

/* Zero-initialized. */
struct mixed_generator {
    char names[MIXED_NAMES][24];
    char pattern[24];
    uint32_t weights[MIXED_FORMS_MAX];
    uint32_t weight_sum;
    uint32_t used_names;               /* A bit for each name of the seed's families. */
    uint32_t json_names, filter_names; /* Likewise for those that hold documents and filters. */
    struct buf payloads[MIXED_PAYLOADS];
    struct buf timers; /* struct mixed_timer */
    uint32_t long_count, value_count;
};

/* Chooses the names of the keys and the forms of this run. */
void mixed_form_start(struct mixed *mixed);
void mixed_form_close(struct mixed_generator *generator);

/* Fills @part, whose database is set, from a random form whose command @fits. */
void mixed_form_choose(struct mixed *mixed, struct mixed_part *part,
                       bool (*fits)(const struct command *command, enum mixed_check check,
                                    const void *context),
                       const void *context);
/* Likewise from @text, in which $k stands for the name of @key. */
void mixed_form_expand(struct mixed *mixed, struct mixed_part *part, const char *text,
                       uint32_t key);
/* Appends the name of an internal command to @part, with arguments. @part is empty, or the start of a KV.ONCE or of
 * a KV.TXN. */
void mixed_form_add_internal(struct mixed *mixed, struct mixed_part *part);
/* Returns true if the command of @part is one of @names, which spaces separate. */
bool mixed_form_is(const struct mixed_part *part, const char *names);
/* Sets @args, which borrow from @part, and returns their number. */
uint32_t mixed_form_args(const struct mixed_part *part, struct slice *args);

/* Returns the number of the key @name in @database, or MIXED_KEYS. */
uint32_t mixed_form_key(const struct mixed *mixed, uint32_t database, struct slice name);
static inline uint64_t mixed_form_database_keys(uint32_t database)
{
    return ((UINT64_C(1) << MIXED_NAMES) - 1) << database * MIXED_NAMES;
}
/* Appends the name of @member to @out. */
void mixed_form_member(const struct mixed *mixed, uint32_t member, struct buf *out);
uint32_t mixed_form_timer_count(const struct mixed *mixed);
struct mixed_timer *mixed_form_timer(const struct mixed *mixed, uint32_t timer);

#endif
