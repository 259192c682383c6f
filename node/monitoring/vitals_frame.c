/* vitals_frame.c - the bodies of VITALS and HISTORY frames (docs/internals/peer-protocol.md). A body is parsed
 * twice: first to validate it, then to apply it. */
#include "node/monitoring/doctor.h"
#include "node/monitoring/events.h"
#include "node/monitoring/history.h"
#include "node/monitoring/vitals_inner.h"
#include "node/runtime/context.h"
#include "raft/peer.h"

#define NUMBER_MAX ((uint64_t)1 << 53) /* exact in JavaScript; sums cannot overflow */
#define COUNT_MAX ((uint64_t)1 << 32)  /* per bucket and frame */
#define AGE_MS_MAX ((uint64_t)1 << 40)
#define UPTIME_TOLERANCE_MS 2000 /* Uptime is in whole seconds and may be a second old. */
#define NUMBER_COUNT (sizeof(struct vitals_numbers) / sizeof(uint64_t))

enum field {
    FIELD_NUMBERS = 1,
    FIELD_VERSION = 2,
    FIELD_HEALTH = 3,
    FIELD_REQUESTS = 4,
    FIELD_LAG = 5,
    FIELD_EVENT = 6,
    FIELD_DOCTOR = 7,
    FIELD_WANT = 8,
    FIELD_POINTS = 9,
    FIELD_HTTP = 10,
    /* 11 is taken by node/commands/script_cache/scripts.c, and 12 by node/metrics/workload.c. */
};

/* ---- writing -------------------------------------------------------------------------------------------- */

static uint64_t begin_field(struct buf *body, enum field tag)
{
    buf_u16(body, (uint16_t)tag);
    buf_u32(body, 0);
    return body->size;
}

static void end_field(struct buf *body, uint64_t start)
{
    put_u32(body->data + start - 4, (uint32_t)(body->size - start));
}

static void put_field(struct buf *body, enum field tag, struct slice bytes)
{
    buf_u16(body, (uint16_t)tag);
    buf_sized(body, bytes);
}

static void put_event(const struct core *core, const struct event *event, struct buf *body)
{
    const uint64_t start = begin_field(body, FIELD_EVENT);
    buf_u64(body, event->id);
    buf_u64(body, event->topic);
    buf_u64(body, event->state);
    buf_u64(body, (uint64_t)((int64_t)core->now_ms - event->at_ms));
    buf_u8(body, (uint8_t)event->kind);
    buf_sized(body, slice_text(event->member));
    buf_sized(body, slice_text(event->text));
    if (event->kind == EVENT_FLUSH) events_put_flush(&event->flush, body);
    end_field(body, start);
}

static void put_requests(const struct histogram *requests, struct buf *body)
{
    const uint64_t start = begin_field(body, FIELD_REQUESTS);
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        if (requests->counts[i] == 0) continue;
        buf_u64(body, histogram_coarse.bounds[i]);
        buf_u64(body, requests->counts[i]);
    }
    end_field(body, start);
}

static void put_lags(const struct vitals *vitals, struct buf *body)
{
    for (uint32_t i = 0; i < VITALS_MEMBERS_MAX; i++) {
        const struct vitals_member *member = &vitals->members[i];
        if (member->id == 0) continue;
        const uint64_t lag[] = {member->id, member->lag_entries, member->lag_ms};
        put_field(body, FIELD_LAG, slice_of(lag, sizeof lag));
    }
}

void vitals_encode(struct core *core, struct vitals_extras extras, struct buf *body)
{
    const struct vitals *vitals = core->vitals;
    const struct vitals_report *report = &vitals->members[VITALS_SELF].report;
    put_field(body, FIELD_NUMBERS, slice_of(&report->numbers, sizeof report->numbers));
    put_field(body, FIELD_VERSION, slice_text(report->version));
    put_field(body, FIELD_HEALTH, slice_text(report->health));
    put_field(body, FIELD_HTTP, slice_text(report->http));
    if (extras.has_requests) put_requests(&vitals->second, body);
    if (report->numbers.role == VITALS_LEADER) put_lags(vitals, body);
    for (uint32_t i = 0; i < core->events->count; i++) {
        const struct event *event = &core->events->list[i];
        if (event->number > extras.event_number) put_event(core, event, body);
    }
    const uint64_t start = begin_field(body, FIELD_DOCTOR);
    doctor_encode_report(core, body);
    end_field(body, start);
    if (extras.wants_history) put_field(body, FIELD_WANT, slice_text(""));
}

