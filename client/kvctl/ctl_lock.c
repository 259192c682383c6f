/* ctl_lock.c - kvctl lock and kvctl elect: a command that runs while this process has a lock.
 *
 * The lock is renewed three times in its time to live. A renewal counts from when it was asked, so the end that is
 * reckoned with here is never later than the cluster's. When no renewal comes through the command is told to end
 * (SIGTERM) a quarter of the time to live before that end, and ended (SIGKILL) at it. */
#include "client/kvctl/ctl.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#ifdef __linux__
#include <sys/prctl.h>
#endif
#include <sys/wait.h>
#include <unistd.h>

#include "client/kvctl/ctl_util.h"

#define TTL_DEFAULT_MS 10000
#define TTL_MAX_MS 86400000
#define LOOK_MS 20
#define AGAIN_MS 200

struct held {
    struct ctl *ctl;
    struct kv_bytes name;
    int64_t ttl_ms;
    struct kv_lock lock;
    pid_t child;
    int status; /* of the child that ended */
};

static volatile sig_atomic_t signal_to_pass;

static void note_signal(int number)
{
    signal_to_pass = number;
}

/* ---- the lock ------------------------------------------------------------------------------------------ */

/* 1: it is ours for another while, 0: it is not ours, -1: nobody says. */
static int renew(struct held *held)
{
    const int64_t left_ms = kv_lock_left(&held->lock);
    if (left_ms == 0) return -1;
    kv_next_timeout(held->ctl->kv, left_ms < held->ttl_ms / 4 ? left_ms : held->ttl_ms / 4);
    const enum kv_err err = kv_lock_renew(held->ctl->kv, held->name, held->ttl_ms, &held->lock);
    if (err == KV_OK) return 1;
    return err == KV_ERR_CONDITION ? 0 : -1;
}

/* Until it is ours. @wait_ms: -1 without end. */
static enum ctl_exit acquire(struct held *held, int64_t wait_ms)
{
    const enum kv_err err = kv_lock(held->ctl->kv, held->name, held->ttl_ms,
                                    wait_ms < 0 ? INT64_MAX : wait_ms, &held->lock);
    if (err == KV_OK) return CTL_DONE;
    if (err != KV_ERR_CONDITION) return ctl_failed(held->ctl, err);
    return ctl_complain(held->ctl, CTL_REFUSED, "locked", "the lock is held by another owner");
}

/* ---- the command --------------------------------------------------------------------------------------- */

/* Nobody renews the lock when this program is killed: the command is told to end then, too. */
static void end_with(pid_t parent)
{
#ifdef __linux__
    (void)prctl(PR_SET_PDEATHSIG, SIGTERM);
#endif
    if (getppid() != parent) _exit(1);
}

static enum ctl_exit start(struct held *held, const struct ctl_args *args)
{
    char token[24];
    static char *words[CTL_WORDS_MAX + 1];
    for (size_t i = 1; i < args->count; i++) {
        words[i - 1] = (char *)(uintptr_t)args->words[i].data; /* execvp changes nothing */
    }
    words[args->count - 1] = NULL;
    (void)snprintf(token, sizeof token, "%" PRId64, held->lock.token);
    if (setenv("KV_LOCK_NAME", args->words[0].data, 1) != 0 ||
        setenv("KV_LOCK_TOKEN", token, 1) != 0) {
        return ctl_complain(held->ctl, CTL_USAGE, "no_memory", "%s", strerror(errno));
    }
    (void)fflush(NULL);
    const pid_t parent = getpid();
    held->child = fork();
    if (held->child < 0) {
        return ctl_complain(held->ctl, CTL_USAGE, "fork", "%s", strerror(errno));
    }
    if (held->child == 0) {
        end_with(parent);
        (void)signal(SIGINT, SIG_DFL);
        (void)signal(SIGTERM, SIG_DFL);
        (void)execvp(words[0], words);
        (void)fprintf(stderr, "kvctl: %s: %s\n", words[0], strerror(errno));
        _exit(errno == ENOENT ? 127 : 126);
    }
    return CTL_DONE;
}

static bool has_ended(struct held *held)
{
    const pid_t pid = waitpid(held->child, &held->status, WNOHANG);
    return pid == held->child || (pid < 0 && errno == ECHILD);
}

