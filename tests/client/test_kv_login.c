/* libkvclient logs in: first of all, on every connection, and without leaving the password anywhere. */
#include <malloc.h>

#include "tests/client/secure_tools.h"

#define PASSWORD "open-sesame-1"
#define HELLO "HELLO 3 AUTH app " PASSWORD "\n"
#define FILL(file, text) fill(file, text, sizeof(text) - 1)

static struct kv_options begin(struct fake *fake)
{
    *fake = (struct fake){.plays_hello = true};
    fake_start(fake);
    struct kv_options options = patient(fake->address);
    options.user = "app";
    options.password = PASSWORD;
    return options;
}

static void fill(const struct scrap *file, const char *bytes, size_t size)
{
    EXPECT_EQ(ftruncate(file->fd, 0), 0);
    EXPECT_EQ(pwrite(file->fd, bytes, size, 0), size);
}

TEST(kv_login, a_wrong_password_is_tried_once_and_no_call_is_sent)
{
    struct fake fake;
    const struct kv_options options = begin(&fake);
    for (int i = 0; i < 4; i++)
        fake_step(&fake, i % 2 ? FAKE_CLOSE : FAKE_REPLY, "-WRONGPASS no\r\n");
    expect_refusal(&options, "rejected the user app");
    expect_log(&fake, HELLO HELLO HELLO HELLO);
    fake_stop(&fake);
}

TEST(kv_login, a_wrong_password_is_tried_once_at_each_node)
{
    struct fake fakes[3];
    char nodes[256];
    struct kv_options options;
    for (int i = 0; i < 3; i++) {
        options = begin(&fakes[i]);
        for (int k = 0; k < 4; k++)
            fake_step(&fakes[i], FAKE_REPLY, i == 1 ? "-LOADING wait\r\n" : "-WRONGPASS no\r\n");
    }
    (void)snprintf(nodes, sizeof nodes, "%s,%s,%s", fakes[0].address, fakes[1].address,
                   fakes[2].address);
    options.nodes = nodes;
    expect_refusal(&options, "rejected the user app");
    for (int i = 0; i < 3; i++) {
        expect_log(&fakes[i], HELLO HELLO HELLO HELLO);
        fake_stop(&fakes[i]);
    }
}

TEST(kv_login, a_rejection_at_one_node_moves_on_to_the_next)
{
    struct fake wiped;
    struct fake intact;
    char nodes[256];
    (void)begin(&wiped);
    struct kv_options options = begin(&intact);
    fake_step(&wiped, FAKE_REPLY, "-WRONGPASS no\r\n");
    (void)snprintf(nodes, sizeof nodes, "%s,%s", wiped.address, intact.address);
    options.nodes = nodes;
    struct kv *kv = connected(&options);
    EXPECT_EQ(set(kv, "k", "v"), KV_OK);
    expect_log(&wiped, HELLO);
    expect_log(&intact, HELLO "SET k v\n");
    kv_close(kv);
    fake_stop(&wiped);
    fake_stop(&intact);
}

TEST(kv_login, a_node_that_cannot_check_it_yet_is_asked_again)
{
    struct fake fake;
    const struct kv_options options = begin(&fake);
    fake_step(&fake, FAKE_REPLY, "-TRYAGAIN not with " PASSWORD "\r\n");
    fake_step(&fake, FAKE_REPLY, "-LOADING wait\r\n");
    fake_step(&fake, FAKE_REPLY, "-CLUSTERDOWN wait\r\n");
    kv_close(connected(&options));
    expect_log(&fake, HELLO HELLO HELLO HELLO);
    EXPECT_WITHIN(told, "LOADING wait");
    EXPECT_TRUE(strstr(told, PASSWORD) == NULL);
    fake_stop(&fake);
}

TEST(kv_login, a_server_that_quotes_the_command_is_not_quoted)
{
    struct fake fake;
    const struct kv_options options = begin(&fake);
    for (int i = 0; i < 4; i++)
        fake_step(&fake, FAKE_REPLY, "-ERR unknown command: 'open-ses'\r\n");
    expect_refusal(&options, "cannot authenticate");
    EXPECT_TRUE(strstr(told, "open-ses") == NULL);
    fake_stop(&fake);
}

TEST(kv_login, a_connection_that_lost_its_user_is_replaced)
{
    struct fake fake;
    const struct kv_options options = begin(&fake);
    struct kv *kv = connected(&options);
    fake_step(&fake, FAKE_REPLY, "-NOAUTH Authentication required.\r\n");
    EXPECT_EQ(set(kv, "k", "v"), KV_OK);
    expect_log(&fake, HELLO "SET k v\n" HELLO "SET k v\n");
    kv_close(kv);
    fake_stop(&fake);
}

