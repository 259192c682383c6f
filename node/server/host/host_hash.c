#include "node/server/host/host_hash.h"

#include <sodium.h>

#include "node/server/host/host_priority.h"
#include "node/server/host/host_thread.h"
#include "storage/base/check.h"

STATIC_CHECK(PASSWORD_SALT_SIZE == crypto_pwhash_SALTBYTES, "libsodium fixes the salt size");

static void work(void *argument)
{
    struct host_hash *pool = argument;
    host_priority_lower_cpu(); /* Authenticated clients go first. */
    uv_mutex_lock(&pool->mutex);
    for (;;) {
        while (pool->first == NULL && !pool->is_stopping) uv_cond_wait(&pool->work, &pool->mutex);
        if (pool->is_stopping) break;
        struct password_work *job = pool->first;
        pool->first = job->next;
        uv_mutex_unlock(&pool->mutex);
        host_watchdog_set(HOST_BACKGROUND);
        job->has_failed = crypto_pwhash(job->hash, sizeof job->hash, (const char *)job->plain,
                                        job->size, job->salt, PASSWORD_HASH_PASSES,
                                        (size_t)PASSWORD_HASH_KIB * 1024,
                                        crypto_pwhash_ALG_ARGON2ID13) != 0;
        sodium_memzero(job->plain, job->size);
        host_watchdog_set(HOST_IDLE);
        uv_mutex_lock(&pool->mutex);
        job->next = pool->computed;
        pool->computed = job;
        (void)uv_async_send(&pool->async);
    }
    uv_mutex_unlock(&pool->mutex);
}

static void on_computed(uv_async_t *async)
{
    struct host_hash *pool = async->data;
    uv_mutex_lock(&pool->mutex);
    for (; pool->computed != NULL; pool->computed = pool->computed->next)
        pool->computed->is_done = true;
    uv_mutex_unlock(&pool->mutex);
}

void host_hash_start(struct host_hash *pool, uv_loop_t *loop)
{
    *pool = (struct host_hash){.thread_count = 0};
    host_priority_probe();
    CHECK(sodium_init() >= 0);
    CHECK(uv_mutex_init(&pool->mutex) == 0);
    CHECK(uv_cond_init(&pool->work) == 0);
    CHECK(uv_async_init(loop, &pool->async, on_computed) == 0);
    pool->async.data = pool;
}

void host_hash_submit(struct host_hash *pool, struct password_work *job)
{
    if (pool->thread_count < HOST_HASH_THREADS &&
        host_thread_create(&pool->threads[pool->thread_count], "password hashing",
                           HOST_THREAD_STACK_SIZE, work, pool) == 0)
        pool->thread_count++;
    if (pool->thread_count == 0) {
        sodium_memzero(job->plain, job->size);
        job->has_failed = job->is_done = true;
        return;
    }
    uv_mutex_lock(&pool->mutex);
    job->next = NULL;
    *(pool->first == NULL ? &pool->first : &pool->last->next) = job;
    pool->last = job;
    uv_cond_signal(&pool->work);
    uv_mutex_unlock(&pool->mutex);
}

void host_hash_stop(struct host_hash *pool)
{
    uv_mutex_lock(&pool->mutex);
    pool->is_stopping = true;
    uv_cond_broadcast(&pool->work);
    uv_mutex_unlock(&pool->mutex);
    for (uint32_t i = 0; i < pool->thread_count; i++) (void)uv_thread_join(&pool->threads[i]);
    uv_cond_destroy(&pool->work);
    uv_mutex_destroy(&pool->mutex);
    uv_close((uv_handle_t *)&pool->async, NULL);
}
