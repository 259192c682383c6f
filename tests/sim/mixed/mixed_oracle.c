/* mixed_oracle.c - replays the history on the reference. See mixed.h.
 *
 * An operation that committed nothing is a *read*, whatever its commands are. It is tried at each position from its
 * request to its reply, and rolled back, until it is correct. A read may miss a key whose TTL has run out before the
 * log has the key's expiry, but only if no write finds that key afterwards, and no later read.
 *
 * The positions order the commits of all shards. So a read across shards fits none if it sees one write and misses an
 * earlier one. */
#include <inttypes.h>
#include <stdio.h>

#include "node/engine/pins.h"
#include "storage/base/check.h"
#include "tests/sim/mixed/mixed_inner.h"
#include "tests/sim/mixed/mixed_reference.h"

#define SHOWN_SIZE 60u
#define SHED_MS 3000u /* By then, an abandoned write is executed or dropped. */

/* A script that has read the clock and changed keys. */
struct timed_write {
    const struct mixed_op *op;
    uint64_t keys, time_us;
};

struct oracle {
    struct mixed *mixed;
    uint64_t position;
    uint32_t next_op;   /* The first that is not yet sent at this position. */
    struct buf reads;   /* Pointers to those that are not yet placed for good. */
    struct buf changes; /* Pointers to the operations that change permissions. */
    uint64_t revisions[MIXED_KEYS];
    uint64_t changed[MIXED_KEYS]; /* The position after the last change of each key, */
    uint64_t written[MIXED_KEYS]; /* and after the last one that is not the expiry of a field. */
    uint64_t locks;               /* The keys that are known to be locks. */
    uint64_t expired;             /* The keys whose fields have expired within the last write. */
    struct buf timed_writes;
    struct resp_reply reply;
};

/* NOLINTBEGIN(bugprone-macro-parentheses): a declaration takes none. */
#define EACH_OP(op, list)                                                                          \
    for (struct mixed_op **at = (struct mixed_op **)(list)->data, *op = NULL;                      \
         at != NULL && (uint8_t *)at < (list)->data + (list)->size && (op = *at) != NULL; at++)
#define EACH_KEY(key, keys)                                                                        \
    for (uint64_t left = (keys), key = 0;                                                          \
         left != 0 && (key = (uint64_t)__builtin_ctzll(left)) < MIXED_KEYS; left &= left - 1)
/* NOLINTEND(bugprone-macro-parentheses) */

static struct slice name_of(const struct oracle *oracle, uint64_t key)
{
    return slice_text(oracle->mixed->generator.names[key % MIXED_NAMES]);
}

static struct mixed_reference_key find(const struct oracle *oracle, uint64_t key)
{
    return mixed_reference_find(oracle->mixed->reference, (uint32_t)(key / MIXED_NAMES),
                                name_of(oracle, key));
}

static void delete(const struct oracle *oracle, uint64_t key)
{
    (void)mixed_reference_ask(oracle->mixed->reference, (uint32_t)(key / MIXED_NAMES), "DEL",
                              name_of(oracle, key), NULL);
}

static const struct resp_node *parse(struct oracle *oracle, const struct buf *reply)
{
    CHECK(resp_read(&oracle->reply, buf_slice(reply)) == RESP_OK);
    return oracle->reply.nodes;
}

/* ---- failures -------------------------------------------------------------------------------- */

static void note(const struct oracle *oracle, const struct mixed_op *op, struct slice reply)
{
    char text[32];
    if (oracle->mixed->sim->options.verbose == 0) return;
    (void)snprintf(text, sizeof text, "oracle at %" PRIu64, oracle->position);
    mixed_request_note(oracle->mixed, text, op, reply);
}

static void fail(const struct oracle *oracle, const struct mixed_op *op, struct slice reply,
                 const char *what)
{
    struct buf text = {0};
    if (oracle->mixed->sim->has_failed) return;
    note(oracle, op, reply);
    mixed_request_describe(op, reply, 2 * SHOWN_SIZE, &text);
    text.size--;
    buf_text(&text, "(the reference last replied ");
    mixed_request_show(&text, mixed_reference_reply(oracle->mixed->reference), SHOWN_SIZE);
    sim_fail(oracle->mixed->sim, "%s at position %" PRIu64 ": %.*s)", what, oracle->position,
             (int)text.size - 1, (const char *)text.data);
    buf_close(&text);
}

/* ---- refusals -------------------------------------------------------------------------------- */

static uint64_t acknowledged_ms(const struct mixed_op *change)
{
    return change->reply.size > 0 && change->reply.data[0] == '+' ? change->answered_ms
                                                                  : MIXED_NEVER;
}

