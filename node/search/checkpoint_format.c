#include "node/search/checkpoint_format.h"

#include <math.h>
#include <stddef.h>
#include <utf8proc.h>

#include "storage/base/hash.h"

#define CHECKSUM_SIZE 8u
#define PREFETCH_COUNT 1024u

/* ---- chunks ---------------------------------------------------------------------------------- */

uint64_t checkpoint_first_checksum(uint64_t index_id)
{
    const char *unicode = utf8proc_unicode_version();
    const uint64_t parts[] = {CHECKPOINT_VERSION, hash64(unicode, strlen(unicode))};
    return hash64_seeded(parts, sizeof parts, index_id);
}

static uint64_t add_chunk(struct checkpoint_stream *stream, struct slice chunk)
{
    stream->checksum = hash64_seeded(chunk.data + CHECKSUM_SIZE, chunk.size - CHECKSUM_SIZE,
                                     stream->checksum);
    return stream->checksum;
}

void checkpoint_seal(struct checkpoint_stream *stream, struct buf *chunk)
{
    put_u32(chunk->data + CHECKSUM_SIZE, (uint32_t)(chunk->size - CHECKPOINT_HEADER_SIZE));
    put_u64(chunk->data, add_chunk(stream, buf_slice(chunk)));
}

bool checkpoint_verify(struct checkpoint_stream *stream, struct slice chunk)
{
    return chunk.size >= CHECKPOINT_HEADER_SIZE && add_chunk(stream, chunk) == get_u64(chunk.data);
}

/* ---- terms ----------------------------------------------------------------------------------- */

/* NULL if no term has that @number. */
static struct search_term *term_at(const struct checkpoint_stream *stream, uint32_t number)
{
    if (number == 0 || number > stream->terms.size / sizeof(void *)) return NULL;
    return ((struct search_term *const *)(const void *)stream->terms.data)[number - 1];
}

/* The term may have its number from an earlier checkpoint. */
static bool is_numbered(const struct checkpoint_stream *stream, const struct search_term *term)
{
    return term_at(stream, term->number) == term;
}

static void encode_counts(struct checkpoint_stream *stream, const struct search_index *index,
                          const struct search_document *document, struct buf *out)
{
    const uint32_t *ids = search_occurrences_of(document);
    for (uint32_t i = 0; i < document->occurrence_count; i++) {
        struct search_term *term = ids[i] != SEARCH_GAP ? search_term_at(index, ids[i]) : NULL;
        if (term == NULL || is_numbered(stream, term)) continue;
        buf_append(&stream->terms, &term, sizeof(void *));
        term->number = (uint32_t)(stream->terms.size / sizeof(void *));
        buf_u32(out, 1 + i);
        buf_u32(out, term->postings.count);
    }
    buf_u32(out, 0);
}

/* ---- documents ------------------------------------------------------------------------------- */

void checkpoint_encode(struct checkpoint_stream *stream, const struct search_index *index,
                       const struct search_document *document, struct buf *out)
{
    const uint32_t *ids = search_occurrences_of(document);
    const uint32_t size = search_data_end(document);
    const uint64_t begin = out->size;
    if (search_document_size(document) > CHECKPOINT_DOCUMENT_SIZE_MAX) return;
    buf_sized(out, search_document_key(document));
    buf_sized(out, slice_of(document, size));
    memset(out->data + out->size - size + offsetof(struct search_document, entry), 0,
           sizeof(void *));

    for (uint32_t i = 0;
         i < document->occurrence_count && out->size - begin <= CHECKPOINT_DOCUMENT_SIZE_MAX; i++) {
        const struct search_term *term = ids[i] != SEARCH_GAP ? search_term_at(index, ids[i])
                                                              : NULL;
        if (term == NULL || is_numbered(stream, term)) {
            buf_u32(out, term != NULL ? term->number : 0);
        } else {
            buf_u32(out, CHECKPOINT_NEW_TERM + term->size);
            buf_append(out, term->bytes, term->size);
        }
    }
    if (out->size - begin > CHECKPOINT_DOCUMENT_SIZE_MAX) {
        out->size = begin;
        return;
    }
    encode_counts(stream, index, document, out);
}

static bool are_valid_vectors(struct slice vectors, uint32_t dimensions)
{
    const uint64_t step = vector_stored_size(dimensions);
    bool is_valid = vectors.size % step == 0;
    for (uint64_t at = 0; at < vectors.size && is_valid; at += step) {
        const struct stored_vector *vector = (const void *)(vectors.data + at);
        for (uint32_t i = 0; i < dimensions; i++) is_valid &= isfinite(vector->elements[i]) != 0;
    }
    return is_valid;
}

/* Queries read the data of a value without bounds checks. @end is where that of the previous one ends. */
static bool has_valid_data(const struct schema_field *field, const struct search_value *value,
                           struct slice data, uint64_t *end)
{
    if (value->has_expiry) *end += sizeof value->source_hash;
    if (value->offset < *end || value->offset % 8 != 0) return false;
    *end = (uint64_t)value->offset + value->size;
    if (value->has_stop_words) {
        if (*end + sizeof(uint32_t) > data.size) return false;
        *end += sizeof(uint32_t) + get_u32(data.data + *end);
    }
    if (*end > data.size) return false;
    if (field->kind == SCHEMA_VECTOR)
        return are_valid_vectors(slice_of(data.data + value->offset, value->size),
                                 field->vector.dimensions);
    return field->kind != SCHEMA_NUMERIC || value->size == sizeof(double);
}

