#include "client/kv_inner.h"

#define NODES_PREPARED 16u
#define ANSWER_SIZE 128u      /* bytes of the first answer */
#define ANSWER_SIZE_USUAL 64u /* and of the usual answer to a write */
#define SIZE_KEPT (1024u * 1024u)

static void *resize_nodes(void *context, void *pointer, uint64_t size)
{
    const struct kv_allocator *allocator = context;
    return allocator->resize(allocator->context, pointer, (size_t)size);
}

void kv_batch_init(struct kv_batch *batch, const struct kv_allocator *allocator)
{
    *batch = (struct kv_batch){
        .allocator = allocator,
        .flat = {.resize = resize_nodes, .resize_context = (void *)(uintptr_t)allocator}};
}

static void release(const struct kv_batch *batch, void *pointer)
{
    if (pointer != NULL) (void)batch->allocator->resize(batch->allocator->context, pointer, 0);
}

void kv_batch_wipe(struct kv_batch *batch)
{
    if (batch->has_secret) explicit_bzero(batch->out.data, batch->out.size);
    batch->has_secret = false;
}

void kv_batch_close(struct kv_batch *batch)
{
    kv_batch_wipe(batch);
    kv_buffer_close(batch->allocator, &batch->out);
    kv_buffer_close(batch->allocator, &batch->in);
    release(batch, batch->items);
    release(batch, batch->replies);
    resp_reply_close(&batch->flat);
    kv_batch_init(batch, batch->allocator);
}

/* What one huge call needed is given back, or every handle would keep its greatest size for ever. */
void kv_batch_trim(struct kv_batch *batch)
{
    if (batch->in.capacity > SIZE_KEPT) kv_buffer_close(batch->allocator, &batch->in);
}

void kv_batch_clear(struct kv_batch *batch)
{
    const struct kv_buffer in = batch->in;
    kv_batch_wipe(batch);
    if (batch->out.capacity > SIZE_KEPT ||
        batch->reply_capacity * sizeof *batch->replies > SIZE_KEPT ||
        batch->capacity * sizeof *batch->items > SIZE_KEPT) {
        batch->in = (struct kv_buffer){0};
        kv_batch_close(batch);
        batch->in = in;
    }
    batch->out.size = 0;
    batch->in.size = 0;
    batch->count = 0;
    batch->once_count = 0;
    batch->blocks = false;
    batch->wait_end_ms = 0;
    batch->flat.count = 0;
    batch->cut = false;
}

/* ---- commands -------------------------------------------------------------------------------- */

/* Writes "*3" or "$3" and CR LF; gives the size. */
static size_t put_head(uint8_t *out, char kind, size_t number)
{
    size_t size = 2;
    for (size_t left = number; left > 9; left /= 10) size++;
    out[0] = (uint8_t)kind;
    for (size_t at = size - 1; at > 0; at--) {
        out[at] = (uint8_t)('0' + number % 10);
        number /= 10;
    }
    out[size++] = '\r';
    out[size++] = '\n';
    return size;
}

#define HEAD_SIZE_MAX 23u

static uint8_t *put_bulk(uint8_t *at, struct kv_bytes bytes)
{
    at += put_head(at, '$', bytes.size);
    if (bytes.size > 0) memcpy(at, bytes.data, bytes.size);
    at += bytes.size;
    *at++ = '\r';
    *at++ = '\n';
    return at;
}

/* "KV.ONCE" and room for id and sequence; gives where the id is. */
static size_t put_once(struct kv_batch *batch, uint8_t **at)
{
    static const char zeros[KV_ONCE_ID_SIZE] = {0};
    *at = put_bulk(*at, KV_TEXT("KV.ONCE"));
    *at = put_bulk(*at, kv_bytes_of(zeros, KV_ONCE_ID_SIZE));
    const size_t stamp = (size_t)(*at - batch->out.data) - 2 - KV_ONCE_ID_SIZE;
    *at = put_bulk(*at, kv_bytes_of(zeros, KV_ONCE_SEQUENCE_SIZE));
    return stamp;
}

