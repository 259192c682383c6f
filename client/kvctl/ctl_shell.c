/* kvctl's shell: lines are commands. On a terminal with editing, history and completion through libedit, else
 * plain lines, so that a file of commands can be piped in. */
#include "client/kvctl/ctl_complete.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_encryption.h"
#include "client/kvctl/ctl_help.h"

#ifdef KV_LIBEDIT
#include <editline/readline.h>
#include <locale.h>
#include <sys/stat.h>
#include <termios.h>
#endif

static void shell_help(void)
{
    (void)puts("Commands:");
    for (size_t i = 0; ctl_command_at(i) != NULL; i++) {
        const struct ctl_command *command = ctl_command_at(i);
        if (command->run == ctl_shell || command->run == ctl_complete) continue;
        if (strcmp(command->name, "help") == 0) continue;
        char line[256];
        (void)snprintf(line, sizeof line, "%s%s%s %s", command->name,
                       command->second != NULL ? " " : "",
                       command->second != NULL ? command->second : "", command->usage);
        (void)fputs("  ", stdout);
        ctl_put_wrapped(line, 2, 6);
    }
    (void)puts("  select DATABASE\n"
               "  help [COMMAND]\n"
               "  exit\n"
               "Quote words that contain spaces; write any byte as \"\\x00\".");
}

static bool is_txn_section(const char *word)
{
    return strcasecmp(word, "if") == 0 || strcasecmp(word, "then") == 0 ||
           strcasecmp(word, "else") == 0;
}

/* Runs one line; *@over: it was "exit". */
static enum ctl_exit run_line(struct ctl *ctl, const char *line, bool *over)
{
    static struct kv_bytes words[CTL_WORDS_MAX];
    static size_t columns[CTL_WORDS_MAX];
    const char *wrong = NULL;
    char *memory = NULL;
    enum ctl_exit exit = CTL_DONE;
    const size_t size = strlen(line);
    struct ctl before = *ctl;
    const int count = ctl_split(line, words, columns, &memory, &wrong);
    const char *first = count > 0 ? words[0].data : "";
    if (count < 0) {
        exit = ctl_complain(ctl, CTL_USAGE, "usage", "%s", wrong);
    } else if (strcasecmp(first, "exit") == 0 || strcasecmp(first, "quit") == 0) {
        *over = true;
    } else if (strcasecmp(first, "help") == 0 || strcmp(first, "?") == 0) {
        if (count == 1 || !ctl_help(words[1].data, count > 2 ? words[2].data : NULL)) shell_help();
    } else if (strcasecmp(first, "shell") == 0) {
        exit = ctl_complain(ctl, CTL_USAGE, "usage", "the shell is already running");
    } else if (ctl->is_script && count == 1 && is_txn_section(first)) {
        exit = ctl_complain(ctl, CTL_USAGE, "usage",
                            "%s without a valid txn line before it: skipped up to end", first);
        ctl_txn_skip();
    } else if (strcasecmp(first, "select") == 0) {
        exit = ctl_set_database(&before, count == 2 ? words[1].data : "");
    } else if (count > 0) {
        if (ctl->kv != NULL) kv_set_timeout(ctl->kv, ctl->timeout_ms);
        exit = ctl_run_line(ctl, words, (size_t)count);
    }
    /* Options of a line are for that line. */
    ctl->json = before.json;
    ctl->timeout_ms = before.timeout_ms;
    ctl->has_timeout = before.has_timeout;
    ctl->database = before.database;
    ctl->has_database = before.has_database;
    if (memory != NULL) explicit_bzero(memory, size);
    free(memory);
    return exit;
}

/* The result is that of the first line that failed: a script that goes wrong must not look fine. */
static enum ctl_exit run_plain(struct ctl *ctl)
{
    enum ctl_exit result = CTL_DONE;
    const char *line = NULL;
    const char *wrong = NULL;
    bool over = false;
    ctl->is_script = true;
    while (!over && ferror(stdout) == 0 && (line = ctl_read_line(&wrong)) != NULL) {
        const enum ctl_exit exit = wrong == NULL
                                       ? run_line(ctl, line, &over)
                                       : ctl_complain(ctl, CTL_USAGE, "usage", "%s", wrong);
        if (result == CTL_DONE) result = exit;
    }
    return result;
}

#ifdef KV_LIBEDIT

#define HISTORY_LINES 1000

static struct ctl *completing; /* readline's callbacks take no argument of ours */
static struct ctl_candidates offers;

