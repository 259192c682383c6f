/* cmd_kv.c - our own commands: revisions, ordered ranges, and the cluster as kvctl and libkvclient see it. */
#include <inttypes.h>
#include <stdio.h>

#include "node/commands/access.h"
#include "node/commands/ranges/query.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/bootstrap/roster.h"
#include "node/metrics/key_samples.h"
#include "node/metrics/status.h"
#include "node/metrics/workload.h"
#include "node/monitoring/overview.h"
#include "node/pubsub/feeds/assembly.h"
#include "node/pubsub/feeds/contents.h"
#include "node/replication/cache_warming.h"
#include "node/replication/claim.h"
#include "node/replication/discovery/advertise.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/types/collection.h"
#include "node/types/string_key.h"
#include "storage/keyring.h"

#define UNSLICED_CHUNKS_MAX 64u /* KV.GET reads a shorter string in one step, like a plain one. */

/* ---- keys --------------------------------------------------------------------------------------------------- */

static bool read_metadata(struct eval *eval, enum key_type type, struct slice value,
                          struct metadata *metadata)
{
    return contents_decode(type, value, metadata) ||
           eval_error_broken(
               eval,
               "ERR the collection is corrupt on this node: use another node, and run kvctl check");
}

static struct contents contents_for(struct eval *eval, const struct item *item)
{
    return (struct contents){.out = eval->out,
                             .type = item->type,
                             .protocol = eval->protocol,
                             .offset_ms = (int64_t)(eval->now.wall_ms - eval->now.log_ms)};
}

/* A task: a transaction cannot wait for slices. */
static void get_subkeys(struct eval *eval)
{
    const struct item item = eval_find(eval, eval->args[1]);
    const struct contents to = contents_for(eval, &item);
    struct element element;
    uint64_t revision = 0;
    if (!eval_revision(eval, &item, &revision)) return;
    revision = ownership_show_key(eval, eval->args[1], revision);
    struct collection *collection = collection_open(eval, eval->args[1], to.type);
    const uint64_t count = collection_count(collection);
    if (!collection_exists(collection)) { /* All its fields have expired. */
        resp_put_null_array(eval->out, eval->protocol);
        return;
    }
    contents_put_head(&to, revision, eval_ttl(eval, item.expiry_ms));
    resp_put_array(eval->out, count);
    struct collection_walk *walk = collection_walk(collection, 0, count, 0);
    while (collection_next(walk, &element)) contents_put_element(&to, &element, false);
}

/* A task, like get_subkeys(). */
static void get_chunks(struct eval *eval)
{
    uint64_t revision = 0;
    eval->hits = 0; /* Opening counts it again. */
    struct string_key *string = string_key_open(eval, eval->args[1]);
    const struct item *item = string_key_item(string);
    if (!item->exists) {
        resp_put_null_array(eval->out, eval->protocol);
        return;
    }
    if (!eval_revision(eval, item, &revision)) return;
    revision = ownership_show_key(eval, eval->args[1], revision);

    resp_put_array(eval->out, 3);
    string_key_reply(string, 0, string_key_size(string));
    resp_put_int(eval->out, (int64_t)revision);
    resp_put_int(eval->out, eval_ttl(eval, item->expiry_ms));
}

static void get_collection(struct eval *eval, struct item *item, struct slice value,
                           uint64_t revision)
{
    const struct contents to = contents_for(eval, item);
    struct metadata metadata;
    if (!read_metadata(eval, to.type, value, &metadata)) return;
    if ((metadata.flags & METADATA_SUBKEYS) == 0) {
        contents_put_head(&to, revision, eval_ttl(eval, item->expiry_ms));
        contents_put_embedded(&to, &metadata);
    } else if (to.type == KEY_CHUNKED_STRING &&
               metadata.string_size / metadata.chunk_size < UNSLICED_CHUNKS_MAX) {
        if (eval_value(eval, item, &value))
            contents_reply_value(eval, to.type, value, revision, eval_ttl(eval, item->expiry_ms));
    } else if (eval->whole == NULL && !session_is_proxy(eval->session)) {
        query_take_over(eval);
    } else {
        task_run(eval, to.type == KEY_CHUNKED_STRING ? get_chunks : get_subkeys);
    }
}

