#include "client/kvctl/copy/index_aux.h"

#include "storage/format/space.h"

#define HEADER_SIZE 9u
#define PREFIX                                                                                     \
    "\xfa\x0f"                                                                                     \
    "flashkv-indexes\x80"

void index_aux_write(struct buf *out, struct slice list)
{
    buf_text(out, PREFIX);
    buf_u32(out, __builtin_bswap32((uint32_t)list.size));
    buf_append(out, list.data, list.size);
}

/* index_list_next() trusts its list. The definitions are validated when they are imported. */
static bool is_list(struct slice bytes)
{
    struct reader list = reader_of(bytes);
    while (list.at != list.end && !list.bad) {
        if (reader_u8(&list) >= SPACE_DATABASES) return false;
        (void)reader_sized(&list); /* The name. */
        struct reader definition = reader_of(reader_sized(&list));
        struct reader aliases = reader_of(reader_sized(&list));
        while (aliases.at != aliases.end && !aliases.bad) (void)reader_sized(&aliases);
        if (definition.at == definition.end || aliases.bad) return false;
        (void)reader_u16(&list); /* The flags. */
    }
    return !list.bad;
}

bool index_aux_read(struct rdb_input file, struct buf *list)
{
    (void)rdb_input_skip(&file, HEADER_SIZE);
    if (!slice_equal(rdb_input_bytes(&file, strlen(PREFIX)), slice_text(PREFIX))) return true;
    const uint32_t size = __builtin_bswap32(rdb_input_u32(&file));
    const struct slice bytes = rdb_input_bytes(&file, size);
    if (file.bad || !is_list(bytes)) return false;
    buf_append(list, bytes.data, bytes.size);
    return true;
}
