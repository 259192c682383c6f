#include "node/commands/ranges/query.h"

#include <inttypes.h>

#include "node/commands/ranges/query_inner.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/replication/readindex.h"
#include "node/resp/slot.h"
#include "node/runtime/context.h"
#include "node/runtime/glob.h"
#include "node/runtime/logger.h"
#include "node/session/output_limit.h"
#include "node/session/user.h"
#include "node/types/collection.h"
#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"
#include "storage/format/reserved.h"

/* A query pauses at this much pending output, unless the client's allowance has grown. */
#define OUT_PAUSE_SIZE (512u * KIB)
#define LOOK_AHEAD_MAX 256u /* values requested in one prefetch */
#define FORWARDED_SMALL_SIZE (256u * KIB)
#define RESTARTS_MAX 5u

bool query_is_client_full(const struct session *session)
{
    /* A reply that is held back does not count as output between slices, so it must not wait for the client. */
    const struct query *query = session->head.query;
    if (query->has_header && !query->is_streaming && !session_is_proxy(session) &&
        session_end(session) - query->reply_begin < OUTPUT_STREAM_SIZE_MIN)
        return false;

    const uint64_t room = session->unread.room;
    const uint64_t limit = room > OUTPUT_PAUSE_SIZE ? room : OUT_PAUSE_SIZE;
    return session_end(session) - session->sent >= limit;
}

enum query_result query_error(struct eval *eval, const char *text)
{
    eval_error(eval, text);
    return QUERY_DONE;
}

enum query_result query_compacted(struct query *query, struct eval *eval)
{
    if (query->part != NULL) return query_error(eval, "COMPACTED " TOKEN_COMPACTED_TEXT);
    uint64_t oldest = store_oldest_revision(eval->shard->store, query->database);
    /* The elements may have to be read at the revision before that entry. */
    if (query->has_subkeys) oldest = revision_of(revision_index(oldest), BATCH_EFFECTS_MAX);
    if (oldest < query->revisions.floor) oldest = query->revisions.floor;
    eval_errorf(
        eval, "COMPACTED revision %" PRIu64 " is no longer retained: the oldest is %" PRIu64,
        query->options.has_at ? query->options.at : query->revision + query->revisions.offset,
        oldest + query->revisions.offset);
    return QUERY_DONE;
}

static bool is_too_old(const struct query *query)
{
    const uint64_t needed = query->has_subkeys ? query->subkeys.revision : query->revision;
    return needed < store_oldest_revision(query->core->shard->store, query->database);
}

void query_close_pasts(struct query *query)
{
    assembly_close(query->core, &query->assembly);
    for (uint32_t i = 0; i < QUERY_PASTS; i++) {
        store_past_close(query->pasts[i]);
        query->pasts[i] = NULL;
    }
}

static void end_large(const struct query *query)
{
    struct core *core = query->core;
    if (core->queries->large != query) return;
    core->queries->large = NULL;
    core->more = true;
}

static void query_free(struct query *query)
{
    if (query == NULL) return;
    end_large(query);
    struct store *store = query->core->shard->store;
    if (!query->is_kept) query->core->queries->count--;
    query_close_pasts(query);
    query_subkeys_close(&query->subkeys);
    change_close(&query->change);
    /* Closing a store has already cancelled its pending reads. */
    const bool is_same = query->epoch == query->core->shard->fetches.epoch;
    store_records_close(is_same ? store : NULL, &query->records);
    buf_close(&query->from);
    buf_close(&query->to);
    buf_close(&query->pattern);
    buf_close(&query->gathered);
    buf_close(&query->unsent);
    mem_free(query->part);
    mem_free(query);
}

/* ---- readers and pages ---------------------------------------------------------------------------------- */

/* Returns whether @query requests the page that follows @page. */
static bool is_next_page(const struct query *query, const struct query *page)
{
    const struct past *past = &page->past->keys;
    const struct buf *from = query->options.is_reverse ? &query->to : &query->from;
    const struct buf *end = query->options.is_reverse ? &query->from : &query->to;
    const struct slice page_end = query->options.is_reverse ? past->from : past->to;
    if (page->past->store == NULL || page->past->state != STORE_PAST_READY) return false;
    return query->options.has_at && query->revision == page->revision &&
           query->database == page->database &&
           query->options.is_reverse == page->options.is_reverse &&
           query->options.keys_only == page->options.keys_only && !query->options.count_only &&
           slice_equal(buf_slice(from), buf_slice(&past->at)) &&
           slice_equal(buf_slice(end), page_end);
}

