/* libkvclient over TLS: whom it trusts, what it says when it does not, and that its other promises hold. */
#include <sys/wait.h>

#include "tests/client/secure_tools.h"

#define LARGE_SIZE (16u * 1024u * 1024u) /* more than the buffers of a socket hold */

static struct identity authority, stranger, good, renewed, named, expired, foreign;
static char large[LARGE_SIZE];

/* Starts @front; gives options that trust the authority. */
static struct kv_options begin(struct front *front)
{
    if (authority.cert == NULL) {
        authority = identity_make(NULL, "ours", 9);
        stranger = identity_make(NULL, "theirs", 9);
        good = identity_make(&authority, "IP:127.0.0.1", 9);
        renewed = identity_make(&authority, "IP:127.0.0.1", 9);
        named = identity_make(&authority, "DNS:kv.example,IP:127.0.0.9", 9);
        expired = identity_make(&authority, "IP:127.0.0.1", -1);
        foreign = identity_make(&stranger, "IP:127.0.0.1", 9);
    }
    (void)signal(SIGPIPE, SIG_DFL);
    front_start(front);
    struct kv_options options = patient(front->address);
    options.tls_ca_file = authority.cert_file.path;
    return options;
}

TEST(kv_tls, a_node_with_a_bad_certificate_is_sent_nothing)
{
    const struct identity *identities[] = {&expired, &foreign, &named};
    const char *words[] = {"has expired", "is not trusted", "is not valid for 127.0.0.1"};
    for (size_t i = 0; i < 3; i++) {
        struct front front = {.identity = identities[i]};
        const struct kv_options options = begin(&front);
        expect_refusal(&options, words[i]);
        EXPECT_EQ(fake_accepted(&front.fake), 0);
        front_stop(&front);
    }
}

TEST(kv_tls, the_server_name_is_sent_and_checked_in_place_of_the_host)
{
    struct front front = {.identity = &named};
    struct kv_options options = begin(&front);
    options.tls_server_name = "KV.example.";
    kv_close(connected(&options));
    EXPECT_TRUE(front.has_sni);
    options.tls_server_name = "127.0.0.9";
    kv_close(connected(&options));
    EXPECT_FALSE(front.has_sni);
    options.tls_server_name = "other.example";
    expect_refusal(&options, "is not valid for other.example");
    options.tls_server_name = ".example";
    expect_refusal(&options, "not a valid host name");
    options.tls_server_name = ".";
    expect_refusal(&options, "not a valid host name");
    front_stop(&front);
}

TEST(kv_tls, a_bad_certificate_of_the_leader_leaves_the_way_over_others)
{
    char nodes[160];
    struct front bad = {.identity = &expired};
    struct front front = {.identity = &good};
    (void)begin(&bad);
    struct kv_options options = begin(&front);
    (void)snprintf(nodes, sizeof nodes, "%s,%s", bad.address, front.address);
    options.nodes = nodes;
    fake_say_leader(&front.fake, "bad", bad.address);
    struct kv *kv = connected(&options);
    EXPECT_EQ(set(kv, "k", "v"), KV_OK);
    expect_log(&front.fake, "SET k v\n");
    EXPECT_WITHIN(told, "has expired");
    kv_close(kv);
    front_stop(&front);
    expect_refusal(&options, "has expired"); /* and not that nobody listens at the other one */
    front_stop(&bad);
}

TEST(kv_tls, a_client_certificate_is_shown_and_its_refusal_is_told)
{
    for (int is_old = 0; is_old < 2; is_old++) {
        struct front front = {
            .identity = &good, .clients = &authority, .old_ciphers = is_old ? "AESGCM" : NULL};
        struct kv_options options = begin(&front);
        expect_refusal(&options, "wants a client certificate");
        options.tls_cert_file = foreign.cert_file.path;
        options.tls_key_file = foreign.key_file.path;
        expect_refusal(&options, "rejected the client certificate");
        options.tls_cert_file = good.cert_file.path;
        options.tls_key_file = good.key_file.path;
        kv_close(connected(&options));
        front_stop(&front);
    }
}