void cmd_kv_get(struct eval *eval)
{
    struct slice value;
    uint64_t revision = 0;
    if (eval->count > 2) {
        eval_error(eval, "ERR AT is not possible in a transaction");
        return;
    }
    struct item item = eval_find(eval, eval->args[1]);
    if (!item.exists) {
        resp_put_null_array(eval->out, eval->protocol);
        return;
    }
    if (!eval_revision(eval, &item, &revision)) return;
    revision = ownership_show_key(eval, eval->args[1], revision);
    if (!eval_any_value(eval, &item, &value)) return;
    if (key_type_is_collection(item.type) && item.type != KEY_BLOOM) {
        get_collection(eval, &item, value, revision);
    } else {
        contents_reply_value(eval, item.type, value, revision, eval_ttl(eval, item.expiry_ms));
    }
}

void cmd_kv_history(struct eval *eval)
{
    eval_error(eval, "ERR KV.HISTORY cannot be part of another command");
}

struct range {
    struct eval *eval;
    struct slice from;
    struct slice to;
    struct query_options options;
    struct buf out;
    uint64_t count;
    uint64_t bytes_max;
};

/* The range consists of applied keys, so the chunks in flight do not belong to it. */
static bool assemble_applied(struct eval *eval, const struct keydir_entry *entry,
                             struct slice *value)
{
    struct item item = view_item(entry);
    const bool is_applied = eval->is_applied;
    eval->is_applied = true;
    const bool is_read = eval_value(eval, &item, value);
    eval->is_applied = is_applied;
    return is_read;
}

static bool range_add(struct range *range, const struct keydir_entry *entry)
{
    struct keydir_info info = keydir_info(entry);
    struct slice value;
    if (reserved_key(info.key) ||
        ownership_is_foreign(range->eval->shard, range->eval->database, info.key))
        return true;
    if (moment_passed(range->eval->gone, info.expiry_ms)) {
        eval_note_expired(range->eval, &info);
        return true;
    }
    range->count++;
    info.revision = ownership_show_key(range->eval, info.key, info.revision);
    if (range->options.keys_only) {
        resp_put_bulk(&range->out, info.key);
        return true;
    }
    if (!eval_entry_value(range->eval, entry, &value)) return eval_wants_more(range->eval);
    /* It goes on only to ask for what else is missing. */
    if (range->eval->waits && info.type != KEY_CHUNKED_STRING) return true;
    if (key_type_is_collection(info.type) && info.type != KEY_BLOOM) {
        struct metadata metadata;
        if (!read_metadata(range->eval, info.type, value, &metadata)) return false;
        if (info.type != KEY_CHUNKED_STRING ||
            metadata.string_size > assembly_row_limit(range->eval->core)) {
            contents_put_row(&range->out, &info, &metadata);
            return true;
        }
        if (!assemble_applied(range->eval, entry, &value))
            return range->eval->waits && eval_wants_more(range->eval);
    }
    resp_put_array(&range->out, 3 + contents_tag_items(info.type));
    resp_put_bulk(&range->out, info.key);
    resp_put_bulk(&range->out, contents_value(info.type, value));
    resp_put_int(&range->out, (int64_t)info.revision);
    contents_put_tag(&range->out, info.type, value);
    return true;
}

static bool range_walk(struct range *range)
{
    struct keydir_cursor cursor;
    const struct keydir *keys = eval_keys(range->eval);
    const struct keydir_entry *entry = range->options.is_reverse
                                           ? keydir_seek_last(keys, range->to, &cursor)
                                           : keydir_seek(keys, range->from, &cursor);
    while (entry != NULL && range->count < range->options.limit) {
        const struct slice key = keydir_info(entry).key;
        if (range->options.is_reverse && slice_compare(key, range->from) < 0) break;
        if (!range->options.is_reverse && range->to.size > 0 && slice_compare(key, range->to) >= 0)
            break;
        if (!eval_may_walk(range->eval, 1) || !range_add(range, entry)) return false;
        if (range->out.size > range->bytes_max) {
            return eval_error(range->eval,
                              "TOOBIG the reply would be too long: use a smaller LIMIT");
        }
        entry = range->options.is_reverse ? keydir_previous(&cursor) : keydir_next(&cursor);
    }
    return true;
}

