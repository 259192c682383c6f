#include "node/config/config.h"

#include <stddef.h>
#include <stdio.h>

#include "node/config/config_inner.h"
#include "node/config/config_memory.h"
#include "node/config/config_networks.h"
#include "node/config/config_share.h"
#include "storage/base/check.h"
#include "storage/base/input.h"

/* Both travel in one text of a node's greeting (raft/handshake.h). */
#define ADVERTISE_TLS_SIZE_MAX (ADDRESS_SIZE_MAX - 15u)

/* ---- values --------------------------------------------------------------------------------------------- */

static bool copy_text(char *to, uint64_t capacity, struct slice text)
{
    if (text.size >= capacity) return false;
    if (text.size > 0) memcpy(to, text.data, text.size);
    to[text.size] = 0;
    return true;
}

static bool name_valid(struct slice text)
{
    if (text.size == 0 || text.size > NAME_SIZE_MAX) return false;
    for (uint64_t i = 0; i < text.size; i++) {
        const uint8_t c = text.data[i];
        const bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        if (!letter && !(c >= '0' && c <= '9') && c != '.' && c != '_' && c != '-') return false;
    }
    return true;
}

/* Letters, digits, '.', '_' and '-' for names and IPv4; ':' and '%' too for IPv6, in brackets. */
static bool host_valid(struct slice host, bool bracketed)
{
    if (bracketed && (host.size == 0 || memchr(host.data, ':', host.size) == NULL)) return false;
    for (uint64_t i = 0; i < host.size; i++) {
        const uint8_t c = host.data[i];
        if (bracketed && (c == ':' || c == '%')) continue;
        if (!name_valid(slice_of(&c, 1))) return false;
    }
    return host.size > 0 && host.size <= ADDRESS_SIZE_MAX - sizeof "[]:65535";
}

static bool parse_address(struct slice text, struct config_address *address)
{
    uint64_t colon = text.size;
    while (colon > 0 && text.data[colon - 1] != ':') colon--;
    if (colon == 0) return false;
    struct slice host = slice_of(text.data, colon - 1);
    const struct slice digits = slice_of(text.data + colon, text.size - colon);
    int64_t port;
    if (!slice_int64(digits, &port) || port < 0 || port > 65535) return false;
    if (host.size == 0) {
        host = slice_text("::");
    } else if (host.size >= 2 && host.data[0] == '[' && host.data[host.size - 1] == ']') {
        host = slice_of(host.data + 1, host.size - 2);
        if (!host_valid(host, true)) return false;
    } else if (!host_valid(host, false)) {
        return false;
    }
    address->port = (uint16_t)port;
    return copy_text(address->host, sizeof address->host, host);
}

bool config_parse_address(const char *text, struct config_address *address)
{
    return parse_address(slice_text(text), address);
}

static void print_address(struct buf *out, const struct config_address *address)
{
    const bool v6 = strchr(address->host, ':') != NULL;
    buf_printf(out, v6 ? "[%s]:%u" : "%s:%u", address->host, (unsigned)address->port);
}

/* All addresses of this machine, in any of its spellings: "0.0.0.0", "::", "::0", "0". */
static bool host_any(const char *host)
{
    return host[0] != 0 && host[strspn(host, "0:.")] == 0;
}

/* An address that others can dial: with a host and a port. */
static bool dialable(struct slice text, struct config_address *address)
{
    return parse_address(text, address) && address->port != 0 && !host_any(address->host);
}

bool config_address_public(const struct config_address *address)
{
    if (address->host[0] == 0) return false;
    return strncmp(address->host, "127.", 4) != 0 && strcmp(address->host, "::1") != 0 &&
           strcmp(address->host, "localhost") != 0;
}

/* Why a value is not taken. */
struct refusal {
    struct slice part; /* what of it is wrong */
    const char *why;   /* "": nothing more than that */
};

static bool refuse(struct refusal *refusal, struct slice part, const char *why)
{
    *refusal = (struct refusal){.part = part, .why = why};
    return false;
}

