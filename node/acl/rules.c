#include "node/acl/rules.h"

#include <stdio.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/format/space.h"

#define SYNTAX "Syntax error"
#define SHOWN_MAX 64u /* Bytes of a rule quoted in an error message. */

/* A user under construction. Functions that return a string return NULL on success, or why the rule is invalid. */
struct builder {
    const struct rules_commands *words;
    struct user *user;
    bool is_lenient;   /* Unknown command names are accepted. */
    bool is_in_parens; /* Rules apply to the last selector. */
};

static const char *const categories[] = {
    "keyspace", "read",   "write",       "set",       "sortedset",  "list",        "hash",
    "string",   "bitmap", "hyperloglog", "geo",       "stream",     "pubsub",      "admin",
    "fast",     "slow",   "blocking",    "dangerous", "connection", "transaction", "scripting",
    "kv",       "json",   "search",      "bloom"};

const char *rules_category(uint32_t at)
{
    return at < sizeof categories / sizeof categories[0] ? categories[at] : NULL;
}

uint32_t rules_category_bit(struct slice name)
{
    for (uint32_t at = 0; rules_category(at) != NULL; at++) {
        if (slice_equal_fold(name, categories[at])) return 1u << at;
    }
    return 0;
}

/* ---- words ------------------------------------------------------------------------------------------------ */

static bool is_blank(uint8_t byte)
{
    return byte == ' ' || byte == 0 || (byte >= '\t' && byte <= '\r');
}

static bool has_blank(struct slice text)
{
    for (uint64_t i = 0; i < text.size; i++) {
        if (is_blank(text.data[i])) return true;
    }
    return false;
}

static struct slice skip_bytes(struct slice text, uint64_t size)
{
    return slice_of(text.data + size, text.size - size);
}

const char *rules_name_error(struct slice name)
{
    if (has_blank(name)) return "Usernames can't contain spaces or null characters";
    if (name.size > 0 && name.data[0] == '>') return "The username is missing before the password";
    return name.size == 0 || name.size > USER_NAME_MAX ? "Usernames must be 1 to 255 bytes long"
                                                       : NULL;
}

bool rules_next(struct slice *rest, struct slice *word)
{
    while (rest->size > 0 && is_blank(rest->data[0])) *rest = skip_bytes(*rest, 1);
    if (rest->size == 0) return false;
    *word = slice_of(rest->data, 0);
    while (word->size < rest->size && !is_blank(rest->data[word->size])) word->size++;
    *rest = skip_bytes(*rest, word->size);
    return true;
}

bool rules_is_secret(struct slice rule)
{
    return rule.size > 0 && memchr("><#!", rule.data[0], 4) != NULL;
}

static void add_rule(struct buf *rules, const char *sign, struct slice text)
{
    buf_text(rules, sign);
    buf_append(rules, text.data, text.size);
    buf_u8(rules, ' ');
}

/* @rule must point into @rules. */
static void remove_rule(struct buf *rules, struct slice rule)
{
    const uint64_t at = (uint64_t)(rule.data - rules->data);
    rules->size -= rule.size + 1;
    memmove(rules->data + at, rule.data + rule.size + 1, rules->size - at);
}

/* ---- keys and channels ------------------------------------------------------------------------------------ */

/* Parses ~text, %R~text or &text. A malformed pattern grants nothing. */
static struct user_pattern pattern_of(struct slice rule)
{
    struct user_pattern pattern = {.grants = USER_BOTH};
    uint64_t at = 0;
    if (rule.data[0] == '%') {
        pattern.grants = 0;
        for (at = 1; at < rule.size && memchr("RrWw", rule.data[at], 4) != NULL; at++) {
            pattern.grants |= (rule.data[at] | 0x20) == 'r' ? USER_READ : USER_WRITE;
        }
        if (at == rule.size || rule.data[at] != '~') return (struct user_pattern){0};
    }
    pattern.text = skip_bytes(rule, at + 1);
    at = 0;
    while (at < pattern.text.size && memchr("*?[\\", pattern.text.data[at], 4) == NULL) at++;
    pattern.is_prefix = at + 1 == pattern.text.size && pattern.text.data[at] == '*';
    return pattern;
}

