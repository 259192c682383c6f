/* cmd_command.c - COMMAND: what the command table and manual.h say of the commands, in the shapes of Redis 7.4. */
#include <stdio.h>

#include "node/commands/catalog.h"
#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/commands/manual.h"
#include "node/commands/renamed.h"
#include "node/commands/subcommand.h"
#include "node/commands/syntax.h"
#include "node/config/config.h"
#include "node/config/redis_renames.h"
#include "node/engine/eval.h"
#include "node/runtime/context.h"
#include "node/runtime/glob.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define WORDS_MAX 9u
#define NAME_SIZE 64u /* of a command and a subcommand together */

struct words {
    const char *list[WORDS_MAX];
    uint32_t count;
};

static void word_if(struct words *words, bool is_so, const char *word)
{
    if (!is_so) return;
    CHECK(words->count < WORDS_MAX);
    words->list[words->count++] = word;
}

static void put_words(struct eval *eval, const struct words *words)
{
    resp_put_set(eval->out, words->count, eval->protocol);
    for (uint32_t i = 0; i < words->count; i++) resp_put_simple(eval->out, words->list[i]);
}

static bool is_in_group(const struct command *command, const char *group)
{
    return slice_equal(slice_text(command->group), slice_text(group));
}

/* Words with a space between each, as simple or as bulk strings. */
static void put_list(struct eval *eval, const char *text, bool is_simple)
{
    uint64_t count = text[0] != 0;
    for (const char *at = text; *at != 0; at++) count += *at == ' ';
    resp_put_set(eval->out, count, eval->protocol);
    while (*text != 0) {
        const uint64_t size = strcspn(text, " ");
        if (is_simple) {
            buf_printf(eval->out, "+%.*s\r\n", (int)size, text);
        } else {
            resp_put_bulk(eval->out, slice_of(text, size));
        }
        text += size + (text[size] == ' ');
    }
}

/* ---- INFO ------------------------------------------------------------------------------------------------- */

static void put_flags(struct eval *eval, const struct command *command)
{
    const uint32_t flags = command->flags;
    struct words words = {.count = 0};
    if (subcommand_has(command) && command->arity < -1) { /* Its subcommands differ in them. */
        put_words(eval, &words);
        return;
    }
    word_if(&words, (flags & CMD_WRITE) != 0, "write");
    word_if(&words, (flags & CMD_WRITE) != 0 && (flags & (CMD_FREES | CMD_EXPIRY)) == 0, "denyoom");
    word_if(&words, (flags & CMD_READ) != 0 && !traits_has(command, TRAIT_ADMIN_FLAG), "readonly");
    word_if(&words, traits_has(command, TRAIT_ADMIN_FLAG), "admin");
    word_if(&words, is_in_group(command, "pubsub"), "pubsub");
    word_if(&words, (flags & CMD_BLOCKS) != 0, "blocking");
    word_if(&words, (flags & CMD_LOCAL) != 0, "loading");
    word_if(&words, (flags & CMD_LOCAL) != 0, "stale");
    word_if(&words, (flags & CMD_FAST) != 0, "fast");
    word_if(&words, command->open == OPEN_TO_ALL, "no_auth");
    word_if(&words, getkeys_moves(command), "movablekeys");
    put_words(eval, &words);
}

static uint32_t categories_of(const struct eval *eval, const struct command *command,
                              const struct subcommand *part)
{
    return eval->core->catalog->words.list[catalog_index(command, part)].categories;
}

static void put_categories(struct eval *eval, const struct command *command,
                           const struct subcommand *part)
{
    const uint32_t categories = categories_of(eval, command, part);
    resp_put_set(eval->out, (uint64_t)__builtin_popcount(categories), eval->protocol);
    for (uint32_t at = 0; rules_category(at) != NULL; at++) {
        if ((categories >> at & 1) != 0) buf_printf(eval->out, "+@%s\r\n", rules_category(at));
    }
}

