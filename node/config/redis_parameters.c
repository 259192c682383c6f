#include "node/config/redis_parameters.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

#include "node/config/config_inner.h"
#include "node/config/config_memory.h"
#include "node/config/redis_conf.h"
#include "node/config/redis_directives.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define VALUE_SIZE_LIMIT 1024u
#define CLASS_COUNT 3u
#define IMMUTABLE_TEXT "can't set immutable config: change it in the configuration, and restart"

struct parameter {
    const struct redis_directive *directive; /* NULL: unknown. */
    char name[REDIS_PARAMETERS_NAME_SIZE];   /* Of several names for one parameter, the first. */
};

static struct parameter find(struct slice name)
{
    struct parameter parameter = {0};
    if (name.size == 0 || name.size >= sizeof parameter.name) return parameter;
    for (uint64_t i = 0; i < name.size; i++) {
        if (!isalnum(name.data[i]) && name.data[i] != '-' && name.data[i] != '_') return parameter;
        parameter.name[i] = name.data[i] == '_' ? '-' : (char)tolower(name.data[i]);
    }
    parameter.directive = redis_directives_find(parameter.name);
    if (parameter.directive != NULL && parameter.directive->value != NULL) {
        const char *names = parameter.directive->names;
        (void)snprintf(parameter.name, sizeof parameter.name, "%.*s", (int)strcspn(names, " "),
                       names);
    }
    return parameter;
}

static bool is_ignored(enum redis_directive_kind kind)
{
    return (kind >= DIRECTIVE_IGNORED_FLAG && kind <= DIRECTIVE_QUERY_LIMIT) ||
           kind == DIRECTIVE_IGNORED_LIST || kind == DIRECTIVE_OUTPUT_LIMITS;
}

static bool is_parameter(const struct redis_directive *directive)
{
    return directive != NULL &&
           (directive->value != NULL || directive->except != NULL || is_ignored(directive->kind));
}

bool redis_parameters_has(struct slice name)
{
    return is_parameter(find(name).directive);
}

bool redis_parameters_is_ignored(const struct config *config, struct slice name)
{
    const struct redis_directive *directive = find(name).directive;
    if (directive == NULL) return false;
    return is_ignored(directive->kind) ||
           (!config->is_redis_server &&
            (directive->kind == DIRECTIVE_APPEND_ONLY || directive->kind == DIRECTIVE_SAVE ||
             directive->kind == DIRECTIVE_SHUTDOWN));
}

bool redis_parameters_is_secret(struct slice name)
{
    const struct redis_directive *directive = find(name).directive;
    return directive != NULL && (directive->flags & DIRECTIVE_IS_SECRET) != 0;
}

struct slice redis_parameters_translate(struct slice name, struct slice *value, char room[24])
{
    const struct redis_directive *directive = find(name).directive;
    int64_t number = 0;
    if (directive == NULL || directive->option == NULL) return name;
    const struct row *row = &config_rows[config_find(slice_text(directive->option))];
    if (directive->kind == DIRECTIVE_LOG_FORMAT && slice_equal_fold(*value, "legacy"))
        *value = slice_text("text");
    if (directive->kind == DIRECTIVE_CAPACITY && row->option.is_live &&
        slice_int64(*value, &number) && number > (int64_t)row->max) {
        (void)snprintf(room, 24, "%" PRIu64, row->max);
        *value = slice_text(room);
    }
    /* maxclients is a replicated parameter, unlike its option. */
    return row->offset == offsetof(struct config, max_connections) ? name
                                                                   : slice_text(row->option.name);
}

/* ---- the list of values ------------------------------------------------------------------------------------ */

static uint64_t entry_size(const struct buf *values, uint64_t at)
{
    const char *name = (const char *)values->data + at;
    return strlen(name) + strlen(name + strlen(name) + 1) + 2;
}

/* Returns the offset of the entry, or the size of the list. */
static uint64_t find_entry(const struct buf *values, const char *name)
{
    uint64_t at = 0;
    while (at < values->size && strcmp((const char *)values->data + at, name) != 0)
        at += entry_size(values, at);
    return at;
}

const char *redis_parameters_recall(const struct buf *values, const char *name)
{
    const uint64_t at = find_entry(values, name);
    if (at >= values->size) return NULL;
    CHECK(values->data != NULL);
    return (const char *)values->data + at + strlen(name) + 1;
}