/* The lock is lost or about to be: the command ends before it is another's. */
static void end_child(struct held *held)
{
    (void)kill(held->child, SIGTERM);
    while (!has_ended(held)) {
        if (kv_lock_left(&held->lock) == 0) (void)kill(held->child, SIGKILL);
        ctl_sleep_ms(LOOK_MS);
    }
}

/* Runs the command while the lock is ours. True: it ended by itself. */
static bool attend(struct held *held)
{
    int64_t next_ms = ctl_now_ms() + held->ttl_ms / 3;
    while (!has_ended(held)) {
        if (signal_to_pass != 0) {
            (void)kill(held->child, signal_to_pass);
            signal_to_pass = 0;
        }
        const int64_t now = ctl_now_ms();
        if (now >= next_ms) {
            const int is_ours = renew(held);
            next_ms = is_ours == 1 ? now + held->ttl_ms / 3 : now + AGAIN_MS;
        }
        if (kv_lock_left(&held->lock) <= held->ttl_ms / 4) {
            end_child(held);
            return false;
        }
        ctl_sleep_ms(LOOK_MS);
    }
    return true;
}

static enum ctl_exit exit_of(const struct held *held)
{
    const int code = WIFEXITED(held->status) ? WEXITSTATUS(held->status)
                                             : 128 + WTERMSIG(held->status);
    /* NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): kvctl exits with the command's code. */
    return (enum ctl_exit)code;
}

/* The command ended by itself, without the lock. Its own failure takes precedence as the exit code. */
static enum ctl_exit complain_lost(const struct held *held)
{
    const enum ctl_exit exit = exit_of(held);
    enum ctl_exit own_exit = exit;
    if (exit == CTL_DONE) own_exit = CTL_REFUSED;
    return ctl_complain(held->ctl, own_exit, "lost",
                        "the lock was lost: it was no longer held when the command ended with exit "
                        "code %d, and another holder may have run at the same time",
                        (int)exit);
}

static enum ctl_exit run(struct ctl *ctl, const struct ctl_args *args, bool again)
{
    struct held held = {.ctl = ctl, .name = args->words[0], .ttl_ms = TTL_DEFAULT_MS};
    int64_t wait_ms = -1;
    const struct kv_bytes ttl = args->options[CTL_TTL];
    const struct kv_bytes wait = args->options[CTL_WAIT];
    if (ttl.data != NULL && !ctl_ms(ttl, 100, TTL_MAX_MS, &held.ttl_ms)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "--ttl takes 100 to %d " CTL_MS_FORMS,
                            TTL_MAX_MS);
    }
    if (wait.data != NULL && !ctl_ms(wait, 0, TTL_MAX_MS, &wait_ms)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "--wait takes 0 to %d " CTL_MS_FORMS,
                            TTL_MAX_MS);
    }
    for (;;) {
        enum ctl_exit result = acquire(&held, wait_ms);
        if (result != CTL_DONE) return result;
        (void)signal(SIGINT, note_signal);
        (void)signal(SIGTERM, note_signal);
        result = start(&held, args);
        const bool is_done = result != CTL_DONE || attend(&held);
        const bool has_expired = kv_lock_left(&held.lock) == 0;
        const enum kv_err unlocked = kv_unlock(ctl->kv, held.name, &held.lock);
        /* What refused the renewals, such as a right that was taken, refuses this too. */
        const bool is_refused = unlocked == KV_ERR_FAILED;
        if (result != CTL_DONE) return result;
        /* The lock was deleted since the last renewal, or expired while this process was suspended. */
        const bool is_lost = unlocked == KV_ERR_CONDITION || (unlocked != KV_OK && has_expired);
        if (is_done && is_lost) return complain_lost(&held);
        if (is_done) return exit_of(&held);
        (void)ctl_complain(ctl, CTL_REFUSED, "lost",
                           "the lock was lost, the command was terminated%s%s",
                           is_refused ? ": " : "", is_refused ? kv_message(ctl->kv) : "");
        if (!again || signal_to_pass != 0) return CTL_REFUSED;
    }
}

enum ctl_exit ctl_lock(struct ctl *ctl, const struct ctl_args *args)
{
    return run(ctl, args, false);
}

enum ctl_exit ctl_elect(struct ctl *ctl, const struct ctl_args *args)
{
    return run(ctl, args, true);
}
