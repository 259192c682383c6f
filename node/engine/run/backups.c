#include "node/engine/run/backups.h"

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/store_space.h"

/* A piece that was read and not fetched for so long makes way for another one. */
#define STALE_MS 1000u
#define LOG_RECORDS_MAX 4096u /* in one reply */

void backups_init(struct backups *backups, uint64_t seed)
{
    *backups = (struct backups){.next_id = (hash64_seeded("backups", 7, seed) & INT64_MAX) | 1};
}

static void backup_free(struct store *store, struct running_backup *backup)
{
    if (backup->state == BACKUPS_FREE) return;
    store_piece_close(&backup->piece);
    store_unpin(store, backup->pin);
    manifest_close(&backup->manifest);
    buf_close(&backup->bytes);
    *backup = (struct running_backup){0};
}

void backups_close(struct backups *backups, struct store *store)
{
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) backup_free(store, &backups->list[i]);
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) backup_selection_close(&backups->selections[i]);
    for (uint32_t i = 0; i < BACKUPS_LOG_READERS_MAX; i++)
        store_records_close(store, &backups->log_readers[i].records);
}

static uint64_t new_id(struct backups *backups)
{
    const uint64_t id = backups->next_id;
    backups->next_id = (id + 1) & INT64_MAX;
    return id;
}

/* ---- begin ----------------------------------------------------------------------------------------- */

static struct running_backup *backup_of(struct backups *backups, uint64_t owner, uint64_t now_ms)
{
    struct running_backup *unused = NULL;
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) {
        struct running_backup *backup = &backups->list[i];
        if (backup->state == BACKUPS_SEALING && backup->owner == owner) return backup;
        if (backup->state == BACKUPS_FREE) unused = backup;
    }
    if (unused == NULL) return NULL;
    *unused = (struct running_backup){
        .state = BACKUPS_SEALING, .owner = owner, .begun_ms = now_ms, .used_ms = now_ms};
    return unused;
}

/* The base as it is now becomes what this backup is. */
static enum err backup_open(struct backups *backups, struct store *store,
                            struct running_backup *backup)
{
    const char *wrong = NULL;
    store_snapshot_manifest(store, &backup->bytes);
    const enum err err = manifest_decode(buf_slice(&backup->bytes), &backup->manifest, &wrong);
    if (err != OK) return err;
    /* 0, when too many are out: then a file may go, and the client begins anew. */
    backup->pin = store_pin_manifest(store);
    backup->state = BACKUPS_OPEN;
    backup->id = new_id(backups);
    backups->begun_count++;
    return OK;
}

enum err backups_begin(struct backups *backups, struct store *store, uint64_t owner, uint64_t index,
                       uint64_t now_ms, const struct running_backup **out)
{
    struct running_backup *backup = backup_of(backups, owner, now_ms);
    if (backup == NULL) return ERR_FULL;
    backup->index = index;
    backup->used_ms = now_ms;
    if (index <= store_applied_index(store) && store_seal_upto(store, index) &&
        store_base(store).index > 0) {
        const enum err err = backup_open(backups, store, backup);
        if (err != OK) backup_free(store, backup);
        *out = backup;
        return err;
    }
    if (now_ms - backup->begun_ms < BACKUPS_SEAL_MS) return ERR_AGAIN;
    backup_free(store, backup);
    return ERR_INVALID;
}

/* ---- read ------------------------------------------------------------------------------------------ */

static struct running_backup *backup_find(struct backups *backups, uint64_t id)
{
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) {
        struct running_backup *backup = &backups->list[i];
        if (backup->state == BACKUPS_OPEN && backup->id == id) return backup;
    }
    return NULL;
}

static enum err read_begin(struct store *store, struct running_backup *backup, uint64_t file_id,
                           uint64_t offset, uint64_t size)
{
    const enum err err = store_piece_begin(store, &backup->piece, file_id, offset, size);
    if (err != OK) return err;
    backup->file_id = file_id;
    backup->offset = offset;
    backup->size = size;
    backup->read_ms = 0;
    return ERR_AGAIN;
}

enum err backups_read(struct backups *backups, struct store *store, uint64_t id, uint64_t file_id,
                      uint64_t offset, uint64_t size, uint64_t now_ms, struct slice *data)
{
    struct running_backup *backup = backup_find(backups, id);
    CHECK(size > 0);
    CHECK(size <= BACKUPS_READ_SIZE_MAX);
    if (backup == NULL) return ERR_NOT_FOUND;
    if (manifest_find(&backup->manifest, file_id) == NULL) return ERR_NOT_FOUND;
    backup->used_ms = now_ms;
    if (backup->piece.number == 0) return read_begin(store, backup, file_id, offset, size);
    if (!store_piece_is_done(&backup->piece)) return ERR_AGAIN;
    if (backup->read_ms == 0) backup->read_ms = now_ms;
    const bool is_ours = backup->file_id == file_id && backup->offset == offset &&
                         backup->size == size;
    if (!is_ours && now_ms - backup->read_ms < STALE_MS) return ERR_AGAIN;
    const enum err err = store_piece_take(store, &backup->piece, data);
    if (!is_ours) return read_begin(store, backup, file_id, offset, size);
    backups->read_size += data->size;
    return err;
}

