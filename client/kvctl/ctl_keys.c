#include "client/kvctl/ctl_keys.h"

#include <stdio.h>
#include <stdlib.h>

#include "storage/base/mem.h"

/* Compares two keys in the order of the scan. */
static int compare(const struct ctl_keys *keys, struct slice a, struct slice b)
{
    return keys->options.reverse ? slice_compare(b, a) : slice_compare(a, b);
}

static int compare_items(const void *a, const void *b, void *keys)
{
    return compare(keys, buf_slice(a), buf_slice(b));
}

static void truncate_page(struct ctl_keys *keys, size_t count)
{
    while (keys->count > count) {
        struct buf *key = &keys->page[--keys->count];
        keys->size -= sizeof *key + key->size;
        buf_close(key);
    }
}

static void sort_page(struct ctl_keys *keys)
{
    if (keys->count > 1) qsort_r(keys->page, keys->count, sizeof *keys->page, compare_items, keys);
}

static void copy_last(const struct ctl_keys *keys, struct buf *copy)
{
    copy->size = 0;
    buf_append(copy, keys->page[keys->count - 1].data, keys->page[keys->count - 1].size);
}

static void add_key(struct ctl_keys *keys, struct slice key)
{
    const struct kv_bytes from = keys->options.from;
    const struct kv_bytes to = keys->options.to;
    if (slice_compare(key, slice_of(from.data, from.size)) < 0) return;
    if (to.size > 0 && slice_compare(key, slice_of(to.data, to.size)) >= 0) return;
    if (keys->returned_count > 0 && compare(keys, key, buf_slice(&keys->after)) <= 0) return;
    if (keys->is_cut && compare(keys, key, buf_slice(&keys->until)) > 0) return;
    if (keys->count == keys->capacity) {
        keys->capacity = 2 * keys->capacity + 64;
        keys->page = mem_resize(keys->page, keys->capacity * sizeof *keys->page);
    }
    keys->page[keys->count++] = (struct buf){
        .data = mem_copy(key.data, key.size + 1), .size = key.size, .capacity = key.size + 1};
    keys->size += sizeof *keys->page + key.size;
    if (keys->size <= keys->size_max) return;
    sort_page(keys);
    truncate_page(keys, (keys->count + 1) / 2);
    copy_last(keys, &keys->until);
    keys->is_cut = true;
}

static enum kv_err load_page(struct kv *kv, struct ctl_keys *keys, struct kv_bytes pattern)
{
    char cursor[24] = "0";
    if (keys->count > 0) copy_last(keys, &keys->after);
    truncate_page(keys, 0);
    keys->next = 0;
    keys->is_cut = false;
    do {
        const struct kv_bytes words[] = {kv_text("SCAN"), kv_text(cursor),  kv_text("MATCH"),
                                         pattern,         kv_text("COUNT"), kv_text("1000")};
        const struct kv_reply *reply = NULL;
        const enum kv_err err = kv_command(kv, KV_READ, words, 6, &reply);
        if (err != KV_OK) return err;
        if (reply->type != KV_ARRAY || reply->count != 2 || reply->items[0].type != KV_STRING)
            return KV_ERR_FAILED;
        (void)snprintf(cursor, sizeof cursor, "%s", reply->items[0].data);
        for (size_t i = 0; i < reply->items[1].count; i++) {
            const struct kv_reply *key = &reply->items[1].items[i];
            if (key->type == KV_STRING) add_key(keys, slice_of(key->data, key->size));
        }
    } while (strcmp(cursor, "0") != 0);
    sort_page(keys);
    return KV_OK;
}

enum kv_err ctl_keys_next(struct kv *kv, struct ctl_keys *keys, struct kv_bytes *key)
{
    if (keys->options.limit > 0 && keys->returned_count == keys->options.limit)
        return KV_ERR_NOT_FOUND;
    if (keys->next == keys->count && (keys->is_cut || keys->returned_count == 0)) {
        struct buf pattern = {0};
        for (size_t i = 0; i < keys->options.prefix.size; i++) {
            const char byte = ((const char *)keys->options.prefix.data)[i];
            if (strchr("*?[\\", byte) != NULL) buf_u8(&pattern, '\\');
            buf_u8(&pattern, (uint8_t)byte);
        }
        buf_u8(&pattern, '*');
        const enum kv_err err = load_page(kv, keys, kv_bytes_of(pattern.data, pattern.size));
        buf_close(&pattern);
        if (err != KV_OK) return err;
    }
    if (keys->next == keys->count) return KV_ERR_NOT_FOUND;
    *key = kv_bytes_of(keys->page[keys->next].data, keys->page[keys->next].size);
    keys->next++;
    keys->returned_count++;
    return KV_OK;
}

void ctl_keys_close(struct ctl_keys *keys)
{
    truncate_page(keys, 0);
    mem_free(keys->page);
    buf_close(&keys->after);
    buf_close(&keys->until);
}