/* Where some keys of a command are. */
struct spec {
    enum { SPEC_RANGE, SPEC_COUNTED, SPEC_UNKNOWN } kind;
    int64_t first, last; /* 0 as the last: there is one key */
    const char *keyword; /* The key stands behind it, which is looked for from first on. */
    bool is_other;       /* as in catalog_key_flags() */
    bool is_half;        /* of the arguments that follow */
    const char *part;    /* The subcommand that has them; NULL: none. */
};
#define SPECS_MAX 4u

/* How a part of a specification of keys begins: its type, and how many pairs follow. */
static void put_spec_type(struct eval *eval, const char *name, const char *type, uint64_t pairs)
{
    resp_put_text(eval->out, name);
    resp_put_map(eval->out, 2, eval->protocol);
    eval_field(eval, "type", type);
    resp_put_text(eval->out, "spec");
    resp_put_map(eval->out, pairs, eval->protocol);
}

static void put_key_spec(struct eval *eval, const struct command *command, struct spec spec)
{
    resp_put_map(eval->out, 3, eval->protocol);
    resp_put_text(eval->out, "flags");
    put_list(eval,
             spec.part != NULL ? catalog_part_flags(command, slice_text(spec.part))
                               : catalog_key_flags(command, spec.is_other),
             true);
    if (spec.kind == SPEC_UNKNOWN) {
        put_spec_type(eval, "begin_search", "unknown", 0);
        put_spec_type(eval, "find_keys", "unknown", 0);
        return;
    }
    if (spec.keyword != NULL) {
        put_spec_type(eval, "begin_search", "keyword", 2);
        eval_field(eval, "keyword", spec.keyword);
        eval_field_int(eval, "startfrom", (uint64_t)spec.first);
    } else {
        put_spec_type(eval, "begin_search", "index", 1);
        eval_field_int(eval, "index", (uint64_t)spec.first);
    }
    put_spec_type(eval, "find_keys", spec.kind == SPEC_COUNTED ? "keynum" : "range", 3);
    if (spec.kind == SPEC_COUNTED) {
        eval_field_int(eval, "keynumidx", 0);
        eval_field_int(eval, "firstkey", 1);
        eval_field_int(eval, "keystep", getkeys_count_step(command));
    } else {
        eval_field_int(eval, "lastkey",
                       (uint64_t)(spec.last <= 0 ? spec.last : spec.last - spec.first));
        eval_field_int(eval, "keystep", spec.is_half ? 1 : (uint64_t)command->key_step);
        eval_field_int(eval, "limit", spec.is_half ? 2 : 0);
    }
}

/* These two return how many @specs they made. */
static uint32_t fixed_specs(const struct command *command, struct spec *specs)
{
    const bool differ = strcmp(catalog_key_flags(command, false),
                               catalog_key_flags(command, true)) != 0;
    if (command->key_first == 0) return 0;
    specs[0] = (struct spec){.first = command->key_first, .last = command->key_last};
    if (!differ || command->key_last == command->key_first) return 1;
    specs[0].last = 0;
    specs[1] = (struct spec){
        .first = command->key_first + 1, .last = command->key_last, .is_other = true};
    return 2;
}

static uint32_t moved_specs(const struct command *command, struct spec *specs)
{
    if (!getkeys_moves(command)) return 0;
    if (getkeys_count_arg(command) != 0) {
        specs[0] = (struct spec){
            .kind = SPEC_COUNTED, .first = getkeys_count_arg(command), .is_other = true};
    } else if (getkeys_of_streams(command)) {
        specs[0] = (struct spec){
            .keyword = "STREAMS", .first = -command->arity - 3, .last = -1, .is_half = true};
    } else if (is_in_group(command, "geo")) {
        specs[0] = (struct spec){.keyword = "STORE", .first = -command->arity, .is_other = true};
        specs[1] = (struct spec){
            .keyword = "STOREDIST", .first = -command->arity, .is_other = true};
    } else {
        specs[0] = (struct spec){.kind = SPEC_UNKNOWN};
        specs[1] = (struct spec){.kind = SPEC_UNKNOWN, .is_other = true};
    }
    return getkeys_stores(command) ? 2 : 1;
}