void redis_parameters_report(struct buf *values, const char *name, const char *value)
{
    const uint64_t at = find_entry(values, name);
    if (at < values->size) {
        const uint64_t size = entry_size(values, at);
        values->size -= size;
        memmove(values->data + at, values->data + at + size, values->size - at);
    }
    buf_append(values, name, strlen(name) + 1);
    buf_append(values, value, strlen(value) + 1);
}

/* Takes the next word from @rest. Returns false at the end. */
static bool next_word(struct slice *rest, struct slice *word)
{
    while (rest->size > 0 && rest->data[0] == ' ') *rest = slice_of(rest->data + 1, rest->size - 1);
    if (rest->size == 0) return false;
    *word = slice_of(rest->data, 0);
    while (word->size < rest->size && rest->data[word->size] != ' ') word->size++;
    *rest = slice_of(rest->data + word->size, rest->size - word->size);
    return true;
}

void redis_parameters_list(const struct buf *values, struct buf *names)
{
    for (uint32_t at = 0; redis_directives_at(at) != NULL; at++) {
        const struct redis_directive *directive = redis_directives_at(at);
        struct slice rest = slice_text(directive->names);
        for (struct slice name; is_parameter(directive) && next_word(&rest, &name);) {
            const uint64_t begin = names->size;
            buf_append(names, name.data, name.size);
            buf_u8(names, 0);
            /* One from another version appears once it is given. */
            if (directive->value == NULL &&
                redis_parameters_recall(values, (const char *)names->data + begin) == NULL)
                names->size = begin;
        }
    }
}

/* ---- client-output-buffer-limit ---------------------------------------------------------------------------- */

static const char *const classes[CLASS_COUNT] = {"normal", "slave", "pubsub"};

struct output_limits {
    uint64_t of[CLASS_COUNT][3]; /* The hard limit, the soft one, and its seconds. */
};

/* Changes the classes that @text names. Returns why it is invalid, or NULL. */
static const char *parse_limits(struct slice text, struct output_limits *limits)
{
    for (struct slice word; next_word(&text, &word);) {
        uint32_t at = 0;
        if (slice_equal_fold(word, "replica")) word = slice_text("slave");
        while (at < CLASS_COUNT && !slice_equal_fold(word, classes[at])) at++;
        for (uint32_t i = 0; i < 3; i++) {
            if (!next_word(&text, &word))
                return "Wrong number of arguments in buffer limit configuration.";
            if (at == CLASS_COUNT)
                return "Invalid client class specified in buffer limit configuration.";
            if (!redis_conf_parse_size(word, &limits->of[at][i]))
                return "Error in hard, soft or soft_seconds setting in buffer limit configuration.";
        }
    }
    return NULL;
}

static struct output_limits current_limits(const struct config *config, const char *given)
{
    struct output_limits limits = {0};
    for (uint32_t at = 0; at < CLASS_COUNT; at++) limits.of[at][0] = config->output_limit_size;
    if (given != NULL) (void)parse_limits(slice_text(given), &limits); /* It was printed below. */
    return limits;
}

static void print_limits(struct output_limits limits, struct buf *out)
{
    for (uint32_t at = 0; at < CLASS_COUNT; at++) {
        buf_printf(out, "%s%s %" PRIu64 " %" PRIu64 " %" PRIu64, at > 0 ? " " : "", classes[at],
                   limits.of[at][0], limits.of[at][1], limits.of[at][2]);
    }
}

/* ---- GET --------------------------------------------------------------------------------------------------- */

/* 0 if no listener accepts such clients. */
static int port_of(const struct config *config, bool is_tls)
{
    const enum config_listener listener = config_listener_for(config, false, is_tls);
    const bool is_open = is_tls ? config_takes_tls(config, listener)
                                : config_takes_plain(config, listener);
    return is_open ? config_listener_address(config, listener)->port : 0;
}

static const char *log_level_of(const struct config *config, const char *given)
{
    static const char *const names[] = {[CONFIG_DEBUG] = "debug",
                                        [CONFIG_INFO] = "notice",
                                        [CONFIG_WARN] = "warning",
                                        [CONFIG_ERROR] = "nothing"};
    const bool is_verbose = given != NULL && strcmp(given, "verbose") == 0;
    return config->log_level == CONFIG_INFO && is_verbose ? given : names[config->log_level];
}

