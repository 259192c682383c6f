#include "node/commands/multi/txn_transfer.h"

#include "node/commands/command.h"
#include "node/commands/multi/txn_inner.h"
#include "node/session/session.h"
#include "storage/base/check.h"

void txn_export(struct core *core, struct session *session, struct buf *out)
{
    const struct txn *txn = session->txn;
    if (txn == NULL) return;
    CHECK(txn->is_open);
    CHECK(txn->watch_count == 0);
    buf_u8(out, txn->is_broken);
    for (uint32_t i = 0; i < txn->count; i++) {
        resp_put_array(out, txn->list[i].arg_count);
        buf_append(out, txn->queue.data + txn->list[i].offset, txn->list[i].size);
    }
    txn_drop(core, session);
}

void txn_import(struct core *core, struct session *session, struct slice bytes)
{
    const struct resp_limits limits = {.args_max = COMMAND_ARGS_MAX,
                                       .bulk_max = REQUEST_SIZE_MAX,
                                       .request_max = REQUEST_SIZE_MAX,
                                       .inline_max = COMMAND_INLINE_SIZE_MAX};
    struct resp_parser parser;
    if (bytes.size == 0) return;
    txn_open(session);
    if (bytes.data[0] != 0) txn_break(session);
    resp_parser_init(&parser);
    for (uint64_t at = 1; at < bytes.size; resp_parser_next(&parser)) {
        CHECK(resp_parse(&parser, &limits, slice_of(bytes.data + at, bytes.size - at)) == RESP_OK);
        at += parser.position;
        const struct command *command = command_find(parser.args[0]);
        /* The client has its QUEUED, so it learns of a lack of memory from EXEC. */
        if (txn_queue(core, session, command, parser.args, parser.arg_count) != NULL)
            txn_break(session);
    }
    resp_parser_close(&parser);
}
