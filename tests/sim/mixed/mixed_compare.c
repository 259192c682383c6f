/* mixed_compare.c - executes one operation on the reference, and compares the replies. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/commands/command.h"
#include "storage/base/hash.h"
#include "tests/sim/mixed/mixed_inner.h"
#include "tests/sim/mixed/mixed_reference.h"

#define NOTE_SIZE 500u

struct trial {
    struct mixed *mixed;
    struct mixed_op *op;
    uint64_t end_ms; /* The operation has taken effect by then. */
    uint64_t hidden;
    const struct mixed_comparison *comparison;
    const struct mixed_part *part;
    struct slice args[MIXED_ARGS_MAX];
};

/* ---- time ------------------------------------------------------------------------------------ */

static const struct mixed_timer *timer_of(const struct mixed *mixed, int64_t ttl_ms)
{
    if (ttl_ms < 0 || ttl_ms >= MIXED_LONG_TTL_S * 1000 / 2) return NULL;
    return mixed_form_timer(mixed, (uint32_t)(ttl_ms / 1000 - MIXED_TIMER_FIRST_S));
}

/* @is_absolute: the wall clock was used to set the timer or to report @time_ms. */
static bool may_end_by(const struct mixed *mixed, const struct mixed_timer *timer, int64_t time_ms,
                       bool is_absolute)
{
    const uint64_t set_ms = timer->unit == 'a' ? 0 : mixed_op_at(mixed, timer->op)->sent_ms;
    const int64_t early_ms = (int64_t)(set_ms + timer->ms) - time_ms;
    return early_ms <= 0 ||
           MIXED_IS_EXEMPT(mixed, is_absolute ? ANOMALY_EARLY_DEADLINE : ANOMALY_EARLY_TTL,
                           .set_ms = set_ms, .ms = early_ms);
}

static bool may_last_until(const struct mixed *mixed, const struct mixed_timer *timer,
                           int64_t time_ms, bool is_absolute)
{
    const struct mixed_op *op = mixed_op_at(mixed, timer->op);
    const uint64_t set_ms = timer->unit == 'a' ? 0 : op->committed_ms;
    const int64_t late_ms = time_ms - (int64_t)(set_ms + timer->ms);
    return late_ms <= 0 ||
           MIXED_IS_EXEMPT(mixed, ANOMALY_LATE_EXPIRY, .set_ms = op->sent_ms, .keys = op->keys,
                           .ms = late_ms, .is_absolute = is_absolute);
}

bool mixed_compare_is_due(const struct mixed *mixed, int64_t ttl_ms, uint64_t time_ms)
{
    const struct mixed_timer *timer = timer_of(mixed, ttl_ms);
    return timer != NULL && may_end_by(mixed, timer, (int64_t)time_ms, timer->unit == 'a');
}

static struct mixed_reference_key find(struct mixed *mixed, uint32_t key)
{
    return mixed_reference_find(mixed->reference, key / MIXED_NAMES,
                                slice_text(mixed->generator.names[key % MIXED_NAMES]));
}

uint64_t mixed_compare_due_keys(struct mixed *mixed, uint64_t keys, uint64_t time_ms)
{
    uint64_t due = 0;
    for (; keys != 0; keys &= keys - 1) {
        const uint32_t key = (uint32_t)__builtin_ctzll(keys);
        if (mixed_compare_is_due(mixed, find(mixed, key).ttl_ms, time_ms))
            due |= UINT64_C(1) << key;
    }
    return due;
}

uint64_t mixed_compare_overdue_keys(struct mixed *mixed, uint64_t keys, uint64_t time_ms)
{
    uint64_t overdue = 0;
    for (; keys != 0; keys &= keys - 1) {
        const uint32_t key = (uint32_t)__builtin_ctzll(keys);
        const struct mixed_timer *timer = timer_of(mixed, find(mixed, key).ttl_ms);
        if (timer != NULL && !may_last_until(mixed, timer, (int64_t)time_ms, timer->unit == 'a'))
            overdue |= UINT64_C(1) << key;
    }
    return overdue;
}

