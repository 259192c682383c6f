#include "node/pubsub/feeds/contents.h"

#include <inttypes.h>

#include "node/engine/eval.h"
#include "node/resp/resp.h"
#include "node/types/score.h"
#include "node/types/type.h"
#include "storage/base/check.h"
#include "storage/format/moment.h"
#include "storage/format/string_chunk.h"

STATIC_CHECK(METADATA_EMBEDDED_COUNT_MAX <= UINT8_MAX, "a position fits in one byte");

void contents_reply_value(struct eval *eval, enum key_type type, struct slice value,
                          uint64_t revision, int64_t ttl_ms)
{
    resp_put_array(eval->out, key_type_is_string(type) ? 3 : 4);
    eval_reply(eval, contents_value(type, value));
    resp_put_int(eval->out, (int64_t)revision);
    resp_put_int(eval->out, ttl_ms);
    if (!key_type_is_string(type)) resp_put_text(eval->out, type_table[type].name);
}

void contents_put_head(const struct contents *to, uint64_t revision, int64_t ttl_ms)
{
    resp_put_array(to->out, 5);
    resp_put_null(to->out, to->protocol); /* Clients must not mistake it for an empty string. */
    resp_put_int(to->out, (int64_t)revision);
    resp_put_int(to->out, ttl_ms);
    resp_put_text(to->out, type_table[to->type].name);
}

static void put_position(struct buf *out, struct slice position)
{
    static const uint8_t digits[] = "0123456789abcdef";
    buf_printf(out, "$%" PRIu64 "\r\n", 2 * position.size);
    uint8_t *at = buf_extend(out, 2 * position.size);
    for (uint64_t i = 0; i < position.size; i++) {
        *at++ = digits[position.data[i] / 16];
        *at++ = digits[position.data[i] % 16];
    }
    buf_text(out, "\r\n");
}

static uint64_t header_size(uint64_t number)
{
    uint64_t size = 4; /* the type byte, a digit, CR and LF */
    for (; number >= 10; number /= 10) size++;
    return size;
}

/* Writes the complete strings in @value. The effect's checksum has already been verified. */
static void put_fields(struct buf *out, struct slice value)
{
    struct slice string;
    uint64_t count = 0;
    uint64_t size = 0;
    if (!stream_read_count(&value, &count)) value.size = 0;
    count = 0;
    for (struct slice rest = value; stream_read_string(&rest, &string); count++)
        size += header_size(string.size) + string.size + 2;
    buf_printf(out, "$%" PRIu64 "\r\n", header_size(count) + size);
    resp_put_array(out, count);
    while (stream_read_string(&value, &string)) resp_put_bulk(out, string);
    buf_text(out, "\r\n");
}

void contents_put_element(const struct contents *to, const struct element *element, bool is_removed)
{
    resp_put_array(to->out, 3);
    if (to->type == KEY_LIST) {
        put_position(to->out, element->name);
    } else if (to->type == KEY_STREAM) {
        char text[STREAM_ID_TEXT_SIZE];
        resp_put_bulk(to->out, stream_id_text(stream_id_at(element->name.data), text));
    } else {
        resp_put_bulk(to->out, element->name);
    }
    if (is_removed) {
        resp_put_null(to->out, to->protocol);
    } else if (to->type == KEY_STREAM) {
        put_fields(to->out, element->value);
    } else if (type_table[to->type].has_score) {
        /* Scores are text in both protocols. -0 becomes 0, because the score index has only one zero. */
        score_reply(to->out, element->score == 0 ? 0 : element->score, 2);
    } else {
        resp_put_bulk(to->out, element->value);
    }
    resp_put_int(to->out, is_removed ? -1 : moment_unix(to->offset_ms, element->expiry_ms));
}

bool contents_decode(enum key_type type, struct slice value, struct metadata *metadata)
{
    struct element element;
    if (type == KEY_CHUNKED_STRING) return string_chunk_metadata(value, metadata);
    if (!metadata_decode(value, metadata)) return false;
    if (((metadata->flags & METADATA_STREAM) != 0) != (type == KEY_STREAM)) return false;
    if ((metadata->flags & METADATA_SUBKEYS) != 0) return true;
    struct slice rest = metadata->embedded;
    for (uint64_t i = 0; i < metadata->count; i++) {
        if (!metadata_element_read(type, &rest, &element)) return false;
    }
    return true;
}

void contents_put_embedded(const struct contents *to, const struct metadata *metadata)
{
    struct slice rest = metadata->embedded;
    resp_put_array(to->out, metadata->count);
    for (uint64_t rank = 0; rank < metadata->count; rank++) {
        const uint8_t position[] = {(uint8_t)(rank >> 8), (uint8_t)rank};
        struct element element;
        CHECK(metadata_element_read(to->type, &rest, &element));
        if (to->type == KEY_LIST)
            element.name = metadata->flags == METADATA_FLAT ? slice_of(position, 2)
                                                            : slice_of(position + 1, 1);
        contents_put_element(to, &element, false);
    }
}

void contents_put_row(struct buf *out, const struct keydir_info *info,
                      const struct metadata *metadata)
{
    resp_put_array(out, 5);
    resp_put_bulk(out, info->key);
    resp_put_text(out, ""); /* Clients that know only strings continue with the next row. */
    resp_put_int(out, (int64_t)info->revision);
    resp_put_text(out, type_table[info->type].name);
    resp_put_int(out, info->type == KEY_CHUNKED_STRING ? metadata->string_size
                                                       : (int64_t)metadata->count);
}

void contents_put_tag(struct buf *out, enum key_type type, struct slice value)
{
    struct metadata metadata;
    if (contents_tag_items(type) == 0) return;
    const bool has_count = type == KEY_BLOOM && metadata_decode(value, &metadata);
    resp_put_text(out, type_table[KEY_STRING].name);
    resp_put_int(out, has_count ? (int64_t)metadata.added_count : 0);
    resp_put_text(out, type_table[type].name);
}
