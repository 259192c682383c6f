/* kvctl top: terminal control. Uses only VT100 sequences and xterm's alternate screen, which other terminals ignore. */
#include "client/kvctl/ctl_top.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#define COLUMNS_MAX 1000
#define SIGNAL_COUNT (sizeof signals / sizeof signals[0])

/* Switch to the alternate screen, hide the cursor and disable line wrap; and the reverse. */
static const char enter_sequence[] = "\033[?1049h\033[?25l\033[?7l\033[H\033[J";
static const char leave_sequence[] = "\033[m\033[?7h\033[?25h\033[?1049l";
static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGCONT, SIGWINCH};

static struct sigaction actions_before[SIGNAL_COUNT];
static sigset_t caught;
static struct termios modes_before;
static bool has_keys, is_in_shell;
static volatile sig_atomic_t is_acquired, wants_redraw, wants_quit;

bool ctl_top_has_screen(void)
{
    const char *terminal = getenv("TERM");
    return isatty(STDOUT_FILENO) == 1 && terminal != NULL && terminal[0] != 0 &&
           strcmp(terminal, "dumb") != 0;
}

/* Checks only the locale's name, because a locale that ssh forwards may not be installed here. */
static bool is_utf8_locale(void)
{
    static const char *const names[] = {"LC_ALL", "LC_CTYPE", "LANG"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        const char *locale = getenv(names[i]);
        if (locale == NULL || locale[0] == 0) continue;
        return strcasestr(locale, "utf-8") != NULL || strcasestr(locale, "utf8") != NULL;
    }
    return false;
}

struct ctl_top_viewport ctl_top_viewport(const struct ctl *ctl, bool is_live)
{
    struct winsize size = {0};
    const char *terminal = getenv("TERM");
    const char *wanted = getenv("COLUMNS");
    int64_t columns = 0;
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0) columns = size.ws_col;
    if (columns == 0 && (wanted == NULL || !ctl_number(kv_text(wanted), 1, INT32_MAX, &columns))) {
        columns = 80;
    }
    /* The fonts of Linux' console lack most of the blocks. */
    const bool lacks_blocks = terminal != NULL &&
                              (strcmp(terminal, "linux") == 0 || strcmp(terminal, "dumb") == 0);
    const size_t rows = size.ws_row != 0 ? size.ws_row : 24;
    return (struct ctl_top_viewport){.columns = columns < COLUMNS_MAX ? (size_t)columns
                                                                      : COLUMNS_MAX,
                                     .rows = is_live ? rows : 0,
                                     .has_colour = ctl->colour,
                                     .has_blocks = is_utf8_locale() && !lacks_blocks};
}

/* ---- functions that signal handlers also call ------------------------------------------------ */

static void write_all(const void *data, size_t size)
{
    for (size_t done = 0; done < size;) {
        const ssize_t count = write(STDOUT_FILENO, (const char *)data + done, size - done);
        if (count > 0) {
            done += (size_t)count;
        } else if (errno == EAGAIN) {
            (void)poll(&(struct pollfd){.fd = STDOUT_FILENO, .events = POLLOUT}, 1, -1);
        } else if (errno != EINTR) {
            wants_quit = 1; /* The terminal is gone. */
            return;
        }
    }
}

/* In the background, the kernel stops the process at tcsetattr(), before anything is written. */
static void acquire_terminal(void)
{
    struct termios modes = modes_before;
    modes.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    modes.c_cc[VMIN] = 1;
    modes.c_cc[VTIME] = 0;
    if (has_keys) (void)tcsetattr(STDIN_FILENO, TCSANOW, &modes);
    if (!is_acquired) write_all(enter_sequence, sizeof enter_sequence - 1);
    is_acquired = 1;
    wants_redraw = 1;
}

static void restore_terminal(void)
{
    if (!is_acquired) return;
    is_acquired = 0;
    write_all(leave_sequence, sizeof leave_sequence - 1);
    if (has_keys) (void)tcsetattr(STDIN_FILENO, TCSANOW, &modes_before);
}

/* Performs the default action of the signal @number. */
static void raise_default(int number)
{
    const struct sigaction default_action = {.sa_handler = SIG_DFL};
    struct sigaction ours;
    sigset_t set;
    (void)sigaction(number, &default_action, &ours);
    (void)sigemptyset(&set);
    (void)sigaddset(&set, number);
    (void)sigprocmask(SIG_UNBLOCK, &set, NULL);
    (void)raise(number);
    (void)sigaction(number, &ours, NULL);
}

