/* fuzz_fanout.c - the frames FANOUT, FANOUT_REPLY and TRACKING. The input is a list of: u8 type, u8 size, body. */
#include "node/server/core_inner.h"
#include "tests/node/core_fixture.h"

#define STEPS_MAX 8
#define PEER_ID 2u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fixture fixture;
    struct reader reader = reader_of(slice_of(data, size));
    fixture_open_sized(&fixture, MIB);
    (void)fixture_say_as(&fixture, 0, "SUBSCRIBE " TRACKING_CHANNEL);
    (void)fixture_say_as(&fixture, 1, "BLPOP queue 0");
    (void)fixture_say_as(&fixture, 2, "CLIENT TRACKING ON");
    struct session *cache = LIST_ITEM(fixture.core->sessions->all.prev, struct session, all);
    tracking_forward_script(fixture.core, tracking_of(cache));
    CHECK(peers_add(fixture.core->peers, PEER_ID, "other", "host:1") == OK);
    for (int i = 0; i < STEPS_MAX; i++) {
        struct wire_frame frame = {.type = WIRE_FANOUT + reader_u8(&reader) % 3, .from = PEER_ID};
        frame.body = reader_bytes(&reader, reader_u8(&reader));
        if (reader.bad) break;
        const enum err err = frame.type == WIRE_TRACKING
                                 ? tracking_remote_receive(fixture.core, &frame)
                                 : fanout_receive(fixture.core, &frame);
        CHECK(err == OK || err == ERR_CORRUPT);
        fixture_run(&fixture, 5);
        CHECK(!fixture.core->fanout->is_busy);
        core_check(fixture.core);
    }
    fixture_close(&fixture);
    return 0;
}
