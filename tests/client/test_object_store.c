/* The directory backend of the object store. */
#include "client/kvctl/backup/object_store.h"

#include <signal.h>
#include <sys/resource.h>

#include "tests/client/scratch.h"

static char message[ERR_MESSAGE_SIZE];
static struct object_store *store;

static void setup(void)
{
    char url[128];
    scratch_enter();
    (void)snprintf(url, sizeof url, "file://%s/new/top/", scratch_path);
    EXPECT_EQ(object_store_open(url, NULL, &store, message), OK);
}

static void teardown(void)
{
    object_store_close(store);
    scratch_leave();
}

static void put(const char *name, const char *text)
{
    EXPECT_EQ(object_store_put(store, name, slice_text(text), message), OK);
}

static void expect_list(const char *prefix, const char *after, const char *expected)
{
    struct buf infos = {0};
    struct buf text = {0};
    EXPECT_EQ(object_store_list(store, prefix, after, &infos, message), OK);
    for (uint64_t at = 0; at < infos.size; at += sizeof(struct object_info)) {
        const struct object_info *info = (const void *)(infos.data + at);
        buf_printf(&text, "%s%s:%u", at > 0 ? " " : "", info->name, (unsigned)info->size);
    }
    buf_u8(&text, 0);
    EXPECT_TEXT((const char *)text.data, expected);
    buf_close(&infos);
    buf_close(&text);
}

TEST(object_store, objects_are_private_and_leave_nothing_behind)
{
    struct buf data = {0};
    setup();
    expect_list("", "", "");
    EXPECT_EQ(object_store_get(store, "a/b/c", &data, message), ERR_NOT_FOUND);
    shell("test ! -e new");
    put("a/b/c", "first");
    EXPECT_EQ(object_store_get(store, "a/b/c", &data, message), OK);
    put("a/b/c", "2nd");
    EXPECT_EQ(object_store_get(store, "a/b/c", &data, message), OK);
    EXPECT_TRUE(slice_equal(buf_slice(&data), slice_text("2nd")));
    shell("test -z \"$(find new -perm /077)\"");
    EXPECT_EQ(object_store_delete(store, "a/b/c", message), OK);
    EXPECT_EQ(object_store_delete(store, "a/b/c", message), OK);
    shell("rmdir new/top");
    buf_close(&data);
    teardown();
}

TEST(object_store, listing_is_filtered_and_in_byte_order)
{
    setup();
    put("b", "");
    put("a/2", "xx");
    put("a/1", "x");
    put("a.x", "");
    put("ab/c/d", "");
    shell("cd new/top && mkdir lost+found && touch lost+found/1 a/.DS_Store && mkfifo pipe");
    expect_list("", "", "a.x:0 a/1:1 a/2:2 ab/c/d:0 b:0");
    expect_list("a/", "", "a/1:1 a/2:2");
    expect_list("a", "a/1", "a/2:2 ab/c/d:0");
    expect_list("b/", "", "");
    teardown();
}

TEST(object_store, failed_write_keeps_the_old_object)
{
    struct rlimit saved;
    setup();
    put("a", "old");
    EXPECT_EQ(getrlimit(RLIMIT_FSIZE, &saved), 0);
    (void)signal(SIGXFSZ, SIG_IGN);
    EXPECT_EQ(setrlimit(RLIMIT_FSIZE, &(struct rlimit){4, saved.rlim_max}), 0);
    const enum err err = object_store_put(store, "a", slice_text("too long"), message);
    EXPECT_EQ(setrlimit(RLIMIT_FSIZE, &saved), 0);
    EXPECT_EQ(err, ERR_IO);
    shell("test \"$(ls -A new/top) $(cat new/top/a)\" = 'a old'");
    teardown();
}

TEST(object_store, writer_removes_only_stale_temporary_files)
{
    setup();
    shell("mkdir -p new/top && cd new/top && touch .flashkv-upload-new && touch -d yesterday "
          ".flashkv-upload-old .other");
    put("a", "");
    shell("cd new/top && test ! -e .flashkv-upload-old -a -e .flashkv-upload-new -a -e .other");
    teardown();
}

TEST(object_store, bad_names_and_urls_are_rejected)
{
    const char *names[] = {"", "../a", "/a", "a/", "a//b", "a/../b", "a b"};
    const char *urls[] = {"",      "file://relative", "file:///dev/null", "gs://bucket",
                          "s3:/b", "missing"};
    struct object_store *other;
    setup();
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        EXPECT_EQ(object_store_put(store, names[i], slice_text(""), message), ERR_INVALID);
        EXPECT_EQ(object_store_delete(store, names[i], message), ERR_INVALID);
    }
    for (size_t i = 0; i < sizeof urls / sizeof urls[0]; i++)
        EXPECT_EQ(object_store_open(urls[i], NULL, &other, message), ERR_INVALID);
    EXPECT_EQ(object_store_open(".", "http://127.0.0.1:1", &other, message), ERR_INVALID);
    teardown();
}