/* Why @text is no address that others can dial. */
static const char *why_undialable(struct slice text)
{
    const uint8_t *colon = text.size > 0 ? memchr(text.data, ':', text.size) : NULL;
    if (colon == NULL) return "its port is missing";
    const uint64_t at = (uint64_t)(colon - text.data);
    if (text.size > at + 2 && memcmp(colon, "://", 3) == 0) {
        return "write the address without a scheme such as http://";
    }
    return "its address is not host:port that others can reach";
}

/* Takes one item of `cluster` in among the @count members, which are sorted. Gives why not, or NULL. */
static const char *add_member(struct config_member *members, uint32_t count, struct slice item)
{
    struct config_address address;
    const uint8_t *equals = item.size > 0 ? memchr(item.data, '=', item.size) : NULL;
    if (item.size == 0) return "there is an extra comma";
    if (equals == NULL) return "it is not name=address";
    if (count == PEERS_MAX + 1) return "there are too many members";
    const uint64_t name_size = (uint64_t)(equals - item.data);
    const struct slice name = input_trim(slice_of(item.data, name_size));
    const struct slice place = input_trim(slice_of(equals + 1, item.size - name_size - 1));
    if (!name_valid(name)) return "its name may contain only letters, digits, '.', '_' and '-'";
    if (!dialable(place, &address)) return why_undialable(place);
    uint32_t at = count;
    for (uint32_t i = 0; i < count; i++) {
        const int order = slice_compare(name, slice_text(members[i].name));
        if (order == 0) return "its name occurs twice";
        if (slice_equal(place, slice_text(members[i].address))) return "its address occurs twice";
        if (order < 0 && at == count) at = i;
    }
    memmove(&members[at + 1], &members[at], (count - at) * sizeof members[0]);
    (void)copy_text(members[at].name, sizeof members[at].name, name); /* Both were measured. */
    (void)copy_text(members[at].address, sizeof members[at].address, place);
    return NULL;
}

const char *config_parse_member(struct slice text, struct config_member *member)
{
    return add_member(member, 0, text);
}

static bool set_cluster(struct config *config, struct slice text, struct refusal *refusal)
{
    struct config_member members[PEERS_MAX + 2];
    uint32_t count = 0;
    if (text.size > 0 && text.data[text.size - 1] == ',') {
        return refuse(refusal, text, "there is an extra comma");
    }
    while (text.size > 0) {
        const struct slice item = input_trim(input_item(&text));
        const char *wrong = add_member(members, count, item);
        if (wrong != NULL) return refuse(refusal, item, wrong);
        count++;
    }
    memcpy(config->members, members, count * sizeof members[0]);
    config->member_count = count;
    return true;
}

static bool join_valid(struct slice text)
{
    if (text.size > 0 && text.data[text.size - 1] == ',') return false;
    while (text.size > 0) {
        struct config_address address;
        if (!dialable(input_trim(input_item(&text)), &address)) return false;
    }
    return true;
}

static bool set_word(const struct row *row, uint32_t *field, struct slice text)
{
    uint32_t at = 0;
    CHECK(row->size == sizeof *field);
    while (row->words[at] != NULL && !slice_equal_fold(text, row->words[at])) at++;
    if (row->words[at] == NULL) return false;
    *field = at;
    return true;
}

static bool set_mode(uint32_t *field, struct slice text)
{
    uint32_t mode = 0;
    if (text.size == 0) return false;
    for (uint64_t i = 0; i < text.size; i++) {
        if (text.data[i] < '0' || text.data[i] > '7' || mode > 077) return false;
        mode = mode * 8 + (uint32_t)(text.data[i] - '0');
    }
    *field = mode;
    return true;
}

static bool set_listener(struct config_address *address, struct slice text, bool optional,
                         struct refusal *refusal)
{
    struct config_address parsed = {.host = ""};
    const bool off = slice_equal_fold(text, "off") || slice_equal_fold(text, "no") ||
                     slice_equal_fold(text, "false");
    if (off && !optional) return false;
    if (!off && !parse_address(text, &parsed)) {
        const bool is_url = text.size > 0 && memmem(text.data, text.size, "://", 3) != NULL;
        return refuse(refusal, text, is_url ? why_undialable(text) : "");
    }
    *address = parsed;
    return true;
}

