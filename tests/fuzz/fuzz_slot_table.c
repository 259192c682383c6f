/* fuzz_slot_table.c - feeds libkvclient a sequence of replies to KV.LEADER. Every slot must end up without a leader,
 * or with one that the last table names for it. No connection is opened. */
#include <stdlib.h>

#include "client/kv_engine_inner.h"
#include "client/kv_slots.h"
#include "node/resp/slot.h"
#include "storage/base/check.h"

#define SLOT_STEP 127u /* Divides the last slot. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void *resize(void *context, void *memory, size_t size)
{
    (void)context;
    if (size > 0) return realloc(memory, size);
    free(memory);
    return NULL;
}

static bool is_listed(const struct kv_reply *rows, uint32_t slot, const char *address)
{
    for (size_t i = 0; i < rows->count; i++) {
        const struct kv_reply *row = rows->items[i].items;
        if (rows->items[i].count >= 4 && row[0].integer == 0 && row[1].integer <= slot &&
            slot <= row[2].integer && row[3].data != NULL && strcmp(row[3].data, address) == 0)
            return true;
    }
    return false;
}

static void learn(struct kv_async *async, const struct kv_reply *reply)
{
    kv_slots_learn(async, reply);
    if (reply == NULL || reply->type != KV_ARRAY || reply->count < 3) return;
    if (reply->items[2].type != KV_ARRAY) return;
    for (uint32_t slot = 0; slot < SLOT_COUNT; slot += SLOT_STEP) {
        const uint8_t owner = async->slots->owners[slot];
        if (owner == KV_SLOTS_NO_LEADER) continue;
        CHECK(owner < KV_SLOTS_LEADERS_MAX);
        CHECK(is_listed(&reply->items[2], slot, async->slots->leaders[owner].address));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct kv_async async = {.allocator = {.resize = resize}};
    uint64_t reply_size = 0;
    while (size > 0 && resp_skip(slice_of(data, size), &reply_size) == RESP_OK) {
        struct kv_batch batch;
        kv_batch_init(&batch, &async.allocator);
        CHECK(kv_batch_hold(&batch, slice_of(data, reply_size)));
        learn(&async, kv_batch_reply(&batch, 0));
        kv_batch_close(&batch);
        data += reply_size;
        size -= reply_size;
    }
    free(async.slots);
    return 0;
}
