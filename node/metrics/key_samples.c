#include "node/metrics/key_samples.h"

#include "node/commands/access.h"
#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/engine/eval.h"
#include "node/metrics/commandstats.h"
#include "node/runtime/context.h"
#include "node/runtime/reply_scan.h"
#include "storage/base/mem.h"
#include "storage/base/prng.h"

#define ROW_SAMPLES_MAX 256u
#define KEYS_SIZE_MAX 1024u
#define TRACES 64u
#define SHIFT_MAX 24u

/* Distinct keys of one database, each as a u8 size and its bytes. */
struct keys {
    uint8_t database, count;
    struct buf bytes;
};

/* The keys that the parts of a session's current command have used. */
struct trace {
    uint64_t session_id;
    struct keys keys;
};

/* Followed by the bytes of its struct keys. */
struct header {
    uint64_t weight, time_ms;
    uint16_t row, keys_size;
    uint8_t database;
    bool is_write;
};

struct row {
    uint32_t calls, due;  /* Calls since the last sample; the next is taken when they exceed due. */
    uint32_t count, size; /* Of its samples. */
    uint8_t shift;        /* The mean interval is 2 to this power. */
};

struct key_samples {
    struct prng prng;
    uint64_t aged_ms;
    struct buf records;
    struct trace traces[TRACES]; /* By session id. A collision only leaves a sample incomplete. */
    struct row rows[];           /* Indexed like the command table. */
};

static struct key_samples *samples_of(struct core *core)
{
    struct commandstats *stats = core->commandstats;
    if (stats->samples != NULL) return stats->samples;
    stats->samples = mem_zero(sizeof *stats->samples + command_count_all() * sizeof(struct row));
    stats->samples->prng = prng_seed(core->seed);
    stats->samples->aged_ms = core->now_ms;
    return stats->samples;
}

void key_samples_destroy(struct key_samples *samples)
{
    if (samples == NULL) return;
    for (uint32_t i = 0; i < TRACES; i++) buf_close(&samples->traces[i].keys.bytes);
    buf_close(&samples->records);
    mem_free(samples);
}

/* ---- the keys of a command ------------------------------------------------------------------- */

static void add_key(struct keys *keys, uint8_t database, struct slice key)
{
    if (key.size > KEY_SAMPLES_KEY_SIZE) key.size = KEY_SAMPLES_KEY_SIZE;
    if (key.size == 0) return;
    if (keys->count == 0) keys->database = database;
    if (keys->database != database || keys->count == KEY_SAMPLES_KEYS_MAX ||
        keys->bytes.size + 1 + key.size > KEYS_SIZE_MAX)
        return;
    for (uint64_t at = 0; at < keys->bytes.size; at += 1u + keys->bytes.data[at])
        if (slice_equal_short(key, slice_of(keys->bytes.data + at + 1, keys->bytes.data[at])))
            return;
    buf_u8(&keys->bytes, (uint8_t)key.size);
    buf_append(&keys->bytes, key.data, key.size);
    keys->count++;
}

static void add_arguments(struct keys *keys, uint8_t database, const struct command *command,
                          const struct slice *args, uint32_t count)
{
    if ((command->flags & (CMD_READ | CMD_WRITE)) == 0) return;
    const struct getkeys_run runs[] = {getkeys_fixed(command, count),
                                       getkeys_movable(command, args, count)};
    for (uint32_t i = 0; i < 2; i++)
        for (uint32_t at = runs[i].first, left = KEY_SAMPLES_KEYS_MAX; at < runs[i].end && left > 0;
             at += runs[i].step, left--)
            add_key(keys, database, args[at]);
}

static bool is_plain_write(const struct command *command)
{
    return command != NULL && command->kind == COMMAND_ORDINARY && command->key_first == 1 &&
           (command->flags & (CMD_WRITE | CMD_BLOCKS)) == CMD_WRITE;
}

/* A router runs pipelined writes to several shards as a transaction, so they cost as much as one. That is
 * once for each pipeline, so only its last two commands count. */