bool mixed_compare_expire_field(struct mixed *mixed, const struct mixed_event *event)
{
    struct buf field = {0};
    const struct mixed_caller caller = {.database = (uint8_t)(event->key / MIXED_NAMES)};
    mixed_form_member(mixed, event->member, &field);
    const struct slice args[] = {slice_text("HPTTL"),
                                 slice_text(mixed->generator.names[event->key % MIXED_NAMES]),
                                 slice_text("FIELDS"), slice_text("1"), buf_slice(&field)};
    const struct resp_node *ttl = mixed_reference_call(mixed->reference, &caller, args, 5);
    const bool is_due = ttl->kind == RESP_ARRAY &&
                        mixed_compare_is_due(mixed, ttl[1].integer, event->time_ms);
    if (is_due)
        (void)mixed_reference_ask(mixed->reference, caller.database, "HDEL", args[1], &args[4]);
    buf_close(&field);
    return is_due;
}

static void expire_fields(const struct trial *trial, struct mixed_comparison *comparison)
{
    const struct command *command = trial->part->command;
    const uint64_t keys = trial->part->keys & ~comparison->expired;
    if ((command->flags & CMD_TASK) == 0 ||
        (strcmp(command->group, "hash") != 0 && strcmp(command->group, "generic") != 0))
        return;
    if (strcmp(command->name, "restore") == 0) return; /* It reads no fields. */
    for (const struct mixed_event *event = comparison->expiries; event < comparison->expiries_end;
         event++) {
        if (event->kind == MIXED_FIELD_EXPIRY && (keys >> event->key & 1) != 0 &&
            mixed_compare_expire_field(trial->mixed, event))
            comparison->expired |= UINT64_C(1) << event->key;
    }
}

static bool is_same_ttl(const struct trial *trial, int64_t actual, int64_t expected)
{
    const struct mixed *mixed = trial->mixed;
    const enum mixed_check check = trial->part->check;
    const int64_t unit_ms = check == CHECK_TTL || check == CHECK_DEADLINE ? 1000 : 1;
    int64_t first = (int64_t)trial->op->sent_ms;
    int64_t last = (int64_t)trial->end_ms;
    const bool is_deadline = check == CHECK_DEADLINE || check == CHECK_DEADLINE_MS;
    if (actual < 0 || expected < 0) return actual == expected;
    actual *= unit_ms;
    expected *= unit_ms;
    if (is_deadline) {
        actual -= (int64_t)(sim_right_ms(mixed->sim) - mixed_now_ms(mixed));
        expected -= (int64_t)mixed_reference_wall_ms(mixed->reference);
        first = last = 0;
    }
    const struct mixed_timer *timer = timer_of(mixed, expected);
    if (timer == NULL) return llabs(actual - expected) < MIXED_LONG_TTL_S * 1000 / 2;
    const bool is_absolute = is_deadline || timer->unit == 'a';
    return may_end_by(mixed, timer, last + actual + unit_ms, is_absolute) &&
           may_last_until(mixed, timer, first + actual - unit_ms, is_absolute);
}

/* ---- replies --------------------------------------------------------------------------------- */

static bool is_aggregate(const struct resp_node *node)
{
    return node->kind == RESP_ARRAY || node->kind == RESP_MAP || node->kind == RESP_SET;
}

/* Lua's numbers are doubles. PFCOUNT of an overwritten header can exceed their precision. */
static int64_t as_replied(const struct trial *trial, int64_t integer)
{
    const double number = (double)integer;
    return trial->op->wrapper == MIXED_SCRIPT && number < 0x1p63 ? (int64_t)number : integer;
}

