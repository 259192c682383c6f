/* helper_main.c - kvnode as its own helper process: kvctl's import and export, connected to the parent. */
#include "node/server/host/helper_main.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "client/helper/aof_replay.h"
#include "client/helper/broker.h"
#include "client/helper/memory_guard.h"
#include "client/kvctl/backup/fetch_node.h"
#include "client/kvctl/backup/temporary.h"
#include "client/kvctl/ctl_data.h"
#include "client/kvctl/ctl_util.h"

#define TIMEOUT_MS 30000
#define PROGRESS_KEYS 1024u

/* Only usage errors name an option. The table of names would link all of kvctl's commands. */
const char *ctl_option_name(enum ctl_option option)
{
    (void)option;
    return "an option";
}

/* Returns false if the node has ended already, or did not start this process. */
static bool attach_to_node(void)
{
    (void)signal(SIGXFSZ, SIG_IGN);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)prctl(PR_SET_NAME, HELPER_NAME);
    /* When memory runs out, the kernel must kill this process rather than the node. */
    const int score = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    if (score >= 0) (void)dprintf(score, "1000");
    if (score >= 0) (void)close(score);
    return broker_attach();
}

/* ---- export --------------------------------------------------------------------------------------------- */

static uint64_t info_number(const struct kv_reply *info, const char *field)
{
    const char *at = info->type == KV_STRING ? strstr(info->data, field) : NULL;
    return at != NULL ? strtoull(at + strlen(field), NULL, 10) : 0;
}

static void report_progress(uint64_t key_count)
{
    if (key_count % PROGRESS_KEYS == 0)
        (void)dprintf(STDERR_FILENO, HELPER_PROGRESS "%" PRIu64 "\n", key_count);
}

/* An export that filled the disk would make the node reject writes. It needs a copy of the node's files, and the RDB
 * file is usually no larger than those. */
static enum ctl_exit check_resources(struct ctl *ctl, bool writes_file)
{
    char needed_text[CTL_SIZE_TEXT], free_text[CTL_SIZE_TEXT];
    const struct kv_reply *reply = NULL;
    struct statvfs disk;
    const enum ctl_exit exit = ctl_connect(ctl);
    if (exit != CTL_DONE) return exit;
    const enum kv_err err = ctl_query(ctl->kv, "INFO", "default", &reply);
    if (err != KV_OK) return ctl_failed(ctl, err);
    const uint64_t index_size = info_number(reply, "\nused_memory_index:");
    const uint64_t search_size = info_number(reply, "\nused_memory_search:");
    ctl->index_size = index_size > search_size ? index_size - search_size : 0;
    ctl->pass_size = memory_guard_start(ctl->index_size,
                                        info_number(reply, "\nvalue_cache_bytes:"));
    if (statvfs(temporary_root(), &disk) != 0) return CTL_DONE;

    const uint64_t size = info_number(reply, "\naof_current_size:");
    const uint64_t needed = size + (writes_file ? size : size / 4);
    const uint64_t available = (uint64_t)disk.f_bavail * disk.f_frsize;
    if (available >= needed || disk.f_blocks == 0) return CTL_DONE;
    return ctl_complain(
        ctl, CTL_REFUSED, "no_room",
        "the export needs %s of free disk space, and there is %s: free some, or run "
        "kvctl export on another machine",
        ctl_size_text(needed, needed_text), ctl_size_text(available, free_text));
}

static enum ctl_exit export_to_output(struct ctl *ctl, struct ctl_args *args, const char *format,
                                      bool writes_file)
{
    args->words[0] = kv_text("-");
    args->options[CTL_FORMAT] = kv_text(format);
    args->options[CTL_PLAINTEXT] = kv_text("");
    if (mkdir(temporary_root(), 0700) != 0 && errno != EEXIST)
        return ctl_complain(ctl, CTL_REFUSED, "file", "cannot create %s: %s", temporary_root(),
                            strerror(errno));
    const enum ctl_exit exit = check_resources(ctl, writes_file);
    return exit == CTL_DONE ? ctl_flush(ctl, ctl_export(ctl, args)) : exit;
}

static enum ctl_exit save(struct ctl *ctl, struct ctl_args *args, const char *path,
                          const char *format)
{
    ctl->on_key = report_progress;
    (void)unlink(path); /* O_EXCL reports a failure. */
    const int file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (file >= 0 && dup2(file, STDOUT_FILENO) >= 0) {
        const enum ctl_exit exit = export_to_output(ctl, args, format, true);
        if (exit != CTL_DONE || fsync(file) == 0) return exit;
    }
    return ctl_complain(ctl, CTL_REFUSED, "file", "cannot write %s in dir: %s", path,
                        strerror(errno));
}

static enum ctl_exit sync_all(struct ctl *ctl, struct ctl_args *args)
{
    char message[ERR_MESSAGE_SIZE];
    uint64_t index = 0;
    enum ctl_exit exit = ctl_connect(ctl);
    if (exit != CTL_DONE) return exit;
    if (fetch_node_leader_index(&(struct fetch_node){.ctl = ctl}, TIMEOUT_MS, &index, message) !=
        OK)
        return ctl_complain(ctl, CTL_NO_ANSWER, "failed", "%s", message);
    exit = export_to_output(ctl, args, "redis", false);
    if (exit == CTL_DONE) fetch_node_report(ctl, "SAVE", index);
    return exit;
}

/* ---- import --------------------------------------------------------------------------------------------- */

static enum ctl_exit load(struct ctl *ctl, struct ctl_args *args, const char *path)
{
    static char relative[PATH_MAX];
    (void)snprintf(relative, sizeof relative, "./%s", path); /* A name is never a URL or "-". */
    args->words[0] = kv_text(relative);
    return ctl_import(ctl, args);
}

static enum ctl_exit run(struct ctl *ctl, struct ctl_args *args, int count, char **words)
{
    ctl->writes_size = count == 2 && streq(words[1], "sized") && !streq(words[0], "load");
    if (count == 2 && streq(words[0], "sync")) return sync_all(ctl, args);
    if (count == 2 && streq(words[0], "functions"))
        return ctl_flush(ctl, ctl_export_functions(ctl));
    if (count == 3 && streq(words[0], "save")) return save(ctl, args, words[1], words[2]);
    if (count == 2 && streq(words[0], "load")) return load(ctl, args, words[1]);
    if (count >= 3 && count % 2 == 1 && streq(words[0], "replay"))
        return aof_replay(ctl, args, words[1], words[2], words + 3);
    return ctl_complain(ctl, CTL_USAGE, "usage", "unknown arguments for " HELPER_NAME);
}

int helper_main(int argc, char **argv)
{
    static struct ctl_args args = {.count = 1};
    struct ctl ctl = {.nodes = KV_BROKER_ADDRESS, .timeout_ms = TIMEOUT_MS, .is_helper = true};
    if (!attach_to_node())
        return (int)ctl_complain(&ctl, CTL_USAGE, "usage", "only kvnode runs " HELPER_NAME);
    const enum ctl_exit exit = run(&ctl, &args, argc - 1, argv + 1);
    kv_close(ctl.kv);
    return (int)exit;
}
