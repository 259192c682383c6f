#include "tests/sim/mixed/mixed_access.h"

#include "storage/base/check.h"
#include "tests/sim/mixed/mixed_inner.h"

#define EVERY_KEY UINT32_MAX

/* ---- users ----------------------------------------------------------------------------------- */

static bool has_users(const struct mixed *mixed)
{
    return (mixed->features.families >> FAMILY_ACL & 1) != 0;
}

/* Most keys are allowed, or hardly any transaction would run. */
static void choose_keys(struct mixed *mixed, struct mixed_user *user)
{
    user->readable = mixed_below(mixed, 6) == 0 ? EVERY_KEY : 0;
    user->writable = mixed_below(mixed, 6) == 0 ? EVERY_KEY : 0;

    for (uint32_t name = 0; name < MIXED_NAMES; name++) {
        const uint32_t roll = mixed_below(mixed, 9);
        if (roll != 0 && roll != 1) user->readable |= 1u << name;
        if (roll != 0 && roll != 2) user->writable |= 1u << name;
    }
}

void mixed_access_start(struct mixed *mixed)
{
    static const char *const names[MIXED_USERS] = {"default",     "limited", "replicated1",
                                                   "replicated2", "local1",  "local2"};
    for (uint32_t i = 0; i < MIXED_USERS; i++) {
        mixed->users[i] = (struct mixed_user){names[i], EVERY_KEY, EVERY_KEY};
        if (i >= MIXED_FIRST_REPLICATED) choose_keys(mixed, &mixed->users[i]);
    }

    /* A core that looks this name up again finds the unrestricted replicated user. */
    if (has_users(mixed) && mixed_below(mixed, 2) == 0) {
        mixed->users[MIXED_ADMIN].name = "admin";
        mixed->users[MIXED_FIRST_LOCAL].name = "default";
    }
}

void mixed_access_rules(const struct mixed *mixed, const struct mixed_user *user, struct buf *out)
{
    static const char *const prefixes[2][2] = {{NULL, "%W~"}, {"%R~", "~"}};
    const char *all = prefixes[user->readable == EVERY_KEY][user->writable == EVERY_KEY];
    buf_printf(out, "%s on nopass allchannels +@all", user->name);
    if (all != NULL) buf_printf(out, " %s*", all);
    if ((user->readable & user->writable) == EVERY_KEY) return;

    /* The keys and the range of mixed_stall.c, but not those of kvctl. */
    buf_text(out, " ~[a-z] ~[a-jl-z]* ~k[^v]* ~hot*");
    for (uint32_t i = 0; i < MIXED_NAMES; i++) {
        const char *name = mixed->generator.names[i];
        const char *prefix = prefixes[user->readable >> i & 1][user->writable >> i & 1];
        if (prefix == NULL) continue;
        if (i % 2 == 0) {
            buf_printf(out, " %s%s", prefix, name);
        } else {
            buf_printf(out, " %s%c*%s", prefix, name[0], strchr(name, ':'));
        }
    }
}

const struct mixed_user *mixed_access_default(const struct mixed *mixed)
{
    const struct mixed_user *user = mixed->users;
    while (strcmp(user->name, "default") != 0) user++;
    return user;
}

static void add_line(const struct mixed *mixed, const struct mixed_user *user, struct buf *file)
{
    buf_text(file, "user ");
    mixed_access_rules(mixed, user, file);
    buf_text(file, "\n");
}

void mixed_access_load_file(struct mixed *mixed)
{
    struct sim *sim = mixed->sim;
    const struct mixed_user *admin = &mixed->users[MIXED_ADMIN];
    if (!has_users(mixed)) return;

    if (admin != mixed_access_default(mixed)) add_line(mixed, admin, &sim->acl_file);
    for (uint32_t i = MIXED_FIRST_LOCAL; i < MIXED_USERS; i++)
        add_line(mixed, &mixed->users[i], &sim->acl_file);
    sim_note(sim, "%.*s", (int)sim->acl_file.size, (const char *)sim->acl_file.data);

    for (uint32_t i = 0; i < sim->node_count; i++) sim_load_acl_file(&sim->nodes[i]);
}

