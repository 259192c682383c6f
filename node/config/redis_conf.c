#include "node/config/redis_conf.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

#include "node/config/config_inner.h"
#include "node/config/redis_directives.h"
#include "node/config/redis_parameters.h"
#include "node/config/redis_renames.h"
#include "node/resp/resp.h"
#include "storage/base/check.h"
#include "storage/base/input.h"

#define NAME_SIZE 64u /* Longer than every name. */
#define WORDS_MAX 4096u
#define BIND_COUNT_MAX 16u
#define KEEPALIVE_MAX_S 32767 /* Of Linux. */
#define SAVE_AFTER_MAX_S 60u  /* The shortest of Redis' default save points. */
#define REFERENCE "docs/reference/redis-server.md"

/* One directive with its arguments. */
struct line {
    const struct redis_directive *directive;
    char name[NAME_SIZE];
    const struct slice *args;
    uint32_t count;
    char *message;
};

/* ---- values --------------------------------------------------------------------------------------------- */

static enum err expected(const struct line *line, const char *what)
{
    return err_say(ERR_INVALID, line->message, "%s: expected %s", line->name, what);
}

static bool has_any(struct slice text, const char *bytes)
{
    for (uint64_t i = 0; i < text.size; i++) {
        if (strchr(bytes, text.data[i]) != NULL) return true; /* Also matches a zero byte. */
    }
    return false;
}

static bool has_word(const struct line *line, const char *word)
{
    for (uint32_t i = 0; i < line->count; i++) {
        if (slice_equal_fold(line->args[i], word)) return true;
    }
    return false;
}

static bool parse_count(struct slice text, int64_t max, int64_t *number)
{
    return slice_int64(text, number) && *number >= 0 && *number <= max;
}

static enum err parse_flag(const struct line *line, bool *flag)
{
    *flag = has_word(line, "yes");
    return *flag || has_word(line, "no") ? OK : expected(line, "yes or no");
}

bool redis_conf_parse_size(struct slice text, uint64_t *size)
{
    static const struct {
        const char *name;
        int64_t size;
    } units[] = {{"", 1},        {"b", 1},        {"k", 1000},       {"kb", 1 << 10},
                 {"m", 1000000}, {"mb", 1 << 20}, {"g", 1000000000}, {"gb", 1 << 30}};
    struct slice digits = text;
    while (digits.size > 0 && isalpha(digits.data[digits.size - 1])) digits.size--;
    const struct slice unit = slice_of(digits.data + digits.size, text.size - digits.size);
    for (uint32_t i = 0; i < sizeof units / sizeof units[0]; i++) {
        int64_t number = 0;
        if (!slice_equal_fold(unit, units[i].name)) continue;
        if (!parse_count(digits, INT64_MAX / units[i].size, &number)) break;
        *size = (uint64_t)(number * units[i].size);
        return true;
    }
    return false;
}

static enum err parse_size(const struct line *line, uint64_t *size)
{
    if (redis_conf_parse_size(line->args[0], size)) return OK;
    return expected(line, "a whole number, optionally with the unit k, kb, m, mb, g or gb");
}

static enum err parse_port(const struct line *line, uint16_t *port)
{
    int64_t number = 0;
    if (!parse_count(line->args[0], UINT16_MAX, &number)) return expected(line, "0 to 65535");
    *port = (uint16_t)number;
    return OK;
}

static enum err copy_text(const struct line *line, struct slice text, char *to, size_t capacity)
{
    if (text.size >= capacity || has_any(text, "")) {
        return err_say(ERR_INVALID, line->message, "%s: expected at most %zu bytes of text",
                       line->name, capacity - 1);
    }
    if (text.size > 0) memcpy(to, text.data, text.size);
    to[text.size] = 0;
    return OK;
}

static void join(const struct line *line, struct buf *out)
{
    for (uint32_t i = 0; i < line->count; i++) {
        if (i > 0) buf_u8(out, ' ');
        buf_append(out, line->args[i].data, line->args[i].size);
    }
}

/* ---- translated directives ------------------------------------------------------------------------------ */

