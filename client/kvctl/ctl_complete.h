/* ctl_complete.h - command line completion from kvctl's tables, for its own shell and for bash and zsh (scripts in
 * deploy/completion/).
 *
 * Member names and keys are fetched from the cluster, with a short timeout. */
#ifndef KV_KVCTL_CTL_COMPLETE_H
#define KV_KVCTL_CTL_COMPLETE_H

#include "client/kvctl/ctl.h"

#define CTL_CANDIDATES_MAX 200u

struct ctl_candidates {
    char *texts[CTL_CANDIDATES_MAX]; /* the caller frees these */
    size_t count;
};

/* Adds the completions of @text. @name is the command and @second its next word; each is "" if not typed yet. */
void ctl_complete_word(struct ctl *ctl, struct ctl_candidates *candidates, const char *text,
                       const char *name, const char *second);

/* The `complete` command. Its words are a command line without "kvctl". Prints one completion per line. */
enum ctl_exit ctl_complete(struct ctl *ctl, const struct ctl_args *args);

#endif
