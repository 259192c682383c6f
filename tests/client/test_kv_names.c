/* Host names with several addresses, places where no node is, and deadlines without end: both clients. */
#include <dlfcn.h>
#include <netdb.h>

#include "tests/client/async_tools.h"

/* The ports behind the two addresses of the name "all-nodes". */
static char ports[2][8];

typedef int look_up(const char *host, const char *port, const struct addrinfo *hints,
                    struct addrinfo **found);

/* In place of libc's, for the library and libuv alike. */
int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints,
                struct addrinfo **found)
{
    look_up *const next = (look_up *)(uintptr_t)dlsym(RTLD_NEXT, "getaddrinfo");
    const bool numeric = hints != NULL && (hints->ai_flags & AI_NUMERICHOST) != 0;
    if (numeric || host == NULL || strcmp(host, "all-nodes") != 0) {
        return next(host, port, hints, found);
    }
    CHECK(next("127.0.0.1", ports[0], hints, found) == 0);
    CHECK((*found)->ai_next == NULL);
    return next("127.0.0.1", ports[1], hints, &(*found)->ai_next);
}

static void name_both(const struct fake *first, const struct fake *second)
{
    (void)snprintf(ports[0], sizeof ports[0], "%s", strrchr(first->address, ':') + 1);
    (void)snprintf(ports[1], sizeof ports[1], "%s", strrchr(second->address, ':') + 1);
}

TEST(kv_names, the_second_address_of_a_name_is_tried_when_the_first_is_silent)
{
    struct fake silent = {0};
    struct fake fake = {0};
    struct world world;
    struct seen seen;
    fake_start(&silent);
    fake_start(&fake);
    silent.greets = false;
    name_both(&silent, &fake);
    struct kv *kv = connect_to("all-nodes:1", 3000);
    EXPECT_EQ(set(kv, "k", "v"), KV_OK);
    fake_hang_up(&fake);
    EXPECT_EQ(set(kv, "k", "v"), KV_OK);
    kv_close(kv);
    world_open(&world, "all-nodes:1", 3000);
    const struct kv_callback then = into(&seen);
    CALL(kv_async_set(world.async, kv_text("k"), kv_text("v"), NULL, 0, &then));
    world_wait(&world, &seen);
    EXPECT_EQ(seen.err, KV_OK);
    world_close(&world);
    fake_stop(&fake);
    fake_stop(&silent);
}

/* Both are in options.nodes and there is no time to wait for one as long as it may take to connect. */
TEST(kv_names, a_silent_node_leaves_time_for_the_next_one)
{
    struct fake silent = {0};
    struct fake fake = {0};
    struct kv_options options = KV_OPTIONS_INIT;
    struct kv *kv = NULL;
    char nodes[160];
    fake_start(&silent);
    fake_start(&fake);
    silent.greets = false;
    (void)snprintf(nodes, sizeof nodes, "%s,%s", silent.address, fake.address);
    options.nodes = nodes;
    options.timeout_ms = 1000;
    EXPECT_EQ(kv_connect(&options, &kv), KV_OK);
    kv_close(kv);
    fake_stop(&fake);
    fake_stop(&silent);
}

/* ---- no node --------------------------------------------------------------------------------- */

static void expect_strange(const char *refusal, const char *words)
{
    struct fake fake = {.refusal = refusal};
    struct world world;
    struct seen seen;
    struct kv_options options = KV_OPTIONS_INIT;
    struct kv *kv = NULL;
    fake_start(&fake);
    options.nodes = fake.address;
    options.timeout_ms = 200;
    EXPECT_EQ(kv_connect(&options, &kv), KV_ERR_TIMEOUT);
    EXPECT_TRUE(strstr(kv_message(kv), words) != NULL);
    EXPECT_TRUE(strstr(kv_message(kv), fake.address) != NULL);
    kv_close(kv);
    world_open(&world, fake.address, 200);
    const struct kv_callback then = into(&seen);
    CALL(kv_async_get(world.async, kv_text("k"), &then));
    world_wait(&world, &seen);
    EXPECT_EQ(seen.err, KV_ERR_TIMEOUT);
    EXPECT_TRUE(strstr(seen.message, words) != NULL);
    world_close(&world);
    fake_stop(&fake);
}

TEST(kv_names, what_is_no_node_is_named_with_its_words)
{
    expect_strange("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n",
                   "not a FlashKV node; it replied \"HTTP/1.1 400 Bad Request\"");
    expect_strange("SSH-2.0-Open\x01", "it replied \"SSH-2.0-Open\"");
}

