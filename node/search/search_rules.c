#include "node/search/search_rules.h"

#include "node/engine/cluster_options.h"
#include "node/engine/cluster_version.h"
#include "raft/wire.h"
#include "storage/base/check.h"

#define MARK 0x80u

static const struct search_rules legacy = {.dialect = 1, .is_legacy = true};

struct search_rules search_rules_of(const struct shard *shard)
{
    if (!cluster_version_has(shard, WIRE_LEVEL_FINALIZE)) return legacy;
    return (struct search_rules){.dialect = cluster_options_dialect(shard)};
}

void search_rules_encode(struct search_rules rules, struct buf *out)
{
    CHECK(rules.dialect == 1 || (rules.dialect == 2 && !rules.is_legacy));
    if (!rules.is_legacy) buf_u8(out, (uint8_t)(MARK + rules.dialect));
}

struct search_rules search_rules_take(struct slice *bytes)
{
    const uint8_t first = bytes->size > 0 ? bytes->data[0] : 0;
    if (first != MARK + 1 && first != MARK + 2) return legacy;
    *bytes = slice_of(bytes->data + 1, bytes->size - 1);
    return (struct search_rules){.dialect = (uint8_t)(first - MARK)};
}
