/* host_disk.h - struct disk over the files of one data directory.
 *
 * Submitted operations run on the threads of host_lanes.h. All other calls run on the calling thread.
 *
 * Every file is opened relative to the directory, never through a symbolic link, with mode 0600. A file is created or
 * replaced under the temporary name NAME.tmp, which list() hides. A temporary file left by a crash is replaced by the
 * next attempt at the same name. Only some of the open files hold a file descriptor at any time (host_files.h). */
#ifndef KV_SERVER_HOST_HOST_DISK_H
#define KV_SERVER_HOST_HOST_DISK_H

#include <stdatomic.h>

#include <uv.h>

#include "node/config/config.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/server/host/host_append.h"
#include "node/server/host/host_files.h"
#include "node/server/host/host_lanes.h"
#include "node/server/host/host_page_cache.h"
#include "node/server/host/host_spare.h"
#include "node/server/host/host_watchdog.h"
#include "storage/disk.h"
#include "storage/keyring.h"

#define HOST_DISK_OPEN_MAX                                                                         \
    1024u /* files that stay open although nobody uses them, unless files.open_max says else */

struct host_disk {
    struct disk disk;        /* what the core is given */
    struct keyring keyring;  /* of an encrypted node; empty in the disks of its other shards */
    const char *path;        /* of the data directory; kept */
    int folder;              /* the data directory */
    int lock;                /* holds the lock; -1: none */
    struct host_files files; /* given out and not closed */
    enum host_residency residency;
    pthread_t loop_thread;         /* the caller of host_disk_start() */
    bool is_running;               /* the threads exist */
    _Atomic bool is_sparse_warned; /* the file system cannot reserve space: said once */
    /* A shard that releases its reserve claims that space for a moment, or another shard's retry would take it. */
    _Atomic uint64_t claim_ms; /* when this disk's claim ends */
    _Atomic uint64_t
        *shared_claim_ms; /* when the latest claim of any shard ends; NULL: not shared */
    struct host_lanes lanes;
    struct host_append append;
    struct host_spare spare;
};

/* Opens the data directory @path as host_folder_open() and encryption_open() do, with their errors and their @message
 * (512 bytes). @key_file is the option encryption-key-file. After an error there is nothing to close. */
enum err host_disk_open_node(struct host_disk *disk, const char *path, const char *key_file,
                             char *message);
/* The same for another shard of a node whose disk has @keyring. */
enum err host_disk_open_replica(struct host_disk *disk, const char *path,
                                const struct keyring *keyring, char *message);
/* The exit code for their error @err. */
int host_disk_exit_code(enum err err);
/* host_disk_open_node() without a key. */
enum err host_disk_open(struct host_disk *disk, const char *path, char *message);
/* Gives a disk for reading the small files of a directory, without locking it. The caller closes and frees it. */
struct host_disk *host_disk_peek(const char *path, const char *key_file);
/* Reads the identity of a directory without locking or changing it. False: opening it will say why. */
bool host_disk_peek_identity(const char *path, const char *key_file, struct identity *identity);
/* Starts the lanes; completions are reported by @loop. ERR_IO: no threads; see errno. */
enum err host_disk_start(struct host_disk *disk, uv_loop_t *loop, bool prezero);
/* Finishes what was submitted (reporting it), ends the threads, gives up the lock. If started the loop has to run once
 * more before it is closed. */
void host_disk_close(struct host_disk *disk);

#endif
