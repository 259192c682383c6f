/* Reads, prompts for and generates passwords, and detects them in command lines. Passwords never pass through stdio's
 * input buffers, which cannot be wiped. */
#include "client/kvctl/ctl_access.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <strings.h>
#include <sys/random.h>
#include <termios.h>
#include <unistd.h>

#include "client/kvctl/ctl_util.h"
#include "storage/base/input.h"

#define GENERATED_SIZE 32u /* random bytes, as in ACL GENPASS */

static const char *parse_password(struct slice text, char *password)
{
    struct slice line = {0};
    if (text.size >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0) {
        text = slice_of(text.data + 3, text.size - 3);
    }
    if (!input_line(&text, &line)) return NULL;
    if (input_trim(text).size > 0) return "it has several lines; it must contain only the password";
    if (line.size >= CTL_PASSWORD_SIZE) return "a password must not exceed 4096 bytes";
    if (memchr(line.data, 0, line.size) != NULL) {
        return "it contains NUL bytes, as in UTF-16; save it as UTF-8";
    }
    memcpy(password, line.data, line.size);
    password[line.size] = 0;
    return NULL;
}

const char *ctl_secret_read(int fd, char *password)
{
    uint8_t bytes[CTL_PASSWORD_SIZE + 8];
    size_t size = 0;
    ssize_t got = 0;
    const bool is_terminal = isatty(fd) == 1; /* A terminal returns a line per read, and no EOF. */
    password[0] = 0;
    do {
        got = read(fd, bytes + size, sizeof bytes - size);
        if (got > 0) size += (size_t)got;
    } while (got > 0 && size < sizeof bytes && !is_terminal);
    const char *error = got < 0 ? strerror(errno) : parse_password(slice_of(bytes, size), password);
    explicit_bzero(bytes, sizeof bytes);
    return error;
}

static struct termios saved_modes; /* the saved terminal settings */

/* Restores echo if a signal terminates the program at the prompt. */
static void on_prompt_signal(int number)
{
    (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &saved_modes);
    (void)signal(number, SIG_DFL);
    (void)raise(number);
}

const char *ctl_secret_prompt(const char *prompt, char *password)
{
    static const int numbers[] = {SIGINT, SIGTERM, SIGQUIT};
    const struct sigaction action = {.sa_handler = on_prompt_signal};
    struct sigaction before[sizeof numbers / sizeof numbers[0]];
    const size_t count = sizeof numbers / sizeof numbers[0];
    const char *error = "cannot turn off terminal echo";
    if (tcgetattr(STDIN_FILENO, &saved_modes) != 0) return error;
    struct termios silent = saved_modes;
    silent.c_lflag = (silent.c_lflag & ~(tcflag_t)ECHO) | ICANON;
    silent.c_cc[VSUSP] = _POSIX_VDISABLE; /* A suspended job would resume with echo on. */
    for (size_t i = 0; i < count; i++) (void)sigaction(numbers[i], &action, &before[i]);
    if (tcsetattr(STDIN_FILENO, TCSADRAIN, &silent) == 0) {
        (void)fputs(prompt, stderr);
        error = ctl_secret_read(STDIN_FILENO, password);
        (void)tcsetattr(STDIN_FILENO, TCSADRAIN, &saved_modes);
        (void)fputc('\n', stderr);
    }
    for (size_t i = 0; i < count; i++) (void)sigaction(numbers[i], &before[i], NULL);
    return error;
}

const char *ctl_secret_generate(char *password)
{
    uint8_t bytes[GENERATED_SIZE];
    if (getrandom(bytes, sizeof bytes, 0) != (ssize_t)sizeof bytes) {
        return "cannot get random bytes from the kernel";
    }
    for (size_t i = 0; i < sizeof bytes; i++) (void)snprintf(password + 2 * i, 3, "%02x", bytes[i]);
    explicit_bzero(bytes, sizeof bytes);
    return NULL;
}

static bool has_url_credentials(const char *text)
{
    const char *url = strstr(text, "://");
    return url != NULL && strchr(url, '@') != NULL;
}

bool ctl_secret_is_word(const struct kv_bytes *words, size_t at)
{
    const char *word = words[at].data;
    if (strncasecmp(word, "--pass=", 7) == 0 || has_url_credentials(word)) return true;
    if (at > 0 && strcasecmp(words[at - 1].data, "--pass") == 0) return true;
    if (strspn(word, "><#!") == 0) return false; /* the rules with passwords and their hashes */
    for (size_t i = 0; i < at; i++) {
        if (strcasecmp(words[i].data, "user") == 0) return true;
    }
    return false;
}

/* Ignores quoting, because the line may be malformed. */
static bool has_word(const char *line, const char *word)
{
    while (*line != 0) {
        const size_t size = strcspn(line, " \t\"'");
        if (size == strlen(word) && strncasecmp(line, word, size) == 0) return true;
        line += size > 0 ? size : 1;
    }
    return false;
}

bool ctl_secret_is_in_line(const char *line)
{
    /* The last three are what people type out of habit from redis-cli. */
    static const char *const keywords[] = {"password", "passwd", "auth", "setuser", "requirepass"};
    for (size_t i = 0; i < sizeof keywords / sizeof keywords[0]; i++) {
        if (has_word(line, keywords[i])) return true;
    }
    if (strcasestr(line, "--pass") != NULL || has_url_credentials(line)) return true;
    return has_word(line, "user") && (has_word(line, "add") || strpbrk(line, "><#!") != NULL);
}

bool ctl_random(uint64_t *number)
{
    return TEMP_FAILURE_RETRY(getrandom(number, sizeof *number, 0)) == (ssize_t)sizeof *number;
}