static bool is_same(const struct trial *trial, const struct resp_node *actual,
                    const struct resp_node *expected)
{
    const enum mixed_check check = trial->part->check;
    if (actual->span != expected->span) return false;
    for (const struct resp_node *end = actual + actual->span; actual < end; actual++, expected++) {
        if (actual->kind != expected->kind || actual->span != expected->span) return false;
        if (actual->kind == RESP_INT && check >= CHECK_TTL && check <= CHECK_DEADLINE_MS) {
            if (!is_same_ttl(trial, actual->integer, expected->integer)) return false;
        } else if (actual->kind == RESP_INT) {
            if (actual->integer != as_replied(trial, expected->integer) &&
                check != CHECK_NO_INTEGERS && check != CHECK_GET_ANY)
                return false;
        } else if (!is_aggregate(actual) && !slice_equal(actual->text, expected->text)) {
            return false;
        }
    }
    return true;
}

/* A digest of the elements of @list that does not depend on the order of its rows. */
static uint64_t digest_rows(const struct resp_node *list, uint32_t row_size)
{
    uint64_t sum = list->span;
    uint64_t row = 0;
    for (uint32_t i = 1; i < list->span; i++) {
        row = hash64_seeded(list[i].text.data, list[i].text.size, row);
        if (i % row_size != 0) continue;
        sum += row;
        row = 0;
    }
    return sum;
}

static bool has_same_rows(const struct trial *trial, const struct resp_node *actual,
                          const struct resp_node *expected)
{
    const enum mixed_check check = trial->part->check;
    const uint32_t row_size = check == CHECK_PAIRS || check == CHECK_SCAN_PAIRS ? 2 : 1;
    const uint32_t skipped = check == CHECK_SCAN_MEMBERS || check == CHECK_SCAN_PAIRS ? 2 : 0;
    if (actual->kind != expected->kind || !is_aggregate(actual))
        return is_same(trial, actual, expected);
    return digest_rows(actual + skipped, row_size) == digest_rows(expected + skipped, row_size);
}

static const struct resp_node *call(const struct trial *trial)
{
    const bool is_script = trial->op->wrapper == MIXED_SCRIPT;
    const struct mixed_caller caller = {.database = trial->part->database,
                                        .is_resp3 = trial->op->protocol == 3 && !is_script,
                                        .is_script = is_script};
    return mixed_reference_call(trial->mixed->reference, &caller, trial->args,
                                trial->part->arg_count);
}

static const struct resp_node *ask(const struct trial *trial, const char *name, struct slice key,
                                   const struct slice *arg)
{
    return mixed_reference_ask(trial->mixed->reference, trial->part->database, name, key, arg);
}

/* The reference only says how many members there are. A pop then removes those that the server chose. */
static bool has_random_members(struct trial *trial, const struct resp_node *actual)
{
    const bool pops = trial->part->check == CHECK_POP;
    const char letter = trial->part->command->name[0];
    const char *probe = pops ? "SREM" : letter == 's' ? "SISMEMBER" : "HEXISTS";
    if (pops) trial->args[0] = slice_text("SRANDMEMBER");
    const struct resp_node *expected = call(trial);
    if (is_aggregate(actual) ? !is_aggregate(expected) || actual->span != expected->span
                             : actual->kind != expected->kind)
        return false;
    for (const struct resp_node *at = actual; at < actual + actual->span; at++) {
        if (at->kind != RESP_BULK) continue;
        const struct resp_node *found = ask(trial, letter == 'z' ? "ZRANK" : probe, trial->args[1],
                                            &at->text);
        if (found->kind != RESP_INT || (letter != 'z' && found->integer != 1)) return false;
    }
    return true;
}

/* ---- all keys of a database ------------------------------------------------------------------ */

static uint64_t existing_keys(const struct trial *trial)
{
    uint64_t keys = 0;
    for (uint32_t name = 0; name < MIXED_NAMES; name++) {
        const uint32_t key = trial->part->database * MIXED_NAMES + name;
        if (find(trial->mixed, key).revision != 0) keys |= UINT64_C(1) << key;
    }
    return keys;
}

