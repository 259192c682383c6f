/* Decodes replies into the elements and collections that the API returns. */
#include "client/kv_verb.h"

#define RETAINED_SIZE_MAX (1024u * 1024u)

/* The collection fields of a row, starting at its type. A row of a range ends after the count. The row of a JSON
 * document or a Bloom filter has the type "string", which release 0.3 understands, and ends with its actual type. */
enum { AT_TYPE, AT_COUNT, AT_EVENTS, AT_EXTENT, AT_ELEMENTS, AT_ACTUAL_TYPE = AT_EVENTS };

static const char *const type_names[] = {"string", "list",      "set",       "zset", "hash",
                                         "stream", "ReJSON-RL", "MBbloom--", NULL};
static const char *const extent_names[] = {"untold", "whole", "changes", NULL};

const char *kv_key_type_name(enum kv_key_type type)
{
    return (unsigned)type <= KV_KEY_BLOOM ? type_names[type] : "no_such_type";
}

/* Returns the index of @reply among @names, or -1. */
static int find(const char *const *names, const struct kv_reply *reply)
{
    for (int i = 0; reply->type == KV_STRING && names[i] != NULL; i++) {
        if (strcmp(names[i], reply->data) == 0) return i;
    }
    return -1;
}

void kv_told_close(struct kv_told *told)
{
    kv_buffer_close(told->allocator, &told->memory);
}

static bool reserve(struct kv_told *told, size_t collection_count, size_t element_count)
{
    const size_t size = collection_count * sizeof *told->collections +
                        element_count * sizeof *told->elements;
    if (told->memory.capacity > RETAINED_SIZE_MAX) kv_told_close(told);
    if (!kv_buffer_reserve(told->allocator, &told->memory, size + 1)) return false;
    told->collections = memset(told->memory.data, 0, size);
    told->elements = (void *)(told->collections + collection_count);
    return true;
}

static bool read_part(const struct kv_reply *item, char part, struct kv_element *element)
{
    const struct kv_bytes bytes = kv_bytes_of(item->data, item->size);
    if (part == 'e') {
        element->expiry_ms = item->integer > 0 ? item->integer : 0;
        return item->type == KV_INTEGER;
    }
    if (part == 'k' || part == 'n') {
        *(part == 'k' ? &element->key : &element->name) = bytes;
        return item->type == KV_STRING;
    }
    if (item->type == KV_NIL) return true;
    if (item->type != KV_STRING && item->type != KV_DOUBLE) return false;
    element->value = bytes;
    return part == 'v' || resp_double(slice_of(bytes.data, bytes.size), &element->score);
}

static bool is_list(const struct kv_reply *reply)
{
    return reply->type == KV_ARRAY || reply->type == KV_MAP || reply->type == KV_SET;
}

/* Accepts three shapes: a list of elements that are lists of parts, one flat list of parts, or a single part. @slots
 * has space for one element per item. */
static bool read_elements(const struct kv_reply *reply, const char *parts, struct kv_element *slots,
                          struct kv_elements *elements)
{
    const struct kv_reply *items = is_list(reply) ? reply->items : reply;
    const size_t count = is_list(reply) ? reply->count : 1;
    const size_t width = strlen(parts);
    size_t decoded = 0;
    for (size_t at = 0; at < count; decoded++) {
        const bool is_nested = is_list(&items[at]);
        const struct kv_reply *fields = is_nested ? items[at].items : &items[at];
        if ((is_nested ? items[at].count : count - at) < width) return false;
        for (size_t i = 0; i < width; i++) {
            if (!read_part(&fields[i], parts[i], &slots[decoded])) return false;
        }
        at += is_nested ? 1 : width;
    }
    *elements = (struct kv_elements){.items = slots, .count = decoded};
    return true;
}

