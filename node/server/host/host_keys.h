/* host_keys.h - reads the option encryption-key-file, and rotates the keyring when the file's first key changes.
 *
 * The file is read every second and on SIGHUP, because whatever replaces it may not send a signal, and the next start
 * depends on it. Master keys are in memory only during a read. Rotations and failed attempts go to the log and to the
 * audit log. */
#ifndef KV_SERVER_HOST_HOST_KEYS_H
#define KV_SERVER_HOST_HOST_KEYS_H

#include <uv.h>

#include "storage/keyring.h"

struct config;

struct host_keys {
    const struct config *config; /* NULL: not started. */
    struct disk *disk;
    struct keyring *keyring;
    uv_timer_t timer;
    uv_signal_t reload;
    uint64_t poll_count;
    uint64_t failure_count; /* Consecutive ones. */
    uint64_t failure_hash;  /* Identifies the failure that was last reported; 0: none. */
};

/* Reads the file @path and makes it durable: a key that a power cut can lose must not encrypt anything. An empty @path
 * gives no keys. Errors are ERR_INVALID, with @message. */
enum err host_keys_read(const char *path, struct master_keys *masters, char *message);

/* Without an event loop: keeps all arguments, and the caller polls every second. No key file: polls do nothing. */
void host_keys_init(struct host_keys *keys, const struct config *config, struct disk *disk,
                    struct keyring *keyring);
void host_keys_poll(struct host_keys *keys);

/* Keeps all arguments until host_keys_stop(), after which @loop must run once more. */
void host_keys_start(struct host_keys *keys, uv_loop_t *loop, const struct config *config,
                     struct disk *disk, struct keyring *keyring);
void host_keys_stop(struct host_keys *keys);

#endif