static bool is_snapshot(const struct trial *trial)
{
    return !MIXED_IS_EXEMPT(trial->mixed, ANOMALY_NO_SNAPSHOT, .op = trial->op,
                            .part = trial->part);
}

/* Returns false if @list has a key that nobody wrote, has one twice, or has a wrong value. */
static bool read_listing(const struct trial *trial, const struct resp_node *list, uint64_t *keys)
{
    const struct resp_node *end = list + list->span;
    for (const struct resp_node *row = list + (list->kind != RESP_BULK); row < end;
         row += row->span) {
        const struct slice name = row[is_aggregate(row)].text;
        const uint32_t key = mixed_form_key(trial->mixed, trial->part->database, name);
        if (key == MIXED_KEYS || (*keys >> key & 1) != 0) return false;
        *keys |= UINT64_C(1) << key;
        if (is_aggregate(row) && find(trial->mixed, key).is_string &&
            !slice_equal(ask(trial, "GET", name, NULL)->text, row[2].text))
            return false;
    }
    return true;
}

static bool is_right_listing(struct trial *trial, const struct resp_node *actual)
{
    struct mixed_op *op = trial->op;
    const bool has_cursor = strcmp(trial->part->command->name, "scan") == 0;
    uint64_t listed = 0;
    if (actual->kind == RESP_ERROR || !read_listing(trial, actual + (has_cursor ? 2 : 0), &listed))
        return false;
    const bool is_partial = actual->kind == RESP_BULK ||
                            (has_cursor && !slice_equal(actual[1].text, slice_text("0")));
    const uint64_t existing = existing_keys(trial) &
                              mixed_access_visible(op->user, trial->part->database);
    if (is_snapshot(trial)) op->agreed = 0;
    op->agreed |= ~((listed & ~existing) | (is_partial ? 0 : existing & ~listed));
    const uint64_t hidden = mixed_compare_due_keys(trial->mixed, ~op->agreed & existing,
                                                   trial->end_ms);
    trial->hidden |= hidden;
    sim_note(trial->mixed->sim, "oracle: operation %u lists the keys %" PRIx64 " of %" PRIx64,
             op->id, listed, existing);
    return (~op->agreed & ~hidden) == 0;
}

static bool is_right_count(const struct trial *trial, const struct resp_node *actual)
{
    struct mixed_op *op = trial->op;
    const uint64_t existing = existing_keys(trial);
    if (is_snapshot(trial)) op->may_exist = op->may_be_absent = 0;
    op->may_exist |= existing;
    op->may_be_absent |= ~existing | mixed_compare_due_keys(trial->mixed, existing, trial->end_ms);
    return actual->kind == RESP_INT && actual->integer <= __builtin_popcountll(op->may_exist) &&
           actual->integer >= __builtin_popcountll(~op->may_be_absent);
}

/* ---- operations ------------------------------------------------------------------------------ */

/* A hash whose fields have all expired is absent for KV.GET even before the log says so. */
static bool is_right_key(const struct trial *trial, const struct resp_node *actual)
{
    const struct mixed_reference_key key = mixed_reference_find(
        trial->mixed->reference, trial->part->database, trial->args[1]);
    if (key.is_string) return is_same(trial, actual, call(trial));
    if (actual->kind == RESP_ERROR)
        return MIXED_IS_EXEMPT(trial->mixed, ANOMALY_NO_REVISION, .text = actual->text,
                               .keys = trial->comparison->expired & trial->part->keys);
    return actual->kind == RESP_ARRAY ||
           (actual->kind == RESP_NULL &&
            mixed_compare_is_due(trial->mixed, key.field_ttl_ms, trial->end_ms));
}

