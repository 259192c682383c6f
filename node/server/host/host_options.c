#include "node/server/host/host_options.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/commands/manual.h"
#include "node/config/config_memory.h"
#include "node/config/version.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metrics/metrics.h"
#include "node/server/host/host_disk.h"
#include "node/server/host/host_files.h"
#include "node/server/host/host_memory.h"
#include "node/server/host/host_process.h"

#define FILE_SIZE_MAX (256u * KIB)
#define NAME_ROOM 64u
#define HELP_INDENT 30u
#define HELP_WIDTH 80u

#define SAY(...) (void)snprintf(message, HOST_OPTIONS_MESSAGE_SIZE, __VA_ARGS__)

/* ---- the file ------------------------------------------------------------------------------------------- */

enum err host_options_read(const char *option, const char *path, uint64_t size_max,
                           struct buf *text, char *message)
{
    const int file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (file < 0) {
        SAY("%s: cannot open %s: %s", option, path, strerror(errno));
        return ERR_INVALID;
    }

    /* A pipe without a writer does not block open(), but looks like an empty file: one without passwords. */
    struct stat status;
    const bool is_pipe = fstat(file, &status) == 0 && S_ISFIFO(status.st_mode);
    const uint64_t size = text->size;
    if (is_pipe) (void)fcntl(file, F_SETFL, 0); /* If this fails, so does an early read. */

    enum err err = OK;
    for (;;) {
        uint8_t *room = buf_reserve(text, 4096);
        const ssize_t got = read(file, room, 4096);
        if (got < 0 && errno == EINTR) continue;
        if (got == 0) break;
        text->size += got > 0 ? (uint64_t)got : 0;
        if (got > 0 && text->size <= size_max) continue;
        err = ERR_INVALID;
        SAY("%s: cannot read %s: %s", option, path, got < 0 ? strerror(errno) : "it is too long");
        break;
    }
    (void)close(file);
    if (err != OK || !is_pipe || text->size > size) return err;
    SAY("%s: cannot read %s: the pipe is empty or was already read; use a regular file", option,
        path);
    return ERR_INVALID;
}

static enum err load_file(struct config *config, const char *path, struct slice text, char *message)
{
    char reason[CONFIG_MESSAGE_SIZE];
    const enum err err = config_set_file(config, text, reason);
    if (err != OK) SAY("%s: %s", path, reason);
    return err;
}

/* ---- the environment ------------------------------------------------------------------------------------ */

/* KVNODE_MAX_VALUE for max-value. */
static const char *from_environment(const char *option)
{
    char name[NAME_ROOM] = "KVNODE_";
    size_t size = strlen(name);
    for (size_t i = 0; option[i] != 0 && size + 1 < sizeof name; i++) {
        const char c = option[i];
        name[size++] = c == '-' ? '_' : (char)(c >= 'a' && c <= 'z' ? c - 'a' + 'A' : c);
    }
    name[size] = 0;
    return getenv(name);
}

/* Variables that begin like ours but name no option are left alone: systems that start containers set some, such as
 * KVNODE_PORT for a service called kvnode. */
enum err host_options_environment(struct config *config, char *message)
{
    const struct config_option *option = config_option(0);
    for (uint32_t at = 0; option != NULL; option = config_option(++at)) {
        char reason[CONFIG_MESSAGE_SIZE];
        const char *value = from_environment(option->name);
        if (value == NULL && config_find(slice_text(CONFIG_PREZERO_ALIAS)) == at)
            value = from_environment(CONFIG_PREZERO_ALIAS);
        if (value == NULL) continue;
        if (config_set(config, option->name, value, reason) == OK) continue;
        SAY("environment: %s", reason);
        return ERR_INVALID;
    }
    return OK;
}

/* ---- the command line ----------------------------------------------------------------------------------- */

struct argument {
    char name[NAME_ROOM];
    const char *value;
};

static bool is_file(const char *name)
{
    return slice_equal_fold(slice_text(name), "config");
}

static bool is_known(const char *name)
{
    return is_file(name) || config_option(config_find(slice_text(name))) != NULL;
}

/* Takes "--name value" or "--name=value" at *@at. */
static enum err next_argument(const struct host_options *options, int *at,
                              struct argument *argument, char *message)
{
    const char *text = options->argv[*at];
    if (strncmp(text, "--", 2) != 0 || text[2] == 0) {
        SAY("'%.64s' is not an option: options are --NAME VALUE, a file with them is --config "
            "FILE; kvnode --help lists all",
            text);
        return ERR_INVALID;
    }
    const char *equals = strchr(text, '=');
    const size_t size = equals != NULL ? (size_t)(equals - text) - 2 : strlen(text) - 2;
    const size_t kept = size < NAME_ROOM ? size : NAME_ROOM - 1; /* longer than any: unknown */
    memcpy(argument->name, text + 2, kept);
    argument->name[kept] = 0;
    (*at)++;
    if (equals != NULL) {
        argument->value = equals + 1;
        return OK;
    }
    const bool is_alone = *at == options->argc || strncmp(options->argv[*at], "--", 2) == 0;
    if (is_alone && config_is_flag(slice_text(argument->name))) {
        argument->value = "yes";
        return OK;
    }
    if (*at == options->argc) {
        argument->value = "";
        if (!is_known(argument->name)) return OK; /* That is what will be complained of. */
        SAY("--%s needs a value", argument->name);
        return ERR_INVALID;
    }
    argument->value = options->argv[(*at)++];
    return OK;
}