static bool is_overridden(const struct oracle *oracle, uint64_t since_ms, uint64_t until_ms)
{
    EACH_OP(change, &oracle->changes)
    {
        if (change->sent_ms > since_ms && acknowledged_ms(change) < until_ms) return true;
    }
    return false;
}

/* Returns true if a change of the kind @check may have been in force at some time during @op. */
static bool may_apply(const struct oracle *oracle, enum mixed_check check,
                      const struct mixed_op *op)
{
    const uint64_t end_ms = op->committed_ms != MIXED_NEVER ? op->committed_ms : op->answered_ms;
    const bool may_be_stale = check == CHECK_REVOKE &&
                              MIXED_IS_EXEMPT(oracle->mixed, ANOMALY_STALE_DENIAL, .op = op);
    EACH_OP(change, &oracle->changes)
    {
        if (change->parts[0].check == check && change->sent_ms <= end_ms &&
            (may_be_stale || !is_overridden(oracle, acknowledged_ms(change), op->sent_ms)))
            return true;
    }
    return check == CHECK_GRANT && !is_overridden(oracle, 0, op->sent_ms);
}

static bool is_limited(const struct oracle *oracle, const struct mixed_op *op)
{
    return op->user == &oracle->mixed->users[MIXED_LIMITED];
}

static bool is_data_unavailable(const struct mixed_part *part, const struct resp_node *reply)
{
    return (part->keys != 0 || strcmp(part->command->group, "search") == 0) &&
           (mixed_has_text(reply->text, "CLUSTERDOWN") || mixed_has_text(reply->text, "UNCERTAIN"));
}

/* Returns what is wrong with the @reply to @part, or to the whole request if that is NULL. NULL: nothing, or only the
 * reference can tell. */
static const char *judge_refusal(const struct oracle *oracle, const struct mixed_op *op,
                                 const struct mixed_part *part, const struct resp_node *reply)
{
    struct sim_counts *counts = &oracle->mixed->sim->counts;
    const enum mixed_refusal refusal = mixed_client_refusal(reply);
    const uint32_t expected = part != NULL ? 1u << part->rejection : op->rejections;
    counts->mixed_ooms += refusal == MIXED_OOM;
    counts->mixed_foreign_onces += refusal == MIXED_EXECUTED && part != NULL &&
                                   mixed_form_is(part, "kv.once") &&
                                   __builtin_popcountll(op->causes.shards) > 1;

    if ((expected >> refusal & 1) != 0) {
        counts->mixed_forbidden += refusal == MIXED_DENIED;
        counts->mixed_internal += refusal == MIXED_UNKNOWN_COMMAND;
        return NULL;
    }
    if (refusal == MIXED_EXECUTED) {
        if ((expected >> MIXED_DENIED & 1) != 0) return "a forbidden command is not denied";
        return expected != 0 ? "an internal command is not rejected as unknown" : NULL;
    }
    /* The reference cannot predict these replies, but a command on data still needs a cause to be unavailable. */
    if (part != NULL && part->check >= CHECK_ANY && !is_data_unavailable(part, reply)) return NULL;

    if (refusal == MIXED_DENIED) {
        counts->mixed_denials++;
        const bool is_revoked = is_limited(oracle, op) && may_apply(oracle, CHECK_REVOKE, op);
        return is_revoked ? NULL : "a permitted command is denied";
    }
    if (MIXED_IS_EXEMPT(oracle->mixed, ANOMALY_ERROR, .op = op, .part = part, .text = reply->text))
        return NULL;
    return "no exemption permits an error";
}

/* Checks the errors that the reference never gives: the predicted ones must occur, and others need an exemption. */
static void check_refusals(struct oracle *oracle, const struct mixed_op *op,
                           const struct buf *reply)
{
    const struct resp_node *whole = parse(oracle, reply);
    const struct resp_node *next = mixed_compare_first_reply(op, whole);
    const char *problem = NULL;
    if (op->wrapper == MIXED_DISCARD && whole->kind != RESP_ERROR) return;

    if (op->wrapper > MIXED_ONCE) problem = judge_refusal(oracle, op, NULL, whole);
    for (uint32_t i = 0; next != NULL && i < op->part_count; i++) {
        for (const struct resp_node *end = next + next->span; next < end && problem == NULL; next++)
            problem = judge_refusal(oracle, op, &op->parts[i], next);
    }
    if (problem != NULL) fail(oracle, op, buf_slice(reply), problem);
}

/* ---- reads ----------------------------------------------------------------------------------- */

