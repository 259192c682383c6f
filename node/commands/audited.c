#include "node/commands/audited.h"

#include "node/commands/command.h"
#include "node/commands/manual.h"
#include "node/session/session.h"
#include "node/users/audit_log.h"
#include "node/users/rules.h"
#include "node/util/context.h"
#include "node/util/net.h"
#include "storage/base/mem.h"

#define ARGS_MAX (RULES_COUNT_MAX + 3)
/* Commands whose arguments may be other commands, or scripts. */
#define CONTAINER_COMMANDS                                                                         \
    "command eval eval_ro evalsha evalsha_ro fcall fcall_ro function kv.once kv.txn script"
#define BEFORE_SCRIPTS "eval eval_ro load replace"

static bool is_secret_option(struct slice option)
{
    for (uint64_t at = 0; at + 4 <= option.size && at < 64; at++) {
        if (manual_lists("pass auth", slice_of(option.data + at, 4))) return true;
    }
    return false;
}

bool audited_is_secret(const struct slice *args, uint32_t at)
{
    if (at == 0) return false;
    if (slice_equal_fold(args[0], "auth")) return true;
    if (slice_equal_fold(args[0], "acl"))
        return (at > 2 && !slice_equal_fold(args[1], "deluser")) || rules_is_secret(args[at]);
    if (slice_equal_fold(args[0], ACL_CHANGE))
        return at > 2 && slice_equal_fold(args[1], "setuser") && rules_is_secret(args[at]);
    if (manual_lists("config sentinel", args[0])) return at > 2 && is_secret_option(args[at - 1]);
    if (!slice_equal_fold(args[0], "hello") || at == 1) return false;
    if (slice_equal_fold(args[at - 1], "auth") || slice_equal_fold(args[at - 2], "auth"))
        return true;
    /* Credentials whose AUTH was forgotten or misspelled. */
    return !manual_lists("auth setname", args[at]) && !slice_equal_fold(args[at - 1], "setname");
}

/* True if @script has a call or pcall with the literal name of a command that accepts passwords. Scripts may not
 * call any of these commands. */
static bool calls_with_secret(struct slice script)
{
    const uint8_t *end = script.data + script.size;
    for (const uint8_t *at = script.data; at < end;) {
        at = memmem(at, (size_t)(end - at), "call", 4);
        if (at == NULL) return false;
        at += 4;
        while (at < end && memchr("( \t\r\n", *at, 5) != NULL) at++;
        if (at == end || (*at != '\'' && *at != '"')) continue;
        const uint8_t *name = ++at;
        while (at < end && (*at | 0x20) >= 'a' && (*at | 0x20) <= 'z') at++;
        if (manual_lists("acl auth config hello migrate", slice_of(name, (uint64_t)(at - name))))
            return true;
    }
    return false;
}

/* Passwords may follow the argument at @at, which is not the first. */
static bool precedes_secret(const struct slice *args, uint32_t at)
{
    const struct slice before = args[at - 1];
    if (manual_lists("auth auth2 hello requirepass setuser", args[at])) {
        const struct command *command = command_find(before);
        return command == NULL || command->key_first != 1; /* Otherwise the word is a key. */
    }
    if (slice_equal_fold(before, "acl")) return slice_equal_fold(args[at], "dryrun");
    return manual_lists("config sentinel", before) && manual_lists("config set", args[at]);
}

uint32_t audited_secret_tail(const struct slice *args, uint32_t count)
{
    if (!manual_lists(CONTAINER_COMMANDS, args[0]) && command_find(args[0]) != NULL) return count;
    /* Arguments are searched, not parsed, because a malformed command may also contain a password. */
    for (uint32_t at = 1; at < count; at++) {
        if (manual_lists(BEFORE_SCRIPTS, args[at - 1]) && calls_with_secret(args[at])) return at;
        if (precedes_secret(args, at)) return at + 1;
    }
    return count;
}

void audited_wipe(const struct slice *args, uint32_t count)
{
    for (uint32_t at = count - 1; at > 0; at--) {
        if (audited_is_secret(args, at)) password_wipe(args[at]);
    }
}

/* Returns the audit event of a command, or NULL if the command changes nothing. */
static const char *event_of(const struct slice *args, uint32_t count)
{
    static const struct {
        const char *commands, *parts, *event;
    } events[] = {
        {"acl " ACL_CHANGE, "setuser deluser load", "users"},
        {"config " CONFIG_CHANGE, "set resetstat", "config"},
        {"kv.budget", NULL, "config"},
        {"kv.member", "add address promote remove replace", "members"},
        {"kv.shard", "add cancel merge move rebalance remove split", "members"},
        {"failover kv.join kv.transfer", NULL, "members"},
        {"kv.backup", "begin end", "backup"},
        {"kv.backupdone", "clear save", "backup"},
        {"client", "kill pause unpause", "clients"},
    };
    for (uint32_t i = 0; i < sizeof events / sizeof events[0]; i++) {
        if (!manual_lists(events[i].commands, args[0])) continue;
        if (events[i].parts == NULL || (count > 1 && manual_lists(events[i].parts, args[1])))
            return events[i].event;
    }
    return NULL;
}

void audited_note(struct core *core, const struct session *session, const struct slice *args,
                  uint32_t count, struct slice reply)
{
    const char *event = core->net->audit_log != NULL ? event_of(args, count) : NULL;
    struct slice outcome = slice_text(reply.size == 0 ? "forwarded" : "ok");
    if (event == NULL || slice_equal(reply, slice_text("+QUEUED\r\n"))) return;
    if (reply.size > 0 && reply.data[0] == '-') {
        struct slice rest = slice_of(reply.data + 1, reply.size - 1);
        (void)rules_next(&rest, &outcome); /* Only the error code: the rest may echo arguments. */
        if (session->user == NULL) return; /* Unauthenticated clients must not fill the disk. */
        if (count > 3) count = 3;
    }
    if (count > ARGS_MAX) count = ARGS_MAX;
    struct slice *shown = mem_copy(args, count * sizeof *args);
    for (uint32_t at = 0; at < count; at++) {
        if (audited_is_secret(args, at)) shown[at] = slice_text(AUDIT_LOG_HIDDEN);
    }
    if (slice_equal_fold(args[0], ACL_CHANGE)) shown[0] = slice_text("ACL");
    if (slice_equal_fold(args[0], CONFIG_CHANGE)) shown[0] = slice_text("CONFIG");
    audit_log_command(core, session, event, shown, count, outcome);
    mem_free(shown);
}