static bool allows_all(const struct buf *rules)
{
    return rules->size == 3 && rules->data[1] == '*';
}

static const char *add_pattern(struct buf *rules, struct slice rule)
{
    static const char *const signs[] = {
        [USER_READ] = "%R~", [USER_WRITE] = "%W~", [USER_BOTH] = "~"};
    struct user_pattern pattern = pattern_of(rule);
    const bool is_channel = rule.data[0] == '&';
    if (pattern.grants == 0) return SYNTAX;
    if (pattern.text.size > PATTERN_SIZE_MAX) return "A pattern must not exceed 1024 bytes";
    const bool is_star = slice_equal(pattern.text, slice_text("*"));
    if (allows_all(rules) && !(is_star && pattern.grants == USER_BOTH)) {
        return is_channel ? "Adding a pattern after the * pattern (or the 'allchannels' flag) is "
                            "not valid and does not have any effect. Try 'resetchannels' to start "
                            "with an empty list of channels"
                          : "Adding a pattern after the * pattern (or the 'allkeys' flag) is not "
                            "valid and does not have any effect. Try 'resetkeys' to start with an "
                            "empty list of patterns";
    }
    struct slice word;
    for (struct slice rest = buf_slice(rules); rules_next(&rest, &word);) {
        const struct user_pattern other = pattern_of(word);
        if (!slice_equal(other.text, pattern.text)) continue;
        if ((other.grants & pattern.grants) == pattern.grants) return NULL;
        pattern.grants |= other.grants;
        remove_rule(rules, word);
        break;
    }
    CHECK(pattern.grants <= USER_BOTH);
    if (is_star && pattern.grants == USER_BOTH) rules->size = 0;
    add_rule(rules, is_channel ? "&" : signs[pattern.grants], pattern.text);
    return NULL;
}

static struct user_pattern *compile_patterns(const struct buf *rules, uint32_t *count)
{
    struct slice word;
    uint32_t at = 0;
    for (struct slice rest = buf_slice(rules); rules_next(&rest, &word);) ++*count;
    struct user_pattern *patterns = mem_alloc((*count + 1) * sizeof *patterns);
    for (struct slice rest = buf_slice(rules); rules_next(&rest, &word);)
        patterns[at++] = pattern_of(word);
    return patterns;
}

/* ---- commands --------------------------------------------------------------------------------------------- */

/* Sets or clears the bits of the commands that the lowercase @name selects. Returns false if @name is unknown. */
static bool set_command_bits(const struct rules_commands *words, struct slice name, bool is_allowed,
                             uint64_t *bits)
{
    const bool is_all = slice_equal(name, slice_text("@all"));
    const uint32_t category = name.data[0] == '@' ? rules_category_bit(skip_bytes(name, 1)) : 0;
    bool is_known = category != 0;
    for (uint32_t at = 0; at < words->count; at++) {
        const struct rules_command *word = &words->list[at];
        if (word->is_internal) continue;
        const bool is_named = (uint8_t)word->name[0] == name.data[0] &&
                              name.size < sizeof word->name &&
                              memcmp(word->name, name.data, name.size) == 0 &&
                              (word->name[name.size] == 0 || word->name[name.size] == '|');
        if (!is_all && !is_named && (word->categories & category) == 0) continue;
        bits[at / 64] &= ~(1ull << (at % 64));
        bits[at / 64] |= (uint64_t)is_allowed << (at % 64);
        is_known = true;
    }
    return is_known;
}