static bool is_scan_of_shards(const struct oracle *oracle, const struct mixed_op *op)
{
    return oracle->mixed->sim->options.shards && op->wrapper == MIXED_ALONE &&
           (op->parts[0].command->flags & CMD_SCANS) != 0;
}

/* Returns an earlier operation of the same pipeline that must take effect first and has not, or NULL. */
static const struct mixed_op *blocker_of(const struct oracle *oracle, const struct mixed_op *op)
{
    for (uint32_t id = op->id; id-- > op->pipeline_first;) {
        const struct mixed_op *earlier = mixed_op_at(oracle->mixed, id);
        if (!earlier->is_placed &&
            !MIXED_IS_EXEMPT(oracle->mixed, ANOMALY_OVERTAKES, .op = op, .earlier = earlier))
            return earlier;
    }
    return NULL;
}

static bool is_watch_broken(const uint64_t *positions, const struct mixed_op *op, uint64_t since)
{
    EACH_KEY(key, op->watch->keys)
    {
        if (positions[key] > since) return true;
    }
    return false;
}

static bool must_abort(const struct oracle *oracle, const struct mixed_op *op)
{
    if (is_watch_broken(oracle->written, op, op->watch->answered_position)) return true;
    EACH_KEY(key, op->watch->keys)
    {
        if (oracle->changed[key] > op->watch->answered_position &&
            !MIXED_IS_EXEMPT(oracle->mixed, ANOMALY_MISSED_EXPIRY, .op = op,
                             .position = oracle->changed[key]))
            return true;
    }
    return false;
}

static bool may_abort(const struct oracle *oracle, const struct mixed_op *op)
{
    uint64_t absent = 0;
    if (is_watch_broken(oracle->changed, op, op->watch->sent_position)) return true;
    EACH_KEY(key, op->watch->keys) absent |= (uint64_t)(oracle->revisions[key] == 0) << key;
    return MIXED_IS_EXEMPT(oracle->mixed, ANOMALY_ABORT, .op = op, .keys = absent);
}

/* XREADGROUP with CLAIM builds an index of its group, except in a full shard. The reference is never full. */
static bool may_skip_claim_index(const struct mixed_op *op)
{
    if (!op->causes.has_full_index && !op->causes.has_full_disk) return false;
    for (uint32_t i = 0; i < op->part_count; i++) {
        if (mixed_form_is(&op->parts[i], "xreadgroup") &&
            mixed_has_text(buf_slice(&op->parts[i].args), "CLAIM"))
            return true;
    }
    return false;
}

/* Returns true if the reference has just executed @op without a change. A flush of empty databases is none. */
static bool is_unchanged(const struct oracle *oracle, const struct mixed_op *op, uint64_t expired,
                         uint32_t effect_count)
{
    if (!mixed_op_has_check(op, CHECK_FLUSH))
        return effect_count == 0 || mixed_op_has_check(op, CHECK_UPKEEP) ||
               may_skip_claim_index(op);
    EACH_KEY(key, MIXED_ALL_KEYS & ~expired)
    {
        if (find(oracle, key).revision != oracle->revisions[key]) return false;
    }
    return true;
}

/* Returns a comparison with the removals from @position on, up to the next write. */
static struct mixed_comparison with_expiries(const struct oracle *oracle, uint64_t position,
                                             bool only_inner)
{
    const struct mixed_event *events = (const struct mixed_event *)oracle->mixed->events.data;
    uint64_t end = position;
    while (end < mixed_position(oracle->mixed) && events[end].kind != MIXED_WRITE &&
           (events[end].is_inner || !only_inner))
        end++;
    if (end == position) return (struct mixed_comparison){0};
    return (struct mixed_comparison){.expiries = events + position, .expiries_end = events + end};
}

/* True if the reply to @op needs a key whose TTL had ended before @op was sent. */
static bool shows_overdue_key(struct oracle *oracle, struct mixed_op *op, uint64_t expired,
                              struct mixed_comparison comparison)
{
    if (is_scan_of_shards(oracle, op)) return false;
    const uint64_t overdue = mixed_compare_overdue_keys(oracle->mixed, op->keys & ~expired,
                                                        op->sent_ms);
    if (overdue == 0) return false;

    EACH_KEY(key, expired | overdue) delete(oracle, key);
    const bool is_correct = mixed_compare_op(oracle->mixed, op, oracle->reply.nodes, &comparison);
    mixed_reference_rollback(oracle->mixed->reference);
    return !is_correct;
}

