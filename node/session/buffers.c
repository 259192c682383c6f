#include "node/session/buffers.h"

#include "storage/base/mem.h"

uint64_t buffers_size(const struct session *session)
{
    const struct resp_parser *parser = &session->parser;
    return session->in.capacity + session->out.capacity + session->forwarded.capacity +
           session->preparse.words.capacity + parser->inline_copy.capacity +
           parser->arg_capacity * (sizeof *parser->arg_list + sizeof *parser->args) +
           session->wait_capacity * sizeof *session->waits +
           session->forward_capacity * sizeof *session->forwards;
}

bool buffers_reclaim(struct session *session, uint64_t kept_size)
{
    if (buffers_size(session) <= kept_size) return false;
    if (session->in.size + session->out.size + session->wait_count + session->forward_count > 0)
        return false;
    if (session->parser.too_big) return false; /* The parser is discarding an oversized request. */
    resp_parser_close(&session->parser);
    buf_close(&session->in);
    preparse_forget(&session->preparse);
    buf_close(&session->preparse.words);
    buf_close(&session->out);
    buf_trim(&session->forwarded, 0);
    mem_free(session->waits);
    session->waits = NULL;
    session->wait_capacity = session->wait_first = 0;
    mem_free(session->forwards);
    session->forwards = NULL;
    session->forward_capacity = session->forward_first = 0;
    return true;
}
