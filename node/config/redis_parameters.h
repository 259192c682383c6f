/* redis_parameters.h - the directives of redis_directives.h as parameters of CONFIG GET and SET, on every node.
 *
 * This covers those that are neither options (config.h) nor replicated (node/engine/cluster_options.h). A parameter
 * that has an effect is reported as it is in force. One that only tunes Redis is reported as it was given, because
 * tools repeat CONFIG SET until they read that back. A list of @values holds what was given: names and values, each
 * with a zero byte. Names are case-insensitive, and '_' is as good as '-'. */
#ifndef KV_CONFIG_REDIS_PARAMETERS_H
#define KV_CONFIG_REDIS_PARAMETERS_H

#include "node/config/config.h"

/* An entry among the values that no client can name: "yes" while the data is temporary. */
#define REDIS_PARAMETERS_TEMPORARY "(temporary)"
#define REDIS_PARAMETERS_NAME_SIZE 64u

/* Returns the value that is stored under exactly @name, or NULL. */
const char *redis_parameters_recall(const struct buf *values, const char *name);
/* Stores the @value that is in force, even for a constant parameter. */
void redis_parameters_report(struct buf *values, const char *name, const char *value);
/* Stores the @value that a directive was given, if CONFIG GET is to repeat it. */
void redis_parameters_note(const struct config *config, struct buf *values, const char *name,
                           struct slice value);

/* Appends the names of all parameters to @names, each with a zero byte. */
void redis_parameters_list(const struct buf *values, struct buf *names);
bool redis_parameters_has(struct slice name);
/* True if redis_parameters_has() @name, and FlashKV accepts it without doing what it does in Redis. */
bool redis_parameters_is_ignored(const struct config *config, struct slice name);
bool redis_parameters_is_secret(struct slice name);
/* If @name is a directive that stands for an option, returns that option. Otherwise returns @name. If @value exceeds a
 * capacity, it is lowered, and then points into @room. */
struct slice redis_parameters_translate(struct slice name, struct slice *value, char room[24]);

/* True if the data is to be deleted when the server stops. Once redis_parameters_set() has ended that, the caller must
 * make the data permanent. */
bool redis_parameters_is_temporary(const struct buf *values);

/* The next three require redis_parameters_has(). */
void redis_parameters_get(const struct config *config, const struct buf *values, struct slice name,
                          struct buf *out);
/* Changes copies of the node's @config and @values. ERR_INVALID: @message has the reason, @values is
 * unchanged, and @config is void. */
enum err redis_parameters_set(struct config *config, struct buf *values, struct slice name,
                              struct slice value, char *message);
/* Then puts one such change in force in the node's @config, except for live options, which the caller takes. */
void redis_parameters_commit(struct config *config, const struct config *changed, struct slice name,
                             struct slice value);

#endif
