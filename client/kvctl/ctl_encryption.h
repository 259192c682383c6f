/* ctl_encryption.h - kvctl's options for encryption at rest. After an error, @message says what to do. */
#ifndef KV_KVCTL_CTL_ENCRYPTION_H
#define KV_KVCTL_CTL_ENCRYPTION_H

#include "client/kvctl/ctl.h"
#include "client/kvctl/ctl_files.h"

/* Reads --encryption-key-file or KVCTL_ENCRYPTION_KEY_FILE. Without either, @masters is empty. Prints any error. */
enum ctl_exit ctl_encryption_read_keys(const struct ctl *ctl, const struct ctl_args *args,
                                       struct master_keys *masters);
/* If the file @path is encrypted, wraps the disk of @files with the keyring in the nearest directory above it. */
enum err ctl_encryption_open_file(struct ctl_files *files, const char *path,
                                  const struct master_keys *masters, char *message);
/* True if a backup with these options would be unencrypted, and the user has not asked for that. */
bool ctl_encryption_lacks_recipient(const struct ctl_args *args);
/* True if the connected node reports that it is not encrypted; false if it does not reply. */
bool ctl_encryption_is_off(const struct ctl *ctl);
/* True if it reports that it is. */
bool ctl_encryption_is_on(const struct ctl *ctl);

/* For a command that may turn encrypted data into plaintext. Keeps @consequence, unless the user has asked for that. */
void ctl_encryption_prepare_warning(struct ctl *ctl, const struct ctl_args *args,
                                    const char *consequence);
/* Call when the command turns out to do so. Prints the prepared warning, if any, once. */
void ctl_encryption_warn(struct ctl *ctl);

#endif
