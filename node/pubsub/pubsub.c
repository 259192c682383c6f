/* pubsub.c - channels, patterns and who listens to them; messages are in pubsub_queue.c. */
#include "node/pubsub/pubsub_inner.h"
#include "node/runtime/context.h"

#include "node/engine/shard.h"
#include "node/replication/bus/bus.h"
#include "node/replication/bus/report.h"
#include "node/runtime/glob.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "node/session/user.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define LIST_STEPS_MAX (32u * MIB) /* of comparing a pattern with all channels */
#define REAP_COUNT 2048u           /* subscriptions of closed connections removed at a time */

STATIC_CHECK(sizeof(struct subscription) <= PUBSUB_SUBSCRIPTION_SIZE, "it is accounted for");

struct pubsub *pubsub_of(const struct core *core)
{
    return (struct pubsub *)core->pubsub;
}

void pubsub_init(struct pubsub *pubsub, uint32_t events)
{
    for (uint32_t kind = 0; kind < PUBSUB_KINDS; kind++) list_init(&pubsub->all[kind]);
    list_init(&pubsub->closed);
    list_init(&pubsub->queue);
    list_init(&pubsub->changes);
    pubsub->next_removal = &pubsub->changes;
    pubsub->events = events;
}

static void drop(struct pubsub *pubsub, struct channel *channel);

void pubsub_close(struct core *core)
{
    struct pubsub *pubsub = core->pubsub;
    store_records_close(core->shard->store, &pubsub->records);
    pubsub_drop_queue(core);
    pubsub_peers_close(pubsub);
    pubsub_mirror_close(pubsub);
    mem_free(pubsub->order);
    while (!list_empty(&pubsub->closed)) pubsub_reap(core);
    for (uint32_t kind = 0; kind < PUBSUB_KINDS; kind++) {
        LIST_EACH(struct channel, channel, &pubsub->all[kind], of_kind) drop(pubsub, channel);
    }
}

/* ---- channels ---------------------------------------------------------------------------------------------- */

struct channel *pubsub_find(const struct pubsub *pubsub, struct slice name, enum pubsub_kind kind)
{
    const uint64_t hash = hash64(name.data, name.size);
    HASHTABLE_EACH(struct channel, one, &pubsub->channels, hash, link) {
        if (one->kind == kind && slice_equal(one->name, name)) return one;
    }
    return NULL;
}

/* What every channel that @pattern matches begins with. */
static struct slice beginning_of(struct slice pattern)
{
    uint64_t size = 0;
    while (size < pattern.size && memchr("*?[\\", pattern.data[size], 4) == NULL) size++;
    return slice_of(pattern.data, size);
}

/* Memory of a channel, with its share of the hash table. A span holds two copies of the pattern's prefix. */
static uint64_t size_of(struct slice name, enum pubsub_kind kind)
{
    const uint64_t size = sizeof(struct channel) + name.size + 32;
    return kind == PUBSUB_PATTERN ? size + sizeof(struct pattern_span) + 2 * (name.size + 64)
                                  : size;
}

struct channel *pubsub_make(struct pubsub *pubsub, struct slice name, enum pubsub_kind kind)
{
    struct channel *channel = mem_zero(sizeof *channel + name.size);
    if (name.size > 0) memcpy(channel + 1, name.data, name.size);
    channel->name = slice_of(channel + 1, name.size);
    channel->kind = kind;
    channel->epoch = pubsub->epoch;
    list_init(&channel->subscribers);
    list_init(&channel->change);
    list_init(&channel->of_kind);
    list_append(&pubsub->all[kind], &channel->of_kind);
    hashtable_insert(&pubsub->channels, &channel->link, hash64(name.data, name.size));
    if (kind == PUBSUB_PATTERN) {
        struct pattern_span *pattern = mem_zero(sizeof *pattern);
        pattern->channel = channel;
        channel->span = &pattern->span;
        spans_add_prefix(&pubsub->patterns, channel->span, beginning_of(name));
    }
    pubsub->size += size_of(name, kind);
    return channel;
}

