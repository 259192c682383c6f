/* fuzz_login.c - any bytes, in any pieces, of a stranger or of a user that has the keys mine:* alone. Neither learns or
 * changes anything of another key or of the users, and a stranger costs little memory. */
#include "tests/node/core_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define SECRET "6f1d0c2b9a7e4d35"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fixture fixture;
    if (size < 1 || memmem(data, size, SECRET, 8) != NULL) return 0;
    const bool is_stranger = data[0] % 2 == 0;
    const size_t piece = size / 32 + 1 + data[0];
    fixture_open_sized(&fixture, MIB);
    CHECK(
        strcmp(fixture_ask_lines(
                   &fixture, "MSET other " SECRET " " SECRET " 1\r\nACL SETUSER tenant on >" SECRET
                             " ~mine:* &* +@all -@admin\r\nACL SETUSER default >" SECRET "\r\n"),
               "+OK\r\n+OK\r\n+OK\r\n") == 0);
    if (!is_stranger)
        CHECK(strcmp(fixture_say_as(&fixture, 1, "AUTH tenant " SECRET), "+OK\r\n") == 0);
    struct fixture_client *client = fixture_client(&fixture, 1);
    const uint64_t effects = fixture.core->shard->effect_count;
    for (size_t at = 1; at < size && client->session != NULL && !client->is_paused; at += piece) {
        core_client_bytes(fixture.core, client->session, data + at,
                          size - at < piece ? size - at : piece);
        fixture_run(&fixture, 2);
        if (!is_stranger || client->session == NULL) continue;
        CHECK(client->session->user == NULL);
        CHECK(session_input(client->session) <= 32 * KIB + piece);
    }
    if (is_stranger) CHECK(fixture.core->shard->effect_count == effects);
    CHECK(strcmp(fixture_say(&fixture, "GETSET other " SECRET), "$16\r\n" SECRET "\r\n") == 0);
    CHECK(fixture.core->users->version == 2);
    CHECK(client->out.size == 0 || memmem(client->out.data, client->out.size, SECRET, 16) == NULL);
    fixture_close(&fixture);
    return 0;
}