static const char *tls_protocols_of(const struct config *config)
{
    if (config->rejects_tls_1_2) return "TLSv1.3";
    return config->rejects_tls_1_3 ? "TLSv1.2" : "TLSv1.2 TLSv1.3";
}

/* Returns NULL unless the value is a text that follows from @config. */
static const char *text_in_force(const struct config *config, enum redis_directive_kind kind,
                                 const char *given)
{
    if (kind == DIRECTIVE_PROTECTED_MODE) return config->insecure ? "no" : "yes";
    if (kind == DIRECTIVE_LOG_LEVEL) return log_level_of(config, given);
    if (kind == DIRECTIVE_CHANNELS)
        return config->grants_channels ? "allchannels" : "resetchannels";
    if (kind == DIRECTIVE_TLS_PROTOCOLS) return tls_protocols_of(config);
    if (kind == DIRECTIVE_BIND) return config->is_redis_server ? config->bind : config->client.host;
    if (kind == DIRECTIVE_PATH && given == NULL) return config->data;
    if (config->is_redis_server) return kind == DIRECTIVE_PEER_TLS && given == NULL ? "no" : NULL;

    /* A cluster has peers, and none of Redis' files. */
    if (kind == DIRECTIVE_PEER_TLS)
        return config->peer_cert_file[0] != 0 && !config->allow_plain_peers ? "yes" : "no";
    if (kind == DIRECTIVE_SHUTDOWN) return "default";
    if (kind == DIRECTIVE_APPEND_ONLY) return "yes";
    return kind == DIRECTIVE_SAVE || kind == DIRECTIVE_FILE_NAME ? "" : NULL;
}

static void get(const struct config *config, const struct buf *values,
                const struct parameter *parameter, struct buf *out)
{
    const struct redis_directive *directive = parameter->directive;
    const enum redis_directive_kind kind = directive->kind;
    const char *given = redis_parameters_recall(values, parameter->name);
    const char *text = text_in_force(config, kind, given);
    if (text != NULL) {
        buf_text(out, text);
    } else if (kind == DIRECTIVE_PORT) {
        buf_printf(out, "%d", port_of(config, strcmp(parameter->name, "tls-port") == 0));
    } else if (kind == DIRECTIVE_KEEPALIVE) {
        buf_printf(out, "%u", config->keepalive_s);
    } else if (kind == DIRECTIVE_BULK_SIZE) {
        buf_printf(out, "%" PRIu64, config->max_value_size);
    } else if (kind == DIRECTIVE_QUERY_LIMIT && given == NULL) {
        buf_printf(out, "%" PRIu64, config_request_limit(config));
    } else if (kind == DIRECTIVE_OUTPUT_LIMITS) {
        print_limits(current_limits(config, given), out);
    } else if (given != NULL || directive->value != NULL) {
        buf_text(out, given != NULL ? given : directive->value);
    }
}

void redis_parameters_get(const struct config *config, const struct buf *values, struct slice name,
                          struct buf *out)
{
    const struct parameter parameter = find(name);
    CHECK(is_parameter(parameter.directive));
    get(config, values, &parameter, out);
}

/* ---- values as Redis checks and prints them ---------------------------------------------------------------- */

static enum err put_number(const struct redis_directive *directive, struct slice value,
                           struct buf *out, char *message)
{
    const enum redis_directive_kind kind = directive->kind;
    const bool has_range = directive->min != 0 || directive->max != 0;
    const bool is_size = kind != DIRECTIVE_IGNORED_NUMBER && kind != DIRECTIVE_KEEPALIVE;
    int64_t number = 0;
    uint64_t size = 0;
    if ((is_size || !has_range) && redis_conf_parse_size(value, &size)) {
        number = (int64_t)size;
    } else if (is_size || !slice_int64(value, &number)) {
        return err_say(ERR_INVALID, message, "%s",
                       is_size ? "argument must be a memory value"
                               : "argument couldn't be parsed into an integer");
    }
    if (has_range && (number < directive->min || number > directive->max)) {
        return err_say(ERR_INVALID, message,
                       "argument must be between %" PRId64 " and %" PRId64 " inclusive",
                       directive->min, directive->max);
    }
    buf_printf(out, "%" PRId64, number);
    return OK;
}