static bool set_number(const struct row *row, uint64_t *field, struct slice text,
                       struct refusal *refusal)
{
    uint64_t number = 0;
    int64_t plain = 0;
    const char *wrong = NULL;
    if (row->words[0] != NULL && slice_equal_fold(text, row->words[0])) {
        *field = 0;
        return true;
    }
    if (row->offset == offsetof(struct config, memory_limit) && config_share_parse(text, field))
        return true;
    if (row->kind == KIND_SIZE) {
        wrong = input_size(text, &number);
    } else if (row->kind == KIND_MS) {
        wrong = input_ms(text, &number);
    } else if (row->kind == KIND_US) {
        wrong = input_us(text, &number);
    } else {
        wrong = slice_int64(text, &plain) && plain >= 0 ? NULL : "";
        number = (uint64_t)plain;
    }
    bool is_on = false;
    if (row->offset == offsetof(struct config, busy_poll_us) && wrong != NULL &&
        input_flag(text, &is_on)) {
        wrong = input_us(slice_text(is_on ? "200us" : "0"), &number);
    }
    if (row->offset == offsetof(struct config, slowlog_us) && slice_equal(text, slice_text("-1"))) {
        *field = UINT64_MAX;
        return true;
    }
    if (wrong != NULL) return refuse(refusal, text, wrong);
    if (number < row->min || number > row->max) return false;
    if (row->offset == offsetof(struct config, segment_size) && number % SEGMENT_BLOCK_SIZE != 0) {
        return false;
    }
    *field = number;
    return true;
}

static bool set_value(struct config *config, const struct row *row, struct slice text,
                      struct refusal *refusal)
{
    void *field = (uint8_t *)config + row->offset;
    struct config_address address;
    bool flag = false;
    switch (row->kind) {
    case KIND_NAME: return name_valid(text) && copy_text(field, row->size, text);
    case KIND_LABEL:
        if (slice_equal_fold(text, "none")) text.size = 0;
        return (text.size == 0 || name_valid(text)) && copy_text(field, row->size, text);
    case KIND_PATH: return text.size > 0 && copy_text(field, row->size, text);
    case KIND_FILE:
        if (slice_equal_fold(text, "none") || slice_equal_fold(text, "off")) text.size = 0;
        return copy_text(field, row->size, text);
    case KIND_SECRET: return copy_text(field, row->size, text);
    case KIND_LISTENER:
        return set_listener(field, text, row->offset != offsetof(struct config, peer), refusal);
    case KIND_ADVERTISE:
        if (text.size > 0 && !dialable(text, &address)) {
            return refuse(refusal, text, why_undialable(text));
        }
        return copy_text(field, row->size, text);
    case KIND_CLUSTER: return set_cluster(config, text, refusal);
    case KIND_JOIN: return join_valid(text) && copy_text(field, row->size, text);
    case KIND_NETWORKS: return config_networks_valid(text) && copy_text(field, row->size, text);
    case KIND_MS:
    case KIND_COUNT:
    case KIND_US:
    case KIND_SIZE: return set_number(row, field, text, refusal);
    case KIND_MODE: return set_mode(field, text);
    case KIND_FLAG:
        if (!input_flag(text, &flag)) return false;
        *(bool *)field = flag;
        return true;
    case KIND_EVENTS:
        if (slice_equal_fold(text, "none")) text.size = 0;
        return config_events(text, &config->notify_events);
    case KIND_WORD: return set_word(row, field, text);
    }
    UNREACHABLE();
}

/* ---- options by name ------------------------------------------------------------------------------------ */

