/* host_certs.h - reloads the TLS files when they change, and warns before certificates expire.
 *
 * Each path is polled every HOST_CERTS_POLL_MS, following symbolic links. Polling works on every file system and
 * with every way of replacing a file. Files are read only when two polls find them unchanged, because the
 * certificate and the key are not written atomically. Polling and reading run off the event loop. The files of
 * one side (clients or peers) are adopted together or not at all. */
#ifndef KV_SERVER_HOST_HOST_CERTS_H
#define KV_SERVER_HOST_HOST_CERTS_H

#include <uv.h>

#include "node/server/core.h"
#include "node/server/host/host_trust.h"
#include "node/server/host/host_work.h"

#define HOST_CERTS_POLL_MS 500u
#define HOST_CERTS_WARN_DAYS 30u

struct host_certs_side {
    struct host_trust_files files;
    struct host_trust trust; /* in use; all zero: this side has no TLS */
    /* The remaining fields belong to the polling thread during a poll. */
    /* Hashes of the files' times and sizes at the last poll (seen) and the last read (tried). */
    uint64_t seen, tried;
    struct host_trust fresh;           /* files loaded by the current poll */
    char load_error[ERR_MESSAGE_SIZE]; /* why the last read failed */
};

struct host_certs {
    struct host_certs_side sides[CORE_SIDE_COUNT];
    struct core_tls *stats; /* NULL before start and after stop */
    uint64_t taken_count;   /* incremented for new files, which may revoke open connections */
    uv_timer_t timer;
    struct host_work poll;
    uint64_t poll_count;
    bool is_forced;           /* the current poll reads the files even if unchanged */
    bool is_reload_requested; /* the next poll reads the files even if unchanged */
};

/* Returns the errors of host_trust_open(). Keeps @config. */
enum err host_certs_open(struct host_certs *certs, const struct config *config, char *message);
void host_certs_start(struct host_certs *certs, uv_loop_t *loop, struct core_tls *stats);
/* Only the main thread polls. The first function gives a copy of its peer certificates, and the second takes that copy
 * into the zero-initialized @certs of another core. */
struct host_trust *host_certs_share(const struct host_certs *certs);
void host_certs_adopt(struct host_certs *certs, struct host_trust *trust);
/* Handles SIGHUP. */
void host_certs_reload(struct host_certs *certs);
/* After stopping, run the event loop until the libuv handles are closed, then call host_certs_close(). */
void host_certs_stop(struct host_certs *certs);
void host_certs_close(struct host_certs *certs);

#endif
