/* secure_tools.h - what the tests of TLS and of logging in share. */
#ifndef KV_TESTS_CLIENT_SECURE_TOOLS_H
#define KV_TESTS_CLIENT_SECURE_TOOLS_H

#include "tests/client/async_tools.h"
#include "tests/client/tls_front.h"

static char told[8192]; /* to the log hook */

static inline void note_told(void *context, const char *line)
{
    (void)context;
    (void)snprintf(told + strlen(told), sizeof told - strlen(told), "%s\n", line);
}

/* Without deadlines: a refusal that waits for one does not end. */
static inline struct kv_options patient(const char *nodes)
{
    struct kv_options options = KV_OPTIONS_INIT;
    options.nodes = nodes;
    options.timeout_ms = INT64_MAX;
    options.connect_timeout_ms = 30000;
    options.log = note_told;
    told[0] = 0;
    return options;
}

#define EXPECT_WITHIN(text, part) EXPECT_TEXT(strstr(text, part) != NULL ? (part) : (text), part)

static inline struct kv *connected(const struct kv_options *options)
{
    struct kv *kv = NULL;
    EXPECT_TEXT(kv_connect(options, &kv) == KV_OK ? "" : kv_message(kv), "");
    return kv;
}

/* Connecting, a write, a feed and an asynchronous write all fail with these @words. */
static inline void expect_refusal(const struct kv_options *options, const char *words)
{
    struct kv *kv = NULL;
    struct kv_watch *watch = NULL;
    const struct kv_feed_news *news = NULL;
    struct world world;
    struct seen seen;
    EXPECT_EQ(kv_connect(options, &kv), KV_ERR_FAILED);
    EXPECT_WITHIN(kv_message(kv), words);
    EXPECT_EQ(set(kv, "k", "v"), KV_ERR_FAILED);
    EXPECT_WITHIN(kv_message(kv), words);
    EXPECT_EQ(kv_watch_open(kv, NULL, &watch), KV_OK);
    kv_close(kv);
    EXPECT_EQ(kv_watch_next(watch, 30000, &news), KV_ERR_FAILED);
    EXPECT_WITHIN(news->message, words);
    kv_watch_close(watch);
    world_open_with(&world, options);
    const struct kv_callback then = into(&seen);
    CALL(kv_async_set(world.async, kv_text("k"), kv_text("v"), NULL, 0, &then));
    world_wait(&world, &seen);
    EXPECT_EQ(seen.err, KV_ERR_FAILED);
    EXPECT_WITHIN(seen.message, words);
    world_close(&world);
    world_now = NULL;
}

static inline void expect_invalid(const struct kv_options *options, const char *words)
{
    char message[512];
    struct kv_pool *pool = NULL;
    EXPECT_EQ(kv_options_check(options, message, sizeof message), KV_ERR_INVALID);
    EXPECT_WITHIN(message, words);
    EXPECT_EQ(kv_pool_create(options, 1, &pool), KV_ERR_INVALID);
}

#endif