static void put_key_specs(struct eval *eval, const struct command *command)
{
    struct spec specs[SPECS_MAX];
    uint32_t count = fixed_specs(command, specs);
    count += moved_specs(command, specs + count);
    resp_put_array(eval->out, count);
    for (uint32_t i = 0; i < count; i++) put_key_spec(eval, command, specs[i]);
}

static const char *full_name(const struct subcommand *part, char name[NAME_SIZE])
{
    const int size = snprintf(name, NAME_SIZE, "%s|%s", part->container, part->name);
    CHECK(size > 0 && size < (int)NAME_SIZE);
    return name;
}

static void put_subcommand(struct eval *eval, const struct command *command,
                           const struct subcommand *part)
{
    char name[NAME_SIZE];
    const bool has_key = (part->flags & SUBCOMMAND_KEY) != 0;
    const bool is_local = (command->flags & CMD_LOCAL) != 0 || part->function == subcommand_help;
    struct words flags = {.count = 0};
    const bool writes = has_key && (command->flags & CMD_WRITE) != 0;
    word_if(&flags,
            (categories_of(eval, command, part) & rules_category_bit(slice_text("write"))) != 0,
            "write");
    word_if(&flags,
            writes && strstr(catalog_part_flags(command, slice_text(part->name)), "insert") != NULL,
            "denyoom");
    word_if(&flags, has_key && !writes, "readonly");
    word_if(&flags, (part->flags & SUBCOMMAND_ADMIN) != 0, "admin");
    word_if(&flags, is_in_group(command, "pubsub") && part->function != subcommand_help, "pubsub");
    word_if(&flags, is_local, "loading");
    word_if(&flags, is_local, "stale");
    resp_put_array(eval->out, 10);
    resp_put_text(eval->out, full_name(part, name));
    resp_put_int(eval->out, part->arity);
    put_words(eval, &flags);
    resp_put_int(eval->out, has_key ? 2 : 0);
    resp_put_int(eval->out, has_key ? 2 : 0);
    resp_put_int(eval->out, has_key ? 1 : 0);
    put_categories(eval, command, part);
    put_list(eval, part->tips != NULL ? part->tips : "", false);
    resp_put_array(eval->out, has_key ? 1 : 0);
    if (has_key) put_key_spec(eval, command, (struct spec){.first = 2, .part = part->name});
    resp_put_array(eval->out, 0);
}

/* The next one that is listed, from *@at on; NULL: there is none. */
static const struct subcommand *next_listed(const struct command *command, uint32_t *at)
{
    const struct subcommand *part = NULL;
    while ((part = subcommand_at(command, *at)) != NULL) {
        *at += 1;
        if ((part->flags & SUBCOMMAND_REFUSED) == 0) return part;
    }
    return NULL;
}

static uint32_t count_listed(const struct command *command)
{
    uint32_t count = 0;
    for (uint32_t at = 0; next_listed(command, &at) != NULL;) count++;
    return count;
}

static void put_command(struct eval *eval, const struct command *command)
{
    const struct subcommand *part = NULL;
    const bool is_container = subcommand_has(command);
    resp_put_array(eval->out, 10);
    resp_put_text(eval->out, command->name);
    resp_put_int(eval->out, command->arity);
    put_flags(eval, command);
    resp_put_int(eval->out, is_container ? 0 : command->key_first);
    resp_put_int(eval->out, is_container ? 0 : command->key_last);
    resp_put_int(eval->out, is_container ? 0 : command->key_step);
    put_categories(eval, command, NULL);
    put_list(eval, command->tips != NULL ? command->tips : "", false);
    if (is_container) {
        resp_put_array(eval->out, 0);
    } else {
        put_key_specs(eval, command);
    }
    resp_put_array(eval->out, count_listed(command));
    for (uint32_t at = 0; (part = next_listed(command, &at)) != NULL;) {
        put_subcommand(eval, command, part);
    }
}