static void drop(struct pubsub *pubsub, struct channel *channel)
{
    CHECK(channel->count == 0);
    hashtable_remove(&pubsub->channels, &channel->link);
    pubsub_pass_channel(pubsub, channel);
    pubsub_mirror_pass_channel(pubsub, channel);
    if (pubsub->next_sweep == &channel->of_kind) pubsub->next_sweep = channel->of_kind.next;
    list_remove(&channel->of_kind);
    if (channel->span != NULL) {
        spans_remove(&pubsub->patterns, channel->span);
        mem_free(LIST_ITEM(channel->span, struct pattern_span, span));
    }
    pubsub->size -= size_of(channel->name, channel->kind);
    mem_free(channel);
}

void pubsub_prune(struct pubsub *pubsub, struct channel *channel)
{
    pubsub_sync_clear_void(pubsub, channel);
    if (channel->count > 0 || !list_empty(&channel->change)) return;
    for (uint32_t place = 0; place < PUBSUB_PLACE_COUNT; place++) {
        if (channel->remote[place] > 0) return;
    }
    drop(pubsub, channel);
}

/* ---- subscriptions ----------------------------------------------------------------------------------------- */

/* Looks where there are fewer: at the channel's subscribers, or at what the client listens to. */
static struct subscription *find_own(const struct push *push, const struct channel *channel)
{
    const struct subscriber *subscriber = push->subscriber;
    if (subscriber == NULL || channel == NULL) return NULL;
    if (push->counts[channel->kind] < channel->count) {
        LIST_EACH(struct subscription, one, &subscriber->subscriptions[channel->kind], of_session) {
            if (one->channel == channel) return one;
        }
        return NULL;
    }
    LIST_EACH(struct subscription, one, &channel->subscribers, of_channel) {
        if (one->subscriber == subscriber) return one;
    }
    return NULL;
}

static struct subscriber *subscriber_of(struct push *push)
{
    if (push->subscriber != NULL) return push->subscriber;
    struct subscriber *subscriber = mem_zero(sizeof *subscriber);
    subscriber->push = push;
    list_init(&subscriber->closed);
    for (uint32_t kind = 0; kind < PUBSUB_KINDS; kind++)
        list_init(&subscriber->subscriptions[kind]);
    push->subscriber = subscriber;
    return subscriber;
}

const char *pubsub_add(struct core *core, struct push *push, struct slice name,
                       enum pubsub_kind kind)
{
    struct pubsub *pubsub = core->pubsub;
    if (name.size > pubsub_name_size_max(kind))
        return "TOOBIG a channel name must not exceed 4096 bytes, or a pattern 1024";
    struct channel *channel = pubsub_find(pubsub, name, kind);
    if (find_own(push, channel) != NULL) return NULL;
    if (pubsub->local_size >= config_buffer_limit(core->config, PUBSUB_SIZE_MAX)) {
        return "TRYAGAIN the subscriptions on this node use 1 GiB, or their share of memory-limit: "
               "unsubscribe, or "
               "connect to another node";
    }
    if (channel == NULL) channel = pubsub_make(pubsub, name, kind);
    struct subscription *one = mem_zero(sizeof *one);
    list_init(&one->of_channel);
    list_init(&one->of_session);
    one->channel = channel;
    one->subscriber = subscriber_of(push);
    one->serial = ++pubsub->serial;
    list_append(&channel->subscribers, &one->of_channel);
    list_append(&one->subscriber->subscriptions[kind], &one->of_session);
    if (channel->count++ == 0) {
        pubsub->counts[kind]++;
        pubsub->local_size += size_of(name, kind);
    }
    pubsub->subscription_count++;
    pubsub->size += PUBSUB_SUBSCRIPTION_SIZE;
    pubsub->local_size += PUBSUB_SUBSCRIPTION_SIZE;
    /* In RESP2, an invalidation that overtook the first confirmation would be taken for a reply. */
    if (push->session->protocol == 2 && push_subscriptions(push->session) == 0)
        push->session->client.protocol_position = session_end(push->session) + 1;
    push->counts[kind]++;
    pubsub_sync_note(pubsub, channel);
    return NULL;
}

