#include "node/search/pair_list.h"

#include "storage/base/check.h"

#define MORE_BIT 128u

void pair_list_put_varint(struct buf *out, uint64_t number)
{
    for (; number >= MORE_BIT; number >>= 7) buf_u8(out, (uint8_t)(number | MORE_BIT));
    buf_u8(out, (uint8_t)number);
}

uint64_t pair_list_read_varint(struct reader *reader)
{
    uint64_t number = 0;
    for (uint32_t shift = 0; shift < 64; shift += 7) {
        const uint8_t byte = reader_u8(reader);
        number |= (uint64_t)(byte % MORE_BIT) << shift;
        if (byte < MORE_BIT) return number;
    }
    reader->bad = true;
    return 0;
}

static void put_bytes(struct buf *out, struct slice bytes)
{
    pair_list_put_varint(out, bytes.size);
    buf_append(out, bytes.data, bytes.size);
}

static struct slice read_bytes(struct reader *reader)
{
    return reader_bytes(reader, pair_list_read_varint(reader));
}

void pair_list_put(struct pair_writer *writer, struct pair pair)
{
    struct buf *last = writer->name;
    uint64_t shared_size = 0;
    if (writer->count++ % PAIR_LIST_BLOCK_COUNT == 0) last->size = 0;
    while (shared_size < last->size && shared_size < pair.name.size &&
           last->data[shared_size] == pair.name.data[shared_size])
        shared_size++;

    const struct slice rest = slice_of(pair.name.data + shared_size, pair.name.size - shared_size);
    pair_list_put_varint(writer->out, shared_size);
    put_bytes(writer->out, rest);
    put_bytes(writer->out, pair.value);
    last->size = shared_size;
    buf_append(last, rest.data, rest.size);
}

struct pair_reader pair_list_open(struct slice bytes, struct buf *name)
{
    name->size = 0;
    (void)buf_reserve(name, 1); /* An empty name has an address too. */
    return (struct pair_reader){.bytes = reader_of(bytes), .name = name};
}

bool pair_list_next(struct pair_reader *reader)
{
    struct reader *bytes = &reader->bytes;
    if (bytes->at == bytes->end) return false;
    const uint64_t shared_size = pair_list_read_varint(bytes);
    const struct slice rest = read_bytes(bytes);
    reader->pair.value = read_bytes(bytes);
    bytes->bad |= shared_size > reader->name->size;
    if (bytes->bad) return false;

    reader->name->size = shared_size;
    buf_append(reader->name, rest.data, rest.size);
    reader->pair.name = buf_slice(reader->name);
    return true;
}

static void skip(struct reader *reader)
{
    (void)pair_list_read_varint(reader); /* Only the sizes matter. */
    (void)read_bytes(reader);
    (void)read_bytes(reader);
    CHECK(!reader->bad);
}

struct slice pair_list_advance(struct slice list, struct pair_position *position, uint64_t count,
                               uint64_t size_max)
{
    CHECK(position->block_offset <= list.size);
    const uint8_t *block = list.data + position->block_offset;
    struct reader reader = reader_of(slice_of(block, list.size - position->block_offset));
    for (uint64_t i = 0; i < position->number % PAIR_LIST_BLOCK_COUNT; i++) skip(&reader);

    const uint8_t *first = reader.at;
    for (; count > 0 && reader.at != reader.end && (uint64_t)(reader.at - first) < size_max;
         count--) {
        skip(&reader);
        if (++position->number % PAIR_LIST_BLOCK_COUNT == 0)
            position->block_offset = (uint64_t)(reader.at - list.data);
    }
    return slice_of(block, (uint64_t)(reader.at - block));
}
