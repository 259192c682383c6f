#include "node/acl/denials.h"

#define GROUPING_MS 60000u
#define TEXT_SIZE_MAX 256u

static void drop_oldest(struct denials *denials)
{
    struct denial *last = &denials->list[--denials->count];
    buf_close(&last->object);
    buf_close(&last->name);
    buf_close(&last->client);
}

void denials_clear(struct denials *denials)
{
    while (denials->count > 0) drop_oldest(denials);
}

const char *denials_reason_name(enum denial_reason reason)
{
    static const char *const words[DENIAL_COUNT] = {"",        "command", "key",
                                                    "channel", "auth",    "database"};
    return words[reason];
}

struct denial *denials_add(struct denials *denials, enum denial_reason reason, const char *context,
                           struct slice object, struct slice name, uint64_t wall_ms)
{
    uint32_t at = 0;
    if (object.size > TEXT_SIZE_MAX) object.size = TEXT_SIZE_MAX;
    if (name.size > TEXT_SIZE_MAX) name.size = TEXT_SIZE_MAX;
    denials->totals[reason]++;
    for (; at < denials->count; at++) {
        const struct denial *entry = &denials->list[at];
        if (entry->reason == reason && wall_ms - entry->first_ms < GROUPING_MS &&
            strcmp(entry->context, context) == 0 &&
            slice_equal(buf_slice(&entry->object), object) &&
            slice_equal(buf_slice(&entry->name), name)) {
            break;
        }
    }
    if (at == denials->count) {
        if (denials->count == DENIALS_MAX) drop_oldest(denials);
        at = denials->count++;
        denials->list[at] = (struct denial){
            .reason = reason, .context = context, .id = denials->next_id++, .first_ms = wall_ms};
        buf_append(&denials->list[at].object, object.data, object.size);
        buf_append(&denials->list[at].name, name.data, name.size);
    }
    struct denial found = denials->list[at];
    found.count++;
    found.last_ms = wall_ms;
    found.client.size = 0;
    memmove(denials->list + 1, denials->list, at * sizeof found);
    denials->list[0] = found;
    return &denials->list[0];
}

void denials_encode(const struct denial *denial, struct buf *out)
{
    buf_u8(out, (uint8_t)denial->reason);
    buf_sized(out, slice_text(denial->context));
    buf_sized(out, buf_slice(&denial->object));
    buf_sized(out, buf_slice(&denial->name));
    buf_sized(out, buf_slice(&denial->client));
}

void denials_add_encoded(struct denials *denials, struct slice bytes, uint64_t wall_ms)
{
    static const char *const contexts[] = {"toplevel", "multi", "lua"};
    struct reader reader = reader_of(bytes);
    const uint8_t reason = reader_u8(&reader);
    const struct slice context = reader_sized(&reader);
    const struct slice object = reader_sized(&reader);
    const struct slice name = reader_sized(&reader);
    const struct slice client = reader_sized(&reader);
    if (reader.bad || reason == DENIAL_NONE || reason >= DENIAL_COUNT) return;
    for (uint32_t i = 0; i < sizeof contexts / sizeof contexts[0]; i++) {
        if (!slice_equal(context, slice_text(contexts[i]))) continue;
        struct denial *denial = denials_add(denials, reason, contexts[i], object, name, wall_ms);
        buf_append(&denial->client, client.data, client.size);
    }
}