/* Takes over the reader of the previous page. Returns NULL if it is no longer cached. */
static struct store_past *resume_page(struct query *query)
{
    struct core *core = query->core;
    for (uint32_t i = 0; i < QUERY_PAGES_MAX; i++) {
        struct query *page = core->queries->pages[i];
        if (page == NULL || !is_next_page(query, page)) continue;
        struct store_past *past = page->past;
        past_narrow(&past->keys, buf_slice(&query->from), buf_slice(&query->to));
        page->past = NULL;
        core->queries->pages[i] = NULL;
        query_free(page);
        return past;
    }
    return NULL;
}

/* If a page ended at its limit, caches its reader for the next page, evicting the oldest if necessary. */
static bool keep_page(struct query *query)
{
    struct core *core = query->core;
    uint32_t at = 0;
    const bool is_page = query->kind == QUERY_RANGE && query->past != NULL &&
                         !query->options.count_only && query->options.limit != UINT64_MAX &&
                         query->count == query->options.limit && query->done == query->count;
    if (!is_page || !query_names_revision(query)) return false;
    /* The next page of a split database begins after a key of any shard. */
    if (query->past->state != STORE_PAST_READY || query->part != NULL) return false;
    for (uint32_t i = 0; i < QUERY_PAGES_MAX && core->queries->pages[at] != NULL; i++) {
        if (core->queries->pages[i] == NULL ||
            core->queries->pages[i]->kept_ms < core->queries->pages[at]->kept_ms) {
            at = i;
        }
    }
    query_free(core->queries->pages[at]);
    core->queries->pages[at] = query;
    core->queries->count--;
    buf_close(&query->unsent);
    query->is_kept = true;
    query->kept_ms = core->now_ms;
    return true;
}

void query_tick(struct core *core, bool is_all)
{
    for (uint32_t i = 0; i < QUERY_PAGES_MAX; i++) {
        struct query *page = core->queries->pages[i];
        if (page == NULL) continue;
        const bool is_lost = page->past->store == NULL;
        if (!is_all && !is_lost && core->now_ms - page->kept_ms < QUERY_PAGE_MS) continue;
        core->queries->pages[i] = NULL;
        query_free(page);
    }
}

/* Returns false if no reader slot is free. */
static bool open_keys(struct query *query)
{
    const bool wants_values = !query->options.keys_only && !query->options.count_only;
    const bool is_range = query->kind == QUERY_RANGE;
    query->past = resume_page(query);
    if (query->past == NULL) {
        query->past = store_past_open(query->core->shard->store, space_of_keys(query->database),
                                      query->revision, buf_slice(&query->from),
                                      buf_slice(&query->to), query->options.is_reverse,
                                      wants_values);
    }
    if (query->past == NULL) return false;
    query->stage = is_range ? QUERY_COUNT : QUERY_ELEMENTS;
    query->past->keys.is_last = !is_range || query->options.count_only;
    return true;
}

static enum query_result open_past(struct query *query, struct eval *eval)
{
    /* Without AT, the walk detects a compacted revision and restarts. */
    if (query->options.has_at && is_too_old(query)) return query_compacted(query, eval);
    if (query->has_subkeys ? query_subkeys_open(query) : open_keys(query)) return QUERY_AGAIN;
    query_tick(eval->core, true);
    if (eval->core->now_ms - query->since_ms < eval->core->config->park_ms) return QUERY_MORE;
    eval_errorf(
        eval,
        "TRYAGAIN this node has reached its limit of %u concurrent range or historical reads; "
        "KV.GET of a large list or stream counts as three",
        STORE_PASTS_MAX);
    return QUERY_DONE;
}

/* Pads an aborted reply with nulls up to the count in its header. The error is the first missing element. */
static enum query_result put_rest(struct query *query, struct eval *eval, int64_t *budget)
{
    struct session *session = eval->session;
    for (; query->done < query->count; query->done++) {
        if (*budget <= 0 || query_is_client_full(session)) {
            return QUERY_MORE;
        }
        resp_put_null(eval->out, eval->protocol);
        --*budget;
    }
    return QUERY_DONE;
}

