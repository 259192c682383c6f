/* router_scripts.c - stores the text of an EVAL in all shards first, so that EVALSHA works for any key.
 *
 * A shard that is down is skipped. It later replies NOSCRIPT, and the EVAL with which the client reacts stores the
 * text again.
 *
 * A flush is announced in the same way, so that FT.CREATE in shard 0 may replace the indexes of its database. */
#include "node/commands/script_cache/scripts.h"
#include "node/commands/within.h"
#include "node/engine/shard.h"
#include "node/replication/bus/rpc.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/discovery/slot_share.h"
#include "node/runtime/context.h"
#include "node/search/schema.h"
#include "node/sharding/router/router_inner.h"
#include "node/transactions/scripting/cmd_script.h"
#include "node/transactions/scripting/eval_script.h"
#include "node/types/number.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/base/sha1.h"

#define ADD_NAME "\r\nscript-add"
#define FLUSH_NAME "\r\nft-flush"
#define SET_COUNT 256u
#define SET_SIZE 8u
#define TIMEOUT_MS_MIN 1000u
#define SHARE_POLL_MS 10u
#define RETRY_MS 10000u /* For a script that shard 0 has not stored. */

struct shared_script {
    uint64_t hash; /* Of the text and the set of shards; 0: unused. */
    uint64_t ticket, sent_ms;
    char sha[SHA1_TEXT_SIZE + 1];
    bool was_stored; /* This node's replica of shard 0 has had it. */
};

struct router_scripts {
    struct shared_script sets[SET_COUNT][SET_SIZE];
    uint64_t sent_ticket, done_ticket;
    uint64_t pending; /* Shards that owe a reply. */
    struct rpc rpcs[SHARDS_MAX];
};

void router_scripts_add(struct eval *eval)
{
    char sha[SHA1_TEXT_SIZE + 1];
    const struct slice text = eval->args[1];
    if (!cmd_script_text_fits(eval, text.size)) return;
    sha1_text(text, sha);
    eval->shard->work.work_left = WORK_TRANSACTION_UNITS;
    if (!eval_script_load(eval, sha, text, NULL)) return;
    if (scripts_find(eval, sha).exists || scripts_add(eval, SCRIPTS_SEEN, sha, text)) {
        eval_ok(eval);
    } else {
        eval_error(eval, SCRIPTS_FULL_TEXT);
    }
}

/* Returns the entry for @hash, or else the one to replace. */
static struct shared_script *find(struct router_scripts *scripts, uint64_t hash)
{
    struct shared_script *set = scripts->sets[(hash >> 32) % SET_COUNT];
    struct shared_script *oldest = set;
    for (uint32_t i = 0; i < SET_SIZE; i++) {
        if (set[i].hash == hash) return &set[i];
        if (set[i].ticket < oldest->ticket) oldest = &set[i];
    }
    return oldest;
}

/* Shard 0 shows whether the script was flushed through another node, or evicted. */
static bool is_stored(const struct router_client *client, const struct call *call,
                      struct shared_script *script)
{
    struct core *core = client->router->core;
    struct eval eval = eval_begin(core->shard, client->session, call->command, call->args,
                                  call->count);
    eval.is_local = true;
    if (scripts_find(&eval, script->sha).exists) {
        script->was_stored = true;
        return true;
    }
    return !script->was_stored && core->now_ms - script->sent_ms < RETRY_MS;
}

/* Sends an internal command with one argument to all shards, and returns its ticket. */
static uint64_t send_to_all(struct router *router, const char *name, struct slice argument)
{
    struct router_scripts *scripts = router->scripts;
    const struct slice args[] = {slice_text(name), argument};
    scripts->sent_ticket++;
    ROUTER_EACH(shard, router->shards) {
        const struct bus_address to = {.node = router_replica(router, shard),
                                       .shard = (uint8_t)shard};
        if (to.node == 0 || shard_status_leader(router->core, to.shard) == 0) continue;
        rpc_send(router->core, &scripts->rpcs[shard], to, args, 2);
        scripts->pending |= ROUTER_BIT(shard);
    }
    if (scripts->pending == 0) scripts->done_ticket = scripts->sent_ticket;
    return scripts->sent_ticket;
}

static void distribute(struct router *router, struct shared_script *script, struct slice text)
{
    sha1_text(text, script->sha);
    script->sent_ms = router->core->now_ms;
    script->ticket = send_to_all(router, ADD_NAME, text);
}

static bool is_done(struct router_client *client)
{
    if (client->script_ticket > client->router->scripts->done_ticket) return false;
    client->script_ticket = 0;
    return true;
}

NOINLINE bool router_scripts_share(struct router_client *client, const struct call *call)
{
    struct router *router = client->router;
    const struct slice text = call->args[1];
    if (call->command->script != SCRIPT_BY_TEXT) return true;
    if (text.size > SCRIPTS_TEXT_SIZE_MAX) return true;
    if (router->scripts == NULL) router->scripts = mem_zero(sizeof *router->scripts);
    if (client->script_ticket == 0) {
        const uint64_t hash = hash64_seeded(text.data, text.size, router->shards) | 1;
        struct shared_script *script = find(router->scripts, hash);
        if (script->hash != hash || !is_stored(client, call, script)) {
            *script = (struct shared_script){.hash = hash};
            distribute(router, script, text);
        }
        client->script_ticket = script->ticket;
    }
    return is_done(client);
}

