#include "node/sharding/control/control_budget.h"

#include "node/engine/eviction/eviction.h"
#include "node/engine/slots/ownership_budget.h"
#include "node/sharding/control/control_inner.h"

#define SEND_MS 50u
#define POLL_MS 250u
#define SILENT_MS 1000u

/* Returns false if @id is this shard or has no known leader. */
static bool find_leader(const struct core *core, uint32_t id, struct bus_address *address)
{
    *address = (struct bus_address){shard_status_leader(core, id), (uint8_t)id};
    return id != core->shard->id && address->node != 0;
}

static void send_report(struct core *core, struct bus_address to)
{
    const struct shard *shard = core->shard;
    struct buf body = {0};
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const struct ownership_usage *usage =
            &ownership_budget_of(shard)->usages[shard->id][database];
        buf_u64(&body, usage->size);
        buf_u16(&body, (uint16_t)usage->slot_count);
        buf_u8(&body, (uint8_t)usage->stuck_policy);
    }
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        buf_u64(&body, ownership_budget_of(shard)->expired_sizes[shard->id][database]);
    control_send(core, to, CONTROL_BUDGET, buf_slice(&body));
    buf_close(&body);
}

static void send_reports(struct core *core, struct ownership_budget *state)
{
    struct bus_address to;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if (find_leader(core, id, &to)) send_report(core, to);
    }
    memcpy(state->sent, state->usages[core->shard->id], sizeof state->sent);
    state->is_urgent = state->has_change = false;
    state->send_ms = core->now_ms + SEND_MS;
}

static void forget(struct ownership_budget *state, uint32_t id)
{
    if (state->heard_ms[id] == 0) return;
    memset(state->usages[id], 0, sizeof state->usages[id]);
    state->heard_ms[id] = 0;
    state->has_news = true;
}

static void poll_silent(struct core *core, struct ownership_budget *state)
{
    struct bus_address to;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if (core->sharding->map->shards[id].state == SHARD_ABSENT) {
            forget(state, id);
        } else if (find_leader(core, id, &to) &&
                   (state->heard_ms[id] == 0 || core->now_ms >= state->heard_ms[id] + SILENT_MS)) {
            control_send_number(core, to, CONTROL_USAGE_REQUEST, 0);
        }
    }
    state->poll_ms = core->now_ms + POLL_MS;
}

static bool is_leading(const struct core *core)
{
    return core->shard->was_ready && core->shard->ownership != NULL && core->sharding->map != NULL;
}

uint64_t control_budget_turn(struct core *core)
{
    struct shard *shard = core->shard;
    if (shard->ownership == NULL) return UINT64_MAX;
    struct ownership_budget *state = ownership_budget_of(shard);
    const bool is_active = shard->eviction.is_enabled && is_leading(core);
    if (is_active && (state->is_urgent || (state->has_change && core->now_ms >= state->send_ms)))
        send_reports(core, state);
    if (!is_active || state->shared == 0) {
        for (uint32_t id = 0; id < SHARDS_MAX && state->poll_ms != 0; id++) forget(state, id);
        state->poll_ms = 0;
        return UINT64_MAX;
    }
    if (core->now_ms >= state->poll_ms) poll_silent(core, state);
    if (state->has_news) eviction_refresh(shard);
    state->has_news = false;
    return state->has_change ? control_earlier(state->send_ms, state->poll_ms) : state->poll_ms;
}

static bool decode(struct slice body, struct ownership_usage *usages, uint64_t *expired_sizes)
{
    struct reader reader = reader_of(body);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        usages[database].size = reader_u64(&reader);
        usages[database].slot_count = reader_u16(&reader);
        usages[database].stuck_policy = reader_u8(&reader);
    }
    for (uint32_t database = 0; database < SPACE_DATABASES && reader.at != reader.end; database++)
        expired_sizes[database] = reader_u64(&reader);
    return !reader.bad;
}

/* Fills @usages with the most that the leader of shard @id uses if it runs release 0.3. */
static void reserve_by_slots(const struct core *core, uint32_t id, struct ownership_usage *usages)
{
    struct budgets budgets;
    (void)budget_load(core->shard, &budgets); /* A database without a budget needs no report. */
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const uint64_t size_max = budgets.scopes[database].size_max;
        uint32_t count = 0;
        for (uint32_t slot = 0; slot < SLOT_COUNT && size_max != 0; slot++)
            count += core->sharding->map->owners[database][slot] == id;
        usages[database] = (struct ownership_usage){
            .size = ownership_budget_part(size_max, count, SLOT_COUNT),
            .slot_count = count,
            .stuck_policy = budget_policy_of(&budgets, database)};
    }
}

bool control_budget_receive(struct core *core, struct bus_address from, uint8_t type,
                            struct slice body)
{
    struct ownership_usage usages[SPACE_DATABASES];
    uint64_t expired_sizes[SPACE_DATABASES] = {0};
    const bool is_poll = (type == CONTROL_USAGE_REQUEST || type == CONTROL_USAGE) &&
                         body.size >= sizeof(uint64_t) && get_u64(body.data) == 0;
    if (type != CONTROL_BUDGET && !is_poll) return false;
    if (!is_leading(core) || from.shard == core->shard->id) return true;
    if (type == CONTROL_USAGE_REQUEST) {
        if (core->shard->eviction.is_enabled) send_report(core, from);
        return true;
    }
    struct ownership_budget *state = ownership_budget_of(core->shard);
    if (state->poll_ms == 0 || (type == CONTROL_BUDGET && !decode(body, usages, expired_sizes)))
        return true;
    if (type == CONTROL_USAGE) reserve_by_slots(core, from.shard, usages);
    memcpy(state->usages[from.shard], usages, sizeof usages);
    memcpy(state->expired_sizes[from.shard], expired_sizes, sizeof expired_sizes);
    state->heard_ms[from.shard] = core->now_ms;
    state->has_news = true;
    return true;
}
