#include "node/engine/run/backup_selection.h"

#include "node/engine/batch/fetch.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/session/session.h"

#define PAGE_SIZE_SOFT (1u * MIB) /* The last value may exceed it. */
#define PAGE_MS 200u        /* A page is returned after this time, so that no request times out. */
#define SLICE_UNITS_MIN 100 /* Granted even if queries have used up the iteration's budget. */
#define SEEK_UNITS 4
#define READ_UNITS 4 /* For a value that is not in the keydir. */

STATIC_CHECK(PAGE_SIZE_SOFT / EFFECT_HEADER_SIZE < BATCH_EFFECTS_MAX, "a page fits in an entry");

const char *backup_selection_mode_name(enum backup_selection_mode mode)
{
    static const char *const names[BACKUP_SELECTION_MODES] = {"keys", "prefixes", "streams"};
    CHECK(mode < BACKUP_SELECTION_MODES);
    return names[mode];
}

bool backup_selection_parse_mode(struct slice text, enum backup_selection_mode *mode)
{
    for (*mode = 0; *mode < BACKUP_SELECTION_MODES; ++*mode) {
        if (slice_equal_fold(text, backup_selection_mode_name(*mode))) return true;
    }
    return false;
}

/* Returns NULL if @names are malformed or too many. */
static struct keydir *index_names(struct slice names, uint64_t seed)
{
    if (names.size > BACKUP_SELECTION_SIZE_MAX) return NULL;
    struct keydir *index = keydir_create(seed);
    struct reader in = reader_of(names);
    for (uint32_t count = 1; in.at != in.end; count++) {
        const struct slice name = reader_sized(&in);
        if (in.bad || name.size == 0 || name.size > KEY_SIZE_MAX ||
            count > BACKUP_SELECTION_COUNT_MAX) {
            keydir_destroy(index);
            return NULL;
        }
        keydir_put(index, name, slice_text(""), 0, 1, 0, (struct place){0}, NULL);
    }
    return index;
}

enum err backup_selection_open(struct backup_selection *selection, struct store *store,
                               const struct backup_selection_request *request)
{
    const uint64_t newest = store_newest_revision(store);
    CHECK(selection->past == NULL);
    CHECK(request->space < SPACE_COUNT);
    if (request->revision > newest) return ERR_AGAIN;
    selection->wants_streams = request->mode == BACKUP_SELECTION_STREAMS;
    if (!selection->wants_streams || request->names.size > 0) {
        selection->names = index_names(request->names, selection->id);
        if (selection->names == NULL) return ERR_INVALID;
    }

    selection->past = store_past_open_best_effort(
        store, request->space, request->revision != 0 ? request->revision : newest);
    if (selection->past == NULL) {
        backup_selection_close(selection);
        return ERR_FULL;
    }

    struct past *keys = &selection->past->keys;
    keys->is_last = true;
    keys->selection = selection->names;
    keys->has_prefixes = request->mode == BACKUP_SELECTION_PREFIXES;
    /* The metadata of a hash counts its expired fields until they are deleted. */
    keys->keeps_expired = space_has_elements(request->space);
    buf_u64(&selection->page, 0);
    return OK;
}

void backup_selection_next_page(struct backup_selection *selection)
{
    selection->page.size = 0;
    buf_trim(&selection->page, 2 * PAGE_SIZE_SOFT);
    buf_u64(&selection->page, 0);
    selection->page_number++;
    selection->page_ms = 0;
}

void backup_selection_close(struct backup_selection *selection)
{
    store_past_close(selection->past);
    keydir_destroy(selection->names);
    buf_close(&selection->page);
    *selection = (struct backup_selection){0};
}

/* ERR_AGAIN: the value is being read. ERR_MORE: it belongs in the next page. */
static enum err add_entry(struct backup_selection *selection, struct eval *eval,
                          const struct keydir_entry *entry, int64_t *budget)
{
    const struct keydir_info info = keydir_info(entry);
    struct buf *page = &selection->page;
    struct slice value;
    if (selection->wants_streams && info.type != KEY_STREAM) return OK;
    if (!store_past_keeps(selection->past, entry)) return ERR_NOT_FOUND;
    const enum err err = eval_entry_try(eval, entry, &value);
    /* The session keeps the values that it has fetched until the command ends. */
    if (err == ERR_TOO_BIG && get_u32(page->data) > 0) return ERR_MORE;
    if (err != OK) return err;

    *budget -= (int64_t)(value.size / KIB) + (info.is_inline ? 0 : READ_UNITS);
    effect_encode(&(struct effect){.kind = EFFECT_PUT,
                                   .flags = EFFECT_FLAGS_OF(info.type),
                                   .space = selection->past->space,
                                   .expiry_ms = info.expiry_ms,
                                   .key = info.key,
                                   .value = value},
                  page);
    put_u32(page->data, get_u32(page->data) + 1);
    return OK;
}

/* Walks from the past's position up to the next seek. ERR_AGAIN: store_past_step() must be called again. */
static enum err walk_keys(struct backup_selection *selection, struct eval *eval, int64_t *budget)
{
    struct past *keys = &selection->past->keys;
    const struct keydir_entry *entry = NULL;
    struct past_walk walk;
    *budget -= SEEK_UNITS;
    past_begin(keys, store_keydir(eval->shard->store, selection->past->space), &walk);
    do {
        if (selection->page.size >= PAGE_SIZE_SOFT) return ERR_MORE;
        const enum past_step step = past_next(keys, &walk, &entry);
        if (step == PAST_END) return OK;
        if (step == PAST_EDGE) {
            past_pass_window(keys);
            return ERR_AGAIN;
        }

        const struct slice key = keydir_entry_key(entry);
        if (!past_selects(keys, key)) return past_seek_selected(keys, key) ? ERR_AGAIN : OK;
        const enum err err = step == PAST_KEY ? add_entry(selection, eval, entry, budget) : OK;
        if (err != OK) return err;
        past_pass(keys, key);
    } while (--*budget > 0);
    return ERR_AGAIN;
}

static bool waits_for_disk(const struct backup_selection *selection, const struct session *session)
{
    return store_past_waits(selection->past) || fetch_waits(session->head.fetch);
}

enum err backup_selection_fill(struct backup_selection *selection, struct eval *eval)
{
    struct work_budget *work = &eval->shard->work;
    const uint64_t now_ms = eval->core->now_ms;
    const int64_t granted = work->query_left > SLICE_UNITS_MIN ? work->query_left : SLICE_UNITS_MIN;
    int64_t budget = granted;
    enum err err = ERR_AGAIN;
    if (selection->page_ms == 0) selection->page_ms = now_ms;
    work->value_left = UINT64_MAX; /* The budget above counts the values. */
    do {
        err = store_past_step(selection->past, &budget);
        if (err != OK) break;
        err = walk_keys(selection, eval, &budget);
    } while (err == ERR_AGAIN && budget > 0 && !waits_for_disk(selection, eval->session));
    work->query_left -= granted - budget;
    if (err != ERR_AGAIN) return err;

    /* Ending the command would discard a value that is being read. */
    if (now_ms - selection->page_ms >= PAGE_MS && !fetch_waits(eval->session->head.fetch))
        return ERR_MORE;
    if (!waits_for_disk(selection, eval->session)) eval->core->more = true;
    return ERR_AGAIN;
}
