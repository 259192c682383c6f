/* kv_process.h - process-level support in libkvclient: forks, threads and the log hook. Not installed, not exported. */
#ifndef KV_CLIENT_KV_PROCESS_H
#define KV_CLIENT_KV_PROCESS_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

/* ---- kv_fork.c: fork() detection ------------------------------------------------------------- */

bool kv_process_init(void); /* Call before kv_process(). Returns false if out of memory. */
/* Returns a number that changes in a forked child. Anything opened under another number belongs to the parent. */
uint32_t kv_process(void);
uint64_t kv_random_seed(const void *owner); /* for kv_random_next() */
/* A mutex that is unlocked in a forked child, whichever thread held it in the parent. */
struct kv_guard {
    pthread_mutex_t mutex;
    struct kv_guard *next;
};
void kv_guard_init(struct kv_guard *guard);
void kv_guard_close(struct kv_guard *guard);

/* ---- kv_log.c: the log hook ------------------------------------------------------------------ */

struct kv_log {
    void (*tell)(void *context, const char *line); /* NULL: logging is off */
    void *context;
};
void kv_log(const struct kv_log *log, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