uint32_t config_find(struct slice name)
{
    char folded[40] = ""; /* longer than every name */
    name = input_trim(name);
    if (name.size >= sizeof folded) return config_row_count;
    for (uint64_t i = 0; i < name.size; i++) {
        const char byte = (char)name.data[i];
        folded[i] = byte == '_' || byte == ' ' ? '-' : byte;
    }
    if (slice_equal_fold(slice_text(folded), CONFIG_PREZERO_ALIAS))
        memcpy(folded, "prezero", sizeof "prezero");
    uint32_t at = 0;
    while (at < config_row_count &&
           !slice_equal_fold(slice_text(folded), config_rows[at].option.name))
        at++;
    return at;
}

/* What of @text can be shown in a message: at most 64 printable bytes. */
static const char *shown(struct slice text, char *room)
{
    uint64_t size = text.size < 64 ? text.size : 64;
    for (uint64_t i = 0; i < size; i++) {
        const uint8_t c = text.data[i];
        room[i] = c >= 0x20 && c < 0x7f ? (char)c : '?';
    }
    if (text.size > size) memcpy(room + size - 3, "...", 3);
    room[size] = 0;
    return room;
}

/* Says what @name may have meant. */
static enum err refuse_name(struct slice name, char *message)
{
    char room[65];
    struct input_guess guess = {0};
    struct slice word = name;
    const char *here = config_foreign(name, false);
    while (word.size > 0 && word.data[0] == '-') word = slice_of(word.data + 1, word.size - 1);
    if (word.size > 7 && slice_equal_fold(slice_of(word.data, 7), "kvnode_")) {
        word = slice_of(word.data + 7, word.size - 7);
    }
    for (uint32_t i = 0; i < config_row_count; i++)
        input_guess(&guess, word, config_rows[i].option.name);
    if (here == NULL && guess.word == NULL) here = config_foreign(name, true);
    if (here != NULL) {
        return err_say(ERR_INVALID, message, "unknown option '%s': %s", shown(name, room), here);
    }
    return err_say(ERR_INVALID, message, "unknown option '%s'; %s%s%skvnode --help lists all",
                   shown(name, room), guess.word != NULL ? "did you mean '" : "",
                   guess.word != NULL ? guess.word : "", guess.word != NULL ? "'? " : "");
}

static const char *units_of(enum kind kind)
{
    if (kind == KIND_MS) return " milliseconds, or a time such as 500ms, 5s or 1m";
    return kind == KIND_SIZE ? ", in bytes or with a unit, such as 64kb, 1.5mb or 2gb" : "";
}

static enum err refuse_value(const struct row *row, struct refusal refusal, char *message)
{
    char room[65];
    if (row->kind == KIND_SECRET) refusal.part = slice_text(CONFIG_HIDDEN);
    return err_say(ERR_INVALID, message, "%s: '%s' is not allowed%s%s; expected %s%s",
                   row->option.name, shown(refusal.part, room), refusal.why[0] != 0 ? ": " : "",
                   refusal.why, row->option.values, units_of(row->kind));
}

enum err config_set_verbatim(struct config *config, struct slice name, struct slice value,
                             char *message)
{
    const uint32_t at = config_find(name);
    if (at == config_row_count) return refuse_name(name, message);
    const struct row *row = &config_rows[at];
    struct refusal refusal = {.part = value, .why = ""};
    const bool has_zero = value.size > 0 && memchr(value.data, 0, value.size) != NULL;
    if (has_zero || !set_value(config, row, value, &refusal))
        return refuse_value(row, refusal, message);
    config->is_given[at] = true;
    return OK;
}

enum err config_set_slice(struct config *config, struct slice name, struct slice value,
                          char *message)
{
    const struct slice given = value;
    const uint32_t at = config_find(name);
    if (at == config_row_count) return refuse_name(name, message);
    const struct row *row = &config_rows[at];
    const char *wrong = input_value(given, &value);
    if (wrong != NULL) return refuse_value(row, (struct refusal){value, wrong}, message);
    const enum err err = config_set_verbatim(config, name, value, message);
    if (err == OK && row->kind == KIND_PATH) {
        config->data_verbatim[0] = 0;
        (void)copy_text(config->data_verbatim, sizeof config->data_verbatim, given);
    }
    return err;
}

