/* cluster_options.h - the parameters of CONFIG SET that apply to the whole cluster. One table lists them all.
 *
 * A *committed* option decides what the shards do with data, so it changes only through the log. maxmemory and its
 * policy are a budget (node/engine/memory/budget.h). A switch has a global key unless it has its default. The
 * dialect keeps its key even then, so that no node's configuration initializes it again.
 *
 *   RESERVED_PREFIX "option:" name    the value as text
 *
 * A *shared* option overrides the configuration of every node. Frameworks set these unasked, which must work without
 * a leader, inside MULTI and during an upgrade. Each is therefore a last-writer-wins register, which the nodes send to
 * each other and the leader of shard 0 stores (node/sharding/global/global_options.h):
 *
 *   RESERVED_PREFIX "config:" name    u64 version, then the value as text, or CLUSTER_OPTIONS_DEFAULT
 *
 * A version is the Unix time in milliseconds, and above the one that it replaces. Older releases ignore these keys, so
 * they do not raise the cluster version. */
#ifndef KV_ENGINE_CLUSTER_OPTIONS_H
#define KV_ENGINE_CLUSTER_OPTIONS_H

#include "node/engine/memory/budget.h"
#include "storage/base/bytes.h"
#include "storage/file_saver.h"

#define CLUSTER_OPTIONS_COUNT 14u
#define CLUSTER_OPTIONS_TEXT_SIZE 32u
#define CLUSTER_OPTIONS_DIALECT "search-default-dialect"
#define CLUSTER_OPTIONS_DIALECT_ALIAS "DEFAULT_DIALECT" /* Its name in FT.CONFIG. */
#define CLUSTER_OPTIONS_DEFAULT "default" /* Each node follows its own configuration. */

struct config;

enum cluster_option_kind {
    CLUSTER_OPTION_SHARED,
    CLUSTER_OPTION_MAXMEMORY,
    CLUSTER_OPTION_POLICY,
    CLUSTER_OPTION_SWITCH, /* Committed, with a key of its own. */
};

struct cluster_option {
    const char *name;
    enum cluster_option_kind kind;
    const char *node_option; /* The option in struct config that it overrides; NULL: none. */
    uint64_t unit;           /* Unless 0, it is a number, which times this gives that option. */
    const char *choices[2];  /* Unless NULL, its default and its only other value. */
    uint8_t level;           /* The cluster version that a change requires. */
};

struct cluster_value {
    uint64_t version; /* 0: never set. */
    char text[CLUSTER_OPTIONS_TEXT_SIZE];
};

/* The shared options as a node is configured. */
struct cluster_configured {
    struct cluster_value values[CLUSTER_OPTIONS_COUNT]; /* Without versions. */
    uint32_t
        defaults; /* The mask of those that have their default, which may follow memory-limit. */
};

/* See node/sharding/global/option_edits.h. */
struct cluster_edits {
    struct cluster_configured recorded; /* The configuration before the pending edits. */
    uint32_t pending; /* The mask of the edits that may yet meet an older value. */
    uint64_t versions[CLUSTER_OPTIONS_COUNT]; /* The time of each edit. */
    bool is_unsaved;                          /* The saver has yet to get `recorded`. */
    uint64_t save_ms;                         /* The next attempt after a failure. */
    struct file_saver saver;
};

/* The state of core 0. Arrays are indexed like the table, and a mask has a bit for each row. */
struct cluster_options {
    uint32_t unstored; /* The mask of the values that are newer than the applied log. */
    bool
        is_resetting; /* Commands wait until initial_budget and the configured dialect are applied. */
    bool is_seeding;  /* The configured dialect may have to be stored. */
    bool is_volatile; /* Shared options are neither stored nor loaded. */
    uint64_t batch;   /* The batch in which this leader last stored something. */
    uint64_t resend_ms;
    uint64_t catch_up_until_ms; /* A committed option may be changing, so INFO waits for the log. */
    struct budget initial_budget;
    struct cluster_value values[CLUSTER_OPTIONS_COUNT];
    struct cluster_configured configured;
    struct cluster_edits edits;
    struct buf originals; /* See node/sharding/global/option_overrides.h. */
    struct buf reported;  /* The values of node/config/redis_parameters.h. */
};

const struct cluster_option *cluster_options_row(uint32_t at);
/* Returns CLUSTER_OPTIONS_COUNT if there is no such option. */
uint32_t cluster_options_find(struct slice name);
/* Returns the index in option.choices, or -1. */
int cluster_options_choice(const struct cluster_option *option, struct slice value);
/* Appends the value of an option that overrides no node option, as a client of @database sees it. */
void cluster_options_get(const struct shard *shard, uint32_t database, uint32_t at,
                         struct buf *out);

bool cluster_options_is_hnsw_approximate(const struct shard *shard);
/* The option data-layout (node/engine/memory/conversion.h). Finalizing an upgrade from 0.4 sets it. */
bool cluster_options_is_layout_compact(const struct shard *shard);
void cluster_options_set_layout_compact(struct eval *eval);
/* The option search-default-dialect. */
uint8_t cluster_options_dialect(const struct shard *shard);
/* False if it has never been stored. */
bool cluster_options_has_dialect(const struct shard *shard);
/* Leader only. */
void cluster_options_store_dialect(struct shard *shard, uint64_t dialect);
bool cluster_options_is_client_scope_cluster(const struct cluster_options *options);

/* ---- committed options ---- */

struct cluster_committed {
    struct budget budget;
    uint32_t switches; /* The mask of those that differ from their default. */
};

bool cluster_options_is_committed(struct slice name);
/* As in Redis, k, m and g without a b are powers of 1000. */
bool cluster_options_parse_maxmemory(struct slice text, uint64_t *size);
struct cluster_committed cluster_options_applied(const struct shard *shard);
/* Changes one of @values. Returns false if @text is invalid. */
bool cluster_options_parse(uint32_t at, struct slice text, struct cluster_committed *values);
/* Returns the cluster version that storing @values requires, or 0 if they are the applied ones. */
uint8_t cluster_options_level(const struct shard *shard, const struct cluster_committed *values);
/* Leader only. */
void cluster_options_commit(struct eval *eval, const struct cluster_committed *values);

/* ---- shared options ---- */

/* Returns the node option of row @at, without a version. */
struct cluster_value cluster_options_read(const struct config *config, uint32_t at);
/* Sets that node option to the cluster's value, or else to the configured one. */
void cluster_options_override(const struct cluster_options *options, uint32_t at,
                              struct config *config);
bool cluster_options_is_set(const struct cluster_value *value);
bool cluster_options_is_newer(const struct cluster_value *value, const struct cluster_value *other);
/* Returns the applied value. */
struct cluster_value cluster_options_stored(const struct shard *shard, uint32_t at);
/* Leader only. */
void cluster_options_store(struct shard *shard, uint32_t at, const struct cluster_value *value);
/* Appends the sized name and the sized value of each option in @mask. */
void cluster_options_encode(const struct cluster_options *options, uint32_t mask, struct buf *out);
/* The same list can carry a parameter of node/config/redis_parameters.h, as a value without a version. */
void cluster_options_encode_parameter(struct slice name, struct slice value, struct buf *out);
/* Takes the next such parameter from @list. Returns false at the end. */
bool cluster_options_next_parameter(struct reader *list, struct slice *name, struct slice *value);
/* Adopts the values in @list that are newer, and returns their mask. Skips what is unknown or malformed. */
uint32_t cluster_options_merge(struct cluster_options *options, struct reader *list);

#endif