static const char *add_command(struct builder *builder, struct user_selector *selector,
                               struct slice rule)
{
    uint8_t lowercase[SHOWN_MAX];
    struct buf *rules = &selector->command_rules;
    const bool is_allowed = rule.data[0] == '+';
    const char *unknown = "Unknown command or category name in ACL";
    if (rule.size < 2 || rule.size > sizeof lowercase) return unknown;
    for (uint64_t i = 1; i < rule.size; i++) {
        const uint8_t byte = rule.data[i];
        lowercase[i - 1] = byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte + 32) : byte;
    }
    const struct slice name = slice_of(lowercase, rule.size - 1);
    const bool is_known = set_command_bits(builder->words, name, is_allowed, selector->commands);
    if (!is_known && !builder->is_lenient && !builder->words->missing(name)) return unknown;
    if (slice_equal(name, slice_text("@all"))) rules->size = 0;
    /* This rule supersedes an earlier rule for the same name. */
    struct slice word;
    for (struct slice rest = buf_slice(rules); rules_next(&rest, &word);) {
        if (!slice_equal(skip_bytes(word, 1), name)) continue;
        remove_rule(rules, word);
        break;
    }
    add_rule(rules, is_allowed ? "+" : "-", name);
    return NULL;
}

/* ---- selectors -------------------------------------------------------------------------------------------- */

/* Parses the list of Valkey's rule db=0,1, which replaces the earlier database rules. */
static const char *set_databases(struct user_selector *selector, struct slice list)
{
    selector->denied_databases = USER_ALL_DATABASES;
    for (uint64_t begin = 0, end = 0; end <= list.size; end++) {
        int64_t database = 0;
        if (end < list.size && list.data[end] != ',') continue;
        if (!slice_int64(slice_of(list.data + begin, end - begin), &database)) return SYNTAX;
        if (database < 0 || database >= SPACE_DATABASES)
            return "The provided database ID is out of range";
        selector->denied_databases &= ~(1u << database);
        begin = end + 1;
    }
    return NULL;
}

void rules_describe_databases(const struct user_selector *selector, struct buf *out)
{
    const char *separator = "db=";
    if (selector->denied_databases == 0 || selector->denied_databases == USER_ALL_DATABASES) {
        buf_text(out, selector->denied_databases == 0 ? "alldbs" : "resetdbs");
        return;
    }
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if (!user_has_database(selector, database)) continue;
        buf_printf(out, "%s%u", separator, database);
        separator = ",";
    }
}

static const char *apply_to_selector(struct builder *builder, struct user_selector *selector,
                                     struct slice rule)
{
    static const char *const aliases[][2] = {{"allkeys", "~*"},
                                             {"allchannels", "&*"},
                                             {"allcommands", "+@all"},
                                             {"nocommands", "-@all"}};
    if (has_blank(rule)) return SYNTAX;
    for (uint32_t i = 0; i < sizeof aliases / sizeof aliases[0]; i++) {
        if (slice_equal_fold(rule, aliases[i][0])) rule = slice_text(aliases[i][1]);
    }
    const uint8_t sign = rule.data[0];
    if (sign == '~' || sign == '%') return add_pattern(&selector->key_rules, rule);
    if (sign == '&') return add_pattern(&selector->channel_rules, rule);
    if (sign == '+' || sign == '-') return add_command(builder, selector, rule);
    if (slice_equal_fold(rule, "resetkeys")) {
        selector->key_rules.size = 0;
    } else if (slice_equal_fold(rule, "resetchannels")) {
        selector->channel_rules.size = 0;
    } else if (slice_equal_fold(rule, "resetdbs")) {
        selector->denied_databases = USER_ALL_DATABASES;
    } else if (slice_equal_fold(rule, "alldbs")) {
        selector->denied_databases = 0;
    } else if (rule.size >= 3 && slice_equal_fold(slice_of(rule.data, 3), "db=")) {
        return set_databases(selector, skip_bytes(rule, 3));
    } else {
        return SYNTAX;
    }
    return NULL;
}

static void add_selector(const struct builder *builder)
{
    struct user_selector *selector = &builder->user->selectors[builder->user->selector_count++];
    buf_text(&selector->command_rules, "-@all ");
    if (builder->words->grants_channels) buf_text(&selector->channel_rules, "&* ");
}

static void truncate_selectors(struct user *user, uint32_t count)
{
    while (user->selector_count > count)
        user_selector_close(&user->selectors[--user->selector_count]);
}

