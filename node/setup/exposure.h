/* exposure.h - listeners that other machines reach without TLS, or without a password.
 *
 * A node that has one starts only with the option insecure. A directory of a release without that option is excepted,
 * until it has run without such a listener once. The empty file `guarded` says that a directory is not excepted. */
#ifndef KV_SETUP_EXPOSURE_H
#define KV_SETUP_EXPOSURE_H

#include "node/setup/config.h"
#include "storage/disk.h"

#define EXPOSURE_FILE "guarded"
#define EXPOSURE_TEXT_SIZE 320u

/* True: there are such listeners, and @text names them. @is_open: the user default needs no password. */
bool exposure_find(const struct config *config, bool is_open, char *text);
/* What log and status say, in ERR_MESSAGE_SIZE bytes. False: nothing. */
bool exposure_warning(const struct config *config, bool is_open, char *warning);
enum err exposure_guard(struct disk *disk);

#endif