static void add_pipelined(struct keys *keys, const struct session *session,
                          const struct commandstats_call *call)
{
    const struct slice input = session_input_bytes(session);
    const bool is_in_input = (uintptr_t)call->args[0].data - (uintptr_t)input.data < call->size;
    if (!is_plain_write(call->command) || !is_in_input || input.size <= call->size) return;
    struct reader next = reader_of(slice_of(input.data + call->size, input.size - call->size));
    const uint64_t count = reply_read_number(&next, RESP_ARRAY);
    const struct slice name = reply_read_string(&next, RESP_BULK);
    const struct slice key = reply_read_string(&next, RESP_BULK);
    if (next.bad || count < 2 || count > COMMANDSTATS_QUICK_ARGS) return;
    for (uint64_t i = 2; i < count; i++) (void)reply_read_string(&next, RESP_BULK); /* Skipped. */
    if ((next.bad || next.at == next.end) && is_plain_write(command_find(name)))
        add_key(keys, session->database, key);
}

static void clear(struct keys *keys)
{
    keys->count = 0;
    keys->bytes.size = 0;
}

static struct keys *trace_of(struct key_samples *samples, const struct session *session)
{
    struct trace *trace = &samples->traces[session->id % TRACES];
    if (trace->session_id != session->id) clear(&trace->keys);
    trace->session_id = session->id;
    return &trace->keys;
}

/* Other commands complete while a job runs, so any job may turn out to be the next sample. */
void key_samples_note_part(const struct eval *part)
{
    const struct commandstats *stats = part->core->commandstats;
    if (stats->samples == NULL) return;
    const struct eval *whole = part;
    while (whole->whole != NULL) whole = whole->whole;
    const uintptr_t index = ((uintptr_t)whole->command - (uintptr_t)stats->first) /
                            sizeof *stats->first;
    if (index >= command_count_all()) return; /* A participant's command is not in the table. */
    if (traits_has(whole->command, TRAIT_ROUND)) return; /* Its router takes the sample. */
    const struct row *row = &stats->samples->rows[index];
    if (row->calls < row->due && part->write_set == NULL) return;
    add_arguments(trace_of(stats->samples, part->session), part->selected, part->command,
                  part->args, part->count);
}

/* ---- the sample ------------------------------------------------------------------------------ */

static struct header header_at(const struct key_samples *samples, uint64_t at)
{
    struct header header;
    memcpy(&header, samples->records.data + at, sizeof header);
    return header;
}

/* Drops the samples that are too old, and a random half of those of @thinned, which may be NULL. */
static void compact(struct key_samples *samples, uint64_t now_ms, const struct row *thinned)
{
    uint8_t *data = samples->records.data;
    uint64_t end = 0;
    for (uint64_t at = 0, size; at < samples->records.size; at += size) {
        struct header header = header_at(samples, at);
        struct row *row = &samples->rows[header.row];
        size = sizeof header + header.keys_size;
        if (now_ms - header.time_ms >= KEY_SAMPLES_AGE_MAX_MS ||
            (row == thinned && prng_below(&samples->prng, 2) == 0)) {
            row->count--;
            row->size -= (uint32_t)size;
            continue;
        }
        if (row == thinned && header.weight <= UINT32_MAX) header.weight *= 2;
        memmove(data + end, data + at, size);
        memcpy(data + end, &header, sizeof header);
        end += size;
    }
    samples->records.size = end;
}

static void make_room(struct key_samples *samples, uint64_t now_ms, struct row *own, uint64_t size)
{
    while (own->count >= ROW_SAMPLES_MAX || samples->records.size + size > KEY_SAMPLES_SIZE_MAX) {
        struct row *row = own;
        for (uint32_t i = 0; own->count < ROW_SAMPLES_MAX && i < command_count_all(); i++)
            if (samples->rows[i].size > row->size) row = &samples->rows[i];
        compact(samples, now_ms, row);
        if (row->shift < SHIFT_MAX) row->shift++;
    }
}