static void end(struct pubsub *pubsub, struct subscription *one)
{
    struct channel *channel = one->channel;
    pubsub_pass_subscription(pubsub, one);
    list_remove(&one->of_channel);
    list_remove(&one->of_session);
    mem_free(one);
    if (--channel->count == 0) {
        pubsub->counts[channel->kind]--;
        pubsub->local_size -= size_of(channel->name, channel->kind);
    }
    pubsub->subscription_count--;
    pubsub->size -= PUBSUB_SUBSCRIPTION_SIZE;
    pubsub->local_size -= PUBSUB_SUBSCRIPTION_SIZE;
    pubsub_sync_note(pubsub, channel);
}

void pubsub_remove(struct core *core, struct push *push, struct slice name, enum pubsub_kind kind)
{
    struct subscription *one = find_own(push, pubsub_find(core->pubsub, name, kind));
    if (one == NULL) return;
    push->counts[kind]--;
    end(core->pubsub, one);
}

void pubsub_hold_replies(struct core *core, struct session *session)
{
    const struct pubsub *pubsub = core->pubsub;
    const bool is_confirmed = pubsub->confirmed_sequence == pubsub->sequence;
    session_add_wait(
        session, (struct session_wait){.change = is_confirmed ? 0 : (uint32_t)pubsub->sequence});
}

/* Returns true if a reply of @session waited for a change up to @change. */
static bool confirm_waits(const struct session *session, bool publishes, uint32_t change)
{
    bool any = false;
    for (uint32_t i = 0; i < session->wait_count; i++) {
        struct session_wait *wait = session_wait_at(session, i);
        if (wait->change == 0 || wait->publishes != publishes) continue;
        if (change - wait->change > INT32_MAX) break; /* The numbers wrap around. */
        wait->change = 0;
        any = true;
    }
    return any;
}

static void release(struct core *core, bool publishes, uint32_t confirmed)
{
    LIST_EACH(struct session, session, &core->sessions->waiting, waiting) {
        if (!confirm_waits(session, publishes, confirmed)) continue;
        if (session_is_proxy(session)) {
            core->proxies->replies_wait = core->more = true;
            continue;
        }
        if (!session_release(session, core->shard->retired_seen, core->shard->confirmed_seen))
            continue;
        if (session->wait_count == 0) list_remove(&session->waiting);
        sessions_mark_dirty(core, session);
        if (session_input(session) > 0) core->more = true;
    }
}

void pubsub_release_replies(struct core *core)
{
    release(core, false, (uint32_t)core->pubsub->confirmed_sequence);
}

void pubsub_release_scripts(struct core *core, uint32_t count)
{
    release(core, true, count);
}

struct slice pubsub_first(const struct push *push, enum pubsub_kind kind)
{
    if (push->counts[kind] == 0) return (struct slice){0};
    const struct list *own = &push->subscriber->subscriptions[kind];
    return LIST_ITEM(own->next, struct subscription, of_session)->channel->name;
}

bool pubsub_all_pass(const struct push *push,
                     bool (*may)(const struct user *user, struct slice name, enum pubsub_kind kind))
{
    for (uint32_t kind = 0; push->subscriber != NULL && kind < PUBSUB_KINDS; kind++) {
        const struct list *own = &push->subscriber->subscriptions[kind];
        LIST_EACH(const struct subscription, one, own, of_session) {
            if (!may(push->session->user, one->channel->name, kind)) return false;
        }
    }
    return true;
}

/* Removes at most @left subscriptions, and frees @subscriber if that was all. */
static void reap(struct core *core, struct subscriber *subscriber, uint32_t *left)
{
    for (uint32_t kind = 0; kind < PUBSUB_KINDS; kind++) {
        LIST_EACH(struct subscription, one, &subscriber->subscriptions[kind], of_session) {
            if (*left == 0) return;
            --*left;
            end(core->pubsub, one);
        }
    }
    list_remove(&subscriber->closed);
    mem_free(subscriber);
}