enum err config_set(struct config *config, const char *option, const char *value, char *message)
{
    return config_set_slice(config, slice_text(option), slice_text(value), message);
}

void config_defaults(struct config *config, const char *host_name)
{
    char message[CONFIG_MESSAGE_SIZE];
    *config = (struct config){.memory_size = CONFIG_MEMORY_UNKNOWN,
                              .heap_size_max = UINT64_MAX,
                              .keepalive_s = CONFIG_KEEPALIVE_S,
                              .entry_effects_max = COMMAND_EFFECTS_MAX,
                              .slice_units = CONFIG_SLICE_UNITS,
                              .task_effects_max = CONFIG_TASK_EFFECTS_MAX,
                              .sweep_interval_ms = CONFIG_SWEEP_INTERVAL_MS};
    for (uint32_t i = 0; i < config_row_count; i++) {
        const struct row *row = &config_rows[i];
        if (row->kind == KIND_ADVERTISE || row->kind == KIND_CLUSTER || row->kind == KIND_JOIN ||
            row->kind == KIND_NETWORKS || row->kind == KIND_SECRET) {
            continue; /* empty; the fallback only describes it */
        }
        if (row->offset == offsetof(struct config, name)) continue;
        const enum err err = config_set(config, row->option.name, row->option.fallback, message);
        CHECK(err == OK);
    }
    memset(config->is_given, 0, sizeof config->is_given);
    /* A host name may hold anything; what is no name of ours must not stop a node without options. */
    uint32_t size = 0;
    for (; size < NAME_SIZE_MAX && host_name[size] != 0; size++) {
        const bool valid = name_valid(slice_of(&host_name[size], 1));
        config->name[size] = valid ? host_name[size] : '-';
    }
    if (size == 0) (void)copy_text(config->name, sizeof config->name, slice_text("node"));
}

/* ---- relations ------------------------------------------------------------------------------------------ */

static const struct config_member *find_self(const struct config *config)
{
    for (uint32_t i = 0; i < config->member_count; i++) {
        if (strcmp(config->members[i].name, config->name) == 0) return &config->members[i];
    }
    return NULL;
}

void config_adopt_name(struct config *config, const char *name)
{
    if (config->is_given[config_find(slice_text("name"))] || find_self(config) != NULL) return;
    (void)snprintf(config->name, sizeof config->name, "%s", name);
}

/* Fills @advertise from its listener. False: the listener takes every address and none was named. */
static bool fill_advertise(char *advertise, const struct config_address *listener, bool alone)
{
    if (advertise[0] != 0 || listener->host[0] == 0) return true;
    struct config_address told = *listener;
    if (host_any(listener->host)) {
        if (!alone) return false;
        (void)copy_text(told.host, sizeof told.host, slice_text("127.0.0.1"));
    }
    struct buf text = {0};
    print_address(&text, &told);
    const bool fits = copy_text(advertise, ADDRESS_SIZE_MAX + 1, buf_slice(&text));
    buf_close(&text);
    CHECK(fits);
    return true;
}

static bool collide(const struct config_address *a, const struct config_address *b)
{
    const bool any = strcmp(a->host, "::") == 0 || strcmp(b->host, "::") == 0 ||
                     strcmp(a->host, "0.0.0.0") == 0 || strcmp(b->host, "0.0.0.0") == 0;
    if (a->host[0] == 0 || b->host[0] == 0 || a->port == 0 || a->port != b->port) return false;
    return any || strcmp(a->host, b->host) == 0;
}

static const char *bad_relation(const struct config *config)
{
    for (enum config_listener i = 0; i < CONFIG_LISTENER_COUNT; i++) {
        for (enum config_listener j = i + 1; j < CONFIG_LISTENER_COUNT; j++) {
            if (!collide(config_listener_address(config, i), config_listener_address(config, j)))
                continue;
            if (j >= CONFIG_TLS_CLIENT) {
                return "tls-client, tls-cluster-client and tls-http: each needs its own port; "
                       "without them the ordinary ports use TLS";
            }
            return "client, cluster-client, peer and http: two of them have the same address; each "
                   "needs its own port";
        }
    }
    if (config->election_timeout_ms < 3 * config->heartbeat_ms) {
        return "election-timeout: it must be at least 3 times heartbeat";
    }
    return NULL;
}