/* As in Redis, a blocked command ignores a key that has got another type while it waited. */
static bool is_right_after_blocking(struct trial *trial, const struct resp_node *actual)
{
    char type[16];
    const struct resp_node *expected = call(trial);
    if (expected->kind != RESP_ERROR || !is_aggregate(actual) || trial->op->wrapper > MIXED_ONCE)
        return is_same(trial, actual, expected);
    const struct slice served = actual[1 + is_aggregate(actual + 1)].text;
    const struct slice name = ask(trial, "TYPE", served, NULL)->text;
    (void)snprintf(type, sizeof type, "%.*s", (int)name.size, (const char *)name.data);
    for (uint32_t i = 1; i < trial->part->arg_count; i++) {
        if (mixed_form_key(trial->mixed, 0, trial->args[i]) < MIXED_KEYS &&
            !slice_equal(ask(trial, "TYPE", trial->args[i], NULL)->text, slice_text(type)))
            trial->args[i] = slice_text("absent");
    }
    return is_same(trial, actual, call(trial));
}

/* The script ignores its other keys. Lua adds its position to an error. */
static bool is_right_unlock(const struct trial *trial, const struct resp_node *actual)
{
    const struct slice *owner = &trial->args[trial->part->arg_count - 1];
    const struct resp_node *expected = ask(trial, "DELIFEQ", trial->args[3], owner);
    if (expected->kind != RESP_ERROR) return is_same(trial, actual, expected);
    return actual->kind == RESP_ERROR && mixed_has_text(actual->text, "WRONGTYPE");
}

static bool is_right_after_xadds(struct trial *trial, const struct resp_node *actual)
{
    const struct mixed_caller caller = {.database = trial->part->database};
    const struct slice first[] = {slice_text("XADD"), trial->args[3],
                                  slice_text("99999999999999-*"), slice_text("f"), slice_text("0")};
    const struct resp_node *expected = mixed_reference_call(trial->mixed->reference, &caller, first,
                                                            sizeof first / sizeof first[0]);
    trial->args[2] = first[0];
    if (expected->kind != RESP_ERROR)
        expected = mixed_reference_call(trial->mixed->reference, &caller, trial->args + 2,
                                        trial->part->arg_count - 2);
    return is_same(trial, actual, expected);
}

static bool is_in_order(const struct trial *trial, const struct resp_node *actual)
{
    const struct mixed_caller caller = {.database = trial->part->database};
    int64_t count = 0;
    CHECK(slice_int64(trial->args[4], &count));
    (void)ask(trial, "DEL", trial->args[3], NULL);
    for (int64_t i = 1; i <= count; i++) {
        char name[24];
        (void)snprintf(name, sizeof name, "m%lld", (long long)i);
        const struct slice args[] = {slice_text("HSET"), trial->args[3], slice_text(name),
                                     trial->args[5]};
        (void)mixed_reference_call(trial->mixed->reference, &caller, args,
                                   sizeof args / sizeof args[0]);
    }
    return actual->kind == RESP_INT && actual->integer == 1;
}

static void set_timer(struct trial *trial, char *text, size_t size)
{
    const struct mixed_part *part = trial->part;
    const struct mixed_timer *timer = mixed_form_timer(trial->mixed, part->timer);
    uint64_t value = (MIXED_TIMER_FIRST_S + (uint64_t)part->timer) *
                     (timer->unit == 'T' ? 1 : 1000);
    if (timer->unit == 'a') value += mixed_reference_wall_ms(trial->mixed->reference);
    if (timer->unit == 'a' && !timer->is_logged &&
        may_end_by(trial->mixed, timer, (int64_t)trial->end_ms, true))
        value = 1;
    (void)snprintf(text, size, "%" PRIu64, value);
    trial->args[part->timer_arg] = slice_text(text);
}