/* Aborts a partly sent range whose remaining elements have been compacted. */
static enum query_result abort_range(struct query *query, struct eval *eval)
{
    logger_write(eval->core, CONFIG_WARN, "range_ended",
                 "client %s: the range at revision %" PRIu64
                 " was aborted: the revision is no longer retained (a slow client, or a flush)",
                 eval->session->address, query->revision);
    query_close_pasts(query);
    query->is_blocked = false;
    query->stage = QUERY_REST;
    (void)query_compacted(query, eval);
    query->done++;
    return QUERY_AGAIN;
}

static void restart(struct query *query)
{
    query_close_pasts(query);
    query->gathered.size = 0;
    query->count = 0;
    query->done = 0;
    query->is_blocked = false;
    query->stage = QUERY_WAIT;
}

/* The offset of the reply in eval.out, while none of it has been sent. */
static uint64_t reply_offset(const struct query *query, const struct session *session)
{
    CHECK(!query->is_streaming);
    return session_is_proxy(session) ? 0 : query->reply_begin - session->out_base;
}

/* Discards the reply so far. Returns false if the client has some of it. */
static bool discard_reply(struct query *query, struct eval *eval)
{
    struct session *session = eval->session;
    if (query->is_streaming) return false;
    eval->out->size = reply_offset(query, session);
    query->has_header = false;

    /* The reply has taken the buffers of large values. */
    fetch_end(session->head.fetch);
    session->head.fetch = NULL;
    return true;
}

bool query_restart_if_migrated(struct query *query, struct eval *eval)
{
    if (query->ownership_version == ownership_version(eval->shard, eval->selected)) return false;
    restart(query);
    return true;
}

/* Handles data that is no longer retained or cannot be read. */
static enum query_result handle_read_error(struct query *query, struct eval *eval, enum err err)
{
    if (!query->has_header && err == ERR_LOCKED) return query_wait_for_locks(query);
    if (err == ERR_NOT_FOUND && !discard_reply(query, eval)) return abort_range(query, eval);
    if (query->has_header) {
        /* Close the connection, so that the client retries on another node. */
        logger_write(eval->core, CONFIG_WARN, "range_ended",
                     "client %s: the range at revision %" PRIu64
                     " was aborted by a disk read error; closing the connection",
                     eval->session->address, query->revision);
        query->is_truncated = true;
        return QUERY_DONE;
    }
    if (err != ERR_NOT_FOUND) {
        return query_error(eval, "ERR the value could not be read: it is corrupt on this node's "
                                 "disk; see the node's log");
    }
    if (query->options.has_at && !is_too_old(query)) {
        /* The revision is retained but temporarily unavailable, for example after a corrupt hint file. */
        return query_error(eval, "TRYAGAIN this node is rebuilding the data for this revision: "
                                 "retry, or use another node");
    }
    if (query->options.has_at) return query_compacted(query, eval);
    if (query->restarts++ == RESTARTS_MAX) {
        return query_error(eval, "TRYAGAIN the keys changed too fast to be read at one revision");
    }
    restart(query);
    return QUERY_AGAIN;
}

/* ---- the walk --------------------------------------------------------------------------------------------- */

void query_put_header(struct query *query, struct eval *eval)
{
    if (query->has_header) return;
    query->has_header = true;
    if (query->has_subkeys)
        contents_put_head(&query->subkeys.to,
                          ownership_show(query->revisions, query->subkeys.key_revision),
                          query->subkeys.ttl_ms);
    if (query->part != NULL && query->kind == QUERY_RANGE) {
        resp_put_int(eval->out,
                     (int64_t)query->count); /* See node/sharding/router/router_range.c. */
        return;
    }
    if (query->options.tells_revision) {
        resp_put_array(eval->out, 2);
        resp_put_int(eval->out, (int64_t)(query->revision + query->revisions.offset));
    }
    if (query->options.count_only) {
        resp_put_int(eval->out, (int64_t)query->count);
    } else {
        resp_put_array(eval->out, query->count);
    }
}

static int64_t ttl_of(const struct query *query, const struct keydir_info *info)
{
    return info->expiry_ms == 0 ? -1 : moment_left(query->past->keys.now, info->expiry_ms);
}