/* A TLS listener on the address of its @ordinary one is reached at the host that is @advertised for that. */
static struct config_address beside(const struct config_address *tls,
                                    const struct config_address *ordinary, const char *advertised)
{
    struct config_address told;
    if (tls->host[0] == 0 || !config_parse_address(advertised, &told)) return *tls;
    if (!host_any(tls->host) && strcmp(tls->host, ordinary->host) != 0) return *tls;
    told.port = tls->port;
    return told;
}

enum err config_finish(struct config *config, char *message)
{
    if (config_related(config, message) != OK) return ERR_INVALID;
    const struct config_member *self = find_self(config);
    const bool alone = config->member_count <= 1;
    if (config->member_count > 0 && self == NULL) {
        return err_say(ERR_INVALID, message,
                       "cluster: it does not list this node, whose name is '%s'", config->name);
    }
    config->peer_advertised = config->advertise_peer[0] != 0;
    /* What the others were given is what they dial. */
    if (self != NULL && config->advertise_peer[0] == 0) {
        (void)copy_text(config->advertise_peer, sizeof config->advertise_peer,
                        slice_text(self->address));
    }
    const struct config_address tls_client = beside(&config->tls_client, &config->client,
                                                    config->advertise_client);
    const struct config_address tls_cluster = beside(
        &config->tls_cluster_client, &config->cluster_client, config->advertise_cluster_client);
    const struct {
        const char *name;
        char *advertise;
        const struct config_address *listener;
    } told[] = {
        {"client", config->advertise_client, &config->client},
        {"cluster-client", config->advertise_cluster_client, &config->cluster_client},
        {"peer", config->advertise_peer, &config->peer},
        {"tls-client", config->advertise_tls_client, &tls_client},
        {"tls-cluster-client", config->advertise_tls_cluster_client, &tls_cluster},
    };
    for (uint32_t i = 0; i < sizeof told / sizeof told[0]; i++) {
        if (fill_advertise(told[i].advertise, told[i].listener, alone)) continue;
        return err_say(
            ERR_INVALID, message,
            "advertise-%s: it is needed because %s listens on all addresses; expected %s",
            told[i].name, told[i].name, ADVERTISE_VALUES);
    }
    if (strlen(config->advertise_tls_client) + strlen(config->advertise_tls_cluster_client) >
        ADVERTISE_TLS_SIZE_MAX) {
        return err_say(ERR_INVALID, message,
                       "advertise-tls-client and advertise-tls-cluster-client: together they must "
                       "not exceed %u bytes",
                       ADVERTISE_TLS_SIZE_MAX);
    }
    return OK;
}

/* ---- while the node runs -------------------------------------------------------------------------------- */

enum err config_change(struct config *config, uint32_t at, struct slice value, char *message)
{
    CHECK(at < config_row_count);
    CHECK(config_rows[at].option.is_live);
    return config_set_slice(config, slice_text(config_rows[at].option.name), value, message);
}

enum err config_related(const struct config *config, char *message)
{
    const char *relation = bad_relation(config);
    if (relation == NULL) return config_tls_related(config, message);
    return err_say(ERR_INVALID, message, "%s", relation);
}

void config_take_live(struct config *config, const struct config *fresh)
{
    for (uint32_t i = 0; i < config_row_count; i++) {
        const uint64_t offset = config_rows[i].offset;
        if (!config_rows[i].option.is_live) continue;
        memcpy((uint8_t *)config + offset, (const uint8_t *)fresh + offset, config_rows[i].size);
    }
}