/* Applies a selector, "(rule rule)", or a fragment of one. */
static const char *apply_in_parens(struct builder *builder, struct slice text)
{
    struct user *user = builder->user;
    if (!builder->is_in_parens) {
        if (user->selector_count == USER_SELECTORS_MAX) return "A user must not exceed 7 selectors";
        add_selector(builder);
        text = skip_bytes(text, 1);
    }
    builder->is_in_parens = text.size == 0 || text.data[text.size - 1] != ')';
    if (!builder->is_in_parens) text.size--;
    const char *error = NULL;
    for (struct slice rule; error == NULL && rules_next(&text, &rule);) {
        /* The ')' would end the selector when the stored rules are parsed again. */
        if (rule.data[rule.size - 1] == ')') return SYNTAX;
        error = apply_to_selector(builder, &user->selectors[user->selector_count - 1], rule);
    }
    return error;
}

/* ---- the user --------------------------------------------------------------------------------------------- */

static const char *apply_password(struct user *user, struct slice rule)
{
    struct password password;
    const uint8_t sign = rule.data[0];
    if (rule.size > RULES_PASSWORD_SIZE_MAX + 1) return "A password must not exceed 1024 bytes";
    if (sign == '>' || sign == '<') {
        password_sha256(skip_bytes(rule, 1), &password);
    } else if (!password_parse(skip_bytes(rule, 1), &password)) {
        return "The password hash must be exactly 64 characters and contain only lowercase "
               "hexadecimal characters";
    }
    uint32_t at = 0;
    while (at < user->password_count && !password_equal(&user->passwords[at], &password)) at++;
    if (sign == '<' || sign == '!') {
        if (at == user->password_count)
            return "The password you are trying to remove from the user does not exist";
        user->passwords[at] = user->passwords[--user->password_count];
        return NULL;
    }
    if (at == USER_PASSWORDS_MAX) return "A user must not exceed 8 passwords";
    if (at == user->password_count) user->passwords[user->password_count++] = password;
    user->is_nopass = false;
    return NULL;
}

static const char *apply(struct builder *builder, struct slice rule)
{
    struct user *user = builder->user;
    if (rule.size == 0) return NULL;
    if (builder->is_in_parens || rule.data[0] == '(') return apply_in_parens(builder, rule);
    if (rules_is_secret(rule)) return apply_password(user, rule);
    if (slice_equal_fold(rule, "on") || slice_equal_fold(rule, "off")) {
        user->is_on = slice_equal_fold(rule, "on");
    } else if (slice_equal_fold(rule, "nopass") || slice_equal_fold(rule, "resetpass")) {
        user->is_nopass = slice_equal_fold(rule, "nopass");
        user->password_count = 0;
    } else if (slice_equal_fold(rule, "clearselectors")) {
        truncate_selectors(user, 1);
    } else if (slice_equal_fold(rule, "reset")) {
        user->is_on = user->is_nopass = false;
        user->password_count = 0;
        truncate_selectors(user, 0);
        add_selector(builder);
    } else if (!slice_equal_fold(rule, "sanitize-payload") &&
               !slice_equal_fold(rule, "skip-sanitize-payload")) {
        /* Redis writes these two flags to ACL files; they affect only its RESTORE. */
        return apply_to_selector(builder, &user->selectors[0], rule);
    }
    return NULL;
}

/* Creates the user from the stored rules in @text. Returns false if they are malformed. */
static bool begin(struct builder *builder, struct slice name, struct slice text)
{
    bool is_valid = true;
    builder->user = mem_zero(sizeof *builder->user);
    memcpy(builder->user->name, name.data, name.size);
    add_selector(builder);
    builder->is_lenient = true;
    for (struct slice rule; is_valid && rules_next(&text, &rule);)
        is_valid = apply(builder, rule) == NULL;
    builder->is_lenient = false;
    return is_valid && !builder->is_in_parens;
}

