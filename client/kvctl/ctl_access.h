/* ctl_access.h - TLS and authentication settings of kvctl, from options and the environment, and safe handling of
 * passwords. The settings are process-wide and apply to every connection. */
#ifndef KV_KVCTL_CTL_ACCESS_H
#define KV_KVCTL_CTL_ACCESS_H

#include "client/kvctl/ctl.h"

#define CTL_PASSWORD_SIZE 4097u /* including the NUL */

/* ---- ctl_access.c ---------------------------------------------------------------------------- */

const char *ctl_access_option_at(size_t at); /* "--cacert"; NULL past the end */
bool ctl_access_is_option(const char *name);
bool ctl_access_takes_value(const char *name);
/* Records one of these options and borrows @value. Prints any error. */
enum ctl_exit ctl_access_set(const struct ctl *ctl, const char *name, const char *value);
/* Applies the environment; call before the first connection. With @may_prompt, prompts on the terminal for a missing
 * password. Only the first call has an effect. Prints any error. */
enum ctl_exit ctl_access_resolve(const struct ctl *ctl, bool may_prompt);
bool ctl_access_is_used(void); /* whether TLS or a user is configured */
struct kv_options ctl_access_options(const struct ctl *ctl, const char *nodes);
/* Like kv_connect(), with ctl_access_options(). */
enum kv_err ctl_access_connect(const struct ctl *ctl, const char *nodes, struct kv **kv);
/* Returns a suffix for the library's @message that names the relevant kvctl options, or "". */
const char *ctl_access_hint(const char *message);
void ctl_access_close(void); /* wipes the password */

/* ---- ctl_secret.c ---------------------------------------------------------------------------- */

/* These functions fill @password (CTL_PASSWORD_SIZE bytes) and return an error text, or NULL. */
const char *ctl_secret_read(int fd, char *password); /* reads all of @fd, which must be one line */
/* Prompts on the terminal, with echo off. */
const char *ctl_secret_prompt(const char *prompt, char *password);
const char *ctl_secret_generate(char *password);
/* Whether word @at of a command line is or contains a password. */
bool ctl_secret_is_word(const struct kv_bytes *words, size_t at);
/* Whether this shell line may contain a password, even by mistake. */
bool ctl_secret_is_in_line(const char *line);

/* ---- ctl_user.c ------------------------------------------------------------------------------ */

enum ctl_exit ctl_user_list(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_user_add(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_user_rules(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_user_password(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_user_remove(struct ctl *ctl, const struct ctl_args *args);

#endif