enum kv_err kv_told_elements(struct kv_told *told, const struct kv_reply *reply, const char *parts,
                             struct kv_elements *elements)
{
    if (!reserve(told, 0, reply->count + 1)) return KV_ERR_NOMEM;
    return read_elements(reply, parts, told->elements, elements) ? KV_OK : KV_ERR_INVALID;
}

static bool read_type(const struct kv_reply *name, struct kv_collection *collection)
{
    const int type = find(type_names, name);
    if (type >= 0) collection->type = (enum kv_key_type)type;
    return type >= 0;
}

static bool read_content(const struct kv_reply *list, struct kv_element *slots,
                         struct kv_collection *collection)
{
    const char *parts = collection->type == KV_KEY_ZSET ? "nse" : "nve";
    return is_list(list) && read_elements(list, parts, slots, &collection->elements);
}

static bool read_row(const struct kv_reply *items, size_t count, struct kv_element *slots,
                     struct kv_collection *collection)
{
    if (count <= AT_COUNT || !read_type(&items[AT_TYPE], collection) ||
        !kv_reply_uint(&items[AT_COUNT], &collection->count)) {
        return false;
    }
    /* An unknown type remains a string. */
    if (count == AT_ACTUAL_TYPE + 1) (void)read_type(&items[AT_ACTUAL_TYPE], collection);
    if (count <= AT_ELEMENTS) return true;
    for (size_t i = 0; i < items[AT_EVENTS].count && i < 2; i++) {
        collection->events[i] = items[AT_EVENTS].items[i].data;
    }
    const int extent = find(extent_names, &items[AT_EXTENT]);
    if (extent < 0) return false;
    collection->extent = (enum kv_extent)extent;
    return read_content(&items[AT_ELEMENTS], slots, collection);
}

enum kv_err kv_told_rows(struct kv_told *told, const struct kv_reply *rows, size_t count,
                         enum kv_row at)
{
    const size_t last = (size_t)at + AT_ELEMENTS;
    size_t element_count = 0;
    for (size_t i = 0; i < count; i++) {
        if (rows[i].count > last) element_count += rows[i].items[last].count;
    }
    if (!reserve(told, count, element_count)) return KV_ERR_NOMEM;
    struct kv_element *slots = told->elements;
    for (size_t i = 0; i < count; i++) {
        if (rows[i].count <= at) continue;
        if (!read_row(rows[i].items + at, rows[i].count - at, slots, &told->collections[i])) {
            return KV_ERR_INVALID;
        }
        slots += told->collections[i].elements.count;
    }
    return KV_OK;
}

/* Decodes the KV.GET reply for a collection: [null, revision, TTL, type, elements]. */
static enum kv_err read_collection(struct kv_told *told, const struct kv_reply *items,
                                   struct kv_value *value)
{
    struct kv_collection *collection = told->collections;
    if (kv_reply_unbroken(&items[4])->type == KV_ERROR) return KV_ERR_COMPACTED;
    if (!kv_reply_uint(&items[1], &value->revision) || !read_type(&items[3], collection) ||
        !read_content(&items[4], told->elements, collection)) {
        return KV_ERR_INVALID;
    }
    value->data = "";
    value->ttl_ms = items[2].integer;
    collection->extent = KV_WHOLE;
    collection->count = collection->elements.count;
    return KV_OK;
}

enum kv_err kv_told_key(struct kv_told *told, struct kv_result *result)
{
    const struct kv_reply *reply = result->reply;
    const enum kv_err err = kv_value_read(reply, &result->value);
    const bool is_collection = err == KV_ERR_FAILED;
    if (!reserve(told, 1, is_collection ? reply->items[4].count : 0)) return KV_ERR_NOMEM;
    result->collections = told->collections;
    /* For a JSON document, the reply is [text, revision, TTL, type]. */
    if (err == KV_OK && reply->count > 3) (void)read_type(&reply->items[3], told->collections);
    return is_collection ? read_collection(told, reply->items, &result->value) : err;
}