/* Sends a key whose @value is metadata, unless its elements are wanted and are stored as subkeys. */
static enum err put_collection(struct query *query, struct eval *eval,
                               const struct keydir_info *info, struct slice value)
{
    struct metadata metadata;
    struct keydir_info shown = *info;
    shown.revision = ownership_show(query->revisions, info->revision);
    if (!contents_decode(info->type, value, &metadata)) return ERR_CORRUPT;
    if (query->kind == QUERY_RANGE) {
        query_put_header(query, eval);
        contents_put_row(eval->out, &shown, &metadata);
        query->done++;
        return OK;
    }
    const struct contents to = {.out = eval->out,
                                .type = info->type,
                                .protocol = eval->protocol,
                                .offset_ms = store_offset(eval->shard->store, query->revision)};
    if ((metadata.flags & METADATA_SUBKEYS) != 0) {
        query->subkeys.to = to;
        query->subkeys.ttl_ms = ttl_of(query, info);
        query_subkeys_note(query, info, &metadata);
        return OK;
    }
    contents_put_head(&to, shown.revision, ttl_of(query, info));
    contents_put_embedded(&to, &metadata);
    query->done++;
    return OK;
}

enum err query_assemble(struct query *query, const struct eval *eval, uint64_t revision,
                        struct slice *value, int64_t *budget)
{
    const struct assembly_request request = {.reader = eval->session->id << 16,
                                             .database = query->database,
                                             .revision = revision,
                                             .size_max = query->kind == QUERY_POINT
                                                             ? shard_reply_limit(eval->shard)
                                                             : assembly_row_limit(eval->core)};
    return assembly_read(eval->core, &query->assembly, &request, value, budget);
}

static void put_value(struct query *query, struct eval *eval, const struct keydir_info *info,
                      struct slice value)
{
    const uint64_t revision = ownership_show(query->revisions, info->revision);
    if (query->kind == QUERY_RANGE) {
        query_put_header(query, eval);
        resp_put_array(eval->out, 3 + contents_tag_items(info->type));
        resp_put_bulk(eval->out, info->key);
        eval_reply(eval, contents_value(info->type, value));
        resp_put_int(eval->out, (int64_t)revision);
        contents_put_tag(eval->out, info->type, value);
    } else {
        contents_reply_value(eval, info->type, value, revision, ttl_of(query, info));
    }
    query->done++;
}

/* Sends the chunked string whose metadata is @value. ERR_MORE: the slice has ended. */
static enum err put_chunked(struct query *query, struct eval *eval, const struct keydir_info *info,
                            struct slice value, int64_t *budget)
{
    enum err err = query_assemble(query, eval, query_subkeys_revision(query, info), &value, budget);
    if (err == OK) {
        put_value(query, eval, info, value);
    } else if (err == ERR_TOO_BIG && query->kind == QUERY_RANGE) {
        err = put_collection(query, eval, info, value);
    } else if (err == ERR_TOO_BIG) {
        eval_error(
            eval,
            "TOOBIG the string is longer than output-limit: read its current value with GETRANGE");
        query->done++;
        err = OK;
    }
    if (err == OK) assembly_close(eval->core, &query->assembly);
    return err;
}

/* The slots of a split database have different offsets. That of an earlier stay in this shard is unknown, and a
 * revision without it cannot be mistaken for the key's current one. */
static void load_revisions(struct query *query, const struct eval *eval, struct slice key)
{
    query->revisions = ownership_revisions(eval->shard, eval->selected, query->database, key);
    if (query->revision < query->revisions.floor)
        query->revisions = (struct ownership_revisions){0};
}

/* Rules have no effect in a whole database. */
static uint32_t listed_slot(const struct query *query, const struct eval *eval, struct slice key)
{
    return ownership_is_whole(eval->shard, eval->selected)
               ? slot_of_key(key)
               : ownership_slot_of(eval->shard, query->database, key);
}