void vitals_encode_history(const struct core *core, struct buf *body)
{
    const struct history *history = core->history;
    const uint64_t start = begin_field(body, FIELD_POINTS);
    buf_u32(body, HISTORY_STEP_MS);
    buf_u32(body, (uint32_t)(core->now_ms % HISTORY_STEP_MS));
    buf_u32(body, HISTORY_LINES);
    for (uint32_t back = 0; back < history->count; back++) {
        buf_append(body, history_at(history, back), sizeof(struct history_point));
    }
    end_field(body, start);
    for (uint32_t i = 0; i < core->events->count; i++)
        put_event(core, &core->events->list[i], body);
}

/* ---- reading -------------------------------------------------------------------------------------------- */

struct decoder {
    struct core *core;
    struct vitals_member *from; /* NULL: the frame is a HISTORY */
    bool should_apply;
    bool wants_history;
    struct slice doctor; /* the doctor's field; empty if absent */
};

static uint64_t remaining(const struct reader *reader)
{
    return (uint64_t)(reader->end - reader->at);
}

static uint64_t read_number(struct reader *reader)
{
    const uint64_t number = reader_u64(reader);
    return number <= NUMBER_MAX ? number : VITALS_UNKNOWN;
}

/* Truncates text that does not fit. */
static void copy_text(char *text, uint64_t size, struct slice bytes)
{
    if (bytes.size < size) size = bytes.size + 1;
    if (size > 1) memcpy(text, bytes.data, size - 1);
    text[size - 1] = 0;
}

static void read_numbers(const struct decoder *decoder, struct reader *field)
{
    uint64_t numbers[NUMBER_COUNT];
    if (remaining(field) % sizeof(uint64_t) != 0) field->bad = true;
    for (uint32_t i = 0; i < NUMBER_COUNT; i++) {
        numbers[i] = remaining(field) > 0 ? read_number(field) : VITALS_UNKNOWN;
    }
    if (decoder->should_apply) memcpy(&decoder->from->report.numbers, numbers, sizeof numbers);
}

static void read_requests(const struct decoder *decoder, struct reader *field)
{
    struct histogram requests = {.counts = {0}};
    uint64_t total = 0;
    while (remaining(field) > 0 && !field->bad) {
        const uint64_t bound_us = reader_u64(field);
        const uint64_t count = reader_u64(field);
        if (count > COUNT_MAX - total) field->bad = true;
        total += count;
        requests.counts[histogram_bucket(&histogram_coarse, bound_us)] += count;
    }
    if (!decoder->should_apply) return;
    histogram_push(&decoder->from->requests, &requests);
    history_add_requests(decoder->core->history, &requests);
}

static void read_lag(const struct decoder *decoder, struct reader *field)
{
    struct vitals *vitals = decoder->core->vitals;
    const uint64_t id = reader_u64(field);
    const uint64_t entries = read_number(field);
    const uint64_t ms = read_number(field);
    if (!decoder->should_apply || vitals_leader(decoder->core) != decoder->from) return;
    vitals->lags_ms = decoder->core->now_ms;
    for (uint32_t i = 0; i < VITALS_MEMBERS_MAX; i++) {
        if (vitals->members[i].id != id) continue;
        vitals->members[i].lag_entries = entries;
        vitals->members[i].lag_ms = ms;
    }
}

/* Returns the age of the frame, which may have been queued while this process was paused. */
static int64_t frame_age_ms(const struct decoder *decoder)
{
    const struct vitals *vitals = decoder->core->vitals;
    const struct vitals_member *from = decoder->from;
    if (from == NULL || from->id == 0 || from->report.numbers.uptime_s > AGE_MS_MAX) return 0;
    const struct vitals_start *start = &vitals->starts[from - vitals->members];
    if (start->id == 0 || start->id != from->identity->start_id) return 0;
    const int64_t ms = (int64_t)decoder->core->now_ms - start->at_ms -
                       (int64_t)from->report.numbers.uptime_s * 1000;
    return ms >= UPTIME_TOLERANCE_MS || ms <= -UPTIME_TOLERANCE_MS ? ms : 0;
}