static enum err put_choice(const char *choices, struct slice value, struct buf *out, char *message)
{
    struct buf list = {0};
    struct slice rest = slice_text(choices);
    for (struct slice word; out->size == 0 && next_word(&rest, &word);) {
        if (word.size == value.size &&
            strncasecmp((const char *)word.data, (const char *)value.data, word.size) == 0)
            buf_append(out, word.data, word.size);
        buf_printf(&list, "%s%.*s", list.size > 0 ? ", " : "", (int)word.size,
                   (const char *)word.data);
    }
    const enum err err = out->size > 0 ? OK
                                       : err_say(ERR_INVALID, message,
                                                 "argument(s) must be one of the following: %.*s",
                                                 (int)list.size, (const char *)list.data);
    buf_close(&list);
    return err;
}

static bool is_flag(enum redis_directive_kind kind)
{
    return kind == DIRECTIVE_FLAG || kind == DIRECTIVE_APPEND_ONLY || kind == DIRECTIVE_PEER_TLS ||
           kind == DIRECTIVE_IGNORED_FLAG || kind == DIRECTIVE_PROTECTED_MODE;
}

/* Writes @value to the empty @out as CONFIG GET would report it. */
static enum err normalize(const struct config *config, const struct buf *values,
                          const struct parameter *parameter, struct slice value, struct buf *out,
                          char *message)
{
    const struct redis_directive *directive = parameter->directive;
    const enum redis_directive_kind kind = directive->kind;
    if (value.size > VALUE_SIZE_LIMIT ||
        (value.size > 0 && memchr(value.data, 0, value.size) != NULL))
        return err_say(ERR_INVALID, message, "argument must be at most 1024 bytes of text");
    if (is_flag(kind)) {
        if (put_choice("yes no", value, out, message) == OK) return OK;
        return err_say(ERR_INVALID, message, "argument must be 'yes' or 'no'");
    }
    if (directive->choices != NULL) return put_choice(directive->choices, value, out, message);
    if (directive->max != 0 || kind == DIRECTIVE_IGNORED_NUMBER)
        return put_number(directive, value, out, message);
    if (kind == DIRECTIVE_OUTPUT_LIMITS) {
        struct output_limits limits = current_limits(
            config, redis_parameters_recall(values, parameter->name));
        const char *error = parse_limits(value, &limits);
        print_limits(limits, out);
        return error == NULL ? OK : err_say(ERR_INVALID, message, "%s", error);
    }
    if ((directive->flags & DIRECTIVE_IS_SECRET) != 0 && value.size > 0)
        value = slice_text(CONFIG_HIDDEN);
    buf_append(out, value.data, value.size);
    return OK;
}

static void store(struct buf *values, const struct parameter *parameter, struct buf *text)
{
    const struct redis_directive *directive = parameter->directive;
    if ((directive->flags & DIRECTIVE_IS_CONSTANT) != 0 || directive->kind == DIRECTIVE_REJECTED)
        return;
    buf_u8(text, 0);
    redis_parameters_report(values, parameter->name, (const char *)text->data);
}

void redis_parameters_note(const struct config *config, struct buf *values, const char *name,
                           struct slice value)
{
    char message[CONFIG_MESSAGE_SIZE];
    struct buf text = {0};
    const struct parameter parameter = find(slice_text(name));
    if (is_parameter(parameter.directive) &&
        normalize(config, values, &parameter, value, &text, message) == OK)
        store(values, &parameter, &text);
    buf_close(&text);
}

/* ---- SET --------------------------------------------------------------------------------------------------- */

bool redis_parameters_is_temporary(const struct buf *values)
{
    const char *value = redis_parameters_recall(values, REDIS_PARAMETERS_TEMPORARY);
    return value != NULL && strcmp(value, "yes") == 0;
}

/* Returns why the node cannot go from @before to the different, valid @value, or NULL. @after has that value. */
static const char *refusal(const struct config *before, const struct redis_conf *after,
                           const struct redis_directive *directive, struct slice value)
{
    const enum redis_directive_kind kind = directive->kind;
    const bool is_cluster = !before->is_redis_server;
    if (kind == DIRECTIVE_BULK_SIZE && after->bulk_size_max < before->max_value_size)
        return "can't set immutable config: lower max-value in the configuration, and restart";
    if (kind == DIRECTIVE_TLS_PROTOCOLS && before->tls_cert_file[0] != 0 &&
        (after->config->rejects_tls_1_2 != before->rejects_tls_1_2 ||
         after->config->rejects_tls_1_3 != before->rejects_tls_1_3))
        return is_cluster ? "a cluster accepts TLS 1.2 and 1.3" : IMMUTABLE_TEXT;
    if (!is_cluster) return NULL;

    if (kind == DIRECTIVE_PROTECTED_MODE)
        return "can't set immutable config: restart the node with or without the option insecure";
    if (kind == DIRECTIVE_CHANNELS) return "in a cluster, give each user the rule allchannels";
    if (kind == DIRECTIVE_PEER_TLS && slice_equal_fold(value, "yes"))
        return "nodes use TLS with peer-cert-file, and without allow-plain-peers";
    return NULL;
}

