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
struct host_disk;

struct host_keys {
    struct key_poller *poller; /* NULL: not started, or there is no key file. */
    uv_thread_t thread;
    uv_timer_t timer;
    uv_signal_t reload;
};

/* Reads the file @path and makes it durable: a key that a power cut can lose must not encrypt anything. An empty @path
 * gives no keys. Errors are ERR_INVALID, with @message. */
enum err host_keys_read(const char *path, struct master_keys *masters, char *message);

/* Without an event loop: keeps all arguments, and the caller polls every second. No key file: polls do nothing. */
void host_keys_init(struct host_keys *keys, const struct config *config, struct host_disk *disk);
void host_keys_poll(struct host_keys *keys);
void host_keys_close(struct host_keys *keys);

/* Polls once, and then on a thread, because the file's device may hang. That thread also drops unused data keys. Keeps
 * all arguments until host_keys_stop(), after which @loop must run once more. */
void host_keys_start(struct host_keys *keys, uv_loop_t *loop, const struct config *config,
                     struct host_disk *disk);
void host_keys_stop(struct host_keys *keys);

#endif