/* The distance is random, because a fixed one would always miss the same calls of a periodic workload. */
static void draw_due(struct key_samples *samples, struct row *row)
{
    row->due = (uint32_t)prng_below(&samples->prng, (2u << row->shift) - 1);
}

static NOINLINE void take(struct core *core, const struct session *session,
                          const struct commandstats_call *call, uint16_t index)
{
    struct key_samples *samples = core->commandstats->samples;
    struct row *row = &samples->rows[index];
    struct keys *keys = trace_of(samples, session);
    add_arguments(keys, session->database, call->command, call->args, call->count);
    add_pipelined(keys, session, call);
    const struct header header = {.weight = row->calls,
                                  .time_ms = core->now_ms,
                                  .row = index,
                                  .keys_size = (uint16_t)keys->bytes.size,
                                  .database = keys->database,
                                  .is_write = (call->command->flags & CMD_WRITE) != 0};
    if (keys->count > 0) {
        buf_append(&samples->records, &header, sizeof header);
        buf_append(&samples->records, keys->bytes.data, keys->bytes.size);
        row->count++;
        row->size += (uint32_t)(sizeof header + keys->bytes.size);
        make_room(samples, core->now_ms, row, sizeof header + KEYS_SIZE_MAX);
    }
    row->calls = 0;
    draw_due(samples, row);
}

void key_samples_offer(struct core *core, const struct session *session,
                       const struct commandstats_call *call, uint64_t weight)
{
    if ((call->command->flags & (CMD_READ | CMD_WRITE)) == 0) return;
    struct key_samples *samples = samples_of(core);
    const uint16_t index = (uint16_t)(call->command - core->commandstats->first);
    struct row *row = &samples->rows[index];
    struct trace *trace = &samples->traces[session->id % TRACES];
    row->calls += weight < (1u << SHIFT_MAX) ? (uint32_t)weight : 1u << SHIFT_MAX;
    if (row->calls > row->due) take(core, session, call, index);
    if (trace->session_id == session->id) clear(&trace->keys);
}

void key_samples_tick(struct core *core)
{
    struct key_samples *samples = core->commandstats->samples;
    if (samples == NULL || core->now_ms - samples->aged_ms < KEY_SAMPLES_HALF_LIFE_MS) return;
    samples->aged_ms = core->now_ms;
    compact(samples, core->now_ms, NULL);
    for (uint32_t i = 0; i < command_count_all(); i++) {
        struct row *row = &samples->rows[i];
        if (row->shift == 0) continue;
        row->shift = row->count > 0 ? (uint8_t)(row->shift - 1) : 0;
        draw_due(samples, row);
    }
    buf_trim(&samples->records, 0);
}

/* ---- the reply ------------------------------------------------------------------------------- */

void key_samples_put(const struct core *core, const struct user *user, enum json_form form,
                     struct buf *out)
{
    const struct key_samples *samples = core->commandstats->samples;
    struct json json = {.out = out, .form = form};
    uint32_t hidden = 0;
    json_map(&json, NULL);
    json_list(&json, "hidden_databases");
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if (access_may_list(user, database, slice_text(""), true, &(uint64_t){0})) continue;
        hidden |= 1u << database;
        json_number(&json, NULL, database);
    }
    json_end(&json);
    json_list(&json, "samples");
    for (uint64_t at = 0; samples != NULL && at < samples->records.size;) {
        const struct header header = header_at(samples, at);
        struct reader keys = reader_of(
            slice_of(samples->records.data + at + sizeof header, header.keys_size));
        at += sizeof header + header.keys_size;
        if ((hidden >> header.database & 1) != 0) continue;
        json_map(&json, NULL);
        json_number(&json, "db", header.database);
        json_number(&json, "calls", header.weight);
        json_number(&json, "age_ms", core->now_ms - header.time_ms);
        json_bool(&json, "write", header.is_write);
        json_list(&json, "keys");
        while (keys.at < keys.end) json_bytes(&json, NULL, reader_bytes(&keys, reader_u8(&keys)));
        json_end(&json);
        json_end(&json);
    }
    json_end(&json);
    json_end(&json);
}