/* Writes one element. ERR_AGAIN: its value is still being read. */
static enum err put_element(struct query *query, struct eval *eval,
                            const struct keydir_entry *entry, int64_t *budget)
{
    const struct keydir_info info = keydir_info(entry);
    struct slice value;
    if (query->has_subkeys) return query_subkeys_put(query, eval, entry, budget);
    if (query->kind == QUERY_KEYS) {
        const struct slice pattern = buf_slice(&query->pattern);
        uint64_t steps = 0;
        const bool fits = (query->is_every || glob_match_counting(pattern, info.key, &steps)) &&
                          user_sees_key(eval->session->user, eval->selected, info.key, &steps);
        *budget -= (int64_t)(steps / WORK_STEPS_PER_QUERY_UNIT);
        if (!fits || ownership_is_foreign(eval->shard, query->database, info.key)) return OK;
        if (query->has_slot && listed_slot(query, eval, info.key) != query->slot) return OK;
        if (!query->options.count_only) resp_put_bulk(&query->gathered, info.key);
        query->done++;
        return OK;
    }
    if (query->options.keys_only) {
        query_put_header(query, eval);
        resp_put_bulk(eval->out, info.key);
        query->done++;
        return OK;
    }
    const enum err err = eval_entry_try(eval, entry, &value);
    if (err != OK) return err;
    *budget -= (int64_t)(value.size / KIB) + (info.is_inline ? 0 : QUERY_FAR_UNITS);
    if (query->part != NULL) load_revisions(query, eval, info.key);
    if (info.type == KEY_CHUNKED_STRING) return put_chunked(query, eval, &info, value, budget);
    if (contents_has_elements(info.type)) return put_collection(query, eval, &info, value);
    put_value(query, eval, &info, value);
    return OK;
}

/* Requests the values of the next elements of @walk, so that they are read together. */
static void prefetch_values(struct query *query, struct eval *eval, struct store_past *past,
                            struct past_walk *walk, int64_t *budget)
{
    const struct keydir_entry *entry = NULL;
    for (uint32_t i = 0; i < LOOK_AHEAD_MAX && !fetch_is_full(eval->session->head.fetch); i++) {
        const enum past_step step = past_next(&past->keys, walk, &entry);
        if (step == PAST_EDGE || step == PAST_END) return;
        --*budget;
        struct slice value;
        if (step == PAST_KEY && i < query->count - query->done &&
            !reserved_in(past->space, keydir_info(entry).key)) {
            (void)eval_entry_try(eval, entry, &value);
        }
    }
}

/* Ends the current fetch if the next value is missing and needs a new one. Returns true if the caller should retry.
 * @err is ERR_TOO_BIG if the fetch was too full to accept the value. */
static bool restart_fetch(struct session *session, bool has_sent, enum err err)
{
    if (session->head.fetch == NULL || fetch_waits(session->head.fetch)) return false;
    if (err != ERR_TOO_BIG && (err != ERR_AGAIN || !has_sent)) return false;
    fetch_end(session->head.fetch); /* Its values have been sent. */
    session->head.fetch = NULL;
    return true;
}

enum err query_send(struct query *query, struct eval *eval, struct store_past *past,
                    struct past_walk *walk, const struct keydir_entry *entry, int64_t *budget)
{
    enum err err = put_element(query, eval, entry, budget);
    if (restart_fetch(eval->session, query->has_sent, err))
        err = put_element(query, eval, entry, budget);
    if (err == ERR_AGAIN && !assembly_has_begun(&query->assembly))
        prefetch_values(query, eval, past, walk, budget);
    if (err == OK) query->has_sent = true;
    return err == ERR_CORRUPT && !store_past_keeps(past, entry) ? ERR_NOT_FOUND : err;
}

/* Walks one window. QUERY_DONE: no elements remain. QUERY_AGAIN: the window has ended. QUERY_MORE: the time slice
 * has ended, or a value is being read. */
