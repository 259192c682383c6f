#include "node/engine/notices.h"

#include "node/config/config_events.h"
#include "node/engine/eval_inner.h"
#include "node/engine/jobs/job_inner.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"

#define CONFIG_EVENT_NONE 0
#define KEY_NAME RESERVED_PREFIX "events"
#define KEY slice_of(KEY_NAME, sizeof KEY_NAME - 1)
#define NOTICES_SIZE_MAX MIB /* Of one command, and of those that wait for pubsub_turn(). */
#define KEEP_SIZE (16u * KIB)
#define LOGGED_EFFECTS_MAX 24576u /* A batch with more effects takes no notices. */

uint32_t notices_class(uint8_t event)
{
    static const uint32_t classes[EVENT_CODES] = {
#define EVENT(code, name, class, next) [EVENT_##code] = CONFIG_EVENT_##class,
#include "storage/format/events.def"
#undef EVENT
    };
    return event < EVENT_CODES ? classes[event] : 0;
}

static struct buf *pending_of(const struct eval *eval)
{
    struct job *job = eval->shard->jobs.running;
    return job != NULL ? &job->notices : &eval->shard->notices.pending;
}

bool notices_are_enabled(const struct eval *eval, enum metadata_event event)
{
    const uint32_t events = eval->shard->config->notify_events;
    return (events & (CONFIG_EVENT_KEYSPACE | CONFIG_EVENT_KEYEVENT)) != 0 &&
           (events & notices_class((uint8_t)event)) != 0;
}

void notices_add(struct eval *eval, struct slice key, enum metadata_event event)
{
    const struct write_set *write_set = eval->write_set;
    if (!notices_are_enabled(eval, event) || reserved_key(key)) return;
    if (write_set != NULL && (write_set->is_copying || write_set->is_probing)) return;
    /* A round of a validated read may be repeated. It declines instead (validated_keys.c). */
    if (eval->whole != NULL && traits_has(eval->whole->command, TRAIT_ROUND)) return;
    if (eval->notice_size + key.size > NOTICES_SIZE_MAX) {
        eval->shard->notices.dropped_count++;
        return;
    }

    struct buf *pending = pending_of(eval);
    if (pending->size > eval->notice_size) pending->size = eval->notice_size;
    buf_u8(pending, (uint8_t)event);
    buf_u8(pending, eval->database);
    buf_sized(pending, key);
    eval->notice_size = (uint32_t)pending->size;
}

/* Adds the two effects to the batches that the shard has at the moment. */
static void log_notices(struct shard *shard, struct slice key, struct slice value, uint8_t flags)
{
    batches_add(&shard->batches,
                &(struct effect){.kind = EFFECT_PUT, .flags = flags, .key = key, .value = value});
    batches_add(&shard->batches,
                &(struct effect){.kind = EFFECT_DELETE,
                                 .flags = EFFECT_FLAG_JOINED,
                                 .previous_revision = shard->batches.open->effect_count,
                                 .key = key});
}

/* Nobody else may write the keys of a write set while it is rolled forward, so it has a key of its own. */
static void log_in_write_set(struct eval *eval, struct slice value)
{
    struct shard *shard = eval->shard;
    uint8_t key[sizeof KEY_NAME - 1 + sizeof(uint64_t)] = KEY_NAME;
    put_u64(key + sizeof KEY_NAME - 1, shard_random(shard));
    log_notices(shard, slice_of(key, sizeof key), value, eval_joined(eval));
    eval->overflows |= !write_set_grow(eval->write_set, shard->batches.open->effect_count,
                                       batches_open_size(&shard->batches));
}

static bool may_log(const struct shard *shard)
{
    return shard_ready(shard) && shard->expiry.downtime == NULL &&
           !replica_nospace(shard->replica) &&
           shard->batches.open->effect_count < LOGGED_EFFECTS_MAX &&
           batches_open_size(&shard->batches) < BATCH_SIZE_SOFT + MIB;
}

/* Uses the shared batches. */
static void publish(struct shard *shard, struct slice value, uint8_t flags)
{
    struct notices *notices = &shard->notices;
    if (may_log(shard)) {
        log_notices(shard, KEY, value, flags);
    } else if (notices->unlogged.size < NOTICES_SIZE_MAX) {
        buf_append(&notices->unlogged, value.data, value.size);
    } else {
        notices->dropped_count++;
    }
}

/* A write set without changes logs nothing, so it only holds the notices unless it @commits. */
static void flush(struct eval *eval, bool commits)
{
    struct shard *shard = eval->shard;
    struct write_set *write_set = eval->write_set;
    struct buf *pending = pending_of(eval);
    if (pending->size > eval->notice_size) pending->size = eval->notice_size;
    if (write_set == NULL) {
        publish(shard, buf_slice(pending), eval_joined(eval));
    } else if (commits) {
        log_in_write_set(eval, buf_slice(pending));
    } else if (write_set->notices.size < NOTICES_SIZE_MAX) {
        buf_append(&write_set->notices, pending->data, pending->size);
    } else {
        shard->notices.dropped_count++;
    }
    pending->size = eval->notice_size = 0;
    buf_trim(pending, KEEP_SIZE);
}

COLD void notices_precede(struct eval *eval, const struct effect *effect)
{
    const struct write_set *write_set = eval->write_set;
    if (write_set != NULL && write_set->has_fetched &&
        ownership_is_foreign_effect(eval->shard, effect))
        return;
    if (!eval->overflows) flush(eval, true);
}

COLD void notices_finish(struct eval *eval)
{
    const struct write_set *write_set = eval->write_set;
    /* In these cases the command runs again, here or in another shard. */
    if (eval->waits || eval->overflows || eval->session->head.is_wrong_shard ||
        (write_set != NULL && write_set->missing != NULL && write_set->missing->size > 0))
        return;
    flush(eval, write_set != NULL && !write_set->has_fetched &&
                    !batches_open_empty(&eval->shard->batches));
}

void notices_release(struct write_set *write_set)
{
    if (write_set->notices.size == 0) return;
    publish(write_set->job->shard, buf_slice(&write_set->notices), 0);
    write_set->job->shard->core->more = true;
    buf_close(&write_set->notices);
}

void notices_close(struct notices *notices)
{
    buf_close(&notices->pending);
    buf_close(&notices->unlogged);
}

bool notices_is_key(struct slice key)
{
    return slice_has_prefix(key, KEY);
}

bool notices_read(struct reader *reader, struct notice *notice)
{
    if (reader->at == reader->end) return false;
    notice->event = reader_u8(reader);
    notice->database = reader_u8(reader);
    notice->key = reader_sized(reader);
    return !reader->bad && notice->database < SPACE_DATABASES;
}