/* Tries the read @op as if the keys @expired were gone. Returns true if that places it for good. */
static bool try_without(struct oracle *oracle, struct mixed_op *op, uint64_t expired,
                        struct mixed_comparison comparison)
{
    struct mixed_reference *reference = oracle->mixed->reference;
    if (shows_overdue_key(oracle, op, expired, comparison)) return false;
    EACH_KEY(key, expired) delete(oracle, key);
    const bool is_correct = mixed_compare_op(oracle->mixed, op, oracle->reply.nodes, &comparison) &&
                            is_unchanged(oracle, op, expired | comparison.expired,
                                         comparison.effect_count);
    const uint64_t hidden = comparison.hidden;
    mixed_reference_rollback(reference);
    if (!is_correct) return false;
    op->is_placed = true;
    buf_u64(&op->assumptions, hidden | expired);
    if ((hidden | expired) == 0) op->assumptions.size = 0;
    note(oracle, op, buf_slice(&op->reply));
    return op->assumptions.size == 0;
}

/* Returns the latest time at which the read @op can take effect at this position: it precedes the replies to the writes
 * that it misses. */
static uint64_t latest_ms(const struct oracle *oracle, const struct mixed_op *op)
{
    const struct mixed_event *events = (const struct mixed_event *)oracle->mixed->events.data;
    uint64_t time_ms = op->answered_ms;
    for (uint64_t at = oracle->position; at < op->answered_position && events[at].time_ms < time_ms;
         at++) {
        const struct mixed_op *write = events[at].op;
        if (write != NULL && (write->keys & op->keys) != 0 && !write->is_uncertain &&
            write->answered_ms < time_ms)
            time_ms = write->answered_ms;
    }
    return time_ms;
}

/* Returns the keys that still exist on the reference, although a read before @op has found them expired. */
static uint64_t revealed_expiries(const struct oracle *oracle, const struct mixed_op *op)
{
    uint64_t revealed = 0;
    EACH_OP(read, &oracle->reads)
    {
        if (read->assumptions.size == 0 || read->answered_ms >= op->sent_ms ||
            read->part_count > 1 || (read->parts[0].command->flags & CMD_SCANS) != 0)
            continue;
        uint64_t certain = MIXED_ALL_KEYS;
        for (uint64_t i = 0; i < read->assumptions.size; i += sizeof certain)
            certain &= get_u64(read->assumptions.data + i);
        revealed |= certain;
    }
    return revealed;
}

enum { FIELDS_MAX = 8 };

/* Appends the fields of @key that are due at @time_ms to the @count @fields, and returns their new number. */
static uint32_t add_due_fields(struct oracle *oracle, uint32_t key, uint64_t time_ms,
                               struct mixed_event fields[FIELDS_MAX], uint32_t count)
{
    struct mixed_event field = {.kind = MIXED_FIELD_EXPIRY, .key = key, .time_ms = time_ms};
    for (; field.member < MIXED_MEMBERS_MAX && count < FIELDS_MAX; field.member++) {
        if (mixed_compare_expire_field(oracle->mixed, &field)) fields[count++] = field;
    }
    mixed_reference_rollback(oracle->mixed->reference);
    return count;
}

/* A full disk delays the deletion of expired fields. Tries the read @op without each set of those that the log
 * deletes before another write uses their key: one by one, or when the key expires or is evicted. */
static bool try_without_fields(struct oracle *oracle, struct mixed_op *op, uint64_t expired,
                               uint64_t keys)
{
    const struct mixed_event *events = (const struct mixed_event *)oracle->mixed->events.data;
    struct mixed_event fields[FIELDS_MAX];
    uint32_t count = 0;
    uint64_t written = 0;
    for (uint64_t at = oracle->position; at < mixed_position(oracle->mixed); at++) {
        const struct mixed_event *event = &events[at];
        if (!event->is_inner) keys &= ~written;
        if (keys == 0 || count == FIELDS_MAX) break;
        if (event->kind == MIXED_WRITE) written |= event->op->keys;
        if (event->kind == MIXED_WRITE || (keys >> event->key & 1) == 0) continue;
        if (event->kind == MIXED_FIELD_EXPIRY) {
            fields[count] = *event;
            fields[count++].time_ms = latest_ms(oracle, op);
        } else {
            count = add_due_fields(oracle, event->key, latest_ms(oracle, op), fields, count);
            keys &= ~(UINT64_C(1) << event->key);
        }
    }

    for (uint32_t subset = 1; subset < 1u << count; subset++) {
        struct mixed_event chosen[FIELDS_MAX];
        struct mixed_comparison comparison = {.expiries = chosen, .expiries_end = chosen};
        for (uint32_t i = 0, size = 0; i < count; i++) {
            if ((subset >> i & 1) != 0) chosen[size++] = fields[i];
            comparison.expiries_end = chosen + size;
        }
        if (try_without(oracle, op, expired, comparison)) return true;
    }
    return false;
}