static enum kv_err add(struct kv_batch *batch, bool read, bool once, const struct kv_bytes *args,
                       size_t count)
{
    size_t size = 4 * HEAD_SIZE_MAX + KV_ONCE_ID_SIZE + KV_ONCE_SEQUENCE_SIZE + 16;
    void *items = batch->items;
    if (count == 0 || count > KV_ARGS_MAX) return KV_ERR_INVALID;
    for (size_t i = 0; i < count; i++) {
        if (args[i].size > RESP_BULK_MAX) return KV_ERR_INVALID;
        size += args[i].size + HEAD_SIZE_MAX + 2;
    }
    if (!kv_buffer_reserve(batch->allocator, &batch->out, size)) return KV_ERR_NOMEM;
    if (!kv_list_reserve(batch->allocator, &items, &batch->capacity, batch->count + 1,
                         sizeof *batch->items)) {
        return KV_ERR_NOMEM;
    }
    batch->items = items;
    struct kv_item *item = &batch->items[batch->count++];
    uint8_t *at = batch->out.data + batch->out.size;
    /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): a list with a capacity is allocated. */
    *item = (struct kv_item){
        .begin = batch->out.size, .read = read, .wait_ms = kv_lock_wait_ms(args, count)};
    at += put_head(at, '*', count + (once ? 3 : 0));
    if (once) item->stamp = put_once(batch, &at);
    batch->once_count += once;
    batch->blocks = batch->blocks || kv_is_blocking(args[0]);
    batch->has_secret = batch->has_secret || kv_is_secret(args[0]);
    for (size_t i = 0; i < count; i++) at = put_bulk(at, args[i]);
    batch->out.size = (size_t)(at - batch->out.data);
    item->end = batch->out.size;
    return KV_OK;
}

enum kv_err kv_batch_add(struct kv_batch *batch, bool read, const struct kv_bytes *args,
                         size_t count)
{
    return add(batch, read, false, args, count);
}

enum kv_err kv_batch_add_once(struct kv_batch *batch, const struct kv_bytes *args, size_t count)
{
    return add(batch, false, true, args, count);
}

enum kv_err kv_batch_add_again(struct kv_batch *batch, const struct kv_bytes *args, size_t count)
{
    const enum kv_err err = add(batch, false, false, args, count);
    if (err == KV_OK) batch->items[batch->count - 1].again = true;
    return err;
}

static bool nodes_prepare(struct kv_batch *batch)
{
    void *replies = batch->replies;
    if (batch->flat.capacity == 0) {
        batch->flat.nodes = batch->allocator->resize(batch->allocator->context, NULL,
                                                     NODES_PREPARED * sizeof *batch->flat.nodes);
        if (batch->flat.nodes == NULL) return false;
        batch->flat.capacity = NODES_PREPARED;
    }
    const bool done = kv_list_reserve(batch->allocator, &replies, &batch->reply_capacity,
                                      NODES_PREPARED, sizeof *batch->replies);
    batch->replies = replies;
    return done;
}

bool kv_batch_prepare(struct kv_batch *batch)
{
    const size_t size = ANSWER_SIZE + ANSWER_SIZE_USUAL * batch->count;
    kv_batch_trim(batch);
    return nodes_prepare(batch) && kv_buffer_reserve(batch->allocator, &batch->in, size);
}

bool kv_batch_hold(struct kv_batch *batch, struct slice reply)
{
    static const struct kv_bytes nothing = {.size = 0};
    kv_batch_clear(batch);
    kv_batch_trim(batch);
    if (kv_batch_add(batch, true, &nothing, 1) != KV_OK) return false;
    if (!kv_buffer_reserve(batch->allocator, &batch->in, (size_t)reply.size)) return false;
    memcpy(batch->in.data, reply.data, (size_t)reply.size);
    batch->in.size = (size_t)reply.size;
    batch->items[0].answered = true;
    batch->items[0].reply_begin = 0;
    batch->items[0].reply_size = (size_t)reply.size;
    return true;
}

