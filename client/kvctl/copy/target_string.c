/* Writes a string: with one command if the target accepts a value of its size, and otherwise extent by extent. */
#include "client/kvctl/copy/target.h"

#include "client/kvctl/backup/dataset.h"
#include "node/types/bitmap.h"
#include "storage/format/string_chunk.h"

#define TAIL_OFFSET (STRING_SIZE_MAX - 1) /* The last byte that SETRANGE can write. */

/* The answer depends on the releases of all members and on the default of max-value, so only an attempt shows it. */
static void probe_long_strings(struct target *target)
{
    char name[TARGET_NAME_SIZE];
    const struct slice key = target_name_temporary(target, slice_text(""), name);
    int64_t since_ms = 0;
    do {
        target_select(target, target->database);
        resp_put_command(
            &target->redis.out,
            TARGET_COMMAND("SETRANGE", key, TARGET_NUMBER(VALUE_SIZE_MAX), slice_text("x")));
        resp_put_command(&target->redis.out, TARGET_COMMAND("DEL", key));

        (void)target_expect(target, "SELECT");
        const struct resp_node *reply = target_read(target);
        const bool is_rejected = target_is_denied(reply) ||
                                 (reply->kind == RESP_ERROR &&
                                  dataset_has_prefix(reply->text, slice_text("TOOBIG")));
        target->long_strings = is_rejected ? TARGET_LONG_REJECTED : TARGET_LONG_ACCEPTED;
        (void)target_expect(target, "DEL");
    } while (target_retry(target, &since_ms));
}

bool target_accepts_string(struct target *target, uint64_t size)
{
    if (size <= target->import->value_size_max || !target->is_cluster) return true;
    if (!target->has_cheap_ranges) return false;
    if (target->long_strings == TARGET_LONG_UNKNOWN && !target->import->is_dry_run &&
        target_is_ok(target))
        probe_long_strings(target);
    return target->long_strings != TARGET_LONG_REJECTED;
}

void target_add_range(struct target *target, struct slice key, struct rdb_extent extent)
{
    const uint64_t size_max = target->import->value_size_max;
    for (uint64_t at = 0; at < extent.bytes.size; at += size_max) {
        const uint64_t left = extent.bytes.size - at;
        const struct slice piece = slice_of(extent.bytes.data + at,
                                            left < size_max ? left : size_max);
        target_add(target,
                   TARGET_COMMAND("SETRANGE", key, TARGET_NUMBER(extent.offset + at), piece));
    }
}

void target_extend_string(struct target *target, struct slice key, uint64_t size)
{
    target_add_range(target, key, (struct rdb_extent){size - 1, slice_of("", 1)});
}

static void put_plain(struct target *target, const struct rdb_entry *entry)
{
    struct rdb_reader reader;
    struct element string;
    rdb_read_begin(&reader, &entry->value, &target->import->room);
    (void)ctl_import_next(&reader, &string); /* The caller has validated the value. */
    struct buf *out = target_begin_command(target, entry->expiry_ms != 0 ? 5 : 3);
    resp_put_text(out, "SET");
    resp_put_bulk(out, entry->key);
    resp_put_bulk(out, string.value);
    if (entry->expiry_ms == 0) return;
    resp_put_text(out, "PXAT");
    resp_put_decimal(out, entry->expiry_ms);
}

/* @tail has the bytes from TAIL_OFFSET on. Only a bit field that begins in the first of them reaches the others. */
static void put_overhang(struct target *target, struct slice tail)
{
    char type[RDB_DIGITS_SIZE];
    const uint32_t width = tail.size > STRING_OVERHANG_SIZE ? 64 : (uint32_t)tail.size * 8 - 7;
    (void)snprintf(type, sizeof type, "%c%u", width == 64 ? 'i' : 'u', width);
    target_add(target, TARGET_COMMAND("BITFIELD", slice_text(target->partial), slice_text("SET"),
                                      slice_text(type), TARGET_NUMBER(BITMAP_BITS_MAX - 1),
                                      TARGET_NUMBER(bitmap_get(tail, 7, width))));
}

static void put_extents(struct target *target, const struct rdb_entry *entry)
{
    const struct slice key = slice_text(target->partial);
    uint8_t tail[1 + STRING_OVERHANG_SIZE] = {0};
    struct rdb_reader reader;
    uint64_t end = 0;
    rdb_read_begin(&reader, &entry->value, &target->import->room);
    struct rdb_sparse_reader string = rdb_sparse_open(&reader);
    for (struct rdb_extent extent; target_is_ok(target) && rdb_sparse_read(&string, &extent);) {
        extent = rdb_sparse_trim(extent);
        end = extent.offset + extent.bytes.size;
        for (uint64_t at = end; at > TAIL_OFFSET && at > extent.offset; at--) {
            tail[at - 1 - TAIL_OFFSET] = extent.bytes.data[at - 1 - extent.offset];
            extent.bytes.size -= at > STRING_SIZE_MAX;
        }
        target_add_range(target, key, extent);
    }

    if (string.size > STRING_SIZE_MAX) {
        put_overhang(target, slice_of(tail, string.size - TAIL_OFFSET));
    } else if (end < string.size) {
        target_extend_string(target, key, string.size);
    }
}

void target_put_string(struct target *target, const struct rdb_entry *entry,
                       const struct target_string *string)
{
    const uint64_t size = string->size;
    if (size > target->import->value_size_max || size > VALUE_SIZE_MAX) {
        /* The length would not reveal an eviction, because the next SETRANGE restores it. */
        target_stage(target, entry->key, KEY_STRING, string->bit_count, false);
        put_extents(target, entry);
        target_publish(target, entry, false);
    } else if (target_is_sparse(size, string->data_size) &&
               entry->value.body.size + RDB_FRAME_SIZE < size && !target->is_pipelined) {
        target_put_payload(target, entry); /* The holes are neither sent nor stored. */
    } else {
        put_plain(target, entry);
    }
}