static void try_read(struct oracle *oracle, struct mixed_op *op)
{
    const struct resp_node *reply = parse(oracle, &op->reply);
    op->is_tried = true;
    if (op->watch != NULL && reply->kind == RESP_NULL) {
        op->is_placed = may_abort(oracle, op);
        return;
    }
    if (op->watch != NULL && is_watch_broken(oracle->changed, op, op->watch->answered_position))
        return;

    uint64_t named = 0;
    for (uint32_t i = 0; i < op->part_count; i++) {
        if ((op->parts[i].command->flags & CMD_SCANS) == 0) named |= op->parts[i].keys;
    }
    const struct mixed_comparison plain = {.latest_ms = latest_ms(oracle, op)};
    /* Several sets of expired keys may explain the reply of a search. */
    if (op->part_count == 1 && op->parts[0].check == CHECK_SEARCH) named = op->keys;
    const uint64_t gone = revealed_expiries(oracle, op) & named;
    if (try_without(oracle, op, gone, plain) || is_scan_of_shards(oracle, op)) return;

    const struct mixed_comparison lazy = with_expiries(oracle, oracle->position, false);
    if (op->part_count > 1 && lazy.expiries != NULL && try_without(oracle, op, gone, lazy)) return;
    if (op->causes.has_full_disk && try_without_fields(oracle, op, gone, named)) return;
    const uint64_t due = mixed_compare_due_keys(oracle->mixed, named & ~gone, plain.latest_ms);
    for (uint64_t subset = -due & due; subset != 0; subset = (subset - due) & due)
        (void)try_without(oracle, op, gone | subset, plain);
}

/* Called at the position at which @op was sent. */
static void admit(struct oracle *oracle, struct mixed_op *op)
{
    const enum mixed_check check = op->wrapper == MIXED_ALONE ? op->parts[0].check : CHECK_EXACT;
    const bool is_answered = op->answered_ms != MIXED_NEVER;
    if (is_answered) check_refusals(oracle, op, &op->reply);
    if (op->committed_ms != MIXED_NEVER) return;
    op->is_placed = true; /* Unless it is a read, the order has no place for it. */
    if (!is_answered || check >= CHECK_ANY) return;
    const struct resp_node *reply = parse(oracle, &op->reply);
    if (mixed_client_refusal(reply) != MIXED_EXECUTED) return;
    if (check >= CHECK_SUCCEEDS || op->wrapper == MIXED_DISCARD) {
        if (reply->kind == RESP_ERROR) fail(oracle, op, buf_slice(&op->reply), "an error");
        return;
    }
    op->is_placed = false;
    buf_append(&oracle->reads, &op, sizeof(void *));
    oracle->mixed->sim->counts.mixed_reads++;
    oracle->mixed->sim->counts.mixed_blocks += op->wrapper == MIXED_ALONE &&
                                               op->parts[0].may_block && reply->kind == RESP_NULL;
}

/* Call at the position at which @op was sent. Its local command must not run if a watched key was written by then, and
 * must run if the transaction does. */
static void check_local_command(struct oracle *oracle, const struct mixed_op *op)
{
    char name[24];
    const struct mixed_op *getter = mixed_op_at(oracle->mixed, op->id + 1);
    if (getter->answered_ms == MIXED_NEVER) return;
    (void)snprintf(name, sizeof name, MIXED_NAME_FORMAT, op->id);
    const bool has_run = slice_equal(parse(oracle, &getter->reply)->text, slice_text(name));
    const struct slice reply = buf_slice(&op->reply);
    const bool is_aborted = slice_equal(reply, slice_text(op->protocol == 3 ? "_\r\n" : "*-1\r\n"));

    if (!is_aborted && reply.data[0] == '*' && !has_run)
        fail(oracle, op, reply, "a transaction omits a local command");
    if (!is_aborted || !is_watch_broken(oracle->written, op, op->watch->answered_position)) return;
    if (has_run) fail(oracle, op, reply, "a local command runs although a watched key was written");
    oracle->mixed->sim->counts.mixed_probes++;
}