/* The handler does the work itself, because the program may be blocked on a hung node. */
static void on_signal(int number)
{
    const int error = errno;
    if (number != SIGWINCH && number != SIGCONT) restore_terminal();
    if (number == SIGINT) {
        if (!is_in_shell) _exit(CTL_DONE);
        wants_quit = 1;
    } else if (number != SIGWINCH && number != SIGCONT) {
        raise_default(number);
    }
    /* A background job must not touch the terminal: it may have been resumed only to be terminated. */
    const pid_t owner = tcgetpgrp(STDOUT_FILENO);
    if (!wants_quit && (owner < 0 || owner == getpgrp())) acquire_terminal();
    errno = error;
}

/* ---- interface ------------------------------------------------------------------------------- */

void ctl_top_enter(const struct ctl *ctl)
{
    struct sigaction action = {.sa_handler = on_signal};
    (void)fflush(stdout);
    is_in_shell = ctl->in_shell;
    wants_quit = 0;
    /* A process started in the background stops here, until the shell has set the modes to restore later. */
    (void)tcdrain(STDOUT_FILENO);
    has_keys = tcgetattr(STDIN_FILENO, &modes_before) == 0;
    (void)sigemptyset(&caught);
    for (size_t i = 0; i < SIGNAL_COUNT; i++) (void)sigaddset(&caught, signals[i]);
    action.sa_mask = caught;
    for (size_t i = 0; i < SIGNAL_COUNT; i++) {
        (void)sigaction(signals[i], NULL, &actions_before[i]);
        if (actions_before[i].sa_handler != SIG_IGN) (void)sigaction(signals[i], &action, NULL);
    }
    sigset_t before;
    (void)sigprocmask(SIG_BLOCK, &caught, &before);
    acquire_terminal();
    (void)sigprocmask(SIG_SETMASK, &before, NULL);
}

void ctl_top_show(struct slice lines)
{
    struct buf out = {0};
    sigset_t before;
    uint32_t row = 1;
    /* Each line is erased before it is written: erasing after a full line would remove its last character. */
    for (uint64_t at = 0; at < lines.size; row++) {
        const uint8_t *end = memchr(lines.data + at, '\n', lines.size - at);
        const uint64_t size = end != NULL ? (uint64_t)(end - lines.data) - at : lines.size - at;
        buf_printf(&out, "\033[%uH\033[%c", row, at + size + 1 >= lines.size ? 'J' : 'K');
        buf_append(&out, lines.data + at, size);
        at += size + 1;
    }
    /* The rest of a frame must not land on the shell's screen. */
    (void)sigprocmask(SIG_BLOCK, &caught, &before);
    if (is_acquired) write_all(out.data, out.size);
    (void)sigprocmask(SIG_SETMASK, &before, NULL);
    buf_close(&out);
}

static void read_keys(enum ctl_top_page *page)
{
    char keys[64];
    const ssize_t count = read(STDIN_FILENO, keys, sizeof keys);
    if (count == 0 || (count < 0 && errno != EINTR && errno != EAGAIN)) wants_quit = 1;
    for (ssize_t i = 0; i < count; i++) {
        if (keys[i] == 'q' || keys[i] == 'Q') wants_quit = 1;
        if (keys[i] == '\f') wants_redraw = 1;
        if (keys[i] < '1' || keys[i] >= '1' + CTL_TOP_PAGES) continue;
        *page = (enum ctl_top_page)(keys[i] - '1');
        wants_redraw = 1;
    }
}

enum ctl_top_event ctl_top_wait(int64_t until_ms, enum ctl_top_page *page)
{
    sigset_t before;
    (void)sigprocmask(SIG_BLOCK, &caught, &before);
    do {
        const int64_t now_ms = ctl_now_ms();
        const int64_t ms = until_ms > now_ms && !wants_quit && !wants_redraw ? until_ms - now_ms
                                                                             : 0;
        const struct timespec time = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
        struct pollfd keys = {.fd = has_keys && is_acquired ? STDIN_FILENO : -1, .events = POLLIN};
        if (ppoll(&keys, 1, &time, &before) > 0) read_keys(page);
    } while (!wants_quit && !wants_redraw && ctl_now_ms() < until_ms);
    const enum ctl_top_event event = wants_quit     ? CTL_TOP_QUIT
                                     : wants_redraw ? CTL_TOP_REDRAW
                                                    : CTL_TOP_CONTINUE;
    wants_redraw = 0;
    (void)sigprocmask(SIG_SETMASK, &before, NULL);
    return event;
}

void ctl_top_leave(void)
{
    wants_quit = 1;
    sigset_t before;
    (void)sigprocmask(SIG_BLOCK, &caught, &before);
    restore_terminal();
    for (size_t i = 0; i < SIGNAL_COUNT; i++) (void)sigaction(signals[i], &actions_before[i], NULL);
    (void)sigprocmask(SIG_SETMASK, &before, NULL);
}
