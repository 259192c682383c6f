/* eval_value.c - reads values for commands: from memory, the value cache or the disk. See eval.h. */
#include "node/engine/eval_cache.h"
#include "node/engine/eval_chunks.h"
#include "node/engine/eval_inner.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/prefetch_window.h"
#include "node/engine/shard.h"
#include "storage/base/check.h"
#include "storage/format/compress.h"
#include "storage/store_value.h"

/* False in any case: what a command does that did not get a value. */
static NOINLINE bool no_value(struct eval *eval, enum err err)
{
    if (err == ERR_AGAIN) {
        eval_defer(eval, WAIT_DISK_READ);
        return false;
    }
    if (err != ERR_TOO_BIG) {
        return eval_error_broken(
            eval, "ERR the value could not be read from the disk of this node: it is "
                  "corrupt; see the node's log");
    }
    if (eval->shard->work.value_left == 0 && eval->whole != NULL && write_set_may_promote(eval))
        eval->overflows = true;
    return eval_error(
        eval, eval->shard->work.value_left == 0
                  ? "TOOBIG the values to read exceed output-limit: read fewer at once"
                  : "TOOBIG the reply would be longer than output-limit: request less at once");
}

/* From the disk, or in slices, while the session waits. */
static NOINLINE enum err fetch(struct eval *eval, const struct keydir_entry *entry,
                               struct slice *value)
{
    struct shard *shard = eval->shard;
    struct fetch **own = &eval->session->head.fetch;
    /* A plain read of one key has no use for a value that was overwritten while it waited. */
    if (eval->whole == NULL && eval->count == 2 && eval->command->key_last == 1 &&
        eval->task == NULL && eval->command->query == QUERY_NONE && !eval->reads_chunks)
        fetch_keep_only(own, entry);

    struct fetch_limits limits = memory_fetch_limits(shard);
    limits.flow.id = eval->session;
    limits.shared = prefetch_window_values(eval->session);
    const uint64_t read_count = shard->fetches.count;
    const bool is_first = !fetch_waits(*own);
    const enum err err = fetch_value(&shard->fetches, own, shard->store, entry, limits, value);
    if (shard->fetches.count == read_count) return err;
    work_charge(&shard->work, WORK_COMMANDS_PER_READ);
    if (eval->is_scripted && is_first) prefetch_window_note_call(eval);
    return err;
}

/* Replaces the packed @value of @entry. */
static NOINLINE enum err unpack(struct eval *eval, const struct keydir_entry *entry,
                                struct slice *value)
{
    struct shard *shard = eval->shard;
    if (compress_raw_size(*value) > FETCH_UNPACK_NOW_MAX) return fetch(eval, entry, value);
    if (shard->work.value_left == 0) return ERR_TOO_BIG;
    shard->unpacked.size = 0;
    const enum err err = compress_unpack(*value, &shard->unpacked);
    *value = buf_slice(&shard->unpacked);
    work_charge_read(&shard->work, value->size);
    return err;
}

/* The value of @entry, which does not hold it itself. */
static enum err load(struct eval *eval, const struct keydir_entry *entry, bool is_packed,
                     struct slice *value)
{
    struct shard *shard = eval->shard;
    const struct fetch *fetched = eval->session->head.fetch;
    if (((uintptr_t)fetched | (uintptr_t)eval->session->prefetch) != 0) {
        if (fetch_has(&shard->fetches, fetched, entry, value)) return OK;
        if (fetch_includes(prefetch_window_values(eval->session), entry))
            return fetch(eval, entry, value);
    }
    if (shard->work.value_left == 0) return ERR_TOO_BIG;
    const enum err err = store_value_now(shard->store, entry, value);
    if (err != OK) return err == ERR_AGAIN ? fetch(eval, entry, value) : err;
    work_charge_read(&shard->work, value->size);
    if (is_packed) return unpack(eval, entry, value);
    /* In memory; but it is fetched into memory of its own, which becomes the reply. */
    return value->size > FETCH_COPY_NOW_MAX ? fetch(eval, entry, value) : OK;
}

