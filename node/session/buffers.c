#include "node/session/buffers.h"

#include "storage/base/mem.h"

uint64_t buffers_size(const struct session *session)
{
    const struct resp_parser *parser = &session->parser;
    return session->in.capacity + session->out.capacity + session->preparse.words.capacity +
           parser->inline_copy.capacity +
           parser->arg_capacity * (sizeof *parser->arg_list + sizeof *parser->args) +
           session->wait_capacity * sizeof *session->waits +
           pending_memory(&session->forward.queue) + session->local_replies.records.capacity;
}

bool buffers_reclaim(struct session *session, uint64_t kept_size)
{
    if (buffers_size(session) <= kept_size) return false;
    if (session->in.size + session->out.size + session->wait_count + session_is_forwarding(session))
        return false;
    if (session->replies.mode == REPLIES_HOLDING) return false;
    if (session->parser.too_big) return false; /* The parser is discarding an oversized request. */
    resp_parser_close(&session->parser);
    buf_close(&session->in);
    preparse_forget(&session->preparse);
    buf_close(&session->preparse.words);
    buf_close(&session->out);
    mem_free(session->waits);
    session->waits = NULL;
    session->wait_capacity = session->wait_first = 0;
    pending_close(&session->forward.queue);
    return true;
}

NOINLINE void buffers_shift(struct buf *requests, uint64_t size)
{
    buf_shift(requests, size);
    if (requests->capacity <= 64 * KIB || requests->size > requests->capacity / 8) return;
    struct buf smaller = {0};
    buf_append(&smaller, requests->data, requests->size);
    buf_close(requests);
    *requests = smaller;
}