void config_waiting(const struct config *config, const struct config *fresh, struct buf *names)
{
    for (uint32_t i = 0; i < config_row_count; i++) {
        struct buf is = {0};
        struct buf wanted = {0};
        config_get(config, config_rows[i].option.name, &is);
        config_get(fresh, config_rows[i].option.name, &wanted);
        if (!config_rows[i].option.is_live && !slice_equal(buf_slice(&is), buf_slice(&wanted))) {
            buf_printf(names, "%s%s", names->size > 0 ? ", " : "", config_rows[i].option.name);
        }
        buf_close(&is);
        buf_close(&wanted);
    }
}

/* ---- the table ------------------------------------------------------------------------------------------ */

const struct config_option *config_option(uint32_t at)
{
    return at < config_row_count ? &config_rows[at].option : NULL;
}

bool config_is_flag(struct slice name)
{
    const uint32_t at = config_find(name);
    return at < config_row_count && config_rows[at].kind == KIND_FLAG;
}

bool config_is_secret(struct slice name)
{
    const uint32_t at = config_find(name);
    return at < config_row_count && config_rows[at].kind == KIND_SECRET;
}

static void get_size(struct buf *out, uint64_t size)
{
    static const char *const units[] = {"", "kb", "mb", "gb"};
    uint32_t unit = 0;
    for (; size > 0 && size % KIB == 0 && unit < 3; unit++) size /= KIB;
    buf_printf(out, "%llu%s", (unsigned long long)size, units[unit]);
}

/* In quotes when it would be understood otherwise without them. What has both kinds of them cannot have been given. */
static void get_path(struct buf *out, const char *path)
{
    struct slice value;
    const struct slice text = slice_text(path);
    const char *wrong = input_value(text, &value);
    const char *quote = strchr(path, '"') != NULL ? "'" : "\"";
    if (wrong == NULL && slice_equal(value, text)) quote = "";
    buf_printf(out, "%s%s%s", quote, path, quote);
}

void config_get(const struct config *config, const char *option, struct buf *out)
{
    const uint32_t at = config_find(slice_text(option));
    if (at == config_row_count) return;
    const struct row *row = &config_rows[at];
    const void *field = (const uint8_t *)config + row->offset;
    const struct config_address *address = field;
    if (field == &config->memory_limit && config_share_print(config->memory_limit, out)) return;
    switch (row->kind) {
    case KIND_FILE:
    case KIND_PATH: get_path(out, field); return;
    case KIND_SECRET: buf_text(out, *(const char *)field != 0 ? CONFIG_HIDDEN : ""); return;
    case KIND_NAME:
    case KIND_LABEL:
    case KIND_ADVERTISE:
    case KIND_JOIN:
    case KIND_NETWORKS: buf_text(out, field); return;
    case KIND_LISTENER:
        if (address->host[0] == 0) {
            buf_text(out, "off");
        } else {
            print_address(out, address);
        }
        return;
    case KIND_CLUSTER:
        for (uint32_t i = 0; i < config->member_count; i++) {
            const struct config_member *member = &config->members[i];
            buf_printf(out, "%s%s=%s", i > 0 ? "," : "", member->name, member->address);
        }
        return;
    case KIND_MS:
    case KIND_SIZE:
    case KIND_COUNT:
        if (row->words[0] != NULL && *(const uint64_t *)field == 0) {
            buf_text(out, row->words[0]);
        } else if (row->kind == KIND_SIZE) {
            get_size(out, *(const uint64_t *)field);
        } else {
            buf_printf(out, "%llu", (unsigned long long)*(const uint64_t *)field);
        }
        return;
    case KIND_US: buf_printf(out, "%lld", (long long)*(const uint64_t *)field); return;
    case KIND_MODE: buf_printf(out, "%o", *(const uint32_t *)field); return;
    case KIND_FLAG: buf_text(out, *(const bool *)field ? "yes" : "no"); return;
    case KIND_WORD: buf_text(out, row->words[*(const uint32_t *)field]); return;
    case KIND_EVENTS: config_events_put(config->notify_events, out); return;
    }
    UNREACHABLE();
}