static enum err set_option(struct config *config, const struct line *line)
{
    char reason[CONFIG_MESSAGE_SIZE];
    const char *option = line->directive->option;
    if (option == NULL || strcmp(option, line->name) == 0)
        return config_set_verbatim(config, slice_text(line->name), line->args[0], line->message);
    if (config_set_verbatim(config, slice_text(option), line->args[0], reason) == OK) return OK;
    return err_say(ERR_INVALID, line->message, "%s: %s", line->name, reason);
}

static enum err set_timeout(struct config *config, const struct line *line)
{
    int64_t seconds = 0;
    if (!parse_count(line->args[0], INT32_MAX, &seconds))
        return expected(line, "0 to 2147483647 seconds");
    config->idle_timeout_ms = (uint64_t)seconds * 1000;
    return OK;
}

static enum err set_protected_mode(struct config *config, const struct line *line)
{
    bool is_protected = true;
    const enum err err = parse_flag(line, &is_protected);
    if (err == OK) config->insecure = !is_protected;
    return err;
}

static enum err set_log_level(struct config *config, const struct line *line)
{
    static const struct {
        const char *name;
        enum config_log_level level;
    } levels[] = {{"debug", CONFIG_DEBUG},
                  {"verbose", CONFIG_INFO},
                  {"notice", CONFIG_INFO},
                  {"warning", CONFIG_WARN},
                  {"nothing", CONFIG_ERROR}};
    for (uint32_t i = 0; i < sizeof levels / sizeof levels[0]; i++) {
        if (!has_word(line, levels[i].name)) continue;
        config->log_level = levels[i].level;
        return OK;
    }
    return expected(line, "debug, verbose, notice, warning or nothing");
}

static enum err set_log_format(struct config *config, const struct line *line)
{
    if (!has_word(line, "legacy")) return set_option(config, line);
    config->log_format = CONFIG_TEXT;
    return OK;
}

static enum err set_keepalive(struct config *config, const struct line *line)
{
    int64_t seconds = 0;
    if (!parse_count(line->args[0], INT32_MAX, &seconds)) return expected(line, "seconds, or 0");
    config->keepalive_s = (uint32_t)(seconds < KEEPALIVE_MAX_S ? seconds : KEEPALIVE_MAX_S);
    return OK;
}

static enum err set_channels(struct config *config, const struct line *line)
{
    config->grants_channels = has_word(line, "allchannels");
    if (config->grants_channels || has_word(line, "resetchannels")) return OK;
    return expected(line, "allchannels or resetchannels");
}

/* Older versions may be listed, but are never accepted. */
static enum err set_tls_protocols(struct config *config, const struct line *line)
{
    const bool has_1_2 = has_word(line, "tlsv1.2"), has_1_3 = has_word(line, "tlsv1.3");
    if (line->count > 0 && !has_1_2 && !has_1_3) return expected(line, "TLSv1.2, TLSv1.3 or both");
    config->rejects_tls_1_2 = line->count > 0 && !has_1_2;
    config->rejects_tls_1_3 = line->count > 0 && !has_1_3;
    return OK;
}

/* A new name is a secret, so no message has it. */
static enum err add_rename(struct redis_conf *conf, const struct line *line)
{
    if (line->count != 2 || has_any(line->args[0], "") || has_any(line->args[1], ""))
        return expected(line, "a command and its new name, or \"\" to disable it");
    const char *error = redis_renames_add(&conf->renames, line->args[0], line->args[1]);
    conf->config->renames = buf_slice(&conf->renames);
    return error == NULL ? OK : err_say(ERR_INVALID, line->message, "%s: %s", line->name, error);
}

static enum err set_supervised(struct redis_conf *conf, const struct line *line)
{
    conf->is_supervised = has_word(line, "systemd") || has_word(line, "auto");
    return conf->is_supervised || has_word(line, "no") ? OK : expected(line, "no, systemd or auto");
}

static bool is_bind_address(struct slice word)
{
    char text[2 * ADDRESS_SIZE_MAX];
    struct config_address address;
    (void)config_parse_bind(word, &address);
    (void)snprintf(text, sizeof text, strchr(address.host, ':') != NULL ? "[%s]:0" : "%s:0",
                   address.host);
    return address.host[0] != 0 && !has_any(word, " ") && config_parse_address(text, &address);
}

