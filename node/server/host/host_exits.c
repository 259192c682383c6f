#include "node/server/host/host_exits.h"

#include <pthread.h>
#include <time.h>

#include "node/metadata/bootstrap/identity.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_work.h"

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

void host_exits_tick(uv_loop_t *loop)
{
    static struct host_work work = {.name = "exit history", .run = save_run};
    static bool has_started;
    if (is_unblocked && !has_started) has_started = host_work_start(&work, loop);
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