const struct mixed_user *mixed_access_choose(struct mixed *mixed)
{
    if (!has_users(mixed)) return &mixed->users[MIXED_ADMIN];
    const uint32_t roll = mixed_below(mixed, 2 * MIXED_USERS);
    if (roll < MIXED_USERS) return &mixed->users[roll];
    return &mixed->users[roll % 3 == 0 ? MIXED_LIMITED : MIXED_ADMIN];
}

/* ---- what commands need ---------------------------------------------------------------------- */

/* A letter for each key, of which the last applies to all further keys: r(ead), w(rite), b(oth) or e(ither). So "rw"
 * reads the first key and writes the second. The rows follow the key specifications of Redis, and
 * docs/operating/acl.md. */
static const struct {
    const char *needs, *commands;
} key_needs[] = {
    {"e", "exists hexists hlen hstrlen kv.newer llen memory object scard sismember strlen touch "
          "type watch "
          "xlen zcard"},
    {"r", "bf.card bf.debug bf.exists bf.info bf.mexists bf.scandump "
          "bitcount bitfield_ro bitpos digest dump expiretime geodist geohash geopos georadius_ro "
          "georadiusbymember_ro geosearch get getbit getrange hexpiretime hget hgetall hkeys hmget "
          "hpexpiretime hpttl hrandfield hscan httl hvals json.arrindex json.arrlen json.debug "
          "json.get json.mget json.objkeys json.objlen json.resp json.strlen json.type kv.get "
          "kv.history kv.watch lcs lindex lpos lrange mget pexpiretime pfcount pttl sdiff sinter "
          "sintercard smembers smismember sort_ro srandmember sscan substr sunion ttl xinfo "
          "xpending xrange xread xreadgroup xrevrange zcount zdiff zinter zintercard zlexcount "
          "zmscore zrandmember zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex "
          "zrevrangebyscore zrevrank zscan zscore zunion"},
    {"w", "append del expire expireat geoadd hdel hexpire hexpireat hmset hpersist hpexpire "
          "hpexpireat hset hsetex hsetnx linsert lpush lpushx lrem lset ltrim mset msetex msetnx "
          "persist pexpire pexpireat pfadd psetex restore rpush rpushx sadd set setex setnx "
          "setrange srem unlink xack xackdel xadd xautoclaim xclaim xdel xdelex xgroup xsetid "
          "xcfgset xidmprecord xnack "
          "xtrim zadd zrem zremrangebylex zremrangebyrank zremrangebyscore"},
    {"b", "bf.add bf.insert bf.loadchunk bf.madd bf.reserve "
          "bitfield blmpop blpop brpop bzmpop bzpopmax bzpopmin decr decrby delex delifeq eval "
          "getdel getex getset hgetdel hgetex hincrby hincrbyfloat incr incrby incrbyfloat increx "
          "json.arrappend json.arrinsert json.arrpop json.arrtrim json.clear json.del json.forget "
          "json.merge json.mset json.numincrby json.nummultby json.set json.strappend json.toggle "
          "kv.lock kv.renew kv.repair kv.unlock lmpop lpop move rpop setbit spop zincrby zmpop "
          "zpopmax zpopmin"},
    {"wr", "bitop geosearchstore sdiffstore sinterstore sunionstore zdiffstore zinterstore "
           "zrangestore zunionstore"},
    {"rw", "copy georadius georadiusbymember sort"},
    {"bw", "blmove brpoplpush lmove rename renamenx rpoplpush smove"},
    {"br", "pfmerge"},
    /* These two depend on their forms: INCR or LMPOP; and a condition, SET and GET. */
    {"b", "kv.once"},
    {"rwr", "kv.txn"},
};

