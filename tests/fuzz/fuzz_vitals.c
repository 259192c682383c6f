/* fuzz_vitals.c - a node that is told VITALS and HISTORY of any content still gives an overview that is one reply, and
 * JSON without a raw control byte; kvctl top takes the same bytes for a text. Each input is tried as a whole body, and
 * behind its first byte as the field of that tag. Reports of script calls and of the workload are such bodies, too. The
 * bytes also serve as a shard's report of its search indexes. */
#include "client/kvctl/ctl_top.h"
#include "node/acl/users.h"
#include "node/metrics/workload.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/overview.h"
#include "node/monitoring/search_view.h"
#include "node/monitoring/shard_view.h"
#include "node/monitoring/vitals.h"
#include "node/runtime/sharding.h"
#include "node/server/core_inner.h"
#include "tests/node/core_fixture.h"

#define REPORT_SIZE 46u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void hear(struct core *core, struct slice body)
{
    static const uint8_t types[] = {WIRE_VITALS, WIRE_HISTORY};
    for (size_t i = 0; i < sizeof types; i++) {
        const struct wire_frame frame = {.type = types[i], .from = 2, .body = body};
        if (frame.type == WIRE_VITALS && scripts_handle_report(core, &frame)) {
            CHECK(body.size == REPORT_SIZE);
            continue;
        }
        if (frame.type == WIRE_VITALS && workload_receive_peer(core, &frame)) continue;
        const enum err err = vitals_receive(core, &frame);
        CHECK(err == OK || err == ERR_CORRUPT);
    }
}

static void check_overview(struct core *core)
{
    struct buf out = {0};
    uint64_t size = 0;
    const struct overview_viewer viewer = {core->users->open, USER_ALL_DATABASES, true};
    overview_put(core, NULL, viewer, JSON_AS_RESP3, &out);
    CHECK(resp_skip(buf_slice(&out), &size) == RESP_OK);
    CHECK(size == out.size);
    out.size = 0;
    overview_put_history(core, JSON_AS_TEXT, &out);
    out.size--;
    workload_put(core, core->users->open, JSON_AS_TEXT, &out);
    out.size--;
    overview_put(core, NULL, viewer, JSON_AS_TEXT, &out);
    for (uint64_t i = 0; i + 1 < out.size; i++) CHECK(out.data[i] >= ' ');
    buf_close(&out);
}

static void check_search(struct core *core, struct slice report)
{
    static struct shard_map map = {.shards[1].state = SHARD_ACTIVE};
    struct buf out = {0};
    struct json json = {.out = &out};
    core->sharding->map = &map;
    search_view_receive(core, 1, report);
    json_map(&json, NULL);
    search_view_json(core, USER_ALL_DATABASES, &json);
    json_end(&json);
    CHECK(memmem(out.data, out.size, "missing_shards", strlen("missing_shards")) != NULL);
    shard_view_close(core);
    core->sharding->map = NULL;
    buf_close(&out);
}

static void check_top(struct slice bytes)
{
    static struct ctl_top_view view;
    struct buf text = {0};
    struct buf picture = {0};
    buf_append(&text, bytes.data, bytes.size);
    buf_u8(&text, 0);
    ctl_top_copy(view.notice, sizeof view.notice, (const char *)text.data);
    ctl_top_draw(&view, (struct ctl_top_viewport){.columns = 1 + bytes.size % 100}, &picture);
    for (uint64_t i = 0; i < picture.size; i++) {
        CHECK(picture.data[i] == '\n' || (picture.data[i] >= ' ' && picture.data[i] <= '~'));
    }
    buf_close(&picture);
    buf_close(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* One node for all inputs, since its start takes far longer than they do. */
    static struct fixture fixture;
    struct buf field = {0};
    if (size == 0) return 0;
    if (fixture.core == NULL) {
        fixture_open_sized(&fixture, MIB);
        CHECK(peers_add(fixture.core->peers, 2, "other", "host:1") == OK);
        /* The corpus has a report of this script. */
        CHECK(fixture_say(&fixture, "SCRIPT LOAD \"return 1\"")[0] == '$');
        CHECK(fixture_say(&fixture, "FT.CREATE index SCHEMA n NUMERIC")[0] == '+');
    }
    workload_close(fixture.core);
    vitals_close(fixture.core);
    vitals_open(fixture.core);
    buf_u16(&field, data[0] % 13u);
    buf_sized(&field, slice_of(data + 1, size - 1));
    hear(fixture.core, slice_of(data, size));
    hear(fixture.core, buf_slice(&field));
    buf_close(&field);
    fixture.core->now_ms += VITALS_EVERY_MS;
    vitals_tick(fixture.core);
    doctor_tick(fixture.core);
    check_overview(fixture.core);
    check_search(fixture.core, slice_of(data, size));
    check_top(slice_of(data, size));
    return 0;
}