static enum err set_bind(struct config *config, const struct line *line)
{
    struct buf text = {0};
    for (uint32_t i = 0; i < line->count; i++) {
        if (i == BIND_COUNT_MAX || !is_bind_address(line->args[i]))
            return expected(line, "up to 16 addresses, separated by spaces");
    }
    join(line, &text);
    const enum err err = copy_text(line, buf_slice(&text), config->bind, sizeof config->bind);
    buf_close(&text);
    return err;
}

static enum err set_save(struct redis_conf *conf, const struct line *line)
{
    for (uint32_t i = 0; i < line->count; i++) {
        int64_t number = 0;
        if (line->count % 2 != 0 || !parse_count(line->args[i], INT64_MAX, &number))
            return expected(line, "pairs of seconds and changes, or \"\"");
        if (conf->save_after_s == 0) conf->save_after_s = SAVE_AFTER_MAX_S;
        if (i % 2 == 0 && (uint64_t)number < conf->save_after_s)
            conf->save_after_s = number > 0 ? (uint64_t)number : 1;
    }
    if (line->count == 0) conf->save_after_s = 0;
    return OK;
}

static enum err parse_shutdown(const struct line *line, bool *saves)
{
    static const char *const words[] = {"default", "save", "nosave",  "now",
                                        "force",   "safe", "failover"};
    uint32_t count = 0;
    for (uint32_t i = 0; i < sizeof words / sizeof words[0]; i++) count += has_word(line, words[i]);
    *saves = has_word(line, "save");
    return count == line->count ? OK : expected(line, "default, save, nosave, now or force");
}

static enum err add_user(struct redis_conf *conf, const struct line *line)
{
    if (line->count == 0) return expected(line, "a name and rules");
    for (uint32_t i = 0; i < line->count; i++) {
        /* The format of aclfile has no quotes, so such a word would turn into other rules. */
        const struct slice word = line->args[i];
        if (word.size == 0 || has_any(word, " \t\r\n\v\f") || slice_equal(word, slice_text("#")))
            return expected(line, "rules without spaces or comments; a password can be #SHA256");
    }
    if (slice_equal(line->args[0], slice_text("default")))
        conf->has_default_password = !has_word(line, "nopass");
    buf_text(&conf->users, "user ");
    join(line, &conf->users);
    buf_u8(&conf->users, '\n');
    return OK;
}

/* ---- ignored and rejected directives -------------------------------------------------------------------- */

static void note_ignored(struct redis_conf *conf, const char *name)
{
    char word[NAME_SIZE + 2];
    (void)snprintf(word, sizeof word, " %s ", name);
    buf_u8(&conf->ignored, ' ');
    if (memmem(conf->ignored.data, conf->ignored.size, word, strlen(word)) == NULL) {
        buf_text(&conf->ignored, name);
    } else {
        conf->ignored.size--;
    }
}

static enum err ignore(struct redis_conf *conf, const struct line *line)
{
    const enum redis_directive_kind kind = line->directive->kind;
    bool flag = false;
    int64_t number = 0;
    uint64_t size = 0;
    if ((kind == DIRECTIVE_IGNORED_FLAG || kind == DIRECTIVE_PEER_TLS) &&
        parse_flag(line, &flag) != OK)
        return ERR_INVALID;
    const bool is_number = kind == DIRECTIVE_IGNORED_NUMBER || kind == DIRECTIVE_IGNORED_SIZE ||
                           kind == DIRECTIVE_QUERY_LIMIT;
    if (is_number && !slice_int64(line->args[0], &number) && parse_size(line, &size) != OK)
        return ERR_INVALID;
    /* A flag that lacks its value must not swallow the next one, which may be --requirepass. */
    if (line->count > 0 && slice_has_prefix(line->args[0], slice_text("--")))
        return expected(line, "a value before the next flag");
    note_ignored(conf, line->name);
    return OK;
}

static enum err set_bulk_size(struct redis_conf *conf, const struct line *line)
{
    if (parse_size(line, &conf->bulk_size_max) != OK) return ERR_INVALID;
    return conf->bulk_size_max >= MIB ? OK : expected(line, "at least 1mb");
}

