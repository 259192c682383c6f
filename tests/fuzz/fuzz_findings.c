/* fuzz_findings.c - a node hears any bytes as the doctor's part of a member's vitals, and looks. Nothing may crash, and
 * what it then shows is printable. */
#include "node/monitoring/doctor.h"
#include "node/server/core_inner.h"
#include "tests/node/core_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_text(const char *text)
{
    for (; *text != 0; text++) CHECK(*text >= ' ' && *text <= '~');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct fixture fixture;
    fixture_open_sized(&fixture, 256 * KIB);
    struct core *core = fixture.core;
    CHECK(peers_add(core->peers, 2, "other", "127.0.0.1:2") == OK);
    const enum err err = doctor_decode_report(core, 0, slice_of(data, size));
    CHECK(err == OK || err == ERR_CORRUPT);
    core->now_ms += 1000;
    core->wall_ms += 1000;
    doctor_tick(core);
    const struct findings *findings = doctor_unfiltered(core);
    CHECK(doctor_findings(core)->count <= findings->count);
    for (uint32_t i = 0; i < findings->count; i++) {
        const struct finding *finding = &findings->list[i];
        CHECK(finding->severity < FINDING_SEVERITIES);
        CHECK(finding->since_ms <= INT64_MAX);
        check_text(finding->code);
        check_text(finding->member);
        check_text(finding->what);
        check_text(finding->advice);
    }
    fixture_close(&fixture);
    return 0;
}
