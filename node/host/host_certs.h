/* host_certs.h - the files of TLS while the node runs: read again when they change, and their end told in time.
 *
 * Each path is looked at every HOST_CERTS_LOOK_MS, through its symbolic links, which works on every file system and
 * however a file is replaced. Files are read once two looks found them the same, since certificate and key are not
 * written at one moment. Looking and reading are done on libuv's threads. The files of one side are taken together or
 * not at all. */
#ifndef KV_HOST_HOST_CERTS_H
#define KV_HOST_HOST_CERTS_H

#include <uv.h>

#include "node/core.h"
#include "node/host/host_trust.h"

#define HOST_CERTS_LOOK_MS 500u
#define HOST_CERTS_WARN_DAYS 30u

struct host_certs_side {
    struct host_trust_files files;
    struct host_trust trust; /* in force; all zero: this side has no TLS */
    /* The rest is the thread's during a look. */
    uint64_t seen,
        tried; /* hashes of the files' times and sizes: at the last look, and when they were read */
    struct host_trust fresh;        /* what the look has read, */
    char refusal[ERR_MESSAGE_SIZE]; /* or why the last reading failed */
};

struct host_certs {
    struct host_certs_side sides[CORE_SIDE_COUNT];
    struct core_tls *told; /* NULL before the start and after the end */
    uint64_t taken_count;  /* grows with new files, which may revoke open connections */
    uv_timer_t timer;
    uv_work_t look;
    uint64_t look_count;
    bool is_looking;
    bool is_forced; /* This look reads the files in any case, */
    bool is_asked;  /* or the next one. */
};

/* Errors as host_trust_open. Keeps @config. */
enum err host_certs_open(struct host_certs *certs, const struct config *config, char *message);
void host_certs_start(struct host_certs *certs, uv_loop_t *loop, struct core_tls *told);
/* SIGHUP. */
void host_certs_reload(struct host_certs *certs);
/* The loop has to run until its handles are gone, then close. */
void host_certs_stop(struct host_certs *certs);
void host_certs_close(struct host_certs *certs);

#endif
