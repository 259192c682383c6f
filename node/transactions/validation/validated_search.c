#include "node/transactions/validation/validated_search.h"

#include "node/commands/access.h"
#include "node/commands/catalog.h"
#include "node/commands/command.h"
#include "node/engine/jobs/job_snapshot.h"
#include "node/engine/jobs/task_timer.h"
#include "node/engine/shard.h"
#include "node/metrics/commandstats.h"
#include "node/runtime/reply_scan.h"
#include "node/search/search_export.h"
#include "node/search/search_open.h"
#include "node/search/search_page.h"
#include "node/transactions/validation/floor.h"

#define COMMAND_AT 4u
#define HAS_TIMER (UINT64_C(1) << 63)
#define TIMER_SIZE 17u
#define TIMED_STEP_SIZE 9u
#define MALFORMED_TEXT "ERR another node has sent a malformed search"

/* ---- encoding -------------------------------------------------------------------------------- */

static bool decode(struct slice body, uint64_t *work_ns, struct validated_search_timer *timer,
                   struct slice *data)
{
    struct reader outer = reader_of(body);
    const struct slice bytes = reply_read_string(&outer, RESP_BULK);
    if (outer.bad) return false;

    struct reader reader = reader_of(bytes);
    const uint64_t work = reader_u64(&reader);
    if ((work & HAS_TIMER) != 0) {
        timer->timeout_ms = reader_u64(&reader) & INT64_MAX;
        timer->used_ms = reader_u64(&reader);
        timer->is_explicit = reader_u8(&reader) != 0;
    }
    *work_ns = work & ~HAS_TIMER;
    *data = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    return !reader.bad;
}

struct validated_search_timer validated_search_timer_of(struct slice body)
{
    struct validated_search_timer timer = {0};
    struct slice data;
    uint64_t work_ns = 0;
    return decode(body, &work_ns, &timer, &data) ? timer : (struct validated_search_timer){0};
}

bool validated_search_decode(struct slice body, uint64_t *work_ns, struct slice *data)
{
    return decode(body, work_ns, &(struct validated_search_timer){0}, data);
}

static void put_timer(const struct search *search, uint8_t bytes[TIMER_SIZE])
{
    put_u64(bytes, search_time_limit_ms(search));
    put_u64(bytes + 8, task_timer_age_ms(search->eval->session, search->eval->core->now_ms));
    bytes[16] = search->request.timeout_ms != SEARCH_DEFAULT_TIMEOUT &&
                search->request.timeout_ms != 0;
}

bool validated_search_add_plan(struct buf *sum, struct slice plan)
{
    struct reader reader = reader_of(plan);
    const uint64_t first = sizeof(uint32_t) + reader_sized(&reader).size;
    if (reader.bad || (plan.size - first) % sizeof(uint64_t) != 0) return false;
    if (sum->size == 0) {
        buf_append(sum, plan.data, plan.size);
        return true;
    }

    if (sum->size != plan.size || memcmp(sum->data, plan.data, first) != 0) return false;
    for (uint64_t at = first; at < plan.size; at += sizeof(uint64_t))
        put_u64(sum->data + at, get_u64(sum->data + at) + get_u64(plan.data + at));
    return true;
}

/* Consumes the header of @plan, and returns its definition. */
static struct slice read_header(struct reader *plan, struct search_rules *rules)
{
    struct slice header = reader_sized(plan);
    *rules = search_rules_take(&header);
    return header;
}

struct slice validated_search_definition(struct slice plan)
{
    struct reader reader = reader_of(plan);
    struct search_rules rules;
    return read_header(&reader, &rules);
}

void validated_search_begin_plan(const struct search *search, struct buf *plan)
{
    buf_u32(plan, 0);
    const uint64_t begin = plan->size;
    search_rules_encode(search->rules, plan);
    buf_append(plan, search->definition.data, search->definition.size);
    put_u32(plan->data + begin - sizeof(uint32_t), (uint32_t)(plan->size - begin));
}

void validated_search_adopt_plan(struct search *search, struct slice plan)
{
    struct reader reader = reader_of(plan);
    search->definition = read_header(&reader, &search->rules);
}

/* ---- steps ----------------------------------------------------------------------------------- */

static uint64_t statistics_size(const struct search *search)
{
    const struct search_request *request = &search->request;
    return request->needs_scores ? search_statistics_count(&request->query) * sizeof(uint64_t) : 0;
}

