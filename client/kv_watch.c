/* A change feed for a program without an event loop: the asynchronous one, run inside of kv_watch_next(). */
#include "client/kv_engine_inner.h"
#include "client/kv_handle.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <unistd.h>

struct kv_watch {
    atomic_bool is_woken;      /* kv_watch_wake() */
    atomic_int waker;          /* the descriptor that ends the waiting for it */
    atomic_uint waker_process; /* whose descriptor that is */
    struct kv_async *async;
    struct kv_feed *feed; /* NULL: it has ended */
    struct kv_feed_news news;
    bool has_news;
    enum kv_err end;
    struct kv_buffer token; /* of the end, which outlives the feed */
    char message[KV_MESSAGE_SIZE];
};

/* Nothing more until this was taken: the memory of a piece of news is used again for the next one. */
static void heard(void *context, const struct kv_feed_news *news)
{
    struct kv_watch *watch = context;
    watch->news = *news;
    watch->has_news = true;
    if (news->state != KV_FEED_ENDED) {
        kv_feed_pause(watch->feed);
        return;
    }
    watch->token = kv_feed_take_token(watch->feed);
    watch->feed = NULL;
    watch->end = news->err;
    (void)snprintf(watch->message, sizeof watch->message, "%s", news->message);
    watch->news.message = watch->message;
}

/* In a child process the descriptor is the parent's, too. */
static bool open_waker(struct kv_watch *watch)
{
    if (watch->waker >= 0) (void)close(watch->waker);
    watch->waker = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    watch->async->waker = watch->waker;
    watch->waker_process = kv_process();
    return watch->waker >= 0;
}

enum kv_err kv_watch_open(struct kv *kv, const struct kv_feed_options *options,
                          struct kv_watch **watch)
{
    struct kv_watch *made = kv->allocator.resize(kv->allocator.context, NULL, sizeof *made);
    enum kv_err err = KV_ERR_NOMEM;
    *watch = NULL;
    if (made == NULL) return kv_say(kv, err, "no memory for a feed");
    *made = (struct kv_watch){.async = kv_engine_create(&kv->async->options), .waker = -1};
    if (made->async == NULL) {
        (void)kv->allocator.resize(kv->allocator.context, made, 0);
        return kv_say(kv, err, "no memory for a feed");
    }
    made->async->nodes = kv->async->nodes;
    made->async->access = kv_access_share(kv->async->access);
    err = kv->async->nodes.count > 0 ? KV_OK : KV_ERR_INVALID;
    if (!open_waker(made)) err = KV_ERR_NOMEM;
    if (err == KV_OK) err = kv_feed_open(made->async, options, heard, made, &made->feed);
    if (err != KV_OK) {
        kv_watch_close(made);
        return kv_say(kv, err,
                      err == KV_ERR_NOMEM ? "no memory for a feed" : "invalid feed options");
    }
    *watch = made;
    return KV_OK;
}

enum kv_err kv_watch_next(struct kv_watch *watch, int64_t timeout_ms,
                          const struct kv_feed_news **news)
{
    const int64_t until_ms = kv_after(kv_now_ms(), timeout_ms < 0 ? 0 : timeout_ms);
    *news = NULL;
    watch->has_news = false;
    if (watch->feed == NULL) {
        *news = &watch->news;
        return watch->end;
    }
    if (watch->waker_process != kv_process()) (void)open_waker(watch);
    kv_engine_check_fork(watch->async);
    bool is_woken = atomic_exchange(&watch->is_woken, false);
    if (!is_woken) kv_feed_resume(watch->feed);
    while (!is_woken && !watch->has_news) {
        watch->async->is_woken = false;
        kv_loop_run(watch->async, until_ms, &watch->has_news);
        if (!watch->has_news) is_woken = atomic_exchange(&watch->is_woken, false);
        if (!watch->async->is_woken) break;
    }
    if (is_woken) return KV_ERR_CANCELLED;
    if (!watch->has_news) return KV_ERR_TIMEOUT;
    *news = &watch->news;
    return watch->news.state == KV_FEED_ENDED ? watch->end : KV_OK;
}

void kv_watch_wake(struct kv_watch *watch)
{
    const uint64_t one = 1;
    const int error = errno; /* of the program that a signal interrupted */
    watch->is_woken = true;
    /* When it is the parent's descriptor, kv_watch_next() did not begin here yet: it will see the flag. */
    if (watch->waker_process == kv_process() && watch->waker >= 0) {
        (void)!write(watch->waker, &one, sizeof one); /* Full: it is readable already. */
    }
    errno = error;
}

void kv_watch_close(struct kv_watch *watch)
{
    if (watch == NULL) return;
    struct kv_async *async = watch->async;
    if (watch->waker >= 0) (void)close(watch->waker);
    async->waker = -1;
    const struct kv_allocator allocator = async->allocator;
    kv_engine_end(async);
    kv_buffer_close(&allocator, &watch->token);
    (void)allocator.resize(allocator.context, watch, 0);
}
