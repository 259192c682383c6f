/* key_samples.h - a sample of the commands that a replica has executed, each with its keys. kvctl derives placement
 * rules and the load of hash slots from it (client/kvctl/advice.h).
 *
 * Only calls that commandstats.h times are considered, so the others pay nothing. Each command of the command table has
 * its own sampling interval, so a busy cache does not displace the samples of a queue. When a command has too many
 * samples, a random half of them is dropped, and its interval and their weights double. Intervals halve over time.
 *
 * The keys of a sample include those of nested commands, and that of the next write if it ends a pipeline. */
#ifndef KV_METRICS_KEY_SAMPLES_H
#define KV_METRICS_KEY_SAMPLES_H

#include "storage/base/json.h"

#define KEY_SAMPLES_HALF_LIFE_MS 120000u /* Of the intervals. Readers let weights decay alike. */
#define KEY_SAMPLES_AGE_MAX_MS 1800000u
#define KEY_SAMPLES_SIZE_MAX (128u * 1024u) /* Of all samples of a replica. */
#define KEY_SAMPLES_KEYS_MAX 48u            /* Of a sample. */
#define KEY_SAMPLES_KEY_SIZE 160u           /* Longer keys are truncated. */

struct commandstats_call;
struct core;
struct eval;
struct key_samples;
struct session;
struct user;

/* Call for each nested command that has run. */
void key_samples_note_part(const struct eval *part);
/* Call when the timed @call is complete. It represents @weight calls of its command. */
void key_samples_offer(struct core *core, const struct session *session,
                       const struct commandstats_call *call, uint64_t weight);
void key_samples_tick(struct core *core);
/* Appends the reply to KV.OVERVIEW SAMPLES. A database is omitted unless @user may list all of its keys. */
void key_samples_put(const struct core *core, const struct user *user, enum json_form form,
                     struct buf *out);
void key_samples_destroy(struct key_samples *samples); /* NULL is allowed. */

#endif
