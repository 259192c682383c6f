#include "node/server/host/host_exits.h"

#include <pthread.h>
#include <time.h>

#include "node/metadata/bootstrap/identity.h"
#include "node/replication/forwarding/poison.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_work.h"
#include "storage/base/check.h"

#define UNBLOCK_POLL_MS 10u

static _Atomic bool is_unblocked;
static struct exit_history history = {.is_unblocked = &is_unblocked};
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* Guards the variables below. */
static struct disk *directory;                           /* NULL: nothing more is written. */
static bool is_initialized; /* A file in a new directory would make that look foreign. */
static uint8_t room[EXIT_FILE_SIZE_MAX];

static uint64_t wall_ms(void)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

const struct exit_history *host_exits_history(void)
{
    return &history;
}

void host_exits_open(struct disk *disk)
{
    disk_file identity = -1;
    exit_file_read(disk, wall_ms(), &history);
    (void)pthread_mutex_lock(&lock);
    directory = disk;
    is_initialized = disk->open(disk->context, IDENTITY_FILE, false, &identity) == OK;
    if (is_initialized) disk->close(disk->context, identity);
    (void)pthread_mutex_unlock(&lock);
    if (history.streak == 0) return;

    const struct exit_record *last = &history.list[0];
    if (last->kind == EXIT_KIND_CRASH) {
        host_log_printf(2, "last_run_crashed",
                        "the last run crashed: %.*s; `kvctl debug bundle FILE` collects the report",
                        (int)strcspn(last->report, "\n"), last->report);
    } else {
        host_log_line(1, "last_run_unclean",
                      "the last run ended without a shutdown, as after SIGKILL or a power loss");
    }
}

static void save(struct exit_record *run, bool is_last)
{
    (void)pthread_mutex_lock(&lock);
    is_initialized |= !is_last;
    /* A node must also start and stop on a full disk, and the log has the report too. */
    if (directory != NULL && is_initialized) (void)exit_file_write(directory, &history, run, room);
    if (is_last) directory = NULL;
    (void)pthread_mutex_unlock(&lock);
}

void host_exits_begin_run(void)
{
    save(&(struct exit_record){.kind = EXIT_KIND_UNREPORTED}, false);
}

static void save_run(void *unused)
{
    (void)unused;
    host_exits_begin_run();
}

static void on_unblock_timer(uv_timer_t *timer)
{
    static struct host_work work = {.name = "exit history", .run = save_run};
    const bool has_expired = exit_history_age_ms(exit_history_last_crash(&history), wall_ms()) >=
                             POISON_MS;
    if (has_expired || (is_unblocked && host_work_start(&work, timer->loop)))
        (void)uv_timer_stop(timer);
}

/* Only a node that has just crashed polls, so that no iteration of an event loop pays for this. */
void host_exits_watch_unblock(uv_timer_t *timer)
{
    if (exit_history_last_crash(&history) != NULL)
        CHECK(uv_timer_start(timer, on_unblock_timer, UNBLOCK_POLL_MS, UNBLOCK_POLL_MS) == 0);
}

void host_exits_save_crash(struct exit_record *record)
{
    record->kind = EXIT_KIND_CRASH;
    record->time_ms = wall_ms();
    save(record, true);
}

void host_exits_close(void)
{
    save(NULL, true);
}