/* Returns the bit mask of the databases with search indexes that @call flushes. */
static uint32_t flushed_indexes(const struct core *core, const struct session *session,
                                const struct call *call)
{
    struct within within;
    struct getkeys_part part;
    struct keydir_cursor cursor;
    struct buf key = {0};
    uint32_t databases = 0;
    within_init(&within, call->command, call->args, call->count);
    for (const struct command *command; (command = within_next(&within, &part)) != NULL;) {
        if (command->plan != PLAN_FLUSH) continue;
        if (command->databases == USES_ALL_DBS) databases = UINT32_MAX;
        if (!within.has_select) databases |= 1u << session->database;
    }
    within_close(&within);

    uint32_t indexed = 0;
    for (uint8_t database = 0; database < SPACE_DATABASES; database++) {
        if ((databases >> database & 1) == 0 || router_is_home(core, database)) continue;
        const struct slice prefix = schema_key(&key, database, slice_text(""));
        const struct keydir_entry *entry = keydir_seek(store_keys(core->shard->store), prefix,
                                                       &cursor);
        if (entry != NULL && slice_has_prefix(keydir_entry_key(entry), prefix))
            indexed |= 1u << database;
    }
    buf_close(&key);
    return indexed;
}

NOINLINE bool router_scripts_announce_flush(struct router *router, struct session *session,
                                            const struct call *call)
{
    char text[NUMBER_INT_SIZE];
    const uint32_t databases = flushed_indexes(router->core, session, call);
    if (databases == 0 && session->route == NULL) return true;
    struct router_client *client = router_client_of(router, session);
    if (databases == 0 && client->script_ticket == 0) return true;
    if (router->scripts == NULL) router->scripts = mem_zero(sizeof *router->scripts);
    if (client->script_ticket == 0)
        client->script_ticket = send_to_all(router, FLUSH_NAME, number_int_text(databases, text));
    return is_done(client);
}

NOINLINE void router_scripts_forget(struct router *router)
{
    if (router->scripts != NULL) memset(router->scripts->sets, 0, sizeof router->scripts->sets);
}

void router_scripts_turn(struct router *router)
{
    struct router_scripts *scripts = router->scripts;
    struct slice reply;
    uint32_t pending_max = 0;
    const uint64_t park_ms = router->core->config->park_ms;
    const uint64_t timeout_ms = park_ms > TIMEOUT_MS_MIN ? park_ms : TIMEOUT_MS_MIN;
    ROUTER_EACH(shard, scripts->pending) {
        struct rpc *rpc = &scripts->rpcs[shard];
        /* The EVAL itself reports a script that does not compile. */
        while (rpc_poll(router->core, rpc, timeout_ms, &reply) == RPC_REPLY) continue;
        if (rpc->pending_count > pending_max) pending_max = rpc->pending_count;
        if (rpc->pending_count > 0) continue;
        rpc_close(rpc);
        scripts->pending &= ~ROUTER_BIT(shard);
    }
    scripts->done_ticket = scripts->sent_ticket - pending_max;
}

void router_scripts_close(struct router *router)
{
    if (router->scripts == NULL) return;
    ROUTER_EACH(shard, router->scripts->pending) rpc_close(&router->scripts->rpcs[shard]);
    mem_free(router->scripts);
}

void router_scripts_check(const struct router *router)
{
    const struct router_scripts *scripts = router->scripts;
    if (scripts == NULL) return;

    /* An EVAL waits until its ticket is done, which only the replies of pending shards bring about. */
    CHECK(scripts->done_ticket <= scripts->sent_ticket);
    if (scripts->pending == 0) CHECK(scripts->done_ticket == scripts->sent_ticket);
    ROUTER_EACH(shard, scripts->pending) CHECK(scripts->rpcs[shard].pending_count > 0);
    LIST_EACH(const struct router_client, client, &router->clients, all)
        CHECK(client->script_ticket <= scripts->sent_ticket);
}

/* Most scripts without keys use no command on all keys, so only those that do are rejected, by their shard. */
bool router_scripts_send_keyless(struct router_client *client, const struct call *call,
                                 struct target target)
{
    struct router *router = client->router;
    struct buf skipped = {0};
    struct buf request = {0};
    if (slot_share_must_wait(router->core)) {
        const struct router_backoff backoff = {.retry_ms = router->core->now_ms + SHARE_POLL_MS};
        (void)router_backoff_is_over(client, &backoff); /* It schedules the next attempt. */
        return false;
    }
    const struct slot_share share = slot_share_get(router->core);
    if (share.shards != 0 && !slot_share_is_stale(router->core, client->session))
        buf_u64(&skipped, router->shards_of[target.database] & ~share.shards);
    routed_put_gather(buf_slice(&skipped), call, &request);
    struct call wrapped = *call;
    wrapped.request = buf_slice(&request);
    const bool is_sent = router_queue_add(client, &wrapped, target);
    if (is_sent && skipped.size == 0) slot_share_note_error(router->core, client->session);
    buf_close(&skipped);
    buf_close(&request);
    return is_sent;
}