static enum query_result walk_window(struct query *query, struct eval *eval, int64_t *budget,
                                     enum err *err)
{
    struct past *past = &query->past->keys;
    struct session *session = eval->session;
    struct past_walk walk;
    const struct keydir_entry *entry = NULL;
    past_begin(past, store_keydir(eval->shard->store, query->past->space), &walk);
    while (--*budget >= 0) {
        const bool is_counting = query->stage == QUERY_COUNT;
        if (!is_counting && query_is_client_full(session)) break;
        if (query->kind == QUERY_RANGE && !is_counting && query->done == query->count) {
            return QUERY_DONE;
        }
        if (query->kind == QUERY_KEYS && query->done == query->options.limit) return QUERY_DONE;
        const enum past_step step = past_next(past, &walk, &entry);
        if (step == PAST_END) return QUERY_DONE;
        if (step == PAST_EDGE) {
            past_pass_window(past);
            return QUERY_AGAIN;
        }
        const struct slice key = keydir_info(entry).key;
        if (reserved_key(key) || (query->part != NULL && !token_part_has_key(query->part, key))) {
            past_pass(past, key);
            continue;
        }
        if (step == PAST_KEY && is_counting) {
            past_pass(past, key);
            if (++query->count == query->options.limit) return QUERY_DONE;
            continue;
        }
        if (step == PAST_KEY) {
            *err = query_send(query, eval, query->past, &walk, entry, budget);
            if (*err != OK) return QUERY_MORE;
            if (query->kind == QUERY_POINT) return QUERY_DONE;
        }
        past_pass(past, key);
    }
    return QUERY_MORE;
}

void query_begin_sending(struct query *query)
{
    query->stage = QUERY_ELEMENTS;
    for (uint32_t i = 0; i < QUERY_PASTS; i++) {
        if (query->pasts[i] == NULL) continue;
        past_rewind(&query->pasts[i]->keys);
        query->pasts[i]->keys.is_last = true;
    }
}

static enum query_result next_stage(struct query *query, struct eval *eval)
{
    if (query->stage == QUERY_COUNT && query->has_subkeys && query->count == 0) {
        resp_put_null_array(eval->out, eval->protocol); /* All fields have expired. */
        return QUERY_DONE;
    }
    if (query->stage == QUERY_COUNT) {
        if (query->options.count_only || query->count == 0) {
            query_put_header(query, eval);
            return QUERY_DONE;
        }
        query_begin_sending(query);
        return QUERY_AGAIN;
    }
    if (query->has_subkeys && !space_has_elements(query->past->space)) {
        query_close_pasts(query);
        query->stage = QUERY_OPEN;
        query->since_ms = eval->core->now_ms;
        return open_past(query, eval);
    }
    if (query->kind == QUERY_KEYS && query->options.count_only) {
        resp_put_int(eval->out, (int64_t)query->done);
    } else if (query->kind == QUERY_KEYS) {
        resp_put_array(eval->out, query->done);
        buf_append(eval->out, query->gathered.data, query->gathered.size);
    } else if (query->kind == QUERY_POINT && !query->has_subkeys) {
        if (query->done == 0) resp_put_null_array(eval->out, eval->protocol);
    } else if (query->has_subkeys && query->count == 0) {
        query_put_header(query, eval); /* A stream without entries. */
    } else if (query->done < query->count && query->has_subkeys && discard_reply(query, eval)) {
        return query_error(eval, COLLECTION_CORRUPT_TEXT);
    } else if (query->done < query->count) {
        logger_write(eval->core, CONFIG_ERROR, "range_inconsistent",
                     "a range at revision %" PRIu64 " had %" PRIu64 " keys, and %" PRIu64
                     " when it was sent; run kvctl check",
                     query->revision, query->count, query->done);
        query->is_truncated = true;
    }
    return QUERY_DONE;
}

static enum query_result walk(struct query *query, struct eval *eval, int64_t *budget)
{
    if (query->kind == QUERY_KEYS && query_restart_if_migrated(query, eval)) return QUERY_AGAIN;
    enum err err = store_past_step(query->past, budget);
    for (uint32_t i = 1; i < QUERY_PASTS && err == OK; i++) {
        if (query->pasts[i] != NULL) err = store_past_step(query->pasts[i], budget);
    }
    if (err == ERR_AGAIN) return QUERY_MORE;
    if (err != OK) return handle_read_error(query, eval, err);
    if (!query_names_revision(query) && query->expired_ms > query->past->keys.now.log_ms &&
        !space_has_elements(query->past->space))
        query->past->keys.now = moment_of(query->expired_ms,
                                          store_offset(eval->shard->store, query->revision));
    query->has_sent = false;
    const enum query_result result = query->has_subkeys
                                         ? query_subkeys_window(query, eval, budget, &err)
                                         : walk_window(query, eval, budget, &err);
    if (err != OK && err != ERR_AGAIN && err != ERR_MORE)
        return handle_read_error(query, eval, err);
    query->is_blocked = err == ERR_AGAIN;
    if (query->gathered.size > shard_reply_limit(eval->shard)) {
        return query_error(eval, "TOOBIG the reply would be longer than output-limit: use SCAN");
    }
    if (result == QUERY_DONE) return next_stage(query, eval);
    return result;
}

