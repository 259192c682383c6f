/* participant_prefetch.c - prefetches for the operations that a participant has received (node/commands/prefetch.h). */
#include "node/commands/prefetch.h"
#include "node/transactions/twopc/participant_inner.h"

static bool examine(struct prefetch_scan *scan, const struct operation *operation)
{
    const struct slice dump[] = {slice_text("dump"), operation->data};
    struct getkeys_part call = {0};
    if (operation->kind == OPERATION_CALL || operation->kind == OPERATION_CALL_WITH)
        call = (struct getkeys_part){operation->args, operation->count};
    if (operation->kind == OPERATION_EXPORT) call = (struct getkeys_part){dump, 2};
    scan->database = operation->database;
    return prefetch_next(scan, call);
}

static void list_keys(const struct buf *sized, struct buf *keys)
{
    if (sized->size == 0) return;
    for (struct reader reader = reader_of(buf_slice(sized)); reader.at != reader.end;) {
        const struct slice key = reader_sized(&reader);
        if (reader.bad) return;
        buf_append(keys, &key, sizeof key);
    }
}

NOINLINE void participant_prefetch(struct participant *participant)
{
    const struct twopc_link *link = &participant->link;
    struct prefetch_scan scan;
    struct operation operation;
    struct buf keys = {0};
    struct buf args = {0};
    if (!prefetch_begin(&scan, participant->twopc->shard, participant->session, link->received))
        return;
    list_keys(&participant->script_keys, &keys);
    scan.script_keys = (const struct slice *)(void *)keys.data;
    scan.script_key_count = (uint32_t)(keys.size / sizeof *scan.script_keys);

    if (examine(&scan, &participant->operation) && link->in.size > 0) {
        const uint64_t size = link->in.size - link->in_start;
        struct reader frames = reader_of(
            slice_of(link->in.data + link->in_start, size < MIB ? size : MIB));
        struct slice frame = reader_sized(&frames);
        while (!frames.bad && operation_decode(frame, &args, &operation) &&
               examine(&scan, &operation))
            frame = reader_sized(&frames);
    }
    prefetch_end(&scan);
    buf_close(&args);
    buf_close(&keys);
}