static bool is_right_part(struct trial *trial, const struct resp_node *actual)
{
    char timer[24];
    const struct resp_node *expected = NULL;
    if (mixed_client_refusal(actual) != MIXED_EXECUTED) return true; /* The oracle checks these. */
    if (trial->part->rejection != MIXED_EXECUTED) return false;
    (void)mixed_form_args(trial->part, trial->args);
    if (trial->part->timer_arg != 0) set_timer(trial, timer, sizeof timer);
    switch (trial->part->check) {
    case CHECK_UNORDERED:
    case CHECK_PAIRS:
    case CHECK_SCAN_MEMBERS:
    case CHECK_SCAN_PAIRS: return has_same_rows(trial, actual, call(trial));
    case CHECK_TYPE:
        expected = call(trial);
        return actual->kind == RESP_ERROR ? is_same(trial, actual, expected)
                                          : actual->kind == expected->kind;
    case CHECK_GET_ANY: return is_right_key(trial, actual);
    case CHECK_RANDOM:
    case CHECK_POP: return has_random_members(trial, actual);
    case CHECK_NEW_ID:
        if (actual->kind == RESP_BULK) trial->args[2] = actual->text;
        return is_same(trial, actual, call(trial));
    case CHECK_LISTING: return is_right_listing(trial, actual);
    case CHECK_COUNT: return is_right_count(trial, actual);
    case CHECK_SEARCH:
        return mixed_search_is_right(
            trial->mixed, trial->op->user, trial->part, trial->args, actual,
            trial->comparison->latest_ms != 0 ? trial->comparison->latest_ms : trial->end_ms,
            &trial->hidden);
    case CHECK_UNLOCK: return is_right_unlock(trial, actual);
    case CHECK_ORDER: return is_in_order(trial, actual);
    case CHECK_XADDS: return is_right_after_xadds(trial, actual);
    case CHECK_TIME:
    case CHECK_SUCCEEDS: return actual->kind != RESP_ERROR;
    default:
        return trial->part->may_block ? is_right_after_blocking(trial, actual)
                                      : is_same(trial, actual, call(trial));
    }
}

static void note_mismatch(const struct trial *trial)
{
    struct buf text = {0};
    if (trial->mixed->sim->options.verbose == 0) return;
    mixed_request_show(&text, mixed_reference_reply(trial->mixed->reference), NOTE_SIZE);
    sim_note(trial->mixed->sim, "oracle: operation %u does not fit with %s; the reference has %.*s",
             trial->op->id, trial->part->command->name, (int)text.size, (const char *)text.data);
    buf_close(&text);
}

const struct resp_node *mixed_compare_first_reply(const struct mixed_op *op,
                                                  const struct resp_node *reply)
{
    if (op->wrapper <= MIXED_ONCE) return reply;
    if (op->wrapper == MIXED_TXN) {
        if (reply->kind != RESP_ARRAY || reply->count != 2 || reply[1].integer != 1) return NULL;
        reply += 2;
    }
    const uint32_t count = op->part_count + (op->wrapper == MIXED_MULTI);
    return reply->kind == RESP_ARRAY && reply->count == count ? reply + 1 : NULL;
}

bool mixed_compare_op(struct mixed *mixed, struct mixed_op *op, const struct resp_node *reply,
                      struct mixed_comparison *comparison)
{
    static struct trial trial; /* Its arguments need no initialization. */
    trial.mixed = mixed;
    trial.op = op;
    trial.end_ms = op->committed_ms != MIXED_NEVER ? op->committed_ms : op->answered_ms;
    trial.hidden = 0;
    trial.comparison = comparison;
    reply = mixed_compare_first_reply(op, reply);
    if (reply == NULL) return false;
    const struct resp_node *first = reply;
    for (trial.part = op->parts; trial.part < op->parts + op->part_count; trial.part++) {
        expire_fields(&trial, comparison);
        comparison->effect_count -= mixed_reference_effect_count(mixed->reference);
        if (!is_right_part(&trial, reply)) {
            note_mismatch(&trial);
            return false;
        }
        comparison->effect_count += mixed_reference_effect_count(mixed->reference);
        reply += reply->span;
    }
    for (uint32_t i = 0; i < op->part_count; i++, first += first->span) {
        if (first->kind != RESP_ERROR)
            mixed->sim->counts.mixed_commands[op->parts[i].command - command_at(0)]++;
    }
    comparison->hidden = trial.hidden;
    return true;
}