/* ---- scheduling -------------------------------------------------------------------------------------------- */

static struct query *query_begin(struct eval *eval)
{
    struct query *query = mem_zero(sizeof *query);
    query->core = eval->core;
    query->options.limit = UINT64_MAX;
    eval->core->queries->count++;
    if (query_parse(query, eval)) return query;
    query_free(query);
    return NULL;
}

void query_take_over(struct eval *eval)
{
    eval->session->head.query = query_begin(eval);
    CHECK(eval->session->head.query != NULL);
    eval_defer(eval, WAIT_RUNNING);
    eval->core->more = true;
}

bool query_has_begun(const struct session *session)
{
    return session->head.query != NULL && session->head.query->is_streaming;
}

void query_drop(struct session *session)
{
    query_free(session->head.query);
    session->head.query = NULL;
}

static enum wait_reason wait_of(const struct query *query, const struct session *session)
{
    if (query->stage == QUERY_WAIT) return WAIT_READ_INDEX;
    if (query->stage == QUERY_LOCKED) return WAIT_ROLL_FORWARD;
    if (query->stage == QUERY_OPEN || query->is_blocked) return WAIT_DISK_READ;
    for (uint32_t i = 0; i < QUERY_PASTS; i++) {
        if (query->pasts[i] != NULL && store_past_waits(query->pasts[i])) return WAIT_DISK_READ;
    }
    if (store_records_waits(&query->records) || fetch_waits(session->head.fetch))
        return WAIT_DISK_READ;
    return query_is_client_full(session) ? WAIT_CLIENT_OUTPUT : WAIT_RUNNING;
}

static enum query_result run_slice(struct query *query, struct eval *eval, int64_t *budget)
{
    /* A reopened store, or its placeholder, may have applied less than the read index. A walk learns of that from its
     * reader. */
    const bool has_reader = query->stage == QUERY_COUNT || query->stage == QUERY_ELEMENTS;
    if (query->slice_epoch != eval->shard->fetches.epoch && query->stage != QUERY_WAIT &&
        !has_reader && !query->has_header)
        restart(query);
    query->slice_epoch = eval->shard->fetches.epoch;

    enum query_result result = QUERY_AGAIN;
    while (result == QUERY_AGAIN && *budget > 0) {
        switch (query->stage) {
        case QUERY_WAIT: result = query_wait_for_state(query, eval); break;
        case QUERY_LOCKED: result = query_wait_for_unlock(query, eval); break;
        case QUERY_OPEN: result = open_past(query, eval); break;
        case QUERY_COUNT:
        case QUERY_ELEMENTS: result = walk(query, eval, budget); break;
        case QUERY_REST: result = put_rest(query, eval, budget); break;
        case QUERY_LOG: result = query_history(query, eval, budget); break;
        }
    }
    return result;
}

static void add_slice(struct core *core, struct session *session, bool is_done)
{
    STATIC_CHECK(OUT_PAUSE_SIZE >= OUTPUT_PAUSE_SIZE / 2, "see output_limit_extend()");
    /* A muted slice is dropped, and leaves no reply open. A truncated reply stays open, because the client would take
     * a push message for its next element. */
    const bool is_last = (is_done && !session->closing) || session->mute != SESSION_REPLIES;
    replies_add_part(core, session, is_last, tracking_is_listening(session));
}

/* Holds a short reply back until it is complete, so that the query can restart if it loses its revision. Only
 * a query with a reader has rows, so STORE_PASTS_MAX bounds that memory. */
static enum query_result run_local_slice(struct query *query, struct eval *eval, int64_t *budget)
{
    struct buf *out = eval->out;
    query->reply_begin = session_end(eval->session);
    buf_append(out, query->unsent.data, query->unsent.size);
    query->unsent.size = 0;