static void read_event(const struct decoder *decoder, struct reader *field)
{
    const struct core *core = decoder->core;
    struct event event = {.id = reader_u64(field)};
    event.topic = reader_u64(field);
    event.state = reader_u64(field);
    const uint64_t age_ms = reader_u64(field);
    const uint8_t kind = reader_u8(field);
    copy_text(event.member, sizeof event.member, reader_sized(field));
    copy_text(event.text, sizeof event.text, reader_sized(field));
    if (kind == EVENT_FLUSH && remaining(field) > 0) event.flush = events_read_flush(field);
    if (!decoder->should_apply || kind >= EVENT_KINDS || age_ms > AGE_MS_MAX) return;
    event.kind = (enum event_kind)kind;
    const int64_t ago_ms = (int64_t)age_ms + frame_age_ms(decoder);
    event.at_ms = (int64_t)core->now_ms - ago_ms;
    event.wall_ms = (int64_t)core->wall_ms > ago_ms ? core->wall_ms - (uint64_t)ago_ms : 0;
    events_insert(core->events, &event);
}

static void read_points(const struct decoder *decoder, struct reader *field)
{
    const uint32_t step_ms = reader_u32(field);
    const uint32_t into_ms = reader_u32(field);
    const uint64_t lines = reader_u32(field);
    if (lines == 0 || into_ms >= step_ms || remaining(field) % (lines * sizeof(uint64_t)) != 0) {
        field->bad = true;
    }
    if (!decoder->should_apply || step_ms != HISTORY_STEP_MS) return;
    /* The sender's steps are not aligned with ours. Each maps to the local step that it overlaps most. */
    const int64_t earlier_ms = (int64_t)into_ms - (int64_t)(decoder->core->now_ms % step_ms);
    for (int64_t back = earlier_ms * 2 / step_ms; remaining(field) > 0; back++) {
        struct history_point point;
        memset(&point, 0xff, sizeof point);
        for (uint64_t i = 0; i < lines; i++) {
            const uint64_t value = read_number(field);
            if (i < HISTORY_LINES) point.values[i] = value;
        }
        if (back <= 0 || back >= HISTORY_POINTS) continue;
        history_import(decoder->core->history, (uint32_t)back, &point);
    }
}

static void read_vital(struct decoder *decoder, uint16_t tag, struct reader *field)
{
    struct vitals_report *report = &decoder->from->report;
    const struct slice bytes = slice_of(field->at, remaining(field));
    if (tag == FIELD_NUMBERS) read_numbers(decoder, field);
    if (tag == FIELD_REQUESTS) read_requests(decoder, field);
    if (tag == FIELD_LAG) read_lag(decoder, field);
    if (tag == FIELD_DOCTOR) decoder->doctor = bytes;
    if (!decoder->should_apply) return;
    if (tag == FIELD_VERSION) copy_text(report->version, sizeof report->version, bytes);
    if (tag == FIELD_HEALTH) copy_text(report->health, sizeof report->health, bytes);
    if (tag == FIELD_HTTP) copy_text(report->http, sizeof report->http, bytes);
    if (tag == FIELD_WANT) decoder->wants_history = true;
}

static bool read_fields(struct decoder *decoder, struct slice body)
{
    struct reader reader = reader_of(body);
    while (remaining(&reader) > 0) {
        const uint16_t tag = reader_u16(&reader);
        struct reader field = reader_of(reader_sized(&reader));
        if (reader.bad) return false;
        if (tag == FIELD_EVENT) {
            read_event(decoder, &field);
        } else if (decoder->from != NULL) {
            read_vital(decoder, tag, &field);
        } else if (tag == FIELD_POINTS) {
            read_points(decoder, &field);
        }
        if (field.bad) return false;
    }
    return true;
}

enum err vitals_decode(struct core *core, struct vitals_member *from, struct slice body,
                       bool *wants_history)
{
    struct decoder decoder = {.core = core, .from = from};
    if (!read_fields(&decoder, body)) return ERR_CORRUPT;
    if (decoder.doctor.size > 0) {
        const uint32_t slot = (uint32_t)(from - core->vitals->members);
        if (doctor_decode_report(core, slot, decoder.doctor) != OK) return ERR_CORRUPT;
    }
    decoder.should_apply = true;
    if (!read_fields(&decoder, body)) return ERR_CORRUPT;
    if (from != NULL) from->heard_ms = core->now_ms;
    *wants_history = decoder.wants_history;
    return OK;
}
