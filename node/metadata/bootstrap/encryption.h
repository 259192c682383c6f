/* encryption.h - decides whether a data directory is encrypted, and opens it with its keys.
 *
 * A directory is encrypted from its creation or never. The keyring (storage/keyring.h) is its first file, and also
 * serves the directories of the node's other shards. These functions must run before anything else reads the
 * directory, because recovery would take ciphertext for corruption. After an error they have changed nothing, and
 * @message (ERR_MESSAGE_SIZE) says what to do. */
#ifndef KV_METADATA_BOOTSTRAP_ENCRYPTION_H
#define KV_METADATA_BOOTSTRAP_ENCRYPTION_H

#include "storage/encrypted_disk.h"

/* With @masters, loads or creates the empty @keyring, and wraps @disk. Without any, checks that @disk needs none.
 *   ERR_INVALID  the key is wrong or missing, or the directory is not encrypted
 *   ERR_CORRUPT, ERR_FOREIGN, ERR_NEWER, errors of the disk */
enum err encryption_open(struct disk *disk, struct keyring *keyring,
                         const struct master_keys *masters, char *message);
/* The same for the directory of another shard. Keeps the node's @keyring; NULL: the node is not encrypted.
 *   ERR_FOREIGN  the directory does not match @keyring */
enum err encryption_open_replica(struct disk *disk, const struct keyring *keyring, char *message);

#endif