static void try_reads(struct oracle *oracle)
{
    struct mixed *mixed = oracle->mixed;
    const struct mixed_event *events = (const struct mixed_event *)mixed->events.data;
    const bool precedes_field_expiry = oracle->position < mixed_position(mixed) &&
                                       events[oracle->position].kind == MIXED_FIELD_EXPIRY;
    uint64_t kept = 0;
    while (oracle->next_op < mixed_op_count(mixed) &&
           mixed_op_at(mixed, oracle->next_op)->sent_position <= oracle->position) {
        struct mixed_op *op = mixed_op_at(mixed, oracle->next_op++);
        if (op->sets_name) check_local_command(oracle, op);
        admit(oracle, op);
    }
    EACH_OP(op, &oracle->reads)
    {
        const bool is_done = op->is_placed && op->assumptions.size == 0;
        if (precedes_field_expiry) op->is_tried = false;
        if (!is_done && !op->is_tried && oracle->position <= op->answered_position &&
            blocker_of(oracle, op) == NULL)
            try_read(oracle, op);
        if (!op->is_placed && oracle->position >= op->answered_position) {
            op->is_placed = MIXED_IS_EXEMPT(mixed, ANOMALY_WRONG_SCAN, .op = op);
            if (!op->is_placed)
                fail(oracle, op, buf_slice(&op->reply),
                     op->is_cache_hit ? "a cached reply is not invalidated in time"
                                      : "a reply fits no state of the reference");
        }
        if (!op->is_placed || op->assumptions.size > 0)
            ((struct mixed_op **)oracle->reads.data)[kept++] = op;
    }
    oracle->reads.size = kept * sizeof(void *);
}

/* ---- events ---------------------------------------------------------------------------------- */

static void revise_assumptions(struct mixed_op *op, uint64_t changed, bool finds_keys)
{
    uint64_t *sets = (uint64_t *)op->assumptions.data;
    const uint64_t count = op->assumptions.size / sizeof *sets;
    uint64_t kept = 0;
    op->assumptions.size = 0;
    for (uint64_t i = 0; i < count; i++) {
        if (finds_keys && (sets[i] & changed) != 0) continue;
        if ((sets[i] & ~changed) == 0) return;
        sets[kept++] = sets[i] & ~changed;
    }
    op->assumptions.size = kept * sizeof *sets;
    op->is_placed = kept > 0;
}

/* Commits the current event, which may have changed @keys. Returns those that it has changed. @finds_keys: it would
 * have been preceded by the expiry of any that had expired. */
static uint64_t commit(struct oracle *oracle, uint64_t keys, bool finds_keys)
{
    const struct mixed_event *events = (const struct mixed_event *)oracle->mixed->events.data;
    uint64_t changed = 0;
    mixed_reference_commit(oracle->mixed->reference);
    EACH_KEY(key, keys)
    {
        const uint64_t revision = find(oracle, key).revision;
        if (revision == oracle->revisions[key]) continue;
        oracle->revisions[key] = revision;
        oracle->changed[key] = oracle->position + 1;
        if (events[oracle->position].kind != MIXED_FIELD_EXPIRY)
            oracle->written[key] = oracle->position + 1;
        changed |= UINT64_C(1) << key;
    }
    EACH_OP(op, &oracle->reads)
    {
        if (((op->keys | (op->watch != NULL ? op->watch->keys : 0)) & keys) != 0)
            op->is_tried = false;
        if (op->assumptions.size > 0) revise_assumptions(op, changed, finds_keys);
    }
    mixed_cache_add_hits(oracle->mixed, oracle->position, changed, &oracle->reads);
    oracle->locks &= ~changed;
    return changed;
}

/* @was_lock: the first key of @part, before it has @changed these keys. */
static void note_locks(struct oracle *oracle, const struct mixed_part *part, bool was_lock,
                       uint64_t changed)
{
    /* A longer value ends the lock. */
    const bool keeps_lock =
        was_lock && part->args.size <= LOCK_OWNER_SIZE_MAX &&
        mixed_form_is(part, "kv.renew expire pexpire getex set setex psetex rename renamenx move");
    if (!keeps_lock && !mixed_form_is(part, "kv.lock")) return;
    EACH_KEY(key, changed)
    {
        const struct mixed_reference_key found = find(oracle, key);
        if (found.revision != 0 && found.ttl_ms >= 0) oracle->locks |= UINT64_C(1) << key;
    }
}