    const enum query_result result = run_slice(query, eval, budget);
    if (query->is_streaming || result == QUERY_DONE) return result;
    const uint64_t offset = reply_offset(query, eval->session);
    query->is_streaming = out->size - offset >= OUTPUT_STREAM_SIZE_MIN;
    if (!query->is_streaming && out->size > offset) {
        buf_append(&query->unsent, out->data + offset, out->size - offset);
        out->size = offset;
    }
    return result;
}

/* A forwarded reply travels whole, so one that a client of this node would get in pieces may be too large. */
static enum query_result run_forwarded_slice(struct query *query, struct eval *eval,
                                             int64_t *budget)
{
    struct buf *reply = &query->unsent;
    struct buf *out = eval->out;
    struct queries *queries = eval->core->queries;
    eval->session->proxy.drop_query = query_drop;
    if (reply->size + query->gathered.size > FORWARDED_SMALL_SIZE) {
        if (queries->large == NULL) queries->large = query;
        if (queries->large != query) {
            session_defer(eval->session, WAIT_ADMISSION);
            return QUERY_MORE;
        }
    }

    eval->out = reply;
    enum query_result result = run_slice(query, eval, budget);
    eval->out = out;
    if (query->is_truncated || reply->size > shard_reply_limit(eval->shard) ||
        reply->size > shard_forward_reply_size_max(eval->shard, eval->session)) {
        query->is_truncated = false;
        query_close_pasts(query);
        result = query_error(eval, READINDEX_FAILED_TEXT);
    } else if (result == QUERY_DONE && out->size == 0) {
        const struct buf empty = *out;
        *out = *reply;
        *reply = empty;
    } else if (result == QUERY_DONE) {
        buf_append(out, reply->data, reply->size);
    }
    if (result != QUERY_DONE) return result;

    buf_close(reply);
    end_large(query);
    return QUERY_DONE;
}

bool query_takes(const struct session *session, const struct command *command,
                 const struct slice *args, uint32_t count)
{
    if (command->query == QUERY_NONE) return false;
    /* Without AT, the command reads the newest value, like GET. */
    if (command->query == QUERY_POINT) return count > 2 || session->head.query != NULL;
    if (command->query != QUERY_SLOT) return true;
    return session->mode == CLIENT_MODE_CLUSTER && count > 2 &&
           (slice_equal_fold(args[1], "countkeysinslot") ||
            slice_equal_fold(args[1], "getkeysinslot"));
}

NOINLINE bool query_run(struct shard *shard, struct session *session, const struct command *command,
                        const struct slice *args, uint32_t count)
{
    struct core *core = shard->core;
    struct eval eval = eval_begin(shard, session, command, args, count);
    eval.is_local = true;
    if (session_is_forwarding(session)) return session_defer(session, WAIT_PIPELINE);
    if (session->head.query == NULL) session->head.query = query_begin(&eval);
    struct query *query = session->head.query;
    if (query == NULL) {
        core->outcome |= OUTCOME_RAN;
        session_add_wait(session, (struct session_wait){0});
        return true;
    }
    shard->work.value_left = UINT64_MAX; /* A query has its own budget. */
    int64_t budget = WORK_QUERY_UNITS / core->queries->count;
    if (budget < QUERY_SLICE_MIN) budget = QUERY_SLICE_MIN;
    if (budget > shard->work.query_left) budget = shard->work.query_left;
    const int64_t given = budget;
    const uint64_t before = session_end(session);
    const enum query_result result = session_is_proxy(session)
                                         ? run_forwarded_slice(query, &eval, &budget)
                                         : run_local_slice(query, &eval, &budget);
    shard->work.query_left -= given - budget;
    if (query->is_truncated) session->closing = true;
    if (session_end(session) != before || result == QUERY_DONE)
        add_slice(core, session, result == QUERY_DONE);
    if (result != QUERY_DONE) {
        const bool is_queued = session->head.next_wait == WAIT_ADMISSION;
        const enum wait_reason reason = is_queued ? WAIT_ADMISSION : wait_of(query, session);
        if (reason == WAIT_RUNNING) core->more = true;
        if (session->head.next_wait == WAIT_NONE) session_defer(session, reason);
        if (eval.waits) query_drop(session); /* Another shard or the leader serves it. */
        return false;
    }
    shard->read_count++;
    core->outcome |= OUTCOME_RAN;
    session->head.query = NULL;
    if (session->closing || !keep_page(query)) query_free(query);
    return true;
}