/* Returns the place of the client's command, which the user may execute. */
static uint32_t check_command(struct eval *eval)
{
    char text[ACCESS_TEXT_SIZE];
    const struct slice *args = eval->args + COMMAND_AT;
    const uint32_t count = eval->count - COMMAND_AT;
    const struct command *command = command_find(args[0]);
    if (command == NULL || command->plan != PLAN_SEARCH) task_fail(eval, MALFORMED_TEXT);
    const char *denial = access_check_part(eval->core, eval->session, eval->selected, args, count,
                                           "toplevel", NULL, text);
    if (denial != NULL) task_fail(eval, denial);
    return catalog_index(command, NULL);
}

/* Consumes the header of @plan, unless that is NULL. False if there is no such index, or @plan is for another. */
static bool open_search(struct search *search, struct eval *eval, struct reader *plan)
{
    const struct slice *args = eval->args + COMMAND_AT;
    const uint32_t count = eval->count - COMMAND_AT;
    const uint32_t place = check_command(eval);
    const bool exists = search_open(search, eval, eval->selected, args[1]);
    if (exists && plan != NULL &&
        !slice_equal(read_header(plan, &search->rules), search->definition))
        return false;
    if (exists ? !search_parse(search, args, count) : indexer_lacks_definitions(eval->core))
        task_fail(eval, search->error);
    if (exists && eval->args[2].data[0] >= SEARCH_EXPORT_STEP_FLAG)
        search_export_choose(&search->request);
    search->place = place;
    search->is_validated = true;
    if (eval->args[2].size == TIMED_STEP_SIZE) search->earlier_ms = get_u64(eval->args[2].data + 1);
    search_start_timer(search);
    return exists;
}

/* The index catches up first, so that the history dates no earlier change after the floor of this reply. */
static void put_plan(struct search *search, bool is_for_cut, struct buf *out)
{
    const uint64_t size = statistics_size(search);
    uint64_t *statistics = memset(task_alloc(search->eval, size), 0, size);
    search_acquire(search);
    indexer_expect_search(search->eval->core, search->index, is_for_cut);
    if (size > 0) search_count(search, statistics);
    validated_search_begin_plan(search, out);
    buf_append(out, statistics, size);
}

/* Returns false after a conflict. Slots must not move meanwhile either: the present ones decide which keys count. */
static bool put_rows(struct search *search, struct reader plan, const struct floor *floor,
                     bool is_at_cut, struct buf *out)
{
    struct eval *eval = search->eval;
    struct search_result result;
    const uint64_t size = statistics_size(search);
    if ((uint64_t)(plan.end - plan.at) != size) task_fail(eval, MALFORMED_TEXT);
    const uint64_t *statistics = memcpy(task_alloc(eval, size), plan.at, size);

    if (floor_is_obsolete(eval, floor)) return false;
    if (is_at_cut && !search_open_cut(search, floor->revision)) return false;
    search_acquire(search);
    if (!is_at_cut && search_has_changed(search, floor->revision, floor->stamp)) return false;

    search_result_open(&result, search);
    search_result_select(&result, statistics);
    if (search->has_expired_match) return false;
    if (!search_result_encode(&result, out) && is_at_cut) job_snapshot_renew(eval->job);
    return !floor_is_obsolete(eval, floor);
}

/* As put_fields(). Another round may follow. */
static bool put_first_rows(struct search *search, const struct floor *floor, bool has_cut,
                           struct slice request, struct buf *out)
{
    struct eval *eval = search->eval;
    struct search_export_walk walk = search_export_walk(search, request);
    while (!has_cut && search_export_next(&walk)) {
        if (floor_key_has_changed(eval, floor, eval->command, walk.row.key)) return false;
    }
    search_export_load(search, request, out);
    if (has_cut) job_snapshot_renew(eval->job);
    return !floor_is_obsolete(eval, floor);
}

/* Returns false after a conflict. The keys were selected in their state at the floor. */
static bool put_fields(struct search *search, struct reader plan, const struct floor *floor,
                       bool is_at_cut, struct buf *out)
{
    struct eval *eval = search->eval;
    struct search_rows rows;
    if (floor_is_obsolete(eval, floor)) return false;
    const bool has_cut = is_at_cut && search_open_cut(search, floor->revision);
    search_acquire(search);

    const struct slice request = slice_of(plan.at, (uint64_t)(plan.end - plan.at));
    if (search->request.is_export) return put_first_rows(search, floor, has_cut, request, out);

    search_rows_open(&rows, eval, &search->request);
    search_page_restore(&rows, request);
    for (uint64_t i = 0; i < rows.count && !has_cut; i++) {
        task_work(eval, 2);
        if (floor_key_has_changed(eval, floor, eval->command, rows.rows[i].key)) return false;
    }
    search_page_put_fields(search, &rows, out);
    return !floor_is_obsolete(eval, floor);
}