TEST(kv_tls, ciphers_without_aead_are_refused)
{
    struct front front = {.identity = &good, .old_ciphers = "ECDHE-ECDSA-AES128-SHA256"};
    const struct kv_options options = begin(&front);
    expect_refusal(&options, "ciphers");
    front_stop(&front);
}

TEST(kv_tls, files_that_are_of_no_use_are_named)
{
    struct kv *kv = NULL;
    struct front front = {.identity = &good};
    struct kv_options options = begin(&front);
    options.tls_key_file = renewed.key_file.path;
    expect_invalid(&options, "without its certificate");
    options.tls_cert_file = good.cert_file.path;
    expect_invalid(&options, "does not belong to");
    options.tls_key_file = NULL;
    expect_invalid(&options, "contains no private key");
    options.tls_ca_file = good.key_file.path;
    expect_invalid(&options, "BEGIN CERTIFICATE");
    options.tls_ca_file = "missing.crt";
    expect_invalid(&options, "missing.crt: No such file");
    /* Who uses the handle all the same does not get a plain connection. */
    EXPECT_EQ(kv_connect(&options, &kv), KV_ERR_INVALID);
    EXPECT_EQ(kv_stay(kv, front.fake.address), KV_OK);
    EXPECT_EQ(set(kv, "k", "v"), KV_ERR_FAILED);
    kv_close(kv);
    front_stop(&front);
}

TEST(kv_tls, new_connections_use_renewed_files_but_not_half_of_them)
{
    const struct scrap ca = scrap_open(), cert = scrap_open(), key = scrap_open();
    struct kv *kv = NULL;
    struct front front = {.identity = &good, .clients = &authority};
    struct kv_options options = begin(&front);
    options.tls_ca_file = ca.path;
    options.tls_cert_file = cert.path;
    options.tls_key_file = key.path;
    scrap_replace(&ca, &stranger.cert_file);
    scrap_replace(&cert, &expired.cert_file);
    scrap_replace(&key, &expired.key_file);
    EXPECT_EQ(kv_connect(&options, &kv), KV_ERR_FAILED);
    scrap_replace(&ca, &authority.cert_file);
    EXPECT_EQ(set(kv, "k", "v"), KV_ERR_FAILED);
    EXPECT_WITHIN(kv_message(kv), "rejected the client certificate");
    scrap_replace(&cert, &good.cert_file);
    scrap_replace(&key, &good.key_file);
    EXPECT_EQ(set(kv, "k", "v"), KV_OK);
    scrap_replace(&cert, &renewed.cert_file);
    EXPECT_EQ(kv_stay(kv, front.address), KV_OK); /* a new connection */
    EXPECT_EQ(set(kv, "k", "v"), KV_OK);
    EXPECT_WITHIN(told, "using the previously loaded version");
    kv_close(kv);
    front_stop(&front);
}

/* Answers SET with whether the value is whole, and KV.GET with it. */
static bool keep_large(const struct slice *args, uint32_t count, struct buf *out)
{
    if (count == 3) {
        buf_text(out, slice_equal(args[2], slice_of(large, LARGE_SIZE)) ? "+OK\r\n" : "-ERR\r\n");
        return true;
    }
    buf_text(out, "*3\r\n$16777216\r\n");
    buf_append(out, large, LARGE_SIZE);
    buf_text(out, "\r\n:7\r\n:-1\r\n");
    return true;
}

TEST(kv_tls, a_large_write_that_is_cut_off_raises_no_signal_and_is_sent_again)
{
    struct kv_value value;
    struct front front = {.identity = &good, .fake = {.handler = keep_large}};
    for (size_t i = 0; i < LARGE_SIZE; i += 101) large[i] = (char)(i % 251);
    const struct kv_options options = begin(&front);
    struct kv *kv = connected(&options);
    front.cuts = true;
    EXPECT_EQ(kv_set(kv, kv_text("k"), kv_bytes_of(large, LARGE_SIZE), NULL, NULL), KV_OK);
    EXPECT_EQ(fake_accepted(&front.fake), 2);
    EXPECT_EQ(get(kv, "k", &value), KV_OK);
    EXPECT_TRUE(value.size == LARGE_SIZE && memcmp(value.data, large, LARGE_SIZE) == 0);
    kv_close(kv);
    front_stop(&front);
}