static bool decode_occurrence(const struct checkpoint_stream *stream, const struct schema *schema,
                              uint32_t field, struct reader *reader, struct search_draft *draft)
{
    if (reader->end - reader->at < (ptrdiff_t)sizeof(uint32_t)) return false;
    const uint32_t number = get_u32(reader->at);
    reader->at += sizeof number;
    if (number < CHECKPOINT_NEW_TERM) {
        const struct search_term *term = term_at(stream, number);
        search_draft_add_known(draft, term != NULL ? term->id : SEARCH_GAP);
        if (term == NULL) return number == 0 && schema->fields[field].kind == SCHEMA_TEXT;
        if (schema->fields[field].kind == SCHEMA_TEXT) draft->head->word_count++;
        return term->bytes[0] == field + 1;
    }
    const uint32_t size = number - CHECKPOINT_NEW_TERM;
    const bool is_number = schema->fields[field].kind == SCHEMA_NUMERIC ||
                           schema->fields[field].kind == SCHEMA_GEO;
    if (size == 0 || size > SEARCH_TERM_SIZE_MAX + sizeof(uint64_t) ||
        (is_number && size != 1 + sizeof(double)))
        return false;
    const struct slice bytes = reader_bytes(reader, size);
    if (reader->bad || bytes.data[0] != field + 1) return false;
    if (schema->fields[field].kind == SCHEMA_TEXT) draft->head->word_count++;
    buf_u16(&draft->terms, (uint16_t)size);
    buf_append(&draft->terms, bytes.data, size);
    return true;
}

/* Loading is bound by cache misses on the terms, so this requests those of the next document. */
static NOINLINE void prefetch_terms(const struct checkpoint_stream *stream, struct reader reader)
{
    (void)reader_sized(&reader);
    const struct slice head = reader_sized(&reader);
    struct search_document document;
    if (reader.bad || head.size < sizeof document) return;
    memcpy(&document, head.data, sizeof document);
    const uint32_t count = document.occurrence_count;
    const uint64_t size = (uint64_t)(reader.end - reader.at);
    for (uint64_t i = 0, at = 0; i < count && i < PREFETCH_COUNT && at + sizeof count <= size;
         i++) {
        const uint32_t number = get_u32(reader.at + at);
        const struct search_term *term = term_at(stream, number);
        at += sizeof number + (number >= CHECKPOINT_NEW_TERM ? number - CHECKPOINT_NEW_TERM : 0);
        if (term == NULL) continue;
        __builtin_prefetch(term);
        __builtin_prefetch(term->bytes);
    }
    __asm__ volatile(""); /* gcc would remove the calls of a function that only prefetches. */
}

bool checkpoint_decode(const struct checkpoint_stream *stream, const struct schema *schema,
                       struct reader *reader, struct slice *key, struct search_draft *draft)
{
    const uint64_t head_size = sizeof *draft->head +
                               schema->field_count * sizeof(struct search_value);
    *key = reader_sized(reader);
    const struct slice bytes = reader_sized(reader);
    if (reader->bad || bytes.size < head_size || key->size == 0 || key->size > KEY_SIZE_MAX ||
        !schema_covers(schema, *key))
        return false;
    draft->head = memcpy(buf_reserve(&draft->head_room, head_size), bytes.data, head_size);
    if (draft->head->data_offset != head_size ||
        draft->head->occurrence_count > SEARCH_OCCURRENCES_MAX ||
        draft->head->field_count != schema_declared_count(schema))
        return false;
    draft->head->word_count = 0;
    draft->data.size = draft->terms.size = 0;
    buf_append(&draft->data, bytes.data + head_size, bytes.size - head_size);

    uint64_t count = 0;
    uint64_t end = 0;
    for (uint32_t field = 0; field < schema->field_count; field++) {
        struct search_value *value = &draft->head->values[field];
        if (!value->is_present) {
            *value = (struct search_value){0};
            continue;
        }
        if (value->first != count || value->count > draft->head->occurrence_count - count ||
            (schema->fields[field].is_score && value->count > 0) ||
            !has_valid_data(&schema->fields[field], value, buf_slice(&draft->data), &end))
            return false;
        for (uint32_t i = 0; i < value->count; i++, count++) {
            if (!decode_occurrence(stream, schema, field, reader, draft)) return false;
        }
    }
    return count == draft->head->occurrence_count;
}

void checkpoint_decode_counts(struct checkpoint_stream *stream, struct search_index *index,
                              const struct search_document *document, struct reader *reader,
                              uint64_t room)
{
    const uint64_t size_max = index->size + room;
    for (uint32_t position; (position = reader_u32(reader)) != 0;) {
        const uint32_t id = position <= document->occurrence_count
                                ? search_occurrences_of(document)[position - 1]
                                : SEARCH_GAP;
        struct search_term *term = id != SEARCH_GAP ? search_term_at(index, id) : NULL;
        const uint32_t count = reader_u32(reader);
        buf_append(&stream->terms, &term, sizeof(void *));
        if (term != NULL && index->size < size_max)
            postings_reserve(&term->postings, count, &index->size);
    }
    prefetch_terms(stream, *reader);
}