void cmd_kv_range(struct eval *eval)
{
    struct range range = {.eval = eval,
                          .from = eval->args[1],
                          .to = eval->args[2],
                          .options = {.limit = UINT64_MAX},
                          .bytes_max = shard_reply_limit(eval->shard)};
    if (!query_read_options(eval, true, &range.options)) return;
    if (range_walk(&range)) {
        resp_put_array(eval->out, range.count);
        buf_append(eval->out, range.out.data, range.out.size);
    }
    buf_close(&range.out);
}

/* ---- the cluster ---------------------------------------------------------------------------------------------- */

void cmd_kv_status(struct eval *eval)
{
    struct status status;
    char client[ADDRESS_SIZE_MAX + 1];
    char key_id[MASTER_KEY_ID_SIZE];
    const struct keyring *keyring = eval->core->disk->keyring;
    status_of(eval->core, &status);
    resp_put_map(eval->out, keyring != NULL ? 21 : 20, eval->protocol);
    eval_field(eval, "name", status.name);
    eval_field(eval, "id", status.id);
    eval_field(eval, "role", status.role);
    eval_field(eval, "leader", status.leader);
    eval_field_int(eval, "term", status.term);
    eval_field_int(eval, "committed", status.committed);
    eval_field_int(eval, "applied", status.applied);
    eval_field_int(eval, "last", status.last);
    eval_field_int(eval, "keys", status.keys);
    eval_field_int(eval, "disk_bytes", status.disk_size);
    eval_field(eval, "version", status.version);
    eval_field(eval, "health", status.health);
    eval_field(
        eval, "client",
        advertise_client_address(eval->core, eval->session, &eval->core->peers->self, client));
    eval_field(eval, "peer", status.peer);
    eval_field(eval, "cluster", status.cluster);
    eval_field_int(eval, "level", status.level);
    resp_put_text(eval->out, "warnings");
    resp_put_array(eval->out, status.warning_count);
    for (uint32_t i = 0; i < status.warning_count; i++) {
        resp_put_text(eval->out, status.warnings[i]);
    }
    if (keyring != NULL)
        eval_field(eval, "encryption_key_id", master_key_id_text(keyring->master_id, key_id));
    eval_field_int(eval, "active_version", status.active_version);
    eval_field_int(eval, "supported_version", WIRE_LEVEL);
    eval_field_int(eval, "can_roll_back", status.can_roll_back);
}

void cmd_kv_overview(struct eval *eval)
{
    const enum json_form form = eval->protocol == 3 ? JSON_AS_RESP3 : JSON_AS_RESP2;
    if (eval->count == 1) {
        const struct user *user = eval->session->user;
        const struct overview_viewer viewer = {user, access_index_databases(user),
                                               access_sees_clients(user)};
        overview_put(eval->core, eval->session, viewer, form, eval->out);
    } else if (eval->count == 2 && slice_equal_fold(eval->args[1], "history")) {
        overview_put_history(eval->core, form, eval->out);
    } else if (eval->count == 2 && slice_equal_fold(eval->args[1], "samples")) {
        key_samples_put(eval->core, eval->session->user, form, eval->out);
    } else if (eval->count == 2 && slice_equal_fold(eval->args[1], "workload")) {
        if (eval->shard->id == 0) {
            workload_put(eval->core, eval->session->user, form, eval->out);
        } else {
            eval_error(
                eval,
                "ERR the workload covers all shards: request it on a connection without KV.ROUTE");
        }
    } else {
        (void)eval_syntax_error(eval);
    }
}

void cmd_kv_leader(struct eval *eval)
{
    const struct core *core = eval->core;
    const uint64_t leader = replica_leader(core->shard->replica);
    const struct peer *peer = peers_find(eval->core->peers, leader);
    char address[ADDRESS_SIZE_MAX + 1];
    if (leader == 0 || (leader != core->identity->node_id && peer == NULL)) {
        resp_put_null_array(eval->out, eval->protocol);
        return;
    }
    const bool has_slots = cmd_cluster_wants_leaders(eval);
    resp_put_array(eval->out, has_slots ? 3 : 2);
    resp_put_text(eval->out, peers_name(core->peers, leader));
    resp_put_text(eval->out, advertise_client_address(
                                 core, eval->session,
                                 peer != NULL ? &peer->identity : &core->peers->self, address));
    if (has_slots) cmd_cluster_put_leaders(eval);
}