/* A reply that arrived must be the one of the execution that was committed. */
static void check_reply(struct oracle *oracle, const struct mixed_event *event)
{
    const struct mixed_op *op = event->op;
    /* Its repetition is another execution, with another reply. */
    if (MIXED_IS_EXEMPT(oracle->mixed, ANOMALY_REPEATED, .op = op)) return;
    if (op->is_placed) fail(oracle, op, buf_slice(&event->reply), "a write is committed twice");
    if (op->answered_ms == MIXED_NEVER || op->is_uncertain) return;
    if (op->answered_position <= oracle->position)
        fail(oracle, op, buf_slice(&op->reply), "a write is committed after its reply");
    if (!slice_equal(buf_slice(&op->reply), buf_slice(&event->reply)))
        fail(oracle, op, buf_slice(&op->reply), "a write is committed with another reply");
}

/* Returns the last TIME in @reply, which is that of the script @op; 0: none. */
static uint64_t time_of(const struct mixed_op *op, const struct resp_node *reply)
{
    int64_t seconds = 0;
    int64_t micros = 0;
    reply++;
    for (uint32_t i = 0; i < op->part_count; i++, reply += reply->span) {
        if (op->parts[i].check != CHECK_TIME) continue;
        CHECK(slice_int64(reply[1].text, &seconds));
        CHECK(slice_int64(reply[2].text, &micros));
    }
    return (uint64_t)(seconds * SIM_SECOND + micros);
}

static void check_time(struct oracle *oracle, const struct mixed_event *event, uint64_t changed)
{
    struct sim *sim = oracle->mixed->sim;
    const struct mixed_op *op = event->op;
    if (!mixed_op_has_check(op, CHECK_TIME) || sim->has_failed) return;

    const struct timed_write write = {op, changed, time_of(op, parse(oracle, &event->reply))};
    for (uint64_t i = 0; i < oracle->timed_writes.size / sizeof write; i++) {
        const struct timed_write *earlier = (struct timed_write *)oracle->timed_writes.data + i;
        const uint64_t keys = earlier->keys & changed;
        if (keys != 0 && write.time_us < earlier->time_us &&
            !MIXED_IS_EXEMPT(oracle->mixed, ANOMALY_TIME_GOES_BACK, .op = op,
                             .earlier = earlier->op, .keys = keys,
                             .ms = (int64_t)((earlier->time_us - write.time_us) / SIM_MS)))
            fail(oracle, op, buf_slice(&event->reply), "TIME goes back");
    }
    buf_append(&oracle->timed_writes, &write, sizeof write);
    sim->counts.mixed_times += changed != 0;
}

static bool always_writes(const struct oracle *oracle, const struct mixed_op *op)
{
    return op->wrapper == MIXED_ALONE && op->rejections == 0 && !is_limited(oracle, op) &&
           (mixed_form_is(op->parts, "mset psetex") ||
            (mixed_form_is(op->parts, "set") && op->parts[0].arg_count == 3));
}

/* A node may drop the requests of a client that has left, but only from some request on, and it must do so soon. */
static void check_abandoned(const struct oracle *oracle, const struct mixed_op *op,
                            struct slice reply)
{
    if (op->has_timed_out && op->executed_at / SIM_MS > op->abandoned_ms + SHED_MS &&
        !MIXED_IS_EXEMPT(oracle->mixed, ANOMALY_NOT_SHED, .op = op))
        fail(oracle, op, reply, "a write is executed long after its client has left");
    for (uint32_t id = op->pipeline_first; id < op->id; id++) {
        const struct mixed_op *earlier = mixed_op_at(oracle->mixed, id);
        if (earlier->abandoned_ms != 0 && earlier->committed_ms == MIXED_NEVER &&
            always_writes(oracle, earlier) &&
            !MIXED_IS_EXEMPT(oracle->mixed, ANOMALY_SKIPS, .op = op, .earlier = earlier))
            fail(oracle, earlier, slice_text(""), "a later write of an abandoned pipeline skips");
    }
}

static void replay_write(struct oracle *oracle, const struct mixed_event *event)
{
    struct mixed_op *op = event->op;
    const struct slice reply = buf_slice(&event->reply);
    const struct mixed_op *blocker = blocker_of(oracle, op);
    struct mixed_comparison comparison = with_expiries(oracle, oracle->position + 1, true);
    check_reply(oracle, event);
    if (op->answered_ms == MIXED_NEVER || op->is_uncertain)
        check_refusals(oracle, op, &event->reply);
    if (op->abandoned_ms != 0) check_abandoned(oracle, op, reply);
    if (blocker != NULL)
        fail(oracle, blocker, buf_slice(&blocker->reply),
             "a later write of its pipeline overtakes");
    if (op->watch != NULL && must_abort(oracle, op))
        fail(oracle, op, reply, "a watched key has changed");
    if (!mixed_compare_op(oracle->mixed, op, parse(oracle, &event->reply), &comparison))
        fail(oracle, op, reply, "a write has a wrong reply");
    note(oracle, op, reply);
    op->is_placed = true;
    oracle->expired = comparison.expired;
    const bool was_lock = (oracle->locks & op->first_key) != 0;
    const uint64_t changed = commit(oracle, op->keys, !mixed_op_has_check(op, CHECK_FLUSH));
    check_time(oracle, event, changed);
    if (changed != 0 && is_limited(oracle, op) && !may_apply(oracle, CHECK_GRANT, op))
        fail(oracle, op, reply, "a user writes without permission");
    if (op->part_count == 1) note_locks(oracle, op->parts, was_lock, changed);
    oracle->mixed->sim->counts.mixed_writes++;
}

