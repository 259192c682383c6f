/* The loop of one thread, and the phases of a run. */
#include <errno.h>
#include <math.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/timerfd.h>
#include <time.h>

#include "tests/bench/bench.h"

#define EVENTS_MAX 256
#define SECOND_NS 1000000000ull
#define STALL_NS (15 * SECOND_NS) /* no reply for so long ends the run */
#define DRAIN_NS (5 * SECOND_NS)  /* what replies may still take once measuring is over */
#define CATCH_UP_NS SECOND_NS /* so long after that, requests that were due before are still sent */
#define SLEEP_MAX_NS 50000000u
#define SLEEP_MIN_NS                                                                               \
    50000u /* A timer for each request of a high rate would cost as much as spinning. */
#define UNSENT_STEPS 4096u

uint64_t bench_clock_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

uint64_t bench_ns(double seconds)
{
    return (uint64_t)llround(seconds * 1e9);
}

static uint64_t cpu_us(void)
{
    struct rusage usage;
    getrusage(RUSAGE_THREAD, &usage);
    return (uint64_t)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1000000u +
           (uint64_t)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Does every request that is due count, however long it has to wait? */
static bool is_patient(const struct bench *bench)
{
    return bench->options.rate > 0 && !bench->options.drop;
}

/* ---- phases ----------------------------------------------------------------------------------------------------- */

/* The last interval lasts until measuring ends, so that no sliver of one follows it. */
static void set_mark(struct bench *bench, uint64_t from_ns)
{
    const uint64_t mark_ns = from_ns + bench_ns(bench->options.interval_s);
    bench->mark_ns = mark_ns > from_ns && mark_ns < bench->stop_ns ? mark_ns : UINT64_MAX;
}

static void start_measuring(struct bench *bench)
{
    uint64_t measure_ns = 0;
    if (atomic_compare_exchange_strong(&bench->run->measure_ns, &measure_ns, bench->now_ns)) {
        measure_ns = bench->now_ns;
    }
    if (bench->now_ns < measure_ns) bench->now_ns = measure_ns;
    bench->phase = BENCH_MEASURE;
    if (bench->options.seconds > 0) {
        bench->stop_ns = least(bench->stop_ns, measure_ns + bench_ns(bench->options.seconds));
    }
    set_mark(bench, measure_ns);
    bench->issued = 0;
    bench->pace = (struct bench_pace){0};
    bench->sheet.oldest_ns = UINT64_MAX;
    bench->client_cpu_us = cpu_us();
}

static void stop_measuring(struct bench *bench)
{
    bench->phase = BENCH_DRAIN;
    bench->end_ns = bench->now_ns;
    bench->mark_ns = UINT64_MAX;
    bench->timed_out = bench->now_ns >= bench->timeout_ns && bench->stop_ns == bench->timeout_ns &&
                       bench->completed < bench->quota;
    bench->client_cpu_us = cpu_us() - bench->client_cpu_us;
    bench->pace.span_ns = bench->end_ns - bench->run->measure_ns;
    bench->pace.completed = bench->completed;
    bench_tally_interval(&bench->run->tally, bench->thread, &bench->sheet);
}

static void pass_marks(struct bench *bench)
{
    if (bench->phase == BENCH_WARMUP) start_measuring(bench);
    while (bench->now_ns >= bench->mark_ns) {
        bench_tally_interval(&bench->run->tally, bench->thread, &bench->sheet);
        set_mark(bench, bench->mark_ns);
    }
}

static void read_clock(struct bench *bench)
{
    bench->now_ns = bench_clock_ns();
    if (bench->now_ns >= bench->mark_ns) pass_marks(bench);
}

static bool may_issue(const struct bench *bench)
{
    if (bench->phase == BENCH_MEASURE) return bench->issued < bench->quota;
    if (bench->phase == BENCH_WARMUP) return true;
    return is_patient(bench) && bench->issued < bench->quota &&
           bench->now_ns < bench->end_ns + CATCH_UP_NS &&
           bench_schedule_due_ns(&bench->schedule, bench->next) <= bench->end_ns;
}

/* Moves on to the next phase when the present one is over. */
static void advance(struct bench *bench)
{
    const uint64_t now = bench->now_ns;
    if (bench->inflight > 0 && now > bench->last_reply_ns + STALL_NS) {
        bench_die("no reply for 15 s after %llu replies%s%s", (unsigned long long)bench->completed,
                  bench->first_error[0] ? "; first error: " : "", bench->first_error);
    }
    if (bench->phase == BENCH_MEASURE &&
        (bench->completed >= bench->quota || now >= bench->stop_ns)) {
        stop_measuring(bench);
    }
    if (bench->phase != BENCH_DRAIN) return;
    /* What an open loop has piled up is a part of its load: closing would spare the server that. */
    const bool gives_up = now >=
                          (bench->options.rate > 0 ? bench->timeout_ns : bench->end_ns + DRAIN_NS);
    if (gives_up || (bench->inflight == 0 && !may_issue(bench))) bench->phase = BENCH_DONE;
}

/* ---- requests and replies --------------------------------------------------------------------------------------- */

void bench_complete(struct bench *bench, struct bench_conn *conn,
                    const struct bench_request *request, enum bench_outcome outcome)
{
    struct bench_sheet *sheet = &bench->sheet;
    conn->inflight--;
    bench->inflight--;
    if (request->sent_ns < sheet->oldest_ns) sheet->oldest_ns = request->sent_ns;
    if (bench->phase == BENCH_MEASURE) {
        bench->completed++;
        if (outcome == BENCH_SUCCESS) {
            sheet->counts.successes++;
        } else if (outcome == BENCH_MISS) {
            sheet->counts.misses++;
        } else {
            sheet->counts.errors++;
        }
    }
    if (request->kind == BENCH_INSERT) {
        bench_inserts_done(&bench->run->inserts, request->key - bench->options.first_key);
    }
    /* Without those that are answered after the end, a stall that lasts until then would not show. */
    const bool is_timed = bench->phase == BENCH_MEASURE ||
                          (bench->phase == BENCH_DRAIN && is_patient(bench));
    if (is_timed && outcome == BENCH_SUCCESS) {
        bench_histogram_add(&sheet->latencies[request->kind], bench->now_ns - request->sent_ns);
    }
}

static inline void issue_one(struct bench *bench, struct bench_conn *conn, uint64_t sent_ns)
{
    if (conn->etcd != NULL) {
        bench_etcd_issue(bench, conn, sent_ns);
    } else {
        bench_resp_issue(bench, conn, sent_ns);
    }
    conn->inflight++;
    bench->inflight++;
    bench->issued++;
}

static void lose(const struct bench *bench, const struct bench_conn *conn, const char *what,
                 const char *why)
{
    const struct bench_options *options = &bench->options;
    const struct bench_target *target =
        &options->targets[(uint32_t)(conn - bench->run->conns) % options->target_count];
    bench_die("%s:%s, %.1f s after the start: %s%s%s%s", target->host, target->port,
              (double)(bench_clock_ns() - bench->run->begin_ns) / 1e9, what, why,
              bench->first_error[0] ? " after: " : "", bench->first_error);
}

static void flush(struct bench *bench, struct bench_conn *conn)
{
    struct bench_bytes *out = &conn->out;
    if (conn->etcd != NULL) bench_etcd_flush(conn);
    while (out->start < out->size) {
        const ssize_t sent = bench_secure_send(conn, out->data + out->start,
                                               out->size - out->start);
        if (sent >= 0) {
            out->start += (size_t)sent;
        } else if (errno == EAGAIN) {
            break;
        } else if (errno != EINTR) {
            lose(bench, conn, "cannot send: ", strerror(errno));
        }
    }
    if (out->start == out->size) out->start = out->size = 0;
    const bool waits_for_room = out->size > 0;
    if (waits_for_room == conn->waits_for_room) return;
    struct epoll_event event = {.events = EPOLLIN | (waits_for_room ? EPOLLOUT : 0u),
                                .data.ptr = conn};
    if (epoll_ctl(bench->epoll_fd, EPOLL_CTL_MOD, conn->fd, &event) != 0) {
        bench_die("epoll_ctl: %s", strerror(errno));
    }
    conn->waits_for_room = waits_for_room;
}

static void receive(struct bench *bench, struct bench_conn *conn)
{
    /* The common buffer stays in the caches; only the beginning of an unfinished line is copied. */
    const size_t kept = conn->rest.size;
    if (kept > 0) memcpy(bench->input, conn->rest.data, kept);
    const ssize_t got = bench_secure_receive(conn, bench->input + kept, BENCH_INPUT_SIZE - kept);
    if (got == 0) lose(bench, conn, "the server closed a connection", "");
    if (got < 0) {
        if (errno == EAGAIN || errno == EINTR) return;
        lose(bench, conn, "cannot receive: ", strerror(errno));
    }
    read_clock(bench);
    const size_t size = kept + (size_t)got;
    const uint64_t inflight = bench->inflight;
    conn->rest.size = 0;
    if (conn->etcd != NULL) {
        bench_etcd_take(bench, conn, bench->input, size);
    } else {
        const size_t used = bench_resp_take(bench, conn, bench->input, size);
        if (used < size) bench_bytes_put(&conn->rest, bench->input + used, size - used);
    }
    if (bench->inflight < inflight) bench->last_reply_ns = bench->now_ns;
}

/* ---- the open loop ---------------------------------------------------------------------------------------------- */

static void make_ready(struct bench *bench, struct bench_conn *conn)
{
    if (conn->is_ready || conn->inflight == conn->inflight_max) return;
    conn->is_ready = true;
    conn->next_ready = NULL;
    *(bench->ready == NULL ? &bench->ready : &bench->ready_last->next_ready) = conn;
    bench->ready_last = conn;
}

/* Gives @conn the requests up to number @end, as far as it has room. They are of one burst. */
static void load(struct bench *bench, struct bench_conn *conn, uint64_t end)
{
    const uint64_t due_ns = bench_schedule_due_ns(&bench->schedule, bench->next);
    const uint64_t first = bench->next;
    for (; bench->next < end && conn->inflight < conn->inflight_max && may_issue(bench);
         bench->next++) {
        issue_one(bench, conn, due_ns);
    }
    if (bench->phase != BENCH_WARMUP && bench->now_ns - due_ns > BENCH_LATE_NS) {
        bench->late += bench->next - first;
    }
    if (conn->is_loaded) return;
    conn->is_loaded = true;
    conn->next_loaded = bench->loaded;
    bench->loaded = conn;
}

/* Notes why the next request, which is due, did not leave before. */
static void blame(struct bench *bench)
{
    struct bench_pace *pace = &bench->pace;
    if (bench->is_blocked) {
        pace->blocked_ns += bench->now_ns - bench->turn_ns;
        return;
    }
    const uint64_t lag_ns = bench->now_ns - bench_schedule_due_ns(&bench->schedule, bench->next);
    if (lag_ns > BENCH_LATE_NS) pace->lag_ns += lag_ns;
    if (lag_ns > pace->lag_max_ns) pace->lag_max_ns = lag_ns;
}

/* Connections with room take the bursts that are due in turn. With --drop all connections do. */
static void issue_due(struct bench *bench)
{
    const uint32_t burst = bench->schedule.burst;
    const uint64_t due = bench_schedule_count(&bench->schedule, bench->now_ns);
    if (bench->inflight == 0) bench->last_reply_ns = bench->now_ns; /* Nobody owed one. */
    if (bench->phase == BENCH_MEASURE && bench->next < due && may_issue(bench)) blame(bench);
    while (bench->next < due && may_issue(bench)) {
        const uint64_t end = (bench->next / burst + 1) * burst;
        struct bench_conn *conn = bench->ready;
        if (bench->options.drop) {
            load(bench, &bench->conns[bench->next / burst % bench->conn_count], end);
            if (bench->phase == BENCH_MEASURE && may_issue(bench))
                bench->dropped += end - bench->next;
            bench->next = end;
            continue;
        }
        if (conn == NULL) break;
        bench->ready = conn->next_ready;
        conn->is_ready = false;
        load(bench, conn, end);
        make_ready(bench, conn);
    }
    bench->is_blocked = bench->next < due;
    bench->turn_ns = bench->now_ns;
    for (; bench->loaded != NULL; bench->loaded = bench->loaded->next_loaded) {
        bench->loaded->is_loaded = false;
        if (!bench->loaded->waits_for_room) flush(bench, bench->loaded);
    }
}

/* Requests that never left have waited until now at least. Left out, they would flatter the server. */
static void count_unsent(struct bench *bench)
{
    const uint64_t due = bench_schedule_count(&bench->schedule, bench->end_ns);
    if (due <= bench->next) return;
    bench->dropped = least(due - bench->next, bench->quota - bench->issued);
    const uint64_t step = bench->dropped / UNSENT_STEPS + 1;
    for (uint64_t at = 0; at < bench->dropped; at += step) {
        const uint64_t due_ns = bench_schedule_due_ns(&bench->schedule, bench->next + at);
        bench->sheet.oldest_ns = least(bench->sheet.oldest_ns, due_ns);
        bench_histogram_add_many(&bench->sheet.latencies[bench_pick_kind(bench)],
                                 bench->now_ns - due_ns, least(step, bench->dropped - at));
    }
}

/* ---- the loop ------------------------------------------------------------------------------------------------- */

/* The timeouts of epoll_wait() are whole milliseconds, and each call would set one anew. Setting the timer also
 * silences it, so it is never read. */
static void set_timer(struct bench *bench)
{
    const bool has_rung = bench->timer_ns <= bench->now_ns;
    uint64_t wake_ns = has_rung ? bench->now_ns + SLEEP_MAX_NS : bench->timer_ns;
    if (bench->phase == BENCH_WARMUP) wake_ns = least(wake_ns, bench->mark_ns);
    if (bench->phase == BENCH_MEASURE) wake_ns = least(wake_ns, bench->stop_ns);
    if (bench->options.rate > 0 && !bench->is_blocked && may_issue(bench)) {
        const uint64_t due_ns = bench_schedule_due_ns(&bench->schedule, bench->next);
        const uint64_t soonest_ns = (has_rung ? bench->timer_ns : bench->now_ns) + SLEEP_MIN_NS;
        wake_ns = least(wake_ns, due_ns > soonest_ns ? due_ns : soonest_ns);
    }
    if (wake_ns == bench->timer_ns) return;
    bench->timer_ns = wake_ns;
    const struct itimerspec at = {.it_value = {.tv_sec = (time_t)(wake_ns / SECOND_NS),
                                               .tv_nsec = (long)(wake_ns % SECOND_NS)}};
    if (timerfd_settime(bench->timer_fd, TFD_TIMER_ABSTIME, &at, NULL) != 0) {
        bench_die("timerfd_settime: %s", strerror(errno));
    }
}

/* A Cluster client has adjacent connections, one to each master. It sends its next pipeline when all have replied. */
static void refill_cluster(struct bench *bench, struct bench_conn *conn)
{
    const uint32_t count = bench->options.target_count;
    struct bench_conn *conns = conn - (conn - bench->conns) % count;
    for (uint32_t i = 0; i < count; i++) {
        if (conns[i].inflight > 0) return;
    }
    for (uint32_t i = 0; i < bench->options.pipeline && may_issue(bench); i++) {
        bench_resp_route(bench, conns)->inflight++;
        bench->inflight++;
        bench->issued++;
    }
    for (uint32_t i = 0; i < count; i++) flush(bench, &conns[i]);
}

static inline void refill(struct bench *bench, struct bench_conn *conn)
{
    if (bench->options.rate > 0) {
        make_ready(bench, conn);
    } else if (bench->options.is_cluster) {
        refill_cluster(bench, conn);
    } else if (conn->inflight == 0 || bench->options.window || conn->etcd != NULL) {
        while (conn->inflight < conn->inflight_max && may_issue(bench)) {
            issue_one(bench, conn, bench->now_ns);
        }
    }
    flush(bench, conn);
}

static void turn(struct bench *bench)
{
    struct epoll_event events[EVENTS_MAX];
    const bool is_open = bench->options.rate > 0;
    set_timer(bench);
    const uint64_t before_ns = is_open ? bench_clock_ns() : 0;
    const int count = epoll_wait(bench->epoll_fd, events, EVENTS_MAX, -1);
    if (count < 0 && errno != EINTR) bench_die("epoll_wait: %s", strerror(errno));
    if (is_open) {
        read_clock(bench);
        if (bench->phase == BENCH_MEASURE) bench->pace.idle_ns += bench->now_ns - before_ns;
    }
    for (int i = 0; i < count; i++) {
        struct bench_conn *conn = events[i].data.ptr;
        if (conn == NULL) {
            read_clock(bench);
            continue;
        }
        if (events[i].events & (EPOLLIN | EPOLLERR | EPOLLHUP)) receive(bench, conn);
        while (conn->holds_input) receive(bench, conn);
        refill(bench, conn);
    }
    if (is_open) issue_due(bench);
}

void bench_load_run(struct bench *bench)
{
    const struct bench_options *options = &bench->options;
    const uint64_t begin_ns = bench->run->begin_ns;
    bench->schedule = (struct bench_schedule){.begin_ns = begin_ns,
                                              .rate = options->rate,
                                              .burst = options->burst,
                                              .thread = bench->thread,
                                              .thread_count = options->threads};
    bench->now_ns = bench->last_reply_ns = begin_ns;
    bench->stop_ns = bench->timeout_ns = begin_ns + bench_ns(options->timeout_s);
    bench->mark_ns = begin_ns + bench_ns(options->warmup_s);
    if (bench->mark_ns == begin_ns) start_measuring(bench);
    for (uint32_t i = 0; i < bench->conn_count; i++) {
        read_clock(bench);
        refill(bench, &bench->conns[i]);
    }
    if (bench->quota == 0) advance(bench); /* There are more threads than requests. */
    while (bench->phase != BENCH_DONE) {
        turn(bench);
        advance(bench);
    }
    if (is_patient(bench)) count_unsent(bench);
    bench_tally_leave(&bench->run->tally, bench->thread, &bench->sheet);
}