/* A value above FETCH_COPY_NOW_MAX bypasses the cache, because the fetched one becomes the reply without a copy. */
static NOINLINE enum err load_through_cache(struct eval *eval, const struct keydir_entry *entry,
                                            bool is_packed, struct slice *value)
{
    struct work_budget *work = &eval->shard->work;
    const bool is_cached = eval_cache_find_value(eval, entry, value);
    if (is_cached && value->size <= FETCH_COPY_NOW_MAX && work->value_left > 0) {
        work_charge_read(work, value->size);
        return OK;
    }
    const enum err err = load(eval, entry, is_packed, value);
    if (err == OK && !is_cached && value->size <= FETCH_COPY_NOW_MAX)
        eval_cache_offer_value(eval, entry, *value);
    return err;
}

/* For a read of a whole value, the cache pays off if it saves a decompression or a background read. */
static enum err entry_value(struct eval *eval, const struct keydir_entry *entry, bool is_packed,
                            struct slice *value)
{
    return eval_cache_decodes(entry) ? load_through_cache(eval, entry, is_packed, value)
                                     : load(eval, entry, false, value);
}

enum err eval_entry_try(struct eval *eval, const struct keydir_entry *entry, struct slice *value)
{
    const struct keydir_info info = keydir_info(entry);
    if (!info.is_inline) return entry_value(eval, entry, info.is_packed, value);
    *value = info.inline_value;
    return OK;
}

bool eval_entry_value(struct eval *eval, const struct keydir_entry *entry, struct slice *value)
{
    const enum err err = eval_entry_try(eval, entry, value);
    return err == OK ? true : no_value(eval, err);
}

/* A value on its way of which only the log has the bytes, or that takes long to unpack. */
static bool is_far(const struct item *item)
{
    if (!item->has_value) return true;
    return item->is_packed && compress_raw_size(item->value) > FETCH_UNPACK_NOW_MAX;
}

/* Returns whether the output buffer limits admit @size bytes. Only large values of read commands are checked. */
static bool has_room(struct eval *eval, uint64_t size)
{
    if (size < OUTPUT_LIMIT_LARGE_SIZE || (eval->command->flags & CMD_READ) == 0) return true;
    return output_limit_admits(eval->core, eval->session, size);
}

bool eval_may_read(struct eval *eval, uint64_t size)
{
    if (eval->shard->work.value_left == 0) return no_value(eval, ERR_TOO_BIG);
    return has_room(eval, size) || no_value(eval, ERR_AGAIN);
}

/* Takes a copy of the item, so that the caller's can stay in registers. */
static COLD bool other_value(struct eval *eval, struct item item, struct slice *value)
{
    if (item.type != KEY_CHUNKED_STRING) return eval_error(eval, EVAL_WRONGTYPE_TEXT);
    return eval_chunks_assemble(eval, &item, UINT64_MAX, value);
}

bool eval_value(struct eval *eval, struct item *item, struct slice *value)
{
    if (item->type != KEY_STRING) return other_value(eval, *item, value);
    return eval_any_value(eval, item, value);
}

bool eval_value_prefix(struct eval *eval, struct item *item, uint64_t size, struct slice *value)
{
    return item->type == KEY_CHUNKED_STRING ? eval_chunks_assemble(eval, item, size, value)
                                            : eval_value(eval, item, value);
}

