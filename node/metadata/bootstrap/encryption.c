#include "node/metadata/bootstrap/encryption.h"

#include "node/metadata/bootstrap/admission.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/bootstrap/restore.h"
#include "storage/base/mem.h"
#include "storage/encrypted_file.h"

#define GUIDE "docs/operating/encryption.md"

/* ERR_EXISTS if @folder has a file that an interrupted creation of the keyring does not explain, nor a request to
 * join without a key. admission_begin() replaces the file of that request, which it can no longer read. */
static enum err check_empty(struct disk *disk, const char *folder)
{
    struct buf names = {0};
    enum err err = disk->list(disk->context, folder, &names);
    for (uint64_t at = 0; err == OK && at < names.size;) {
        const char *name = (const char *)names.data + at;
        at += strlen(name) + 1;
        if (strcmp(name, "LOCK") != 0 && strcmp(name, KEYRING_FILE ".tmp") != 0 &&
            strcmp(name, ADMISSION_FILE) != 0)
            err = ERR_EXISTS;
    }
    buf_close(&names);
    return err == ERR_NOT_FOUND ? OK : err;
}

static enum err create_keyring(struct disk *disk, struct keyring *keyring,
                               const struct master_keys *masters, char *message)
{
    enum err err = check_empty(disk, "");
    if (err == OK) err = check_empty(disk, RESTORE_FOLDER);
    if (err == ERR_EXISTS)
        return err_say(ERR_INVALID, message,
                       "encryption-key-file is set, but the data directory is not encrypted, and "
                       "only an empty one can be; nothing was changed: remove the option, or "
                       "convert the node as " GUIDE " describes");
    if (err == OK) err = keyring_rotate(keyring, disk, masters);
    if (err == OK) return OK;
    return err_say(err, message, "file " KEYRING_FILE ": cannot be written: %s", err_name(err));
}

static enum err try_identity(struct disk *disk)
{
    char ignored[ERR_MESSAGE_SIZE];
    struct identity *identity = mem_alloc(sizeof *identity);
    const enum err err = identity_read(disk, identity, ignored);
    mem_free(identity);
    return err;
}

/* The file `identity` stands for the directory. If it is corrupt, its next reader reports that. */
static enum err wrap(struct disk *disk, const struct keyring *keyring, char *message)
{
    if (try_identity(disk) == OK)
        return err_say(ERR_FOREIGN, message,
                       "file identity is not encrypted, but the node has a keyring; nothing was "
                       "changed: do not mix the files of encrypted and unencrypted nodes");
    encrypted_disk_wrap(disk, keyring);
    if (try_identity(disk) != ERR_FOREIGN) return OK;
    encrypted_disk_unwrap(disk);
    return err_say(ERR_FOREIGN, message,
                   "file identity is encrypted with a data key that is not in the node's keyring; "
                   "nothing was changed: see \"Recovery\" in " GUIDE);
}

static enum err check_unencrypted(struct disk *disk, char *message)
{
    if (!encrypted_file_detect(disk, IDENTITY_FILE)) return OK;
    return err_say(ERR_FOREIGN, message,
                   "file identity is encrypted, but the node's file " KEYRING_FILE
                   " is missing; " ADVICE_DAMAGED);
}

enum err encryption_open(struct disk *disk, struct keyring *keyring,
                         const struct master_keys *masters, char *message)
{
    enum err err = keyring_load(keyring, disk, KEYRING_FILE, masters, message);
    if (err == ERR_NOT_FOUND) {
        message[0] = 0;
        err = check_unencrypted(disk, message);
        if (err != OK || masters->count == 0) return err;
        err = create_keyring(disk, keyring, masters, message);
    }
    if (err == OK) err = wrap(disk, keyring, message);
    if (err != OK) keyring_close(keyring);
    return err;
}

enum err encryption_open_replica(struct disk *disk, const struct keyring *keyring, char *message)
{
    return keyring != NULL ? wrap(disk, keyring, message) : check_unencrypted(disk, message);
}
