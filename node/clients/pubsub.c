/* pubsub.c - channels, patterns and who listens to them; messages are in pubsub_queue.c. */
#include "node/clients/pubsub_inner.h"
#include "node/core_inner.h"

#include "node/util/glob.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define LIST_STEPS_MAX (32u * MIB) /* of comparing a pattern with all channels */

void pubsub_init(struct pubsub *pubsub, uint32_t events)
{
    pubsub->channels = hashtable_of(pubsub->buckets, PUBSUB_BUCKETS);
    list_init(&pubsub->queue);
    pubsub->events = events;
}

void pubsub_close(struct core *core)
{
    store_records_close(core->shard.store, &core->pubsub.records);
    pubsub_drop_queue(core);
}

/* ---- who listens ------------------------------------------------------------------------------------------- */

struct channel *pubsub_find(const struct pubsub *pubsub, struct slice name, bool is_pattern)
{
    const uint64_t hash = hash64(name.data, name.size);
    HASHTABLE_EACH(struct channel, one, &pubsub->channels, hash, link) {
        if (one->is_pattern == is_pattern && slice_equal(buf_slice(&one->name), name)) return one;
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

static struct channel *make(struct pubsub *pubsub, struct slice name, bool is_pattern)
{
    struct channel *channel = mem_zero(sizeof *channel);
    list_init(&channel->subscribers);
    channel->is_pattern = is_pattern;
    (void)buf_reserve(&channel->name, name.size + 1); /* Also the empty name is one. */
    buf_append(&channel->name, name.data, name.size);
    hashtable_link(&pubsub->channels, &channel->link, hash64(name.data, name.size));
    if (is_pattern) spans_add_prefix(&pubsub->patterns, &channel->span, beginning_of(name));
    *(is_pattern ? &pubsub->pattern_count : &pubsub->channel_count) += 1;
    return channel;
}

static void drop(struct pubsub *pubsub, struct channel *channel)
{
    hashtable_unlink(&pubsub->channels, &channel->link);
    pubsub_pass_channel(pubsub, channel);
    if (channel->is_pattern) spans_remove(&pubsub->patterns, &channel->span);
    *(channel->is_pattern ? &pubsub->pattern_count : &pubsub->channel_count) -= 1;
    buf_close(&channel->name);
    mem_free(channel);
}

/* Looks where there are fewer: at the channel's subscribers, or at what the client listens to. */
static struct subscription *find_own(const struct push *push, const struct channel *channel)
{
    const bool is_pattern = channel->is_pattern;
    const struct list *own = is_pattern ? &push->patterns : &push->channels;
    if ((is_pattern ? push->pattern_count : push->channel_count) < channel->count) {
        LIST_EACH(struct subscription, one, own, of_session) {
            if (one->channel == channel) return one;
        }
        return NULL;
    }
    LIST_EACH(struct subscription, one, &channel->subscribers, of_channel) {
        if (one->push == push) return one;
    }
    return NULL;
}

const char *pubsub_refusal(const struct core *core, const struct push *push, struct slice name,
                           bool is_pattern)
{
    const struct pubsub *pubsub = &core->pubsub;
    if (name.size > (is_pattern ? PATTERN_SIZE_MAX : PUBSUB_CHANNEL_SIZE_MAX)) {
        return "TOOBIG a channel name must not exceed 4096 bytes, or a pattern 1024";
    }
    if (push->channel_count + push->pattern_count >= PUBSUB_SESSION_MAX) {
        return "TOOBIG a connection must not exceed 10000 subscriptions";
    }
    if (pubsub->subscription_count >= PUBSUB_MAX) {
        return "TRYAGAIN this node has reached its limit of 1000000 subscriptions";
    }
    if (is_pattern && pubsub->pattern_count >= PUBSUB_PATTERNS_MAX &&
        pubsub_find(pubsub, name, true) == NULL) {
        return "TRYAGAIN this node has reached its limit of 4096 different patterns";
    }
    return NULL;
}

bool pubsub_add(struct core *core, struct push *push, struct slice name, bool is_pattern)
{
    struct pubsub *pubsub = &core->pubsub;
    struct channel *channel = pubsub_find(pubsub, name, is_pattern);
    if (channel != NULL && find_own(push, channel) != NULL) return false;
    if (channel == NULL) channel = make(pubsub, name, is_pattern);
    struct subscription *one = mem_zero(sizeof *one);
    list_init(&one->of_channel);
    list_init(&one->of_session);
    one->channel = channel;
    one->push = push;
    one->serial = ++pubsub->serial;
    list_append(&channel->subscribers, &one->of_channel);
    list_append(is_pattern ? &push->patterns : &push->channels, &one->of_session);
    channel->count++;
    pubsub->subscription_count++;
    *(is_pattern ? &push->pattern_count : &push->channel_count) += 1;
    return true;
}

static void end(struct core *core, struct subscription *one)
{
    struct pubsub *pubsub = &core->pubsub;
    struct channel *channel = one->channel;
    struct push *push = one->push;
    pubsub_pass_subscription(pubsub, one);
    list_remove(&one->of_channel);
    list_remove(&one->of_session);
    *(channel->is_pattern ? &push->pattern_count : &push->channel_count) -= 1;
    pubsub->subscription_count--;
    if (--channel->count == 0) drop(pubsub, channel);
    mem_free(one);
}

bool pubsub_remove(struct core *core, struct push *push, struct slice name, bool is_pattern)
{
    const struct channel *channel = pubsub_find(&core->pubsub, name, is_pattern);
    struct subscription *one = channel == NULL ? NULL : find_own(push, channel);
    if (one == NULL) return false;
    end(core, one);
    return true;
}

struct slice pubsub_first(const struct push *push, bool is_pattern)
{
    const struct list *own = is_pattern ? &push->patterns : &push->channels;
    if (list_empty(own)) return (struct slice){0};
    return buf_slice(&LIST_ITEM(own->next, struct subscription, of_session)->channel->name);
}

bool pubsub_all_pass(const struct push *push,
                     bool (*may)(const struct user *user, struct slice name, bool is_pattern))
{
    const struct list *const all[] = {&push->channels, &push->patterns};
    for (uint32_t i = 0; i < 2; i++) {
        LIST_EACH(const struct subscription, one, all[i], of_session) {
            if (!may(push->session->user, buf_slice(&one->channel->name), one->channel->is_pattern))
                return false;
        }
    }
    return true;
}

void pubsub_drop_all(struct core *core, struct push *push)
{
    struct list *const all[] = {&push->channels, &push->patterns};
    for (uint32_t i = 0; i < 2; i++) {
        while (!list_empty(all[i])) {
            end(core, LIST_ITEM(all[i]->next, struct subscription, of_session));
        }
    }
}

/* ---- what there is ------------------------------------------------------------------------------------------- */

uint64_t pubsub_listeners(const struct core *core, struct slice channel)
{
    const struct channel *named = pubsub_find(&core->pubsub, channel, false);
    return named == NULL ? 0 : named->count;
}

bool pubsub_list(const struct core *core, const struct user *user, const struct slice *pattern,
                 uint64_t *count, struct buf *out)
{
    uint64_t steps = 0;
    *count = 0;
    for (uint32_t i = 0; i < PUBSUB_BUCKETS && steps <= LIST_STEPS_MAX; i++) {
        const struct hashtable_node *at = core->pubsub.buckets[i];
        for (; at != NULL && steps <= LIST_STEPS_MAX; at = at->next) {
            const struct channel *channel = LIST_ITEM(at, struct channel, link);
            if (channel->is_pattern || !user_sees_channel(user, buf_slice(&channel->name), false))
                continue;
            if (pattern != NULL &&
                !glob_match_counting(*pattern, buf_slice(&channel->name), &steps)) {
                continue;
            }
            resp_put_bulk(out, buf_slice(&channel->name));
            *count += 1;
        }
    }
    return steps <= LIST_STEPS_MAX;
}
