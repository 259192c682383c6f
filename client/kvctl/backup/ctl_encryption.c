#include "client/kvctl/ctl_encryption.h"

#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/kvctl/backup/small_file.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/input.h"
#include "storage/encrypted_disk.h"
#include "storage/encrypted_file.h"

enum ctl_exit ctl_encryption_read_keys(const struct ctl *ctl, const struct ctl_args *args,
                                       struct master_keys *masters)
{
    char message[ERR_MESSAGE_SIZE];
    struct buf bytes = {0};
    const char *path = args->options[CTL_ENCRYPTION_KEY_FILE].data;
    master_key_wipe(masters);
    if (path == NULL) {
        path = getenv("KVCTL_ENCRYPTION_KEY_FILE");
        if (path == NULL || path[0] == 0) return CTL_DONE;
    }
    ctl_files_disable_core_dumps();
    const int code = small_file_read(path, MASTER_KEY_FILE_SIZE_MAX, &bytes);
    const enum err err = code != 0 ? master_key_unreadable(path, strerror(code), message)
                                   : master_key_parse(buf_slice(&bytes), path, masters, message);
    small_file_wipe(&bytes);
    return err == OK ? CTL_DONE : ctl_complain(ctl, CTL_USAGE, "usage", "%s", message);
}

enum err ctl_encryption_open_file(struct ctl_files *files, const char *path,
                                  const struct master_keys *masters, char *message)
{
    char name[PATH_MAX + sizeof KEYRING_FILE];
    if (!encrypted_file_detect(&files->disk, path)) return OK;
    if (realpath(path, name) == NULL) name[0] = 0;
    for (char *slash; (slash = strrchr(name, '/')) != NULL; *slash = 0) {
        memcpy(slash + 1, KEYRING_FILE, sizeof KEYRING_FILE);
        const enum err err = keyring_load(&files->keyring, &files->disk, name, masters, message);
        if (err == OK) encrypted_disk_wrap(&files->disk, &files->keyring);
        if (err != ERR_NOT_FOUND) return err;
    }
    return err_say(ERR_NOT_FOUND, message,
                   "it is encrypted: copy the node's file " KEYRING_FILE
                   " into the same directory");
}

static bool allows_plaintext(const struct ctl_args *args)
{
    const char *variable = getenv("KVCTL_PLAINTEXT");
    bool is_allowed = false;
    if (variable != NULL && input_flag(slice_text(variable), &is_allowed) && is_allowed)
        return true;
    return args->options[CTL_PLAINTEXT].data != NULL;
}

bool ctl_encryption_lacks_recipient(const struct ctl_args *args)
{
    return args->options[CTL_RECIPIENT].data == NULL && !allows_plaintext(args);
}

void ctl_encryption_prepare_warning(struct ctl *ctl, const struct ctl_args *args,
                                    const char *consequence)
{
    ctl->plaintext_warning = allows_plaintext(args) ? NULL : consequence;
}

void ctl_encryption_warn(struct ctl *ctl)
{
    if (ctl->plaintext_warning == NULL) return;
    /* The line of any progress display is cleared. */
    struct ctl_progress progress = {.is_shown = !ctl->json,
                                    .is_terminal = isatty(STDERR_FILENO) == 1};
    ctl_note(ctl, &progress,
             "warning: the source is encrypted, but %s; --plaintext hides this warning",
             ctl->plaintext_warning);
    ctl->plaintext_warning = NULL;
}

bool ctl_encryption_is_on(const struct ctl *ctl)
{
    const struct kv_reply *status = NULL;
    return ctl_query(ctl->kv, "KV.STATUS", NULL, &status) == KV_OK &&
           ctl_field_text(status, "encryption_key_id")[0] != 0;
}

bool ctl_encryption_is_off(const struct ctl *ctl)
{
    const struct kv_reply *status = NULL;
    if (ctl_query(ctl->kv, "KV.STATUS", NULL, &status) != KV_OK)
        return strstr(kv_message(ctl->kv), "unknown command") != NULL; /* The server is Redis. */
    return ctl_field_text(status, "encryption_key_id")[0] == 0;
}