static enum err set_capacity(struct redis_conf *conf, const struct line *line)
{
    char text[NAME_SIZE];
    const struct row *row = &config_rows[config_find(slice_text(line->directive->option))];
    int64_t number = 0;
    if (!parse_count(line->args[0], INT64_MAX, &number) || (uint64_t)number <= row->max)
        return set_option(conf->config, line);
    (void)snprintf(text, sizeof text, "%.34s (above %" PRIu64 ")", line->name, row->max);
    note_ignored(conf, text);
    (void)snprintf(text, sizeof text, "%" PRIu64, row->max);
    return config_set(conf->config, row->option.name, text, line->message);
}

static enum err reject(const struct line *line)
{
    const struct redis_directive *directive = line->directive;
    struct buf value = {0};
    if (directive->except == NULL)
        return err_say(ERR_INVALID, line->message, "%s is not supported: %s", line->name,
                       directive->advice);
    join(line, &value);
    const bool is_accepted = slice_equal_fold(buf_slice(&value), directive->except) ||
                             (directive->value != NULL &&
                              slice_equal_fold(buf_slice(&value), directive->value));
    buf_close(&value);
    if (is_accepted) return OK;
    return err_say(ERR_INVALID, line->message, "%s is not supported, except as \"%s\": %s",
                   line->name, directive->except, directive->advice);
}

/* ---- lines ---------------------------------------------------------------------------------------------- */

static enum err apply(struct redis_conf *conf, const struct line *line)
{
    void *field = (uint8_t *)conf + line->directive->offset;
    const size_t size = line->directive->size;
    switch (line->directive->kind) {
    case DIRECTIVE_OPTION: return set_option(conf->config, line);
    case DIRECTIVE_CAPACITY: return set_capacity(conf, line);
    case DIRECTIVE_TIMEOUT: return set_timeout(conf->config, line);
    case DIRECTIVE_BULK_SIZE: return set_bulk_size(conf, line);
    case DIRECTIVE_PROTECTED_MODE: return set_protected_mode(conf->config, line);
    case DIRECTIVE_LOG_LEVEL: return set_log_level(conf->config, line);
    case DIRECTIVE_LOG_FORMAT: return set_log_format(conf->config, line);
    case DIRECTIVE_KEEPALIVE: return set_keepalive(conf->config, line);
    case DIRECTIVE_CHANNELS: return set_channels(conf->config, line);
    case DIRECTIVE_APPEND_ONLY:
    case DIRECTIVE_FLAG: return parse_flag(line, field);
    case DIRECTIVE_TEXT: return copy_text(line, line->args[0], field, size);
    case DIRECTIVE_PATH:
        if (line->args[0].size == 0) return expected(line, "a path");
        return copy_text(line, line->args[0], field, size);
    case DIRECTIVE_FILE_NAME:
        if (has_any(line->args[0], "/")) return expected(line, "a name in dir, not a path");
        return copy_text(line, line->args[0], field, size);
    case DIRECTIVE_PORT: return parse_port(line, field);
    case DIRECTIVE_SIZE: return parse_size(line, field);
    case DIRECTIVE_SUPERVISED: return set_supervised(conf, line);
    case DIRECTIVE_IGNORED_FLAG:
    case DIRECTIVE_IGNORED_NUMBER:
    case DIRECTIVE_IGNORED_SIZE:
    case DIRECTIVE_IGNORED_TEXT:
    case DIRECTIVE_PEER_TLS:
    case DIRECTIVE_QUERY_LIMIT:
    case DIRECTIVE_OUTPUT_LIMITS:
    case DIRECTIVE_IGNORED_LIST: return ignore(conf, line);
    case DIRECTIVE_BIND: return set_bind(conf->config, line);
    case DIRECTIVE_SAVE: return set_save(conf, line);
    case DIRECTIVE_SHUTDOWN: return parse_shutdown(line, field);
    case DIRECTIVE_USER: return add_user(conf, line);
    case DIRECTIVE_TLS_PROTOCOLS: return set_tls_protocols(conf->config, line);
    case DIRECTIVE_RENAME: return add_rename(conf, line);
    case DIRECTIVE_REJECTED: return reject(line);
    }
    UNREACHABLE();
}