static char *next_offer(const char *text, int state)
{
    static size_t at;
    (void)text;
    if (state == 0) at = 0;
    return at < offers.count ? offers.texts[at++] : NULL; /* readline frees it */
}

static char **complete(const char *text, int start, int end)
{
    char before[256];
    char name[32] = "";
    char second[32] = "";
    (void)end;
    (void)snprintf(before, sizeof before, "%.*s", start, rl_line_buffer);
    (void)sscanf(before, "%31s %31s", name, second);
    offers.count = 0;
    ctl_complete_word(completing, &offers, text, name, second);
    rl_attempted_completion_over = 1; /* no names of files */
    return offers.count > 0 ? rl_completion_matches(text, next_offer) : NULL;
}

static bool history_path(char *path, size_t size)
{
    const char *home = getenv("HOME");
    if (home == NULL || home[0] == 0) return false;
    return snprintf(path, size, "%s/.kvctl_history", home) < (int)size;
}

/* While a line is edited Ctrl-C is a key like others, which clears the line. While a command runs it ends the shell. */
static char *edit_line(const char *prompt)
{
    struct termios terminal = {0};
    const bool is_known = tcgetattr(STDIN_FILENO, &terminal) == 0;
    const cc_t interrupt = terminal.c_cc[VINTR];
    terminal.c_cc[VINTR] = _POSIX_VDISABLE;
    if (is_known) (void)tcsetattr(STDIN_FILENO, TCSADRAIN, &terminal);
    char *line = readline(prompt);
    if (is_known && tcgetattr(STDIN_FILENO, &terminal) == 0) {
        terminal.c_cc[VINTR] = interrupt;
        (void)tcsetattr(STDIN_FILENO, TCSADRAIN, &terminal);
    }
    return line;
}

/* Like edit_line(), with only the editing that the terminal provides. */
static char *read_line(const struct ctl *ctl, const char *prompt)
{
    const char *wrong = NULL;
    (void)fputs(prompt, stdout);
    (void)fflush(stdout);
    const char *line = ctl_read_line(&wrong);
    if (line == NULL) return NULL;
    if (wrong != NULL) (void)ctl_complain(ctl, CTL_USAGE, "usage", "%s", wrong);
    return strdup(wrong == NULL ? line : "");
}

static enum ctl_exit run_terminal(struct ctl *ctl)
{
    char path[1024];
    bool over = false;
    /* Without this locale, libedit drops all input but ASCII. The user's locale could change how case is compared. */
    const bool can_edit = setlocale(LC_CTYPE, "C.UTF-8") != NULL;
    /* The history has key names and values, which an encrypted cluster keeps out of all files. */
    const bool remember = can_edit && history_path(path, sizeof path) && ctl_encryption_is_off(ctl);
    completing = ctl;
    (void)rl_initialize();
    rl_attempted_completion_function = complete;
    (void)rl_parse_and_bind("bind ^C ed-start-over");
    using_history();
    stifle_history(HISTORY_LINES);
    if (remember) (void)read_history(path);
    (void)printf("kvctl %s, connected to %s; \"help\" lists the commands\n", kv_version(),
                 kv_address(ctl->kv));
    while (!over) {
        char prompt[24] = "kv> ";
        if (ctl->database != 0) (void)snprintf(prompt, sizeof prompt, "kv[%d]> ", ctl->database);
        char *line = can_edit ? edit_line(prompt) : read_line(ctl, prompt);
        if (line == NULL) {
            (void)fputc('\n', stdout);
            break;
        }
        /* As in other shells a line that begins with a space is not kept: it may hold a secret. */
        if (line[0] != 0 && line[0] != ' ' && !ctl_secret_is_in_line(line)) (void)add_history(line);
        (void)run_line(ctl, line, &over);
        explicit_bzero(line, strlen(line));
        free(line);
    }
    if (remember) {
        const mode_t mask = umask(0077); /* Values may be secrets, too. */
        (void)write_history(path);
        (void)umask(mask);
    }
    return CTL_DONE;
}

#else

static enum ctl_exit run_terminal(struct ctl *ctl)
{
    return run_plain(ctl);
}

#endif

enum ctl_exit ctl_shell(struct ctl *ctl, const struct ctl_args *args)
{
    (void)args;
    ctl->in_shell = true;
    return isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1 ? run_terminal(ctl)
                                                                   : run_plain(ctl);
}