TEST(kv_tls, a_write_that_is_cancelled_within_a_record_leaves_the_stream_whole)
{
    struct world world;
    struct seen seen[4];
    uint64_t ids[4];
    struct front front = {.identity = &good};
    const struct kv_options options = begin(&front);
    world_open_with(&world, &options);
    for (size_t i = 0; i < 4; i++) {
        struct kv_callback then = into(&seen[i]);
        then.id = &ids[i];
        CALL(kv_async_set(world.async, kv_text("k"), kv_bytes_of(large, i == 1 ? LARGE_SIZE : 1),
                          NULL, 0, &then));
        world_wait(&world, &seen[0]);
        front.is_jammed = true;
    }
    (void)uv_run(&world.loop, UV_RUN_NOWAIT);
    kv_async_cancel(world.async, ids[1]);
    kv_async_cancel(world.async, ids[2]);
    front.is_jammed = false;
    world_wait(&world, &seen[3]);
    EXPECT_EQ(seen[1].err, KV_ERR_UNKNOWN);
    EXPECT_EQ(seen[2].err, KV_ERR_CANCELLED);
    EXPECT_EQ(seen[3].err, KV_OK);
    EXPECT_EQ(fake_accepted(&front.fake), 1);
    world_close(&world);
    front_stop(&front);
}

TEST(kv_tls, a_child_process_leaves_the_connection_of_its_parent_alone)
{
    int status = -1;
    struct front front = {.identity = &good};
    const struct kv_options options = begin(&front);
    struct kv *kv = connected(&options);
    EXPECT_EQ(fake_accepted(&front.fake), 1);
    const pid_t child = fork();
    if (child == 0) _exit((int)set(kv, "child", "v"));
    EXPECT_EQ(waitpid(child, &status, 0), child);
    EXPECT_EQ(status, 0);
    EXPECT_EQ(set(kv, "parent", "v"), KV_OK);
    EXPECT_EQ(fake_accepted(&front.fake), 2);
    kv_close(kv);
    front_stop(&front);
}

static void *use_pool(void *pool)
{
    struct kv *kv = NULL;
    for (int i = 0; i < 20; i++) {
        CHECK(kv_pool_take(pool, INT64_MAX, &kv) == KV_OK);
        CHECK(set(kv, "k", "v") == KV_OK);
        if (i % 8 == 0) CHECK(kv_stay(kv, kv_address(kv)) == KV_OK); /* The pool closes it. */
        kv_pool_give(pool, kv);
    }
    return NULL;
}

TEST(kv_tls, threads_share_what_a_pool_has_copied)
{
    pthread_t threads[4];
    struct kv_pool *pool = NULL;
    struct front front = {.identity = &named};
    char name[] = "kv.example";
    struct kv_options options = begin(&front);
    options.tls_server_name = name;
    options.password = name;
    options.log = NULL;
    EXPECT_EQ(kv_pool_create(&options, 3, &pool), KV_OK);
    name[0] = 'x';
    for (size_t i = 0; i < 4; i++) EXPECT_EQ(pthread_create(&threads[i], NULL, use_pool, pool), 0);
    for (size_t i = 0; i < 4; i++) EXPECT_EQ(pthread_join(threads[i], NULL), 0);
    kv_pool_destroy(pool);
    front_stop(&front);
}

static void *resize_until(void *context, void *pointer, size_t size)
{
    int *left = context;
    if (size > 0) return (*left)-- > 0 ? realloc(pointer, size) : NULL;
    free(pointer);
    return NULL;
}

TEST(kv_tls, memory_may_run_out_anywhere)
{
    struct front front = {.identity = &good};
    struct kv_options options = begin(&front);
    enum kv_err err = KV_ERR_NOMEM;
    options.password = "sesame";
    for (int count = 0; count < 50 && err == KV_ERR_NOMEM; count++) {
        struct kv *kv = NULL;
        int left = count;
        options.allocator = (struct kv_allocator){resize_until, &left};
        err = kv_connect(&options, &kv);
        kv_close(kv);
    }
    EXPECT_EQ(err, KV_OK);
    front_stop(&front);
}