/* Iterates from *@at, which starts at 0, over the commands that rename-command has not disabled. NULL: the end. */
static const struct command *next_enabled(const struct eval *eval, uint32_t *at)
{
    const struct command *command = command_at((*at)++);
    while (command != NULL && renamed_is_disabled(eval->core->config->renames, command))
        command = command_at((*at)++);
    return command;
}

static uint32_t count_enabled(const struct eval *eval)
{
    uint32_t count = 0;
    for (uint32_t at = 0; next_enabled(eval, &at) != NULL;) count++;
    return count;
}

/* A command, or a subcommand as in config|get: then *@part is set. NULL: nobody can send such a one. */
static const struct command *find_listed(const struct eval *eval, struct slice name,
                                         const struct subcommand **part)
{
    const uint8_t *bar = name.size > 0 ? memchr(name.data, '|', name.size) : NULL;
    const uint64_t size = bar == NULL ? name.size : (uint64_t)(bar - name.data);
    const struct command *command = renamed_find(eval->core->config->renames,
                                                 slice_of(name.data, size));
    *part = NULL;
    if (command == NULL) return NULL;
    if (bar == NULL) return command;
    *part = subcommand_find(command, slice_of(bar + 1, name.size - size - 1));
    return *part == NULL || ((*part)->flags & SUBCOMMAND_REFUSED) != 0 ? NULL : command;
}

void cmd_command_info(struct eval *eval)
{
    const uint32_t all = eval->count <= 2 ? count_enabled(eval) : eval->count - 2;
    uint32_t at = 0;
    if (!eval_names_fit(eval, 2)) return;
    resp_put_array(eval->out, all);
    for (uint32_t i = 0; i < all; i++) {
        const struct subcommand *part = NULL;
        const struct command *command = eval->count <= 2
                                            ? next_enabled(eval, &at)
                                            : find_listed(eval, eval->args[i + 2], &part);
        if (command == NULL) {
            resp_put_null(eval->out, eval->protocol);
        } else if (part != NULL) {
            put_subcommand(eval, command, part);
        } else {
            put_command(eval, command);
        }
    }
}

/* ---- DOCS ------------------------------------------------------------------------------------------------- */

static void put_lower(struct eval *eval, struct slice text)
{
    char lower[64];
    const uint64_t size = text.size < sizeof lower ? text.size : sizeof lower;
    for (uint64_t i = 0; i < size; i++) {
        const uint8_t byte = text.data[i];
        lower[i] = (char)(byte >= 'A' && byte <= 'Z' ? byte + 32 : byte);
    }
    resp_put_bulk(eval->out, slice_of(lower, size));
}

static void put_argument(struct eval *eval, const struct syntax *syntax, uint32_t at)
{
    const struct syntax_node *node = &syntax->nodes[at];
    const bool has_flags = node->is_optional || node->is_multiple;
    struct words flags = {.count = 0};
    resp_put_map(eval->out,
                 2u + (node->kind == SYNTAX_VALUE) + (node->token.size > 0) + has_flags +
                     (node->first != 0),
                 eval->protocol);
    resp_put_text(eval->out, "name");
    if (node->kind == SYNTAX_VALUE) {
        resp_put_bulk(eval->out, node->name);
    } else if (node->kind == SYNTAX_TOKEN) {
        put_lower(eval, node->token);
    } else {
        resp_put_text(eval->out, node->kind == SYNTAX_ONEOF ? "choice" : "block");
    }
    eval_field(eval, "type", syntax_type(node));
    if (node->kind == SYNTAX_VALUE) {
        resp_put_text(eval->out, "display_text");
        resp_put_bulk(eval->out, node->name);
    }
    if (node->token.size > 0) {
        resp_put_text(eval->out, "token");
        resp_put_bulk(eval->out, node->token);
    }
    if (has_flags) {
        resp_put_text(eval->out, "flags");
        word_if(&flags, node->is_optional, "optional");
        word_if(&flags, node->is_multiple, "multiple");
        put_words(eval, &flags);
    }
    if (node->first != 0) {
        resp_put_text(eval->out, "arguments");
        resp_put_array(eval->out, syntax_children(syntax, at));
    }
}

