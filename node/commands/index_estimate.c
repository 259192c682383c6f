#include "node/commands/index_estimate.h"

#include "storage/format/reserved.h"

void index_estimate_encode_request(const struct index_estimate_request *request, struct buf *out)
{
    buf_append(out, request->sources, sizeof request->sources);
    buf_sized(out, request->key);
    buf_append(out, request->definition.data, request->definition.size);
}

void index_estimate_encode_report(const struct index_estimate_report *report, struct buf *out)
{
    buf_u64(out, report->free_size);
    buf_u64(out, report->replaced_size);
    buf_u64(out, report->pending_size);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) buf_u64(out, report->sizes[i]);
}

bool index_estimate_decode_request(struct slice bytes, struct index_estimate_request *request)
{
    struct reader reader = reader_of(bytes);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        const uint8_t source = reader_u8(&reader);
        reader.bad |= source >= SPACE_DATABASES && source != INDEX_ESTIMATE_EMPTY;
        request->sources[i] = source;
    }
    request->key = reader_sized(&reader);
    request->definition = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    return !reader.bad && (request->key.size == 0 || reserved_is_index(request->key));
}

static uint64_t read_size(struct reader *reader)
{
    const uint64_t size = reader_u64(reader);
    reader->bad |= size > INDEX_ESTIMATE_SIZE_MAX;
    return size;
}

bool index_estimate_decode_report(struct slice bytes, struct index_estimate_report *report)
{
    struct reader reader = reader_of(bytes);
    report->free_size = read_size(&reader);
    report->replaced_size = read_size(&reader);
    report->pending_size = read_size(&reader);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) report->sizes[i] = read_size(&reader);
    return !reader.bad && reader.at == reader.end;
}