/* A line has the syntax of an inline command. @text may be one of the parser's previous words. */
static enum err split(struct resp_parser *parser, struct slice text, char *message)
{
    const uint64_t size = text.size + 2;
    const struct resp_limits limits = {
        .args_max = WORDS_MAX, .bulk_max = size, .request_max = size, .inline_max = size};
    struct buf request = {0};
    buf_u8(&request, ' '); /* A leading '*' would begin an array. */
    buf_append(&request, text.data, text.size);
    buf_u8(&request, '\n');
    resp_parser_next(parser);
    const bool is_valid = resp_parse(parser, &limits, buf_slice(&request)) == RESP_OK &&
                          parser->position == size;
    buf_close(&request);
    if (is_valid) return OK;
    return err_say(ERR_INVALID, message, "unbalanced quotes, or too many arguments");
}

/* The name ends at the first byte that no name has, because the rest may be a password, as in requirepass=secret. */
static enum err find_directive(struct line *line, struct slice word)
{
    uint64_t size = 0;
    for (; size < word.size && size + 1 < NAME_SIZE; size++) {
        const int byte = word.data[size] == '_' ? '-' : tolower(word.data[size]);
        if (!isalnum(byte) && byte != '-') break;
        line->name[size] = (char)byte;
    }
    line->directive = redis_directives_find(line->name);
    if (size == 0)
        return err_say(ERR_INVALID, line->message, "expected a directive, or # for a comment");
    if (line->directive == NULL)
        return err_say(ERR_INVALID, line->message, "unknown directive '%s'; see " REFERENCE,
                       line->name);
    return size == word.size ? OK : expected(line, "a plain space between the name and its value");
}

static void remember(struct redis_conf *conf, const struct line *line)
{
    struct buf text = {0};
    if (line->directive->kind == DIRECTIVE_SAVE) {
        const char *earlier = redis_parameters_recall(&conf->values, "save");
        if (earlier != NULL && earlier[0] != 0 && line->count > 0)
            buf_printf(&text, "%s ", earlier);
    }
    join(line, &text);
    redis_parameters_note(conf->config, &conf->values, line->name, buf_slice(&text));
    buf_close(&text);
}

static enum err apply_words(struct redis_conf *conf, struct resp_parser *parser, char *message)
{
    struct line line = {
        .args = parser->args + 1, .count = parser->arg_count - 1, .message = message};
    if (find_directive(&line, parser->args[0]) != OK) return ERR_INVALID;
    const enum redis_directive_kind kind = line.directive->kind;
    if (line.count == 0 && kind != DIRECTIVE_SAVE && kind != DIRECTIVE_REJECTED)
        return expected(&line, "a value");
    if (kind < DIRECTIVE_RENAME && line.count > 1) {
        return expected(&line, "one value, without '='; quote a value with spaces, and put a "
                               "comment on its own line");
    }
    if (kind >= DIRECTIVE_IGNORED_LIST && line.count == 1) {
        if (split(parser, line.args[0], message) != OK) return ERR_INVALID;
        line.args = parser->args;
        line.count = parser->arg_count;
    }
    if (apply(conf, &line) != OK) return ERR_INVALID;
    remember(conf, &line);
    return OK;
}

enum err redis_conf_set(struct redis_conf *conf, const char *name, struct slice value,
                        char *message)
{
    struct resp_parser parser;
    struct line line = {
        .directive = redis_directives_find(name), .args = &value, .count = 1, .message = message};
    enum err err = OK;
    CHECK(line.directive != NULL);
    (void)snprintf(line.name, sizeof line.name, "%s", name);
    resp_parser_init(&parser);
    if (line.directive->kind >= DIRECTIVE_IGNORED_LIST) {
        err = split(&parser, value, message);
        line.args = parser.args;
        line.count = parser.arg_count;
    }
    /* In a file, save points accumulate. */
    if (err == OK && line.directive->kind == DIRECTIVE_SAVE)
        err = apply(conf, &(struct line){.directive = line.directive, .message = message});
    if (err == OK) err = apply(conf, &line);
    resp_parser_close(&parser);
    return err;
}

enum err redis_conf_line(struct redis_conf *conf, struct slice line, char *message)
{
    struct resp_parser parser;
    line = input_trim(line);
    if (line.size == 0 || line.data[0] == '#') return OK;
    resp_parser_init(&parser);
    enum err err = split(&parser, line, message);
    if (err == OK && parser.arg_count > 0) err = apply_words(conf, &parser, message);
    resp_parser_close(&parser);
    return err;
}