/* Looks for what does not name an option of the node: the file, --help, --version. */
static enum err find_special(struct host_options *options, const char **file, char *message)
{
    static const struct {
        const char *name;
        enum host_action wish;
    } wishes[] = {{"--help", HOST_ACTION_HELP},
                  {"-h", HOST_ACTION_HELP},
                  {"--version", HOST_ACTION_VERSION},
                  {"--commands", HOST_ACTION_COMMANDS},
                  {"--figures", HOST_ACTION_METRICS}};
    *file = getenv("KVNODE_CONFIG");
    options->wish = HOST_ACTION_RUN;
    for (int at = 1; at < options->argc;) {
        struct argument argument;
        const char *text = options->argv[at];
        for (uint32_t i = 0; i < sizeof wishes / sizeof wishes[0]; i++) {
            if (strcmp(text, wishes[i].name) == 0) options->wish = wishes[i].wish;
        }
        if (options->wish != HOST_ACTION_RUN) return OK;
        const enum err err = next_argument(options, &at, &argument, message);
        if (err != OK) return err;
        if (is_file(argument.name)) *file = argument.value;
    }
    return OK;
}

/* A repeated list accumulates: with only the last of `--cluster a=... --cluster b=...`, b would found a cluster of its
 * own. For other options the last value applies, so that scripts can override their defaults. @earlier holds each
 * option's previous argument, or NULL. */
static enum err set_argument(struct config *config, const struct argument *argument,
                             const char *earlier[CONFIG_OPTIONS_MAX], char *reason)
{
    const uint32_t at = config_find(slice_text(argument->name));
    const bool is_list = at == config_find(slice_text("cluster")) ||
                         at == config_find(slice_text("join")) ||
                         at == config_find(slice_text("internal-clients"));
    if (!is_list) return config_set(config, argument->name, argument->value, reason);
    if (earlier[at] != NULL && strcmp(earlier[at], argument->value) == 0) return OK;
    struct buf list = {0};
    if (earlier[at] != NULL && argument->value[0] != 0) config_get(config, argument->name, &list);
    buf_printf(&list, "%s%s", list.size > 0 ? "," : "", argument->value);
    buf_u8(&list, 0);
    const enum err err = config_set(config, argument->name, (const char *)list.data, reason);
    buf_close(&list);
    earlier[at] = argument->value;
    return err;
}

static enum err load_arguments(const struct host_options *options, struct config *config,
                               char *message)
{
    const char *earlier[CONFIG_OPTIONS_MAX] = {0};
    for (int at = 1; at < options->argc;) {
        struct argument argument;
        char reason[CONFIG_MESSAGE_SIZE];
        enum err err = next_argument(options, &at, &argument, message);
        if (err != OK) return err;
        if (is_file(argument.name)) continue;
        err = set_argument(config, &argument, earlier, reason);
        if (err == OK) continue;
        SAY("%s", reason);
        return err;
    }
    return OK;
}

/* ---- all of them ------------------------------------------------------------------------------------------ */

/* A release that took the quotes around a path for a part of it made a folder with them in its name. Whoever has data
 * there must not start with an empty directory beside it. */
static enum err find_quoted_folder(const struct config *config, char *message)
{
    if (strcmp(config->data, config->data_verbatim) == 0) return OK;
    if (host_files_exists(config->data, IDENTITY_FILE) ||
        !host_files_exists(config->data_verbatim, IDENTITY_FILE))
        return OK;
    SAY("data: the data of this node is in a directory whose name is [%s], quotes and spaces "
        "included; rename it to [%s]",
        config->data_verbatim, config->data);
    return ERR_INVALID;
}

void host_options_adopt_name(struct config *config)
{
    struct identity identity;
    /* If it cannot be read, the start reports why. */
    if (!config->is_given[config_find(slice_text("name"))] &&
        host_disk_peek_identity(config->data, config->encryption_key_file, &identity))
        config_adopt_name(config, identity.name);
}

enum err host_options_load(struct host_options *options, struct config *config, char *message)
{
    char host[256] = "";
    const char *file;
    struct buf text = {0};
    if (gethostname(host, sizeof host - 1) != 0) host[0] = 0;
    enum err err = find_special(options, &file, message);
    if (err != OK || options->wish != HOST_ACTION_RUN) return err;
    if (file != NULL) err = host_options_read("config", file, FILE_SIZE_MAX, &text, message);
    if (file != NULL) host_process_note_config_file(file);
    /* Defaults depend on memory-limit, so that option causes a second pass. */
    for (uint64_t option = 0; err == OK; option = config->memory_limit) {
        config_defaults(config, host);
        config_fit_memory(config, host_memory_limit("", option));
        if (file != NULL) err = load_file(config, file, buf_slice(&text), message);
        if (err == OK) err = host_options_environment(config, message);
        if (err == OK) err = load_arguments(options, config, message);
        if (config->memory_limit == option) break;
    }
    buf_close(&text);
    if (err == OK) host_options_adopt_name(config);
    if (err == OK) err = config_finish(config, message);
    if (err == OK) err = find_quoted_folder(config, message);
    return err;
}

