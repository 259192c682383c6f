/* option_edits.h - lets an edit of a node's configuration replace an older CONFIG SET of a shared option.
 *
 * A node records its configured values in a file, so that a restart notices an edit as SIGHUP does. It lacks the
 * cluster's values until it has caught up, so the edit is *pending* until then, and removes each older value that it
 * meets. The file is updated only after that, so a crash repeats the edit instead of losing it.
 *
 * The file is framed by sealed.h. For each option it has the sized name, the sized value, and a u8 that is 1 if that is
 * the default. Older releases ignore it. */
#ifndef KV_SHARDING_GLOBAL_OPTION_EDITS_H
#define KV_SHARDING_GLOBAL_OPTION_EDITS_H

#include "node/engine/cluster_options.h"
#include "storage/base/err.h"

struct core;

void option_edits_read(const struct config *config, struct cluster_configured *configured);
/* Overwrites the options in @configured that the file @bytes has. ERR_CORRUPT and ERR_NEWER change nothing. */
enum err option_edits_decode(struct slice bytes, struct cluster_configured *configured);

/* Finds the edits since the last run. Without a readable file there are none. */
void option_edits_open(struct core *core);
/* Finds the edits that have turned @before into the present configuration. */
void option_edits_note(struct core *core, const struct cluster_configured *before);
/* True if the cluster's value in row @at contradicts a later edit. */
bool option_edits_is_outdated(const struct core *core, uint32_t at);
/* Ends the edit of row @at, if one is pending. */
void option_edits_finish(struct core *core, uint32_t at);
/* Call periodically, after the values in the log are loaded. */
void option_edits_tick(struct core *core);

#endif