TEST(kv_login, a_missing_right_is_a_failure_unless_an_earlier_try_may_have_happened)
{
    struct fake fake;
    struct kv_options options = begin(&fake);
    options.once = 1;
    struct kv *kv = connected(&options);
    fake_step(&fake, FAKE_REPLY, "-NOPERM no\r\n");
    EXPECT_EQ(set(kv, "k", "v"), KV_ERR_FAILED);
    fake_step(&fake, FAKE_CLOSE, NULL);
    fake_step(&fake, FAKE_REPLY, "+OK\r\n");
    fake_step(&fake, FAKE_REPLY, "-NOPERM no\r\n");
    EXPECT_EQ(set(kv, "k", "v"), KV_ERR_UNKNOWN);
    fake_step(&fake, FAKE_CLOSE, NULL);
    fake_step(&fake, FAKE_REPLY, "-WRONGPASS no\r\n");
    EXPECT_EQ(set(kv, "k", "v"), KV_ERR_UNKNOWN);
    kv_close(kv);
    fake_stop(&fake);
}

TEST(kv_login, the_file_is_read_as_editors_save_it_for_each_connection)
{
    struct fake fake;
    const struct scrap file = scrap_open();
    struct kv_options options = begin(&fake);
    options.password_file = file.path;
    expect_invalid(&options, "give one of them");
    options.password = NULL;
    options.user = NULL;
    expect_invalid(&options, "it is empty");
    FILL(&file, "\xff\xfep\0w\0");
    expect_invalid(&options, "UTF-16");
    FILL(&file, "app\nsecret\n");
    expect_invalid(&options, "several lines");
    FILL(&file, "\xef\xbb\xbfthe first \r\n");
    struct kv *kv = connected(&options);
    expect_log(&fake, "HELLO 3 AUTH default the first \n");
    FILL(&file, "next");
    for (int i = 0; i < 2; i++) {
        EXPECT_EQ(kv_stay(kv, fake.address), KV_OK);
        EXPECT_EQ(set(kv, "k", "v"), KV_OK);
        expect_log(&fake, "HELLO 3 AUTH default next\nSET k v\n");
        FILL(&file, ""); /* as while it is written */
    }
    kv_close(kv);
    fake_stop(&fake);
}

/* Counts the blocks that are given back, or moved, with the password in them. */
static void *resize_and_search(void *context, void *pointer, size_t size)
{
    void *made = size > 0 ? calloc(1, size) : NULL;
    if (pointer == NULL) return made;
    const size_t before = malloc_usable_size(pointer);
    *(int *)context += memmem(pointer, before, PASSWORD, strlen(PASSWORD)) != NULL;
    if (made != NULL) memcpy(made, pointer, size < before ? size : before);
    free(pointer);
    return made;
}

TEST(kv_login, memory_is_given_back_without_the_password)
{
    int found = 0;
    struct fake fake;
    struct kv_options options = begin(&fake);
    const struct kv_bytes args[] = {kv_text("acl"), kv_text("setuser"), kv_text(">" PASSWORD)};
    options.allocator = (struct kv_allocator){resize_and_search, &found};
    fake_step(&fake, FAKE_CLOSE, NULL);
    struct kv *kv = connected(&options);
    EXPECT_EQ(kv_command(kv, KV_WRITE, args, 3, NULL), KV_OK);
    kv_close(kv);
    EXPECT_EQ(found, 0);
    fake_stop(&fake);
}

TEST(kv_login, a_program_from_before_these_options_has_none_of_them)
{
    struct fake fake;
    struct kv_options options = begin(&fake);
    options.tls = 1;
    options.struct_size = offsetof(struct kv_options, tls);
    kv_close(connected(&options));
    expect_log(&fake, "HELLO 3\n");
    fake_stop(&fake);
}

TEST(kv_login, options_are_taken_out_of_a_command_line)
{
    char *words[] = {"x",     "--user=app", "a",  "--pass", "--",
                     "--tls", "--keys",     "--", "--sni",  NULL};
    char *cut[] = {"x", "--cacert", NULL};
    struct kv_options options = KV_OPTIONS_INIT;
    int count = 9;
    EXPECT_EQ(kv_options_from_args(&options, &count, words), KV_OK);
    EXPECT_TEXT(options.user, "app");
    EXPECT_TEXT(options.password, "--");
    EXPECT_EQ(options.tls, 1);
    EXPECT_EQ(count, 5);
    EXPECT_TEXT(words[2], "--keys");
    EXPECT_TEXT(words[4], "--sni");
    count = 2;
    EXPECT_EQ(kv_options_from_args(&options, &count, cut), KV_ERR_INVALID);
}
