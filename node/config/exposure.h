/* exposure.h - detects listeners that other machines can reach without TLS or without a password.
 *
 * A node with such a listener starts only with the option insecure. A data directory from a release without that
 * option is exempt until it has run once without such a listener. The empty file `guarded` marks a directory as not
 * exempt. */
#ifndef KV_CONFIG_EXPOSURE_H
#define KV_CONFIG_EXPOSURE_H

#include "node/config/config.h"
#include "storage/disk.h"

#define EXPOSURE_FILE "guarded"
#define EXPOSURE_TEXT_SIZE 320u

/* True if there are exposed listeners; @text then names them. @is_open: the user default needs no password. */
bool exposure_find(const struct config *config, bool is_open, char *text);
/* Writes the warning for the log and the status (ERR_MESSAGE_SIZE bytes). Returns false if there is none. */
bool exposure_warning(const struct config *config, bool is_open, char *warning);
/* Redis' protected mode: true if clients on other machines are rejected. */
bool exposure_denies(const struct config *config, bool is_open);
enum err exposure_guard(struct disk *disk);

#endif