static void put_arguments(struct eval *eval, const struct syntax *syntax)
{
    resp_put_text(eval->out, "arguments");
    resp_put_array(eval->out, syntax_children(syntax, 0));
    for (uint32_t at = syntax_next(syntax, 0); at != 0; at = syntax_next(syntax, at)) {
        put_argument(eval, syntax, at);
    }
}

static void put_fields(struct eval *eval, const char *const (*fields)[2], uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        eval_field(eval, fields[i][0], fields[i][1]);
    }
}

static void put_subcommand_docs(struct eval *eval, const struct command *command,
                                const struct subcommand *part)
{
    struct syntax syntax;
    char name[NAME_SIZE];
    CHECK(syntax_parse(part->syntax, &syntax));
    const bool has_arguments = syntax_children(&syntax, 0) > 0;
    const char *const fields[][2] = {
        {"summary", part->summary},
        {"since", part->since},
        {"group", command->group},
        {"complexity", command->complexity},
    };
    const uint32_t count = sizeof fields / sizeof fields[0];
    resp_put_text(eval->out, full_name(part, name));
    resp_put_map(eval->out, count + has_arguments, eval->protocol);
    put_fields(eval, fields, count);
    if (has_arguments) put_arguments(eval, &syntax);
}

static void put_docs(struct eval *eval, const struct command *command)
{
    struct syntax syntax;
    const struct subcommand *part = NULL;
    CHECK(syntax_parse(command->syntax, &syntax));
    const uint32_t subcommands = count_listed(command);
    const bool has_arguments = subcommands == 0 && syntax_children(&syntax, 0) > 0;
    const char *differs = command->differs;
    const char *const fields[][2] = {
        {"summary", command->summary},      {"since", command->since},
        {"group", command->group},          {"complexity", command->complexity},
        {"syntax", command->syntax},        {"guarantee", manual_guarantee(command)},
        {"errors", manual_errors(command)}, {"differs", differs},
    };
    const uint32_t count = sizeof fields / sizeof fields[0] - (differs == NULL);
    resp_put_text(eval->out, command->name);
    resp_put_map(eval->out, count + has_arguments + (subcommands > 0), eval->protocol);
    put_fields(eval, fields, count);
    if (has_arguments) put_arguments(eval, &syntax);
    if (subcommands == 0) return;
    resp_put_text(eval->out, "subcommands");
    resp_put_map(eval->out, subcommands, eval->protocol);
    for (uint32_t at = 0; (part = next_listed(command, &at)) != NULL;) {
        put_subcommand_docs(eval, command, part);
    }
}

void cmd_command_docs(struct eval *eval)
{
    uint32_t found = 0;
    const struct subcommand *part = NULL;
    if (eval->count == 2) {
        resp_put_map(eval->out, count_enabled(eval), eval->protocol);
        const struct command *command = NULL;
        for (uint32_t at = 0; (command = next_enabled(eval, &at)) != NULL;) put_docs(eval, command);
        return;
    }
    if (!eval_names_fit(eval, 2)) return;
    for (uint32_t i = 2; i < eval->count; i++)
        found += find_listed(eval, eval->args[i], &part) != NULL;
    resp_put_map(eval->out, found, eval->protocol);
    for (uint32_t i = 2; i < eval->count; i++) {
        const struct command *command = find_listed(eval, eval->args[i], &part);
        if (command != NULL && part == NULL) put_docs(eval, command);
        if (command != NULL && part != NULL) put_subcommand_docs(eval, command, part);
    }
}

