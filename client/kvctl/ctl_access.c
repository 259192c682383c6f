#include "client/kvctl/ctl_access.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/ctl_util.h"
#include "storage/base/input.h"

enum setting { TLS, CACERT, CERT, KEY, SNI, USER, PASS, PASS_FILE, SETTING_COUNT };

static const struct {
    const char *option;
    const char *variable;
} names[SETTING_COUNT] = {
    [TLS] = {"--tls", "KVCTL_TLS"},    [CACERT] = {"--cacert", "KVCTL_CACERT"},
    [CERT] = {"--cert", "KVCTL_CERT"}, [KEY] = {"--key", "KVCTL_KEY"},
    [SNI] = {"--sni", "KVCTL_SNI"},    [USER] = {"--user", "KVCTL_USER"},
    [PASS] = {"--pass", "KVCTL_PASS"}, [PASS_FILE] = {"--pass-file", "KVCTL_PASS_FILE"},
};

static const char *values[SETTING_COUNT]; /* NULL: not given */
static char password[CTL_PASSWORD_SIZE];  /* typed at the prompt or read from a pipe */
static bool has_tls;
static bool is_resolved;

static size_t find(const char *name)
{
    size_t at = 0;
    while (at < SETTING_COUNT && strcasecmp(names[at].option, name) != 0) at++;
    return at;
}

const char *ctl_access_option_at(size_t at)
{
    return at < SETTING_COUNT ? names[at].option : NULL;
}

bool ctl_access_is_option(const char *name)
{
    return find(name) < SETTING_COUNT;
}

bool ctl_access_takes_value(const char *name)
{
    return ctl_access_is_option(name) && find(name) != TLS;
}

enum ctl_exit ctl_access_set(const struct ctl *ctl, const char *name, const char *value)
{
    const size_t at = find(name);
    if (ctl->in_shell) {
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "%s applies to the whole shell: give it when you start the shell",
                            name);
    }
    /* An unset shell variable must not disable TLS or select another user. */
    if (at != TLS && at != PASS && value[0] == 0) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "the value of %s is empty", name);
    }
    if (at < SETTING_COUNT) values[at] = at == TLS ? "yes" : value;
    return CTL_DONE;
}

/* Environment files often quote their values. A password is used verbatim. */
static const char *from_environment(size_t at)
{
    static char texts[SETTING_COUNT][PATH_MAX];
    struct slice value;
    const char *text = getenv(names[at].variable);
    if (text == NULL || text[0] == 0) return NULL;
    if (at == PASS || input_value(slice_text(text), &value) != NULL) return text;
    if (value.size == 0 || value.size >= PATH_MAX) return value.size == 0 ? NULL : text;
    return memcpy(texts[at], value.data, value.size);
}

/* The library rereads the file for each handle, but a pipe can be read only once. */
static enum ctl_exit read_pipe(const struct ctl *ctl)
{
    struct stat file;
    const char *path = values[PASS_FILE];
    if (stat(path, &file) != 0 || S_ISREG(file.st_mode)) return CTL_DONE;
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    const char *error = fd < 0 ? strerror(errno) : ctl_secret_read(fd, password);
    if (fd >= 0) (void)close(fd);
    if (error == NULL && password[0] == 0) error = "it is empty";
    if (error != NULL) {
        return ctl_complain(ctl, CTL_USAGE, "invalid", "the password file %s: %s", path, error);
    }
    values[PASS] = password;
    values[PASS_FILE] = NULL;
    return CTL_DONE;
}

enum ctl_exit ctl_access_resolve(const struct ctl *ctl, bool may_prompt)
{
    /* Either password option overrides both environment variables. */
    const size_t count = values[PASS] != NULL || values[PASS_FILE] != NULL ? PASS : SETTING_COUNT;
    if (is_resolved) return CTL_DONE;
    is_resolved = true;
    for (size_t i = 0; i < count; i++) {
        if (values[i] == NULL) values[i] = from_environment(i);
    }
    if (values[TLS] != NULL && !input_flag(slice_text(values[TLS]), &has_tls)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "KVCTL_TLS takes yes or no");
    }
    if (values[PASS] != NULL) return CTL_DONE;
    if (values[PASS_FILE] != NULL) return read_pipe(ctl);
    if (!may_prompt || values[USER] == NULL || isatty(STDIN_FILENO) != 1) return CTL_DONE;
    const char *error = ctl_secret_prompt("Your password: ", password);
    values[PASS] = password;
    return error == NULL ? CTL_DONE
                         : ctl_complain(ctl, CTL_USAGE, "usage", "the password: %s", error);
}

bool ctl_access_is_used(void)
{
    for (size_t i = CACERT; i < SETTING_COUNT; i++) {
        if (values[i] != NULL) return true;
    }
    return has_tls;
}

struct kv_options ctl_access_options(const struct ctl *ctl, const char *nodes)
{
    struct kv_options settings = KV_OPTIONS_INIT;
    settings.nodes = nodes;
    settings.timeout_ms = ctl->timeout_ms;
    settings.database = ctl->database;
    settings.tls = has_tls;
    settings.tls_ca_file = values[CACERT];
    settings.tls_cert_file = values[CERT];
    settings.tls_key_file = values[KEY];
    settings.tls_server_name = values[SNI];
    settings.user = values[USER];
    settings.password = values[PASS];
    settings.password_file = values[PASS_FILE];
    return settings;
}

enum kv_err ctl_access_connect(const struct ctl *ctl, const char *nodes, struct kv **kv)
{
    const struct kv_options settings = ctl_access_options(ctl, nodes);
    const enum kv_err err = kv_connect(&settings, kv);
    if (err != KV_OK || ctl->shard == NULL || streq(ctl->shard, "0")) return err;
    return ctl_query(*kv, "KV.ROUTE", ctl->shard, NULL);
}

const char *ctl_access_hint(const char *message)
{
    static const char *const hints[][2] = {
        {"certificate names no user",
         "; check `kvctl user list`, or give --user NAME and --pass-file FILE"},
        {"wants a user", "; give --user NAME and --pass-file FILE"},
        {"port wants TLS", "; give --tls or --cacert FILE"},
        {"the cluster's authority", " with --cacert"},
        {"as the server name", " with --sni"},
        {"wants a client certificate", "; see --cert and --key"},
    };
    for (size_t i = 0; i < sizeof hints / sizeof hints[0]; i++) {
        if (strstr(message, hints[i][0]) != NULL) return hints[i][1];
    }
    return "";
}

void ctl_access_close(void)
{
    explicit_bzero(password, sizeof password);
}
