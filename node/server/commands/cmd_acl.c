/* cmd_acl.c - the read-only ACL subcommands. The others are in cmd_acl_change.c. */
#include "node/server/commands/cmd_acl.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/commands/access.h"
#include "node/commands/command.h"
#include "node/commands/renamed.h"
#include "node/commands/subcommand.h"
#include "node/engine/eval.h"
#include "node/runtime/context.h"

#define GENPASS_BITS_MAX 4096
#define SHOWN(text) (int)((text).size < 64 ? (text).size : 64), (const char *)(text).data

bool cmd_acl_is_ready(struct eval *eval)
{
    eval_defer_local(eval, !access_catch_up(eval->core, eval->session), WAIT_READ_INDEX);
    if (eval->is_later) return false;
    return !users_are_unknown(eval->core->users) || eval_error(eval, ACCESS_BEHIND_TEXT);
}

static bool has_at_most(struct eval *eval, uint32_t count)
{
    if (eval->count <= count) return true;
    return eval_errorf(
        eval, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try ACL HELP.",
        SHOWN(eval->args[1]));
}

/* Takes @text. */
static void put_and_free(struct buf *out, struct buf *text)
{
    resp_put_bulk(out, buf_slice(text));
    buf_close(text);
}

/* Takes @items. */
static void put_items(struct eval *eval, uint32_t count, struct buf *items)
{
    resp_put_array(eval->out, count);
    buf_append(eval->out, items->data, items->size);
    buf_close(items);
}

void cmd_acl_whoami(struct eval *eval)
{
    resp_put_text(eval->out, login_name(eval->session));
}

/* LIST and USERS */
void cmd_acl_list(struct eval *eval)
{
    const struct users *users = eval->core->users;
    const bool is_short = slice_equal_fold(eval->args[1], "users");
    struct buf items = {0};
    uint32_t count = 0;
    if (!cmd_acl_is_ready(eval)) return;
    for (const struct user *user = users_next(users, ""); user != NULL;
         user = users_next(users, user->name), count++) {
        struct buf line = {0};
        buf_printf(&line, is_short ? "%s" : "user %s ", user->name);
        if (!is_short) buf_append(&line, user->rules.data, user->rules.size);
        put_and_free(&items, &line);
    }
    put_items(eval, count, &items);
}

/* Redis has no field "databases", so only a user with a database rule gets it. */
static void put_selector(struct eval *eval, const struct user_selector *selector,
                         bool with_databases)
{
    static const char *const names[] = {"commands", "keys", "channels"};
    const struct buf *rules[] = {&selector->command_rules, &selector->key_rules,
                                 &selector->channel_rules};
    for (uint32_t i = 0; i < 3; i++) {
        resp_put_text(eval->out, names[i]);
        resp_put_bulk(eval->out, slice_of(rules[i]->data, rules[i]->size - (rules[i]->size > 0)));
    }
    if (!with_databases) return;
    struct buf text = {0};
    rules_describe_databases(selector, &text);
    resp_put_text(eval->out, "databases");
    put_and_free(eval->out, &text);
}

void cmd_acl_getuser(struct eval *eval)
{
    if (!cmd_acl_is_ready(eval)) return;
    const struct user *user = users_find(eval->core->users, eval->args[2]);
    if (user == NULL) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    const bool is_confined = user_is_confined(user);
    resp_put_map(eval->out, is_confined ? 7 : 6, eval->protocol);
    resp_put_text(eval->out, "flags");
    resp_put_set(eval->out, user->is_nopass ? 2 : 1, eval->protocol);
    resp_put_text(eval->out, user->is_on ? "on" : "off");
    if (user->is_nopass) resp_put_text(eval->out, "nopass");
    resp_put_text(eval->out, "passwords");
    resp_put_array(eval->out, user->password_count);
    for (uint32_t i = 0; i < user->password_count; i++) {
        struct buf text = {0};
        password_print(&user->passwords[i], &text);
        put_and_free(eval->out, &text);
    }
    put_selector(eval, &user->selectors[0], is_confined);
    resp_put_text(eval->out, "selectors");
    resp_put_array(eval->out, user->selector_count - 1);
    for (uint32_t i = 1; i < user->selector_count; i++) {
        resp_put_map(eval->out, is_confined ? 4 : 3, eval->protocol);
        put_selector(eval, &user->selectors[i], is_confined);
    }
}

void cmd_acl_cat(struct eval *eval)
{
    const struct rules_commands *words = &eval->core->catalog->words;
    const uint32_t category = eval->count > 2 ? rules_category_bit(eval->args[2]) : 0;
    struct buf items = {0};
    uint32_t count = 0;
    if (!has_at_most(eval, 3)) return;
    if (eval->count > 2 && category == 0) {
        eval_errorf(eval, "ERR Unknown category '%.*s'", SHOWN(eval->args[2]));
        return;
    }
    for (; category == 0 && rules_category(count) != NULL; count++)
        resp_put_text(&items, rules_category(count));
    for (uint32_t at = 0; at < eval->core->catalog->database_place; at++) {
        if ((words->list[at].categories & category) == 0) continue;
        resp_put_text(&items, words->list[at].name);
        count++;
    }
    put_items(eval, count, &items);
}