/* The consumer stays, however its XREADGROUP ends. Without it, the reference would take a later read for its creation,
 * which is a change for WATCH. */
static void replay_block(struct oracle *oracle, const struct mixed_event *event)
{
    const struct slice null = slice_text(event->op->protocol == 3 ? "_\r\n" : "*-1\r\n");
    struct mixed_comparison comparison = {0};
    CHECK(resp_read(&oracle->reply, null) == RESP_OK);
    if (!mixed_compare_op(oracle->mixed, event->op, oracle->reply.nodes, &comparison))
        fail(oracle, event->op, null, "a read blocks although it has a reply");
    note(oracle, event->op, slice_text("(blocks)"));
    (void)commit(oracle, event->op->keys, true);
}

static bool may_evict(const struct oracle *oracle, uint32_t key)
{
    const char *policy = oracle->mixed->features.policies[key / MIXED_NAMES];
    const struct mixed_reference_key found = find(oracle, key);
    if (policy == NULL || found.revision == 0 || (oracle->locks >> key & 1) != 0) return false;
    return found.ttl_ms >= 0 || strncmp(policy, "allkeys", strlen("allkeys")) == 0;
}

static void replay_removal(struct oracle *oracle, const struct mixed_event *event)
{
    static const char *const failures[] = {[MIXED_EXPIRY] = "expires before its time",
                                           [MIXED_FIELD_EXPIRY] = "loses a field before its time",
                                           [MIXED_EVICTION] = "is evicted against the policy"};
    struct sim *sim = oracle->mixed->sim;
    const uint64_t bit = UINT64_C(1) << event->key;
    const char *name = (const char *)name_of(oracle, event->key).data;
    bool is_allowed = false;
    sim_note(sim, "oracle at %" PRIu64 ": event %u removes %s from database %u (member %u)",
             oracle->position, event->kind, name, event->key / MIXED_NAMES, event->member);
    if (event->kind == MIXED_FIELD_EXPIRY) {
        is_allowed = (event->is_inner && (oracle->expired & bit) != 0) ||
                     mixed_compare_expire_field(oracle->mixed, event);
        sim->counts.mixed_field_expiries++;
    } else {
        is_allowed = event->kind == MIXED_EVICTION
                         ? may_evict(oracle, event->key)
                         : mixed_compare_due_keys(oracle->mixed, bit, event->time_ms) != 0;
        delete(oracle, event->key);
        ++*(event->kind == MIXED_EVICTION ? &sim->counts.mixed_evictions
                                          : &sim->counts.mixed_expiries);
    }
    if (!is_allowed)
        sim_fail(sim, "%s in database %u %s at position %" PRIu64, name, event->key / MIXED_NAMES,
                 failures[event->kind], oracle->position);
    (void)commit(oracle, bit, false);
}

void mixed_oracle_check(struct mixed *mixed)
{
    struct oracle oracle = {.mixed = mixed};
    const struct mixed_event *events = (const struct mixed_event *)mixed->events.data;
    for (uint32_t id = 0; id < mixed_op_count(mixed); id++) {
        const struct mixed_op *op = mixed_op_at(mixed, id);
        if (op->parts[0].check == CHECK_GRANT || op->parts[0].check == CHECK_REVOKE)
            buf_append(&oracle.changes, &op, sizeof(void *));
    }
    for (;; oracle.position++) {
        try_reads(&oracle);
        if (mixed->sim->has_failed || oracle.position == mixed_position(mixed)) break;
        const struct mixed_event *event = &events[oracle.position];
        if (event->kind == MIXED_WRITE) {
            (event->blocks ? replay_block : replay_write)(&oracle, event);
        } else {
            replay_removal(&oracle, event);
        }
    }
    buf_close(&oracle.reads);
    buf_close(&oracle.changes);
    buf_close(&oracle.timed_writes);
    resp_reply_close(&oracle.reply);
}