static void put_row(struct eval *eval, const struct peer_identity *identity, bool is_voter,
                    bool is_connected)
{
    char id[20];
    char address[ADDRESS_SIZE_MAX + 1];
    (void)snprintf(id, sizeof id, "%016" PRIx64, identity->node_id);
    resp_put_array(eval->out, 6);
    resp_put_text(eval->out, identity->name);
    resp_put_text(eval->out, id);
    resp_put_text(eval->out, identity->peer_address);
    resp_put_text(eval->out,
                  advertise_client_address(eval->core, eval->session, identity, address));
    resp_put_text(eval->out, is_voter ? "voter" : "learner");
    resp_put_int(eval->out, is_connected ? 1 : 0);
}

void cmd_kv_members(struct eval *eval)
{
    struct core *core = eval->core;
    struct replica_member members[PEERS_MAX + 1];
    /* Not as the log has them, which in a quarantine is empty or an old one. */
    const uint32_t count = roster_list(core->roster, members, PEERS_MAX + 1);
    resp_put_array(eval->out, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct peer *peer = peers_find(core->peers, members[i].id);
        struct peer_identity unauthenticated = {.node_id = members[i].id};
        if (members[i].id == core->identity->node_id) {
            put_row(eval, &core->peers->self, members[i].is_voter, true);
        } else if (peer != NULL) {
            put_row(eval, claim_shown(core, peer), members[i].is_voter, peer->is_connected);
        } else {
            (void)snprintf(unauthenticated.peer_address, sizeof unauthenticated.peer_address, "%s",
                           members[i].address);
            put_row(eval, &unauthenticated, members[i].is_voter, false);
        }
    }
}

/* Returns the ID of the member named @name, which may be this node, or 0 if there is none. An exact match takes
 * precedence. Otherwise the name must match exactly one member when case is ignored. */
static uint64_t find_member(const struct core *core, struct slice name)
{
    uint64_t found = 0;
    uint32_t count = 0;
    for (uint32_t i = 0; i <= core->peers->count; i++) {
        const bool is_self = i == core->peers->count;
        const struct peer_identity *peer = &core->peers->list[is_self ? 0 : i].identity;
        const char *member = is_self ? core->identity->name : peer->name;
        const uint64_t node_id = is_self ? core->identity->node_id : peer->node_id;
        if (slice_equal(name, slice_text(member))) return node_id;
        if (!slice_equal_fold(name, member)) continue;
        found = node_id;
        count++;
    }
    return count == 1 ? found : 0;
}

void cmd_kv_transfer(struct eval *eval)
{
    struct core *core = eval->core;
    uint64_t target = 0;
    if (eval->count > 2) {
        eval_error(eval, "ERR wrong number of arguments for 'kv.transfer' command");
        return;
    }
    if (eval->count == 2) {
        target = find_member(core, eval->args[1]);
        if (target == core->identity->node_id) {
            eval_ok(eval); /* It leads already. */
            return;
        }
        if (target == 0) {
            eval_error(eval, eval->shard->id == 0 ? "ERR no member has this name"
                                                  : "ERR the shard has no replica on a node of "
                                                    "this name: see `kvctl shard list`");
            return;
        }
        if ((peers_find(core->peers, target)->votes & PEER_VOTES_NEWEST) == 0) {
            eval_error(eval, "ERR this member is a learner: promote it first");
            return;
        }
    } else if (peers_others(core->peers) == 0) {
        eval_error(eval, "ERR there is no other member");
        return;
    }
    if (leader_should_await_index(core, target)) {
        eval_error(eval, LEADER_REBUILDING_TEXT);
        return;
    }
    cache_warming_transfer(eval->shard, target);
    eval->shard->yielded_term = eval->shard->term;
    /* Who waited for a read round would, more often than not, be told that leadership was lost and nothing happened,
     * and a follower would ask the next leader to hand over as well. */
    eval->promises_nothing = true;
    eval_ok(eval);
}