bool eval_any_value(struct eval *eval, struct item *item, struct slice *value)
{
    CHECK(item->exists);
    if (item->batch != 0 && is_far(item)) {
        /* Once its entry is applied it can be fetched by its place. */
        eval->session->head.applied_batch = item->batch;
        return no_value(eval, ERR_AGAIN);
    }
    const uint64_t size = item->has_value ? item->value.size : keydir_info(item->entry).value_size;
    if (!has_room(eval, size)) return no_value(eval, ERR_AGAIN);
    if (item->has_value) *value = item->value;
    if (item->has_value && !item->is_packed) return true;
    const enum err err = item->has_value ? unpack(eval, item->entry, value)
                                         : entry_value(eval, item->entry, item->is_packed, value);
    if (err != OK) return no_value(eval, err);
    item->value = *value;
    item->has_value = true;
    item->is_packed = false;
    return true;
}

bool eval_value_in_memory(struct eval *eval, const struct item *item, struct slice *value)
{
    *value = item->value;
    if (item->has_value) return !item->is_packed;
    if (item->batch != 0) return false;
    if (eval_cache_decodes(item->entry) && eval_cache_find_value(eval, item->entry, value))
        return true;
    return !item->is_packed && store_value_in_memory(eval->shard->store, item->entry, value) == OK;
}

bool eval_value_for_parts(struct eval *eval, struct item *item, struct slice *value)
{
    CHECK(item->type == KEY_STRING);
    if (item->has_value || item->batch != 0) return eval_any_value(eval, item, value);
    const enum err err = load(eval, item->entry, item->is_packed, value);
    if (err != OK) return no_value(eval, err);
    eval_cache_offer_value(eval, item->entry, *value);
    return true;
}

static NOINLINE void reply_fetched(struct eval *eval, struct slice value)
{
    struct buf bytes = {0};
    uint64_t offset = 0;
    /* A reply that may be undone stays where it is. */
    const bool is_final = eval->whole == NULL && eval->task == NULL && eval->write_set == NULL &&
                          eval->shard->jobs.paused_ms == 0 &&
                          eval->shard->jobs.roll_forward == NULL &&
                          ((eval->shard->jobs.count == 0 && !eval->shard->measures_growth) ||
                           (eval->command->flags & CMD_WRITE) == 0);
    if (!is_final || eval->out != &eval->session->out ||
        !fetch_take(eval->session->head.fetch, value, &bytes, &offset)) {
        resp_put_bulk(eval->out, value);
        return;
    }
    if (!session_take_bulk(eval->session, &bytes, offset, value.size)) {
        resp_put_bulk(eval->out, slice_of(bytes.data + offset, value.size));
        buf_close(&bytes);
    }
}

void eval_reply(struct eval *eval, struct slice value)
{
    if (eval->session->head.fetch != NULL) {
        reply_fetched(eval, value);
    } else {
        resp_put_bulk(eval->out, value);
    }
}

bool eval_wants_more(const struct eval *eval)
{
    return !eval->waits || !fetch_is_full(eval->session->head.fetch);
}

static bool chunked_size(struct eval *eval, struct item *item, uint64_t *size)
{
    struct metadata metadata;
    if (!eval_chunks_metadata(eval, item, &metadata)) return false;
    *size = metadata.string_size;
    return true;
}

bool eval_value_size(struct eval *eval, struct item *item, uint64_t *size)
{
    struct slice value = item->value;
    CHECK(item->exists);
    enum err err = OK;
    if (item->type == KEY_CHUNKED_STRING) return chunked_size(eval, item, size);
    if (item->type != KEY_STRING) return eval_error(eval, EVAL_WRONGTYPE_TEXT);
    if (item->batch != 0 && !item->has_value) return eval_value(eval, item, &value);
    if (!item->has_value && !item->is_packed) {
        *size = keydir_info(item->entry).value_size;
        return true;
    }
    if (!eval_value_in_memory(eval, item, &value)) {
        if (!item->has_value) err = store_value_now(eval->shard->store, item->entry, &value);
        if (err == OK) {
            *size = compress_raw_size(value);
            return true;
        }
        if (err != ERR_AGAIN) return no_value(eval, err);
        if (!eval_value_for_parts(eval, item, &value)) return false;
    }
    *size = value.size;
    return true;
}
