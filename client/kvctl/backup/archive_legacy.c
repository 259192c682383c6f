#include "client/kvctl/backup/archive_legacy.h"

#include "client/kvctl/backup/archive_journal.h"

/* Leaves @bytes empty if the head is missing or corrupt. ERR_EXISTS: it is the marker of version 3. */
static enum err read_head(struct archive *archive, struct buf *bytes, char *message)
{
    const struct archive_object object = {.kind = ARCHIVE_HEAD, .cluster_id = archive->cluster_id};
    const enum err err = archive_get(archive, &object, bytes, message);
    if (err == ERR_NOT_FOUND || err == ERR_CORRUPT) return OK;
    return err == OK && bytes->size == 0 ? ERR_EXISTS : err;
}

/* ERR_EXISTS: there is a journal, so readers ignore the head objects. */
static enum err check_journal(struct archive *archive, char *message)
{
    struct archive_head head;
    const enum err err = archive_journal_head(archive, &head, message);
    if (err == OK || err == ERR_CORRUPT) return ERR_EXISTS;
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err archive_legacy_detect(struct archive *archive, bool *is_legacy, char *message)
{
    struct buf head = {0};
    enum err err = check_journal(archive, message);
    if (err == OK) err = read_head(archive, &head, message);
    *is_legacy = head.size > 0;
    buf_close(&head);
    return err == ERR_EXISTS ? OK : err;
}

static enum err put_cut(struct archive *archive, struct archive_cuts *cuts,
                        const struct archive_item *item, char *message)
{
    /* The difference wraps around if the clock steps back. */
    if (item->object.wall_ms - cuts->object.wall_ms >= ARCHIVE_CUTS_SPAN_MS) cuts->payload.size = 0;
    if (cuts->payload.size == 0) cuts->object = item->object;

    const uint64_t size = cuts->payload.size;
    buf_append(&cuts->payload, item->bytes.data, item->bytes.size);
    const enum err err = archive_put(archive, &cuts->object, buf_slice(&cuts->payload), 0, message);
    if (err != OK) cuts->payload.size = size;
    return err;
}

static enum err put_head(struct archive *archive, struct archive_item item, char *message)
{
    const uint64_t cluster_id = archive->cluster_id;
    struct archive_head head;
    CHECK(item.object.kind == ARCHIVE_HEAD);
    CHECK(archive_format_decode_head(item.bytes, &head));
    if (head.is_sharded) item.object.version = ARCHIVE_VERSION_SHARDED;

    if (item.object.cluster_id != cluster_id)
        archive_select(archive, cluster_id, item.object.cluster_id);
    const enum err err = archive_put(archive, &item.object, item.bytes, 0, message);
    archive_select(archive, 0, cluster_id);
    return err;
}

/* A rejected overwrite counts as success in object_store_put(), so only a read reveals it. */
static enum err check_replaced(struct archive *archive, struct slice before, char *message)
{
    struct buf after = {0};
    enum err err = read_head(archive, &after, message);
    if (err == OK && slice_equal(before, buf_slice(&after))) err = ERR_EXISTS;
    buf_close(&after);
    return err;
}

enum err archive_legacy_append(struct archive *archive, struct archive_legacy *legacy,
                               struct slice payload, char *message)
{
    struct buf before = {0};
    enum err err = read_head(archive, &before, message);

    /* An earlier call may have overwritten a marker that was written after its read. */
    if (err == OK && ctl_now_ms() >= legacy->listing_ms) {
        err = check_journal(archive, message);
        legacy->listing_ms = ctl_now_ms() + ARCHIVE_HEARTBEAT_MS;
    }

    struct archive_item item;
    for (struct reader in = reader_of(payload);
         err == OK && archive_format_next_item(&in, &item);) {
        if (item.object.kind == ARCHIVE_CUTS) {
            err = put_cut(archive, &legacy->cuts, &item, message);
            continue;
        }
        err = put_head(archive, item, message);
        if (err == OK && item.object.cluster_id == archive->cluster_id &&
            !slice_equal(item.bytes, buf_slice(&before)))
            err = check_replaced(archive, buf_slice(&before), message);
    }
    buf_close(&before);
    return err;
}