static bool has_option(const struct mixed_part *part, const char *option)
{
    for (struct reader args = reader_of(buf_slice(&part->args)); args.at != args.end;) {
        if (slice_equal(reader_sized(&args), slice_text(option))) return true;
    }
    return false;
}

/* NULL: it has no row. */
static const char *row_of(const struct command *command)
{
    const struct mixed_part part = {.command = command};
    for (size_t i = 0; i < sizeof key_needs / sizeof key_needs[0]; i++) {
        if (mixed_form_is(&part, key_needs[i].commands)) return key_needs[i].needs;
    }
    return NULL;
}

bool mixed_access_covers(const struct command *command)
{
    /* The keys of these are channels. */
    const struct mixed_part part = {.command = command};
    if (command->key_first == 0 || mixed_form_is(&part, "spublish ssubscribe sunsubscribe"))
        return true;
    return row_of(command) != NULL;
}

static const char *needs_of(const struct mixed *mixed, const struct mixed_part *part)
{
    if (mixed_form_is(part, "bitfield") && has_option(part, "GET")) return "r";
    if (mixed_form_is(part, "set") &&
        (has_option(part, "GET") || has_option(part, "IFEQ") || has_option(part, "IFNE")))
        return "b";

    const char *needs = row_of(part->command);
    if (needs != NULL) return needs;
    sim_fail(mixed->sim, "%s needs a row in tests/sim/mixed/mixed_access.c", part->command->name);
    return "b";
}

static uint32_t names_with(const struct mixed_user *user, char need)
{
    switch (need) {
    case 'r': return user->readable;
    case 'w': return user->writable;
    case 'b': return user->readable & user->writable;
    case 'e': return user->readable | user->writable;
    default: UNREACHABLE();
    }
}

/* No value, member or option equals the name of a key. */
static bool has_keys(const struct mixed *mixed, const struct mixed_user *user,
                     const struct mixed_part *part)
{
    const char *needs = NULL;
    if (part->check == CHECK_FLUSH || mixed_form_is(part, "kv.fence kv.receipt"))
        return user->writable == EVERY_KEY;
    if (mixed_form_is(part, "kv.range kv.backup kv.backupdone sync"))
        return user->readable == EVERY_KEY;

    /* Only the pattern `*` matches the empty key. It is never the destination. */
    if (mixed_form_is(part, "blpop del mget sunionstore") && has_option(part, "")) {
        const char *all = needs_of(mixed, part);
        if (names_with(user, all[strlen(all) - 1]) != EVERY_KEY) return false;
    }

    for (struct reader args = reader_of(buf_slice(&part->args)); args.at != args.end;) {
        const uint32_t name = mixed_form_key(mixed, 0, reader_sized(&args));
        if (name == MIXED_KEYS) continue;
        if (needs == NULL) needs = needs_of(mixed, part);
        if ((names_with(user, needs[0]) >> name & 1) == 0) return false;
        if (needs[1] != 0) needs++;
    }
    return true;
}

void mixed_access_judge(const struct mixed *mixed, const struct mixed_user *user,
                        struct mixed_part *part)
{
    if (names_with(user, 'b') == EVERY_KEY) return;

    if (!has_keys(mixed, user, part)) {
        part->rejection = MIXED_DENIED;
    } else if (mixed_form_is(part, "sort") && has_option(part, "GET") &&
               user->readable != EVERY_KEY) {
        part->rejection = MIXED_DENIED;
        part->is_rejected_late = true;
    }
}

bool mixed_access_may_declare(const struct mixed_user *user, uint32_t names, bool only_reads)
{
    return (names & ~names_with(user, only_reads ? 'r' : 'b')) == 0;
}

uint64_t mixed_access_visible(const struct mixed_user *user, uint32_t database)
{
    return (user->readable & mixed_form_database_keys(0)) << database * MIXED_NAMES;
}