/* ---- replies --------------------------------------------------------------------------------- */

/* Reads the answer to @at into flat. The zero bytes behind the texts of the one read before become CR again. */
static bool read_flat(struct kv_batch *batch, size_t at)
{
    const struct kv_item *item = &batch->items[at];
    if (batch->cut) {
        for (uint32_t i = 0; i < batch->flat.count; i++) {
            const struct slice text = batch->flat.nodes[i].text;
            if (text.data != NULL)
                batch->in.data[text.data - batch->in.data + (ptrdiff_t)text.size] = '\r';
        }
        batch->cut = false;
    }
    const struct slice bytes = slice_of(batch->in.data + item->reply_begin, item->reply_size);
    return resp_read(&batch->flat, bytes) == RESP_OK;
}

bool kv_batch_error(struct kv_batch *batch, size_t at, struct slice *text)
{
    const struct kv_item *item = &batch->items[at];
    const uint8_t kind = batch->in.data[item->reply_begin];
    /* An attribute may stand before an error; everything else shows in its first byte. */
    if (kind != RESP_ERROR && kind != RESP_BULK_ERROR && kind != RESP_ATTRIBUTE) return false;
    if (!read_flat(batch, at)) return false;
    const struct resp_node *node = &batch->flat.nodes[0];
    if (node->kind != RESP_ERROR && node->kind != RESP_BULK_ERROR) return false;
    *text = node->text;
    return true;
}

static enum kv_type type_of(enum resp_kind kind)
{
    switch (kind) {
    case RESP_ERROR:
    case RESP_BULK_ERROR: return KV_ERROR;
    case RESP_INT: return KV_INTEGER;
    case RESP_NULL: return KV_NIL;
    case RESP_BOOL: return KV_BOOL;
    case RESP_DOUBLE: return KV_DOUBLE;
    case RESP_ARRAY:
    case RESP_PUSH: return KV_ARRAY;
    case RESP_MAP: return KV_MAP;
    case RESP_SET: return KV_SET;
    default: return KV_STRING;
    }
}

/* The flat nodes stand in the order in which they came; here each aggregate's elements lie side by side. Level by
 * level: `size` of a reply that is not filled yet is the place of its node. */
static void spread(struct kv_batch *batch)
{
    struct kv_reply *replies = batch->replies;
    size_t filled = 1;
    replies[0] = (struct kv_reply){.size = 0};
    for (size_t i = 0; i < filled; i++) {
        const size_t place = replies[i].size;
        const struct resp_node *node = &batch->flat.nodes[place];
        replies[i] = (struct kv_reply){.type = type_of(node->kind),
                                       .integer = node->integer,
                                       .number = node->number,
                                       .data = (const char *)node->text.data,
                                       .size = (size_t)node->text.size};
        if (node->text.data != NULL) {
            batch->in.data[node->text.data - batch->in.data + (ptrdiff_t)node->text.size] = 0;
        }
        if (node->span == 1) continue;
        replies[i].items = &replies[filled];
        replies[i].count = (size_t)(node->kind == RESP_MAP ? 2 * node->count : node->count);
        size_t from = place + 1;
        for (size_t j = 0; j < replies[i].count; j++) {
            replies[filled++] = (struct kv_reply){.size = from};
            from += batch->flat.nodes[from].span;
        }
    }
}

const struct kv_reply *kv_batch_reply(struct kv_batch *batch, size_t at)
{
    void *replies = batch->replies;
    if (!read_flat(batch, at)) return NULL;
    const bool done = kv_list_reserve(batch->allocator, &replies, &batch->reply_capacity,
                                      batch->flat.count, sizeof *batch->replies);
    batch->replies = replies;
    if (!done) return NULL;
    spread(batch);
    batch->cut = true;
    return batch->replies;
}