/* ---- GETKEYS ---------------------------------------------------------------------------------------------- */

void cmd_command_getkeys(struct eval *eval)
{
    const bool with_flags = slice_equal_fold(eval->args[1], "getkeysandflags");
    struct buf keys = {0};
    struct slice *args = mem_copy(eval->args + 2, (eval->count - 2) * sizeof *args);
    args[0] = redis_renames_resolve(eval->core->config->renames, args[0]);
    const char *error = getkeys_find(args, eval->count - 2, &keys);
    if (error != NULL) {
        eval_error(eval, error);
        buf_close(&keys);
        mem_free(args);
        return;
    }
    resp_put_array(eval->out, keys.size / sizeof(struct getkeys_key));
    for (uint64_t at = 0; at < keys.size; at += sizeof(struct getkeys_key)) {
        struct getkeys_key found;
        memcpy(&found, keys.data + at, sizeof found);
        if (with_flags) resp_put_array(eval->out, 2);
        resp_put_bulk(eval->out, found.key);
        if (!with_flags) continue;
        put_list(eval,
                 found.command == NULL ? "RO access"
                                       : catalog_call_flags(found.command, found.is_other,
                                                            found.call.args, found.call.count),
                 true);
    }
    buf_close(&keys);
    mem_free(args);
}

/* ---- LIST --------------------------------------------------------------------------------------------------- */

struct filter {
    bool by_module, by_category, by_pattern;
    struct slice value;
};

static bool passes(const struct eval *eval, const struct filter *filter,
                   const struct command *command, const struct subcommand *part, const char *name)
{
    if (filter->by_module) return false; /* There are no modules. */
    if (filter->by_pattern) return glob_match_fold(filter->value, name);
    if (!filter->by_category) return true;
    return (categories_of(eval, command, part) & rules_category_bit(filter->value)) != 0;
}

/* COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern] */
void cmd_command_list(struct eval *eval)
{
    const bool is_filtered = eval->count == 5 && slice_equal_fold(eval->args[2], "filterby");
    const struct filter filter = {
        .by_module = is_filtered && slice_equal_fold(eval->args[3], "module"),
        .by_category = is_filtered && slice_equal_fold(eval->args[3], "aclcat"),
        .by_pattern = is_filtered && slice_equal_fold(eval->args[3], "pattern"),
        .value = is_filtered ? eval->args[4] : slice_of("", 0),
    };
    struct buf names = {0};
    uint64_t count = 0;
    if (eval->count != 2 && !filter.by_module && !filter.by_category && !filter.by_pattern) {
        eval_syntax_error(eval);
        return;
    }
    if (filter.by_pattern && !eval_pattern_fits(eval, filter.value)) return;
    if (!eval_names_fit(eval, 2)) return;
    const struct command *command = NULL;
    for (uint32_t i = 0; (command = next_enabled(eval, &i)) != NULL;) {
        const struct subcommand *part = NULL;
        char name[NAME_SIZE];
        if (passes(eval, &filter, command, NULL, command->name)) {
            resp_put_text(&names, command->name);
            count++;
        }
        for (uint32_t at = 0; (part = next_listed(command, &at)) != NULL;) {
            if (!passes(eval, &filter, command, part, full_name(part, name))) continue;
            resp_put_text(&names, name);
            count++;
        }
    }
    resp_put_array(eval->out, count);
    buf_append(eval->out, names.data, names.size);
    buf_close(&names);
}

void cmd_command_count(struct eval *eval)
{
    resp_put_int(eval->out, count_enabled(eval));
}

void cmd_command(struct eval *eval)
{
    if (eval->count == 1) {
        cmd_command_info(eval);
    } else {
        subcommand_run(eval);
    }
}