/* A port for something else: takes connections, says @text and closes, until its socket is shut down. */
struct door {
    int listener;
    const char *text;
    char address[32];
    pthread_t thread;
};

static void *close_each(void *context)
{
    const struct door *door = context;
    char heard[1024];
    for (int fd = accept(door->listener, NULL, NULL); fd >= 0;
         fd = accept(door->listener, NULL, NULL)) {
        fake_send(fd, door->text, strlen(door->text));
        (void)shutdown(fd, SHUT_WR);
        while (door->text[0] != 0 && recv(fd, heard, sizeof heard, 0) > 0) continue;
        (void)close(fd);
    }
    return NULL;
}

static void door_open(struct door *door, const char *text)
{
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof name;
    *door = (struct door){.listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), .text = text};
    CHECK(bind(door->listener, (struct sockaddr *)&name, sizeof name) == 0);
    CHECK(listen(door->listener, 8) == 0);
    CHECK(getsockname(door->listener, (struct sockaddr *)&name, &size) == 0);
    (void)snprintf(door->address, sizeof door->address, "127.0.0.1:%u", ntohs(name.sin_port));
    CHECK(pthread_create(&door->thread, NULL, close_each, door) == 0);
}

static void door_close(struct door *door)
{
    (void)shutdown(door->listener, SHUT_RDWR);
    CHECK(pthread_join(door->thread, NULL) == 0);
    (void)close(door->listener);
}

TEST(kv_names, who_closes_without_an_answer_is_told_as_that)
{
    struct door door;
    struct kv_options options = KV_OPTIONS_INIT;
    struct kv *kv = NULL;
    door_open(&door, "");
    options.nodes = door.address;
    options.timeout_ms = 1000; /* The thread may be slow to start on a busy machine. */
    EXPECT_EQ(kv_connect(&options, &kv), KV_ERR_TIMEOUT);
    EXPECT_TRUE(strstr(kv_message(kv), "closed by the peer without an answer") != NULL);
    kv_close(kv);
    door_close(&door);
}

/* It answers the first question alone. */
TEST(kv_names, who_says_that_clients_are_not_served_is_believed_at_once)
{
    struct door door;
    struct world world;
    struct seen seen;
    struct kv_options options = KV_OPTIONS_INIT;
    struct kv *kv = NULL;
    door_open(&door, "-DENIED this port is for others\r\n");
    options.nodes = door.address;
    options.timeout_ms = 20000;
    const int64_t begun = now_ms();
    EXPECT_EQ(kv_connect(&options, &kv), KV_ERR_FAILED);
    EXPECT_TEXT(kv_message(kv), "DENIED this port is for others");
    kv_close(kv);
    world_open_with(&world, &options);
    const struct kv_callback then = into(&seen);
    CALL(kv_async_get(world.async, kv_text("k"), &then));
    world_wait(&world, &seen);
    EXPECT_EQ(seen.err, KV_ERR_FAILED);
    EXPECT_TRUE(now_ms() - begun < time_limit_ms(10000));
    world_close(&world);
    door_close(&door);
}

/* ---- no deadline ----------------------------------------------------------------------------- */

TEST(kv_names, without_a_deadline_calls_wait_as_long_as_it_takes)
{
    struct fake fake = {0};
    struct kv_options options = KV_OPTIONS_INIT;
    struct kv *kv = NULL;
    struct kv_cluster cluster;
    struct world world;
    struct seen seen;
    fake_start(&fake);
    options.nodes = fake.address;
    options.timeout_ms = INT64_MAX;
    options.connect_timeout_ms = INT64_MAX;
    EXPECT_EQ(kv_connect(&options, &kv), KV_OK);
    EXPECT_EQ(set(kv, "k", "v"), KV_OK);
    EXPECT_EQ(kv_status(kv, &cluster), KV_OK);
    kv_set_timeout(kv, INT64_MAX - 1);
    EXPECT_EQ(set(kv, "k", "v"), KV_OK);
    kv_close(kv);
    world_open_with(&world, &options);
    const struct kv_callback then = into(&seen);
    CALL(kv_async_set(world.async, kv_text("k"), kv_text("v"), NULL, 0, &then));
    world_wait(&world, &seen);
    EXPECT_EQ(seen.err, KV_OK);
    world_close(&world);
    fake_stop(&fake);
}