/* Compiles the rules. Returns false if the user has too many. */
static bool finish(struct user *user)
{
    const struct user_selector *root = &user->selectors[0];
    uint32_t count = 0;
    for (uint32_t i = 0; i < user->selector_count; i++) {
        struct user_selector *selector = &user->selectors[i];
        selector->keys = compile_patterns(&selector->key_rules, &selector->key_count);
        selector->channels = compile_patterns(&selector->channel_rules, &selector->channel_count);
        count += selector->key_count + selector->channel_count;
    }
    user->is_unrestricted = root->denied_databases == 0 && allows_all(&root->key_rules) &&
                            allows_all(&root->channel_rules) &&
                            slice_equal(buf_slice(&root->command_rules), slice_text("+@all "));
    rules_describe(user, true, &user->rules);
    user->rules_hash = hash64(user->rules.data, user->rules.size);
    return count <= RULES_COUNT_MAX && user->rules.size <= RULES_SIZE_MAX;
}

struct user *rules_read(const struct rules_commands *words, struct slice name, struct slice text)
{
    struct builder builder = {.words = words};
    if (rules_name_error(name) != NULL || text.size > RULES_SIZE_MAX) return NULL;
    if (begin(&builder, name, text) && finish(builder.user)) return builder.user;
    user_destroy(builder.user);
    return NULL;
}

static struct user *reject(struct builder *builder, char *message, const char *why)
{
    (void)snprintf(message, RULES_MESSAGE_SIZE, "%s", why);
    user_destroy(builder->user);
    return NULL;
}

struct user *rules_apply(const struct rules_commands *words, struct slice name,
                         const struct user *before, const struct slice *rules, uint32_t count,
                         char *message)
{
    const char *too_many = "A user must not exceed 1024 rules or 16384 bytes of rules";
    struct builder builder = {.words = words};
    uint64_t size = 0;
    for (uint32_t i = 0; i < count; i++) size += rules[i].size;
    if (rules_name_error(name) != NULL) return reject(&builder, message, rules_name_error(name));
    if (count > RULES_COUNT_MAX || size > RULES_SIZE_MAX)
        return reject(&builder, message, too_many);
    CHECK(begin(&builder, name, before != NULL ? buf_slice(&before->rules) : slice_text("")));
    for (uint32_t i = 0; i < count; i++) {
        char text[RULES_MESSAGE_SIZE];
        const char *error = apply(&builder, rules[i]);
        if (error == NULL) continue;
        const struct slice shown = rules_is_secret(rules[i]) ? slice_text("(password)") : rules[i];
        (void)snprintf(text, sizeof text, "Error in ACL SETUSER modifier '%.*s': %s",
                       (int)(shown.size < SHOWN_MAX ? shown.size : SHOWN_MAX),
                       (const char *)shown.data, error);
        return reject(&builder, message, text);
    }
    if (builder.is_in_parens)
        return reject(&builder, message, "Unmatched parenthesis in acl selector");
    return finish(builder.user) ? builder.user : reject(&builder, message, too_many);
}

void rules_describe(const struct user *user, bool with_passwords, struct buf *out)
{
    buf_text(out, user->is_on ? "on " : "off ");
    if (user->is_nopass) buf_text(out, "nopass ");
    for (uint32_t i = 0; with_passwords && i < user->password_count; i++) {
        buf_u8(out, '#');
        password_print(&user->passwords[i], out);
        buf_u8(out, ' ');
    }
    for (uint32_t i = 0; i < user->selector_count; i++) {
        const struct user_selector *selector = &user->selectors[i];
        if (i > 0) buf_text(out, " (");
        buf_append(out, selector->key_rules.data, selector->key_rules.size);
        if (!allows_all(&selector->channel_rules)) buf_text(out, "resetchannels ");
        buf_append(out, selector->channel_rules.data, selector->channel_rules.size);
        if (selector->denied_databases != 0) {
            rules_describe_databases(selector, out);
            buf_u8(out, ' ');
        }
        buf_append(out, selector->command_rules.data, selector->command_rules.size - 1);
        if (i > 0) buf_u8(out, ')');
    }
}
