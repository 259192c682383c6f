/* fuzz_users.c - any bytes as an aclfile, as the file `users`, and as the login that another node tells. Each user
 * that is taken is the same when its rules are read again, as other nodes do. */
#include "node/metadata/bootstrap/sealed.h"
#include "node/replication/forwarding/proxy.h"
#include "tests/node/core_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void open_saved(struct fixture *fixture, struct slice body)
{
    struct users users;
    struct buf file = {0};
    struct disk *disk = &fixture->disk.disk;
    sealed_begin(&file, get_u64((const uint8_t *)"KVUSERS1"), 1);
    buf_append(&file, body.data, body.size);
    sealed_end(&file);
    CHECK(disk->replace(disk->context, USERS_FILE, buf_slice(&file)) == OK);
    users_init(&users, fixture->core->users->words);
    users_open(&users, disk);
    if (body.size < 8) CHECK(!users_are_open(&users));
    users_close(&users);
    buf_close(&file);
}

static void check_again(const struct users *users, const struct user *user)
{
    struct user *again = rules_read(users->words, slice_text(user->name), buf_slice(&user->rules));
    CHECK(again != NULL);
    CHECK(slice_equal(buf_slice(&again->rules), buf_slice(&user->rules)));
    for (uint32_t i = 0; i < user->selector_count; i++) {
        const struct user_selector *selector = &user->selectors[i];
        CHECK(memcmp(selector->commands, again->selectors[i].commands, sizeof selector->commands) ==
              0);
    }
    user_destroy(again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char message[ERR_MESSAGE_SIZE] = "";
    struct fixture fixture;
    const struct wire_frame frame = {
        .type = WIRE_FORWARD_LOGIN, .from = 2, .body = slice_of(data, size)};
    fixture_open_sized(&fixture, 64 * KIB);
    const struct users *users = fixture.core->users;
    if (core_configure_users(fixture.core, frame.body, message) != OK) {
        CHECK(message[0] != 0);
        CHECK(users->configured.count == 0);
    }
    for (uint32_t i = 0; i < users->configured.count; i++)
        check_again(users, users->configured.list[i]);
    const enum err err = proxy_receive(fixture.core, &frame);
    CHECK(err == OK || err == ERR_CORRUPT);
    open_saved(&fixture, frame.body);
    fixture_close(&fixture);
    return 0;
}
