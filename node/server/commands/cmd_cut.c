/* cmd_cut.c - a shard leader's side of a consistent cut (cut_round.h). */
#include "node/commands/command.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/server/commands/cut_round.h"
#include "storage/base/hash.h"

static void put_report(struct eval *eval, struct cut_round_report report)
{
    report.cluster_id = eval->core->identity->cluster_id;
    report.term = eval->shard->term;
    resp_put_bulk(eval->out, slice_of(&report, sizeof report));
}

void cmd_cut_probe(struct eval *eval)
{
    struct cut_round_report report = {.index = store_applied_index(eval->shard->store)};
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const struct ownership_record *record = ownership_get(eval->shard, database);
        for (uint32_t i = 0; i < SLOT_COUNT / 64; i++)
            report.slot_count += (uint64_t)__builtin_popcountll(record->slots[i]);
        /* The offset reveals slots that have left and returned. */
        report.ownership_hash = hash64_seeded(record->slots, sizeof record->slots,
                                              report.ownership_hash + record->revision_offset +
                                                  record->rules.hash);
    }
    put_report(eval, report);
}

void cmd_cut_hold(struct eval *eval)
{
    const bool holds = slice_equal_fold(eval->args[1], "on");
    eval->core->sharding->hold_until_ms = holds ? eval->core->now_ms + CUT_ROUND_HOLD_MS : 0;
    eval->promises_nothing = true; /* The next probe confirms the leadership. */
    put_report(eval, (struct cut_round_report){.index = store_last_index(eval->shard->store)});
}
