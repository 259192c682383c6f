#include "node/commands/manual.h"

#include <string.h>

#define LOCAL "Local: served by the receiving node, about itself or this connection."
#define MAP "Local: served by the receiving node, once it knows a leader."
#define READ "Linearizable read: sees every write that was acknowledged before it began."
#define READ_ALL "Linearizable read: each call sees the whole database at one point in time."
#define WRITE "Linearizable, atomic write: acknowledged once a quorum has it on disk."

const char *manual_guarantee(const struct command *command)
{
    const uint32_t flags = command->flags;
    if (command->guarantee != NULL) return command->guarantee;
    if ((flags & CMD_WRITE) != 0) return WRITE;
    if ((flags & CMD_HERE) != 0) return MANUAL_READ_HERE;
    if ((flags & CMD_READ) != 0) return (flags & CMD_APPLIED) != 0 ? READ_ALL : READ;
    return (flags & CMD_TOPOLOGY) != 0 ? MAP : LOCAL;
}

const char *manual_usual_kind(const struct command *command)
{
    const char *guarantee = manual_guarantee(command);
    if (strcmp(guarantee, WRITE) == 0) return "Write";
    if (strcmp(guarantee, READ) == 0) return "Read";
    return strcmp(guarantee, LOCAL) == 0 ? "Local" : NULL;
}

const char *manual_errors(const struct command *command)
{
    const uint32_t flags = command->flags;
    if (command->errors != NULL) return command->errors;
    if ((flags & CMD_WRITE) != 0) {
        if ((flags & CMD_FREES) != 0) return "CLUSTERDOWN MOVED UNCERTAIN TOOBIG";
        if ((flags & CMD_EXPIRY) != 0) return "CLUSTERDOWN MOVED UNCERTAIN NOSPACE";
        return "CLUSTERDOWN MOVED UNCERTAIN TOOBIG NOSPACE OOM";
    }
    if ((flags & CMD_HERE) != 0) return "CLUSTERDOWN COMPACTED TRYAGAIN";
    if ((flags & CMD_READ) != 0) return "CLUSTERDOWN MOVED TRYAGAIN";
    return (flags & CMD_TOPOLOGY) != 0 ? "CLUSTERDOWN" : "";
}

const char *manual_origin(const struct command *command)
{
    if (strncmp(command->name, "kv.", 3) == 0) return "FlashKV";
    return command->origin != NULL ? command->origin : "Redis";
}

/* ---- unsupported commands -------------------------------------------------------------------------------- */

static const struct manual_family families[] = {
    {"HyperLogLog internals", "use PFCOUNT or GET instead of these test commands of Redis",
     "pfdebug pfselftest"},
    {"Key migration",
     "a node does not send keys to other servers, use kvctl export, or DUMP and RESTORE",
     "migrate restore-asking"},
    {"Replication stream",
     "use redis-cli --rdb for an RDB file, and kvctl export to replicate to Redis or Valkey",
     "psync"},
    {"Vector sets", "not supported: use a VECTOR field of a search index, see docs/using/search.md",
     "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim"},
    {"Search tools", "not supported: see docs/reference/search-differences.md",
     "ft.add ft.del ft.dictadd ft.dictdel ft.dictdump ft.drop ft.explain "
     "ft.explaincli ft.get ft.mget ft.profile ft.spellcheck ft.sugadd ft.sugdel "
     "ft.sugget ft.suglen ft.syndump ft.synupdate"},
    {"Debugging", "use INFO or KV.DOCTOR to inspect a node", "debug"},
};

const struct manual_family *manual_family_at(uint32_t at)
{
    return at < sizeof families / sizeof families[0] ? &families[at] : NULL;
}

static uint8_t fold(uint8_t byte)
{
    return byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte + 32) : byte;
}

bool manual_lists(const char *names, struct slice name)
{
    for (const char *begin = names; *begin != 0;) {
        uint64_t size = 0;
        while (begin[size] != 0 && begin[size] != ' ') size++;
        if (size == name.size) {
            uint64_t i = 0;
            while (i < size && fold(name.data[i]) == (uint8_t)begin[i]) i++;
            if (i == size) return true;
        }
        begin += size + (begin[size] == ' ');
    }
    return false;
}

const char *manual_missing(struct slice name)
{
    for (uint32_t i = 0; name.size > 0 && manual_family_at(i) != NULL; i++) {
        if (manual_lists(families[i].names, name)) return families[i].reason;
    }
    return NULL;
}
