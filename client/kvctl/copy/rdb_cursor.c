#include "client/kvctl/copy/rdb_cursor.h"

#define CHECKSUM_SIZE 8u

/* Returns the bytes from @offset on that are in memory: at least @size, unless the input ends or fails. */
static struct slice view(struct rdb_cursor *cursor, uint64_t offset, uint64_t size)
{
    struct rdb_input *input = cursor->input;
    struct buf *window = &cursor->window;
    CHECK(offset <= input->size);
    const uint64_t rest = input->size - offset;
    if (input->spool == NULL) return slice_of(input->mapping + offset, rest);
    if (size > rest) size = rest;
    if (offset < cursor->window_offset || offset + size > cursor->window_offset + window->size) {
        if (size < RDB_WINDOW_SIZE) size = rest < RDB_WINDOW_SIZE ? rest : RDB_WINDOW_SIZE;
        if (window->size != size) buf_close(window);
        window->size = 0;
        cursor->window_offset = offset;
        uint8_t *bytes = buf_reserve_exact(window, size + 1);
        if (input->error == OK)
            input->error = temporary_file_read(input->spool, offset, bytes, size);
        if (input->error == OK) window->size = size;
    }
    const uint64_t skipped = offset - cursor->window_offset;
    return slice_of(window->data + skipped, window->size - skipped);
}

struct slice rdb_cursor_read(struct rdb_cursor *cursor, uint64_t offset, uint64_t size)
{
    const struct slice bytes = view(cursor, offset, size);
    return slice_of(bytes.data, size < bytes.size ? size : bytes.size);
}

uint64_t rdb_cursor_offset_of(const struct rdb_cursor *cursor, const uint8_t *byte)
{
    if (cursor->input->spool == NULL) return (uint64_t)(byte - cursor->input->mapping);
    return cursor->window_offset + (uint64_t)(byte - cursor->window.data);
}

uint64_t rdb_cursor_checksum(struct rdb_cursor *cursor, uint64_t size,
                             const struct rdb_scratch *room)
{
    uint64_t sum = 0;
    for (uint64_t offset = 0; offset < size; offset += RDB_WINDOW_SIZE) {
        const uint64_t step = size - offset < RDB_WINDOW_SIZE ? size - offset : RDB_WINDOW_SIZE;
        sum = rdb_checksum_update(sum, rdb_cursor_read(cursor, offset, step));
        if (room->work != NULL) room->work(room->context, step);
    }
    return sum;
}

static bool has_checksum_before(struct rdb_cursor *cursor, uint64_t end)
{
    struct reader in = reader_of(rdb_cursor_read(cursor, end - CHECKSUM_SIZE, CHECKSUM_SIZE));
    const uint64_t stored = reader_u64(&in);
    return stored == 0 ||
           stored == rdb_cursor_checksum(cursor, end - CHECKSUM_SIZE, &(struct rdb_scratch){0});
}

static bool may_grow(struct rdb_cursor *cursor, uint64_t size)
{
    struct rdb_input *input = cursor->input;
    if (size <= RDB_WINDOW_UNCHECKED_MAX || input->is_checked) return true;
    input->is_checked = cursor->file.version < RDB_VERSION_CHECKSUM ||
                        has_checksum_before(cursor, input->size) ||
                        has_checksum_before(cursor, input->size - RDB_EOF_MARK_SIZE);
    return input->is_checked;
}

void rdb_cursor_begin(struct rdb_cursor *cursor, struct rdb_input *input)
{
    CHECK(input->size > 0);
    cursor->input = input;
    rdb_file_begin(&cursor->file, view(cursor, 0, RDB_FILE_HEAD_SIZE));
    cursor->offset = rdb_cursor_offset_of(cursor, cursor->file.in.at);
}

/* Returns false, and undoes the attempt, if the result may depend on what follows @bytes. */
static bool try_next(struct rdb_cursor *cursor, struct slice bytes, const struct rdb_scratch *room,
                     struct rdb_entry *entry, bool *has_entry)
{
    struct rdb_file *file = &cursor->file;
    const struct rdb_file before = *file;
    const uint64_t functions_size = file->functions != NULL ? file->functions->size : 0;
    const uint64_t module_size = file->module_data != NULL ? file->module_data->size : 0;
    file->in = reader_of(bytes);
    *has_entry = rdb_file_next(file, room, entry);
    if (*has_entry || cursor->offset + bytes.size == cursor->input->size ||
        (!file->in.bad && file->in.end - file->in.at > RDB_EOF_MARK_SIZE))
        return true;
    *file = before;
    if (file->functions != NULL) file->functions->size = functions_size;
    if (file->module_data != NULL) file->module_data->size = module_size;
    return false;
}

/* A value has no length prefix, so the window doubles until the value fits. */
bool rdb_cursor_next(struct rdb_cursor *cursor, const struct rdb_scratch *room,
                     struct rdb_entry *entry)
{
    bool has_entry = false;
    for (uint64_t size = 1; cursor->input->error == OK && may_grow(cursor, size);) {
        const struct slice bytes = view(cursor, cursor->offset, size);
        if (try_next(cursor, bytes, room, entry, &has_entry)) {
            cursor->offset = rdb_cursor_offset_of(cursor, cursor->file.in.at);
            return has_entry;
        }
        size = 2 * bytes.size;
    }
    cursor->file.wrong = "it is truncated or corrupt";
    return false;
}

void rdb_cursor_close(struct rdb_cursor *cursor)
{
    buf_close(&cursor->window);
    *cursor = (struct rdb_cursor){0};
}