/* Returns false if the batch must be requested again. The slots that the shard owns now decide which keys it answers
 * for, so they must be those of the state that it reads: a key that has just arrived would seem deleted. */
static bool put_later_rows(struct eval *eval, struct buf *out)
{
    struct search search;
    search_init(&search, eval);
    search.place = check_command(eval);
    search_require_leader(eval); /* Only the leader knows whether an overdue key will be renewed. */
    if (eval->job != NULL) {
        job_snapshot_await(eval->job);
        job_snapshot_open(eval->job, (struct read_snapshot_scope){.database = eval->database,
                                                                  .prefix = slice_text("")});
        if (eval->shard->snapshot->has_wide_locks) return false;
    }

    const struct floor floor = floor_newest(eval);
    search_export_load_current(&search, eval->args[3], eval->args + COMMAND_AT,
                               eval->count - COMMAND_AT, out);
    return !floor_is_obsolete(eval, &floor);
}

static enum floor_verdict run_step(struct search *search, uint8_t step, const struct floor *floor,
                                   struct buf *out)
{
    struct eval *eval = search->eval;
    const bool uses_cut = step == VALIDATED_SEARCH_PLAN_CUT ||
                          step == VALIDATED_SEARCH_SELECT_CUT || step == VALIDATED_SEARCH_FETCH_CUT;
    bool is_unchanged = true;
    if (eval->job != NULL && !job_reads_snapshot(eval->job)) return FLOOR_DECLINED;
    if (step == VALIDATED_SEARCH_LOAD)
        return put_later_rows(eval, out) ? FLOOR_UNCHANGED : FLOOR_CHANGED;
    if (uses_cut) search_require_leader(eval);

    const bool selects = step == VALIDATED_SEARCH_SELECT || step == VALIDATED_SEARCH_SELECT_CUT;
    const bool fetches = step == VALIDATED_SEARCH_FETCH || step == VALIDATED_SEARCH_FETCH_CUT;
    struct reader plan = reader_of(eval->args[3]);
    const bool exists = open_search(search, eval, selects || fetches ? &plan : NULL);
    if (selects) {
        is_unchanged = exists && put_rows(search, plan, floor, uses_cut, out);
    } else if (fetches) {
        is_unchanged = exists && put_fields(search, plan, floor, uses_cut, out);
    } else if (exists) {
        put_plan(search, uses_cut, out);
    } else {
        buf_sized(out, slice_text(""));
    }
    search_release(search);
    return is_unchanged ? FLOOR_UNCHANGED : FLOOR_CHANGED;
}

void validated_search_command(struct eval *eval)
{
    struct floor floor;
    struct search search = {.eval = eval};
    const bool is_timed = eval->args[2].size == TIMED_STEP_SIZE;
    struct buf *body = task_buf(eval);
    /* The session has the time of a job's earlier slices. */
    const struct commandstats_timer timer = commandstats_timer_start(eval->core, eval->session,
                                                                     eval->job == NULL);
    if (eval->shard->ownership == NULL || !floor_decode(eval->args[1], &floor) ||
        (eval->args[2].size != 1 && !is_timed))
        task_fail(eval, MALFORMED_TEXT);

    const uint64_t header_size = sizeof(uint64_t) + (is_timed ? TIMER_SIZE : 0);
    (void)buf_extend(body, header_size); /* It is filled in below. */
    const enum floor_verdict verdict = run_step(
        &search, eval->args[2].data[0] % SEARCH_EXPORT_STEP_FLAG, &floor, body);
    if (verdict != FLOOR_UNCHANGED) body->size = header_size;
    const uint64_t work_ns = eval->session->work_ns +
                             commandstats_timer_read(eval->core, eval->session, timer);
    put_u64(body->data, is_timed ? work_ns | HAS_TIMER : work_ns);
    if (is_timed) put_timer(&search, body->data + sizeof(uint64_t));
    floor_begin_reply(eval, verdict);
    buf_printf(eval->out, "$%llu\r\n", (unsigned long long)body->size);
    task_append(eval, eval->out, buf_slice(body));
    buf_text(eval->out, "\r\n");
}