void pubsub_reap(struct core *core)
{
    uint32_t left = REAP_COUNT;
    LIST_EACH(struct subscriber, subscriber, &core->pubsub->closed, closed) {
        reap(core, subscriber, &left);
        core->more = true;
        if (left == 0) return;
    }
}

void pubsub_drop_all(struct core *core, struct push *push)
{
    struct subscriber *subscriber = push->subscriber;
    uint32_t left = REAP_COUNT;
    if (subscriber == NULL) return;
    subscriber->push = NULL;
    push->subscriber = NULL;
    memset(push->counts, 0, sizeof push->counts);
    list_append(&core->pubsub->closed, &subscriber->closed);
    reap(core, subscriber, &left);
    if (left == 0) core->pubsub->is_due = true;
    if (core->pubsub->is_due) core->more = true;
}

/* ---- what there is ------------------------------------------------------------------------------------------- */

static uint64_t count_on(const struct core *core, uint64_t node, const struct channel *channel)
{
    const struct pubsub *pubsub = core->pubsub;
    if (node == bus_self(core).node)
        return channel->count + pubsub_sync_count_at(pubsub, channel, PUBSUB_MIRROR_LOCAL);
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        if (pubsub->receivers[place].node_id == node)
            return pubsub_sync_count_at(pubsub, channel, place);
    }
    return 0;
}

static uint64_t count_for(const struct core *core, const struct session *session,
                          const struct channel *channel)
{
    if (channel == NULL) return 0;
    if (session->mode == CLIENT_MODE_CLUSTER)
        return count_on(core, report_client_node(core, session), channel);
    return channel->count + pubsub_sync_count(core->pubsub, channel);
}

uint64_t pubsub_listeners(const struct core *core, const struct session *session, struct slice name,
                          enum pubsub_kind kind)
{
    return count_for(core, session, pubsub_find(core->pubsub, name, kind));
}

uint64_t pubsub_receivers(const struct core *core, const struct session *session,
                          const struct pubsub_message *message, uint64_t steps_max, uint64_t *steps)
{
    const struct slice channel = message->channel;
    uint64_t count = pubsub_listeners(core, session, channel, message->kind);
    if (message->kind == PUBSUB_SHARD) return count;
    const struct span *at = spans_first(&core->pubsub->patterns, channel);
    for (; at != NULL && *steps < steps_max; at = spans_next(at, channel)) {
        const struct channel *pattern = pubsub_pattern_of(at);
        if (glob_match_counting(pattern->name, channel, steps))
            count += count_for(core, session, pattern);
    }
    return count;
}

uint64_t pubsub_pattern_count(const struct core *core, const struct session *session)
{
    const struct pubsub *pubsub = core->pubsub;
    uint64_t count = 0;
    const bool is_local = session->mode == CLIENT_MODE_CLUSTER
                              ? report_client_node(core, session) == bus_self(core).node
                              : pubsub->live_places == 0;
    if (core->shard->id == 0 && is_local) return pubsub->counts[PUBSUB_PATTERN];
    LIST_EACH(const struct channel, pattern, &pubsub->all[PUBSUB_PATTERN], of_kind) {
        if (count_for(core, session, pattern) > 0) count++;
    }
    return count;
}

bool pubsub_list(const struct core *core, const struct session *session, enum pubsub_kind kind,
                 const struct slice *pattern, uint64_t *count, struct buf *out)
{
    uint64_t steps = 0;
    *count = 0;
    LIST_EACH(const struct channel, channel, &core->pubsub->all[kind], of_kind) {
        if (steps > LIST_STEPS_MAX) return false;
        if (count_for(core, session, channel) == 0) continue;
        if (!user_sees_channel(session->user, channel->name, false)) continue;
        if (pattern != NULL && !glob_match_counting(*pattern, channel->name, &steps)) continue;
        resp_put_bulk(out, channel->name);
        *count += 1;
    }
    return steps <= LIST_STEPS_MAX;
}