void cmd_acl_genpass(struct eval *eval)
{
    uint8_t digits[GENPASS_BITS_MAX / 4];
    int64_t bits = 256;
    if (!has_at_most(eval, 3) || (eval->count > 2 && !eval_int(eval, 2, &bits))) return;
    if (bits <= 0 || bits > GENPASS_BITS_MAX) {
        eval_error(eval, "ERR ACL GENPASS argument must be the number of bits for the output "
                         "password, a positive number up to 4096");
        return;
    }
    const uint64_t size = ((uint64_t)bits + 3) / 4;
    passwords_random(eval->core->passwords, digits, size);
    for (uint64_t i = 0; i < size; i++) digits[i] = (uint8_t)("0123456789abcdef"[digits[i] % 16]);
    resp_put_bulk(eval->out, slice_of(digits, size));
}

static void put_verdict(struct eval *eval, const struct user *user, struct access_verdict verdict)
{
    struct buf text = {0};
    if (verdict.reason == DENIAL_NONE) {
        eval_ok(eval);
        return;
    }
    buf_printf(&text, "User %s has no permissions to %s the '", user->name,
               verdict.reason == DENIAL_COMMAND ? "run" : "access");
    buf_append(&text, verdict.object.data, verdict.object.size);
    buf_printf(&text, "' %s", denials_reason_name(verdict.reason));
    put_and_free(eval->out, &text);
}

void cmd_acl_dryrun(struct eval *eval)
{
    char text[192];
    const struct slice *args = eval->args + 3;
    const uint32_t count = eval->count - 3;
    if (!cmd_acl_is_ready(eval)) return;
    const struct user *user = users_find(eval->core->users, eval->args[2]);
    const struct command *command = renamed_find(eval->core->config->renames, args[0]);
    if (user == NULL) {
        eval_errorf(eval, "ERR User '%.*s' not found", SHOWN(eval->args[2]));
    } else if (command == NULL) {
        eval_errorf(eval, "ERR Command '%.*s' not found", SHOWN(args[0]));
    } else if (!command_arity_fits(command, count)) {
        eval_errorf(eval, "ERR wrong number of arguments for '%s' command", command->name);
    } else if (subcommand_refusal(command, args, count, text, sizeof text) != NULL) {
        eval_error(eval, text);
    } else {
        put_verdict(eval, user,
                    access_check(eval->core->catalog, user, eval->selected, command, args, count,
                                 &(uint64_t){0}));
    }
}

static void put_bytes(struct eval *eval, const char *name, const struct buf *value)
{
    resp_put_text(eval->out, name);
    resp_put_bulk(eval->out, buf_slice(value));
}

static void put_denial(struct eval *eval, const struct denial *denial)
{
    char age[32];
    const uint64_t wall_ms = eval->core->wall_ms;
    const uint64_t ms = wall_ms > denial->last_ms ? wall_ms - denial->last_ms : 0;
    (void)snprintf(age, sizeof age, "%" PRIu64 ".%03" PRIu64, ms / 1000, ms % 1000);
    resp_put_map(eval->out, 10, eval->protocol);
    eval_field_int(eval, "count", denial->count);
    eval_field(eval, "reason", denials_reason_name(denial->reason));
    eval_field(eval, "context", denial->context);
    put_bytes(eval, "object", &denial->object);
    put_bytes(eval, "username", &denial->name);
    resp_put_text(eval->out, "age-seconds");
    if (eval->protocol == 3) {
        buf_printf(eval->out, ",%s\r\n", age);
    } else {
        resp_put_text(eval->out, age);
    }
    put_bytes(eval, "client-info", &denial->client);
    eval_field_int(eval, "entry-id", denial->id);
    eval_field_int(eval, "timestamp-created", denial->first_ms);
    eval_field_int(eval, "timestamp-last-updated", denial->last_ms);
}

void cmd_acl_log(struct eval *eval)
{
    struct denials *denials = eval->core->denials;
    int64_t count = 10;
    if (!has_at_most(eval, 3)) return;
    if (eval->count > 2 && slice_equal_fold(eval->args[2], "reset")) {
        denials_clear(denials);
        eval_ok(eval);
        return;
    }
    if (eval->count > 2 && !eval_int(eval, 2, &count)) return;
    if (count > denials->count) count = denials->count;
    resp_put_array(eval->out, count > 0 ? (uint64_t)count : 0);
    for (int64_t i = 0; i < count; i++) put_denial(eval, &denials->list[i]);
}
