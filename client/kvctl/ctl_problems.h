/* ctl_problems.h - the problems that the cluster finds in a plan, and their confirmation.
 *
 * kvctl sends a command without CONFIRM first, even with --yes. Release 0.4 does not know that word, and never asks for
 * it. A problem is a JSON object with the fields severity, code and message. */
#ifndef KV_KVCTL_CTL_PROBLEMS_H
#define KV_KVCTL_CTL_PROBLEMS_H

#include "client/kvctl/ctl.h"

struct json_t;

/* True if the last command has failed with @err only for lack of confirmation. */
bool ctl_problems_need_confirmation(const struct ctl *ctl, enum kv_err err);
/* Gives the list of the problems that follow the first line of the @message of a reply to KV.MEMBER. */
struct json_t *ctl_problems_parse(const char *message);
/* True if one of the @problems needs confirmation. */
bool ctl_problems_are_harmful(const struct json_t *problems);
/* Prints each of the @problems as a warning on standard error. */
void ctl_problems_warn(const struct ctl *ctl, const struct json_t *problems);
/* As ctl_confirm(), for the harmful ones among the @problems. JSON output lists all of them if it fails. */
enum ctl_exit ctl_problems_confirm(const struct ctl *ctl, bool is_given,
                                   const struct json_t *problems);
/* Adds the field "problems" to the open JSON object. */
void ctl_problems_put_json(const struct json_t *problems);

#endif