/* Validates @value as a line of redis.conf, and applies it to @config. */
static enum err change(struct config *config, struct buf *values, const struct parameter *parameter,
                       struct slice value, char *message)
{
    struct config *before = mem_copy(config, sizeof *config);
    struct redis_conf *conf = mem_zero(sizeof *conf);
    conf->config = config;
    enum err err = redis_conf_set(conf, parameter->name, value, message);
    const char *why = err == OK ? refusal(before, conf, parameter->directive, value) : NULL;
    if (why != NULL) err = err_say(ERR_INVALID, message, "%s", why);
    if (err == OK && !redis_conf_is_temporary(conf))
        redis_parameters_report(values, REDIS_PARAMETERS_TEMPORARY, "no");
    redis_conf_close(conf);
    mem_free(conf);
    mem_free(before);
    return err;
}

enum err redis_parameters_set(struct config *config, struct buf *values, struct slice name,
                              struct slice value, char *message)
{
    const struct parameter parameter = find(name);
    struct buf text = {0};
    struct buf current = {0};
    CHECK(is_parameter(parameter.directive));
    get(config, values, &parameter, &current);
    /* Tools send all that they have read, and that may be outside Redis' range. */
    const bool is_same = slice_equal(value, buf_slice(&current));
    enum err err = is_same ? OK : normalize(config, values, &parameter, value, &text, message);
    int64_t size = 0;
    if (err == OK && parameter.directive->kind == DIRECTIVE_QUERY_LIMIT &&
        slice_int64(buf_slice(&text), &size) && (uint64_t)size < config_request_limit(config))
        err = err_say(ERR_INVALID, message,
                      "requests of up to %" PRIu64
                      " bytes would still be accepted: lower max-value instead",
                      config_request_limit(config));
    if (err == OK && !is_same && !slice_equal(buf_slice(&text), buf_slice(&current))) {
        const bool is_immutable = (parameter.directive->flags & DIRECTIVE_IS_IMMUTABLE) != 0;
        const bool is_settable = (parameter.directive->flags & DIRECTIVE_IS_CONSTANT) == 0 ||
                                 !is_ignored(parameter.directive->kind);
        err = !is_immutable ? change(config, values, &parameter, value, message)
                            : err_say(ERR_INVALID, message, "%s",
                                      is_settable ? IMMUTABLE_TEXT
                                                  : "can't set immutable config: only this value "
                                                    "is supported");
        if (err == OK) store(values, &parameter, &text);
    }
    buf_close(&text);
    buf_close(&current);
    return err;
}

void redis_parameters_commit(struct config *config, const struct config *changed, struct slice name,
                             struct slice value)
{
    char message[CONFIG_MESSAGE_SIZE];
    const struct parameter parameter = find(name);
    CHECK(parameter.directive != NULL);
    const enum redis_directive_kind kind = parameter.directive->kind;
    config->keepalive_s = changed->keepalive_s;
    config->grants_channels = changed->grants_channels;
    config->rejects_tls_1_2 = changed->rejects_tls_1_2; /* They differ only without TLS. */
    config->rejects_tls_1_3 = changed->rejects_tls_1_3;
    if (config->insecure != changed->insecure) {
        config->insecure = changed->insecure;
        /* As at startup: on these ports, exposure_denies() checks each client instead. */
        if (!config->insecure)
            config->public_listeners &= ~(1u << CONFIG_CLIENT | 1u << CONFIG_TLS_CLIENT);
    }
    /* The host reads these whenever it decides whether to save. */
    if (config->redis != NULL &&
        (kind == DIRECTIVE_SAVE || kind == DIRECTIVE_SHUTDOWN || kind == DIRECTIVE_APPEND_ONLY))
        CHECK(redis_conf_set(config->redis, parameter.name, value, message) == OK);
}