/* Each line by itself: one that is wrong hides none behind it. */
static void load_lines(struct config *config, const char *path, char *message)
{
    struct buf bytes = {0};
    if (host_options_read("config", path, FILE_SIZE_MAX, &bytes, message) == OK) {
        for (uint64_t at = 0, end = 0; at < bytes.size; at = ++end) {
            while (end < bytes.size && bytes.data[end] != '\n') end++;
            (void)config_set_file(config, slice_of(bytes.data + at, end - at), message);
        }
    }
    buf_close(&bytes);
}

bool host_options_want_json(const struct host_options *options)
{
    static struct config config;
    char message[HOST_OPTIONS_MESSAGE_SIZE]; /* host_options_load() reports errors. */
    const char *file = getenv("KVNODE_CONFIG");
    const char *format = from_environment("log-format");
    for (int at = 1; at < options->argc;) {
        struct argument argument;
        const int before = at;
        if (next_argument(options, &at, &argument, message) != OK) {
            at = before + 1;
        } else if (is_file(argument.name)) {
            file = argument.value;
        } else if (config_find(slice_text(argument.name)) ==
                   config_find(slice_text("log-format"))) {
            format = argument.value;
        }
    }
    config_defaults(&config, "");
    if (file != NULL) load_lines(&config, file, message);
    if (format != NULL) (void)config_set(&config, "log-format", format, message);
    return config.log_format == CONFIG_JSON;
}

/* ---- help ----------------------------------------------------------------------------------------------- */

/* Words in lines of at most 80 columns, all of them so far in. */
static void put_wrapped(const char *text)
{
    size_t column = HELP_INDENT;
    while (*text != 0) {
        const size_t size = strcspn(text, " ");
        if (column > HELP_INDENT && column + 1 + size > HELP_WIDTH) {
            printf("\n%*s", (int)HELP_INDENT, "");
            column = HELP_INDENT;
        }
        printf("%s%.*s", column > HELP_INDENT ? " " : "", (int)size, text);
        column += size + (column > HELP_INDENT);
        text += size + strspn(text + size, " ");
    }
    printf("\n");
}

static void print_usage(void)
{
    printf("kvnode %s - a node of a replicated key-value cluster\n\n"
           "usage: kvnode [--config FILE] [--OPTION VALUE ...]\n"
           "       kvnode recover --force --data DIR    after a permanent loss of quorum\n"
           "       redis-server [redis.conf] [FLAG ...]  through a link of that name\n\n"
           "Options can also be set in FILE (`option = value`) or in the environment\n"
           "(KVNODE_MAX_VALUE for max-value). The command line overrides the environment,\n"
           "which overrides the file. Without options, kvnode runs a single-node cluster\n"
           "that listens on loopback only.\n\n"
           "Sizes are bytes, or 64kb, 1.5mb, 2gb. Times are milliseconds, or 500ms, 5s, 1m.\n\n",
           KV_VERSION);
    const struct config_option *option = config_option(0);
    for (uint32_t at = 0; option != NULL; option = config_option(++at)) {
        char line[512];
        printf("  --%-25s ", option->name);
        put_wrapped(option->description);
        (void)snprintf(line, sizeof line, "values: %s; default: %s", option->values,
                       option->fallback);
        printf("%*s", (int)HELP_INDENT, "");
        put_wrapped(line);
    }
    printf("\n  --%-25s %s\n  --%-25s %s\n  --%-25s %s\n  --%-25s %s\n  --%-25s %s\n",
           "config FILE", "read options from FILE", "commands", "print docs/reference/commands.md",
           "figures", "print docs/reference/metrics.md", "help", "print this help", "version",
           "print the version");
    printf("\nSIGTERM, SIGINT: transfer leadership, finish accepted commands and exit; a\n"
           "second signal exits at once. SIGHUP: reload the options.\n"
           "Exit codes: 0 clean, 1 bad configuration, 2 corrupt or foreign data directory,\n"
           "3 disk failure while running, 70 bug.\n");
}

void host_options_print(enum host_action wish)
{
    struct buf page = {0};
    if (wish == HOST_ACTION_HELP) print_usage();
    if (wish == HOST_ACTION_VERSION) {
        printf("kvnode %s (answers as Redis %s) commit %s\n", KV_VERSION, KV_REDIS_VERSION,
               version_commit);
    }
    if (wish == HOST_ACTION_COMMANDS) manual_page(&page);
    if (wish == HOST_ACTION_METRICS) metrics_page(&page);
    if (page.size > 0) (void)fwrite(page.data, 1, page.size, stdout);
    buf_close(&page);
}