/* ---- log ------------------------------------------------------------------------------------------- */

static struct backups_log_reader *log_reader_of(struct backups *backups, uint64_t owner)
{
    struct backups_log_reader *unused = NULL;
    for (uint32_t i = 0; i < BACKUPS_LOG_READERS_MAX; i++) {
        struct backups_log_reader *reader = &backups->log_readers[i];
        if (reader->owner == owner) return reader;
        if (reader->records.chunk == NULL) unused = reader;
    }
    return unused;
}

/* Appends the record at @position, or its next part. ERR_FULL: it belongs in the next reply. */
static enum err append_record(struct store *store, struct store_records *records,
                              struct backups_log_position *position, struct buf *out)
{
    const uint64_t size = store_entry_size(store, position->index);
    struct record record;
    struct place place;
    struct slice bytes = {0};
    if (size == 0) return ERR_NOT_FOUND;
    if (position->offset >= size) return ERR_INVALID;
    if (out->size > 0 && out->size + size > BACKUPS_READ_SIZE_MAX) return ERR_FULL;
    const bool is_whole = size <= BACKUPS_READ_SIZE_MAX && position->offset == 0;
    const enum err err = is_whole ? store_records_read(store, records, position->index, UINT64_MAX,
                                                       &record, &place)
                                  : store_records_read_part(store, records, position->index,
                                                            position->offset, &bytes);
    if (err != OK) return err;
    if (is_whole) bytes = slice_of(record.payload.data - RECORD_HEADER_SIZE, size);
    CHECK(bytes.size <= BACKUPS_READ_SIZE_MAX);
    buf_append(out, bytes.data, bytes.size);
    position->offset += bytes.size;
    if (position->offset == size) *position = (struct backups_log_position){position->index + 1, 0};
    return OK;
}

enum err backups_read_log(struct backups *backups, struct store *store, uint64_t owner,
                          uint64_t now_ms, struct backups_log_position *position, struct buf *out)
{
    const uint64_t applied = store_applied_index(store);
    struct backups_log_reader *reader = log_reader_of(backups, owner);
    enum err err = OK;
    if (reader == NULL) return ERR_AGAIN;
    reader->owner = owner;
    reader->used_ms = now_ms;
    for (uint32_t i = 0; i < LOG_RECORDS_MAX && err == OK && position->index <= applied; i++)
        err = append_record(store, &reader->records, position, out);
    /* A read in progress serves the session's next request. */
    if (err != ERR_AGAIN && err != ERR_FULL) store_records_close(store, &reader->records);
    backups->read_size += out->size;
    return out->size > 0 ? OK : err;
}

/* ---- selections ------------------------------------------------------------------------------------ */

struct backup_selection *backups_add_selection(struct backups *backups, uint64_t now_ms)
{
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) {
        struct backup_selection *selection = &backups->selections[i];
        if (selection->past != NULL) continue;
        *selection = (struct backup_selection){.id = new_id(backups), .used_ms = now_ms};
        return selection;
    }
    return NULL;
}

struct backup_selection *backups_find_selection(struct backups *backups, uint64_t id,
                                                uint64_t now_ms)
{
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) {
        struct backup_selection *selection = &backups->selections[i];
        if (selection->past == NULL || selection->id != id) continue;
        selection->used_ms = now_ms;
        return selection;
    }
    return NULL;
}

/* ---- end ------------------------------------------------------------------------------------------- */

enum err backups_end(struct backups *backups, struct store *store, uint64_t id)
{
    struct running_backup *backup = backup_find(backups, id);
    struct backup_selection *selection = backups_find_selection(backups, id, 0);
    if (backup != NULL) backup_free(store, backup);
    if (selection != NULL) backup_selection_close(selection);
    return backup != NULL || selection != NULL ? OK : ERR_NOT_FOUND;
}

bool backups_active(const struct backups *backups)
{
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) {
        if (backups->list[i].state != BACKUPS_FREE) return true;
        if (backups->selections[i].past != NULL) return true;
    }
    for (uint32_t i = 0; i < BACKUPS_LOG_READERS_MAX; i++) {
        if (backups->log_readers[i].records.chunk != NULL) return true;
    }
    return false;
}

void backups_tick(struct backups *backups, struct store *store, uint64_t now_ms)
{
    for (uint32_t i = 0; i < BACKUPS_LOG_READERS_MAX; i++) {
        struct backups_log_reader *reader = &backups->log_readers[i];
        if (reader->records.chunk != NULL && now_ms - reader->used_ms >= STALE_MS)
            store_records_close(store, &reader->records);
    }
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) {
        struct backup_selection *selection = &backups->selections[i];
        if (selection->past != NULL && now_ms - selection->used_ms >= BACKUP_SELECTION_IDLE_MS)
            backup_selection_close(selection);
    }
    for (uint32_t i = 0; i < BACKUPS_MAX; i++) {
        struct running_backup *backup = &backups->list[i];
        /* A wait for the disk here would be one of the whole node. */
        if (backup->piece.number != 0 && !store_piece_is_done(&backup->piece)) continue;
        if (backup->state != BACKUPS_FREE && now_ms - backup->used_ms >= BACKUPS_IDLE_MS) {
            backup_free(store, backup);
        }
    }
}
