/* fork() support. A child process inherits copies of all handles and must not share their state with its parent. Each
 * handle records the process that last used it. In a different process, the handle opens new connections and uses new
 * ids. */
#include "client/kv_inner.h"

#include <sys/random.h>

static pthread_once_t init_once = PTHREAD_ONCE_INIT;
static bool is_registered;
static uint32_t process; /* forks between the process that loaded the library and this one */
static pthread_mutex_t list_mutex = PTHREAD_MUTEX_INITIALIZER;
static struct kv_guard *guards;

/* A mutex that another thread holds during fork() would stay locked in the child forever. */
static void before_fork(void)
{
    (void)pthread_mutex_lock(&list_mutex);
    for (struct kv_guard *guard = guards; guard != NULL; guard = guard->next) {
        (void)pthread_mutex_lock(&guard->mutex);
    }
}

static void after_fork(void)
{
    for (struct kv_guard *guard = guards; guard != NULL; guard = guard->next) {
        (void)pthread_mutex_unlock(&guard->mutex);
    }
    (void)pthread_mutex_unlock(&list_mutex);
}

static void in_child(void)
{
    process++;
    after_fork();
}

static void register_handlers(void)
{
    is_registered = pthread_atfork(before_fork, after_fork, in_child) == 0;
}

bool kv_process_init(void)
{
    return pthread_once(&init_once, register_handlers) == 0 && is_registered;
}

uint32_t kv_process(void)
{
    return process;
}

void kv_guard_init(struct kv_guard *guard)
{
    (void)pthread_mutex_init(&guard->mutex, NULL); /* Cannot fail without attributes. */
    (void)pthread_mutex_lock(&list_mutex);
    guard->next = guards;
    guards = guard;
    (void)pthread_mutex_unlock(&list_mutex);
}

void kv_guard_close(struct kv_guard *guard)
{
    (void)pthread_mutex_lock(&list_mutex);
    struct kv_guard **at = &guards;
    while (*at != guard) at = &(*at)->next;
    *at = guard->next;
    (void)pthread_mutex_unlock(&list_mutex);
    (void)pthread_mutex_destroy(&guard->mutex);
}

/* Processes with the same seed would back off in lockstep. */
uint64_t kv_random_seed(const void *owner)
{
    uint64_t seed = 0;
    if (getrandom(&seed, sizeof seed, GRND_NONBLOCK) != (ssize_t)sizeof seed) {
        seed = (uint64_t)(uintptr_t)owner ^ (uint64_t)kv_now_ms() ^ ((uint64_t)process << 32);
    }
    return seed | 1;
}
