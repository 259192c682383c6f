/* Prints collections as text and as JSON. */
#include "client/kvctl/ctl_data.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/resp/resp.h"

static const char *const extents[] = {"untold", "whole", "changes"};

/* List positions are needed only to apply changes. */
static bool has_name(enum kv_key_type type, bool is_change)
{
    return type != KV_KEY_LIST || is_change;
}

/* Returns the fields and values of a stream entry, or none if @value is not an array of them. */
static struct resp_reply fields_of(struct kv_bytes value)
{
    struct resp_reply fields = {0};
    if (resp_read(&fields, slice_of(value.data, value.size)) != RESP_OK) fields.count = 0;
    return fields;
}

static struct kv_bytes string_at(const struct resp_reply *fields, uint32_t at)
{
    return kv_bytes_of(fields->nodes[at].text.data, fields->nodes[at].text.size);
}

static void put_json_fields(struct kv_bytes value)
{
    struct resp_reply fields = fields_of(value);
    ctl_json_list_begin("fields");
    for (uint32_t at = 1; at + 1 < fields.count; at += 2) {
        ctl_json_begin();
        ctl_json_bytes("name", string_at(&fields, at));
        ctl_json_bytes("value", string_at(&fields, at + 1));
        ctl_json_end();
    }
    ctl_json_end();
    resp_reply_close(&fields);
}

static void put_fields(struct kv_bytes value)
{
    struct resp_reply fields = fields_of(value);
    for (uint32_t at = 1; at < fields.count; at++) {
        if (at > 1) (void)fputc(at % 2 == 0 ? '=' : ' ', stdout);
        ctl_put_text(string_at(&fields, at), true);
    }
    resp_reply_close(&fields);
}

static void put_json_element(enum kv_key_type type, const struct kv_element *element,
                             bool is_change)
{
    ctl_json_begin();
    if (has_name(type, is_change)) ctl_json_bytes("name", element->name);
    if (element->value.data == NULL) {
        ctl_json_bool("removed", true);
    } else if (type == KV_KEY_ZSET) {
        ctl_json_double("score", element->score);
    } else if (type == KV_KEY_STREAM) {
        put_json_fields(element->value);
    } else if (type != KV_KEY_SET) {
        ctl_json_bytes("value", element->value);
    }
    if (element->expiry_ms > 0) ctl_json_int("expires_at_ms", element->expiry_ms);
    ctl_json_end();
}

void ctl_json_content(struct kv_bytes value, const struct kv_collection *collection, bool is_change)
{
    if (collection->type != KV_KEY_STRING)
        ctl_json_text("type", kv_key_type_name(collection->type));
    if (ctl_is_omitted(collection)) {
        ctl_json_uint("omitted_bytes", collection->count);
        return;
    }
    if (collection->type == KV_KEY_BLOOM) return;
    if (!ctl_has_elements(collection)) {
        ctl_json_bytes("value", value);
        return;
    }
    ctl_json_uint("count", collection->count);
    if (is_change) {
        ctl_json_list_begin("events");
        for (size_t i = 0; i < 2 && collection->events[i] != NULL; i++) {
            ctl_json_text(NULL, collection->events[i]);
        }
        ctl_json_end();
        ctl_json_text("extent", extents[collection->extent]);
    }
    if (collection->extent == KV_UNTOLD) return;
    ctl_json_list_begin("elements");
    for (size_t i = 0; i < collection->elements.count; i++) {
        put_json_element(collection->type, &collection->elements.items[i], is_change);
    }
    ctl_json_end();
}

static void put_element(enum kv_key_type type, const struct kv_element *element, bool is_change,
                        char between)
{
    const bool has_value = type != KV_KEY_SET && element->value.data != NULL;
    if (is_change) (void)fputc(element->value.data != NULL ? '+' : '-', stdout);
    if (has_name(type, is_change)) {
        ctl_put_text(element->name, true);
        if (has_value) (void)fputc(between, stdout);
    }
    if (has_value && type == KV_KEY_STREAM) put_fields(element->value);
    if (has_value && type != KV_KEY_STREAM) ctl_put_text(element->value, true);
    if (element->expiry_ms > 0) (void)printf("\t(expires at %" PRId64 " ms)", element->expiry_ms);
}

size_t ctl_put_content(struct kv_bytes value, const struct kv_collection *collection,
                       bool is_change)
{
    if (ctl_is_omitted(collection)) {
        (void)printf("(string of %" PRIu64 " bytes, omitted)", collection->count);
        return 1;
    }
    if (collection->type == KV_KEY_BLOOM) {
        (void)fputs("(Bloom filter)", stdout);
        return 1;
    }
    if (!ctl_has_elements(collection)) {
        ctl_put_text(value, true);
        return 1;
    }
    (void)printf("(%s of %" PRIu64, kv_key_type_name(collection->type), collection->count);
    for (size_t i = 0; i < 2 && collection->events[i] != NULL; i++) {
        (void)fputs(", ", stdout);
        ctl_put_text(kv_text(collection->events[i]), true);
    }
    if (is_change) (void)printf(", %s", extents[collection->extent]);
    (void)fputc(')', stdout);
    for (size_t i = 0; i < collection->elements.count; i++) {
        (void)fputc('\t', stdout);
        put_element(collection->type, &collection->elements.items[i], is_change, '=');
    }
    return 1 + collection->elements.count;
}

void ctl_put_elements(const struct kv_collection *collection)
{
    for (size_t i = 0; i < collection->elements.count; i++) {
        put_element(collection->type, &collection->elements.items[i], false, '\t');
        (void)fputc('\n', stdout);
    }
}