/* ---- the whole configuration ---------------------------------------------------------------------------- */

void redis_conf_init(struct redis_conf *conf, struct config *config)
{
    *conf = (struct redis_conf){.config = config,
                                .dbfilename = "dump.rdb",
                                .appendfilename = "appendonly.aof",
                                .appenddirname = "appendonlydir",
                                .maxmemory_policy = "noeviction",
                                .port = 6379,
                                .save_after_s = SAVE_AFTER_MAX_S};
    config->is_redis_server = true;
    config->redis = conf;
    config->data[0] = 0;
    config->client = config->peer = config->http = (struct config_address){0};
    (void)snprintf(config->bind, sizeof config->bind, "* -::*");
    config->unix_socket_mode = 0;
    config->tls_auth_clients = CONFIG_CERTIFY_YES;
    config->latency_threshold_ms = 0;

    /* A test server should need little disk, however often it is flushed. */
    config->segment_size = 4 * MIB;
    config->retention_size = 16 * MIB;
    config->flush_grace_ms = 0;
}

void redis_conf_close(struct redis_conf *conf)
{
    buf_close(&conf->users);
    buf_close(&conf->ignored);
    buf_close(&conf->renames);
    buf_close(&conf->values);
}

/* The first address of `bind` is the advertised one. */
static struct config_address listener_on(const struct config *config, uint16_t port)
{
    struct config_address address = {.port = port};
    if (port == 0 || config->bind[0] == 0) return (struct config_address){0};
    (void)config_parse_bind(slice_of(config->bind, strcspn(config->bind, " ")), &address);
    return address;
}

static enum err finish_listeners(struct redis_conf *conf, char *message)
{
    struct config *config = conf->config;
    if (config->client.host[0] != 0 || config->tls_client.host[0] != 0 ||
        config->peer.host[0] != 0 || config->member_count > 0 || config->join[0] != 0) {
        return err_say(ERR_INVALID, message,
                       "environment: unset KVNODE_CLIENT, KVNODE_TLS_CLIENT, KVNODE_PEER, "
                       "KVNODE_CLUSTER and KVNODE_JOIN, or start kvnode under its own name");
    }
    config->client = listener_on(config, conf->port);
    config->tls_client = listener_on(config, conf->tls_port);
    /* Raft needs an address for each member. With the default one, kvnode can open the data later. */
    (void)snprintf(config->advertise_peer, sizeof config->advertise_peer, "%s",
                   config_option(config_find(slice_text("peer")))->fallback);
    if (config->client.port == 0 && config->tls_client.port == 0 && config->unix_socket[0] == 0)
        return err_say(ERR_INVALID, message,
                       "nothing to listen on: set port, tls-port or unixsocket");
    if (conf->tls_port != 0 && conf->tls_port == conf->port)
        return err_say(ERR_INVALID, message, "tls-port: it equals port; add `port 0` for TLS only");
    if (config->tls_client.port != 0) return OK;

    /* As in Redis, only tls-port enables TLS. */
    if (config->tls_cert_file[0] != 0) note_ignored(conf, "tls-cert-file (no tls-port)");
    config->tls_cert_file[0] = config->tls_key_file[0] = 0;
    config->tls_auth_clients = CONFIG_CERTIFY_NO;
    return OK;
}

enum err redis_conf_finish(struct redis_conf *conf, char *message)
{
    struct config *config = conf->config;
    if (conf->users.size > 0 && config->acl_file[0] != 0)
        return err_say(ERR_INVALID, message, "user: with aclfile, all users must be in that file");
    /* Redis' CONFIG REWRITE writes both, and `user` wins. */
    if (conf->has_default_password && config->requirepass[0] != 0) {
        note_ignored(conf, "requirepass (replaced by user default)");
        config->requirepass[0] = 0;
    }
    if (conf->bulk_size_max > config->max_value_size) {
        note_ignored(conf, "proto-max-bulk-len (above max-value)");
    } else if (conf->bulk_size_max != 0) {
        config->max_value_size = conf->bulk_size_max;
    }
    return finish_listeners(conf, message);
}

bool redis_conf_is_temporary(const struct redis_conf *conf)
{
    return !conf->appendonly && conf->save_after_s == 0 && !conf->saves_on_sigint &&
           !conf->saves_on_sigterm;
}
