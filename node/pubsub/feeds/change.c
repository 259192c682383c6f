#include "node/pubsub/feeds/change.h"

#include "node/pubsub/feeds/chains.h"
#include "node/pubsub/feeds/feed.h"
#include "node/resp/resp.h"
#include "node/runtime/context.h"
#include "node/types/type.h"
#include "storage/format/long_name.h"

#define OFFSET_SIZE 4u

static void put_events(struct buf *out, const struct metadata *metadata)
{
    const char *first = metadata_event_name(metadata->events[0]);
    const char *second = metadata_event_name(metadata->events[1]);
    resp_put_array(out, (uint64_t)(first != NULL) + (second != NULL));
    if (first != NULL) resp_put_text(out, first);
    if (second != NULL) resp_put_text(out, second);
}

void change_put_omitted(struct buf *out, uint64_t size)
{
    resp_put_text(out, type_table[KEY_STRING].name);
    resp_put_int(out, (int64_t)size);
    resp_put_array(out, 0);
    resp_put_text(out, "untold");
    resp_put_array(out, 0);
}

enum err change_begin(struct core *core, struct change *change, struct slice payload,
                      struct slice value, int64_t *budget)
{
    struct buf *out = change->to.out;
    struct metadata metadata;
    enum err err = OK;
    if (!contents_decode(change->to.type, value, &metadata)) return ERR_CORRUPT;
    resp_put_text(out, type_table[change->to.type].name);
    resp_put_int(out, (int64_t)metadata.count);
    put_events(out, &metadata);
    if ((metadata.flags & METADATA_SUBKEYS) == 0) {
        resp_put_text(out, "whole");
        contents_put_embedded(&change->to, &metadata);
        *budget -= (int64_t)metadata.count;
        return OK;
    }
    if ((metadata.flags & METADATA_UNTOLD) != 0 || payload.size == 0) {
        resp_put_text(out, "untold");
    } else {
        resp_put_text(out, (metadata.flags & METADATA_FRESH) != 0 ? "whole" : "changes");
        err = chains_find(&core->feeds->chains, payload, change->revision, &change->offsets,
                          budget);
    }
    resp_put_array(out, change->offsets.size / OFFSET_SIZE);
    return err;
}

static enum err put_next(struct core *core, struct change *change, struct slice payload,
                         int64_t *budget)
{
    const uint32_t offset = get_u32(change->offsets.data + change->offsets.size - OFFSET_SIZE);
    struct effect effect;
    struct element element;
    struct slice value;
    uint64_t size = 0;
    enum err err = effect_decode_trusted(slice_of(payload.data + offset, payload.size - offset),
                                         &effect, &size);
    if (err == OK)
        err = unpacking_value(core, &change->value, &effect, change->revision, &value, budget);
    if (err != OK) return err;
    if (!element_decode(change->to.type, effect.key, value, &element)) return ERR_CORRUPT;
    element.expiry_ms = effect.expiry_ms;
    contents_put_element(&change->to, &element,
                         effect.kind == EFFECT_DELETE || long_name_is_removal(effect.key, value));
    *budget -= 1 + (int64_t)((effect.key.size + value.size) / KIB);
    change->offsets.size -= OFFSET_SIZE;
    unpacking_forget(&change->value);
    return OK;
}

enum err change_continue(struct core *core, struct change *change, struct slice payload,
                         int64_t *budget)
{
    while (change_has_more(change)) {
        const enum err err = *budget < 0 ? ERR_MORE : put_next(core, change, payload, budget);
        if (err != OK) return err;
        if (!change_has_more(change)) change_close(change);
    }
    return OK;
}

void change_close(struct change *change)
{
    buf_close(&change->offsets);
    unpacking_forget(&change->value);
}
