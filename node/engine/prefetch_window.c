#include "node/engine/prefetch_window.h"

#include "node/engine/shard.h"
#include "storage/base/mem.h"

#define VALUES_SIZE_MAX (4u * MIB)
#define CALL_SIZE_MAX (256u * KIB)
#define STALL_MS 1000u

struct prefetch_window *prefetch_window_of(struct session *session)
{
    if (session->prefetch == NULL) session->prefetch = mem_zero(sizeof *session->prefetch);
    return session->prefetch;
}

static void drop_values(struct session *session)
{
    fetch_await(session->head.fetch, NULL);
    fetch_end(session->prefetch->values);
}

void prefetch_window_renew(struct shard *shard, struct session *session)
{
    const struct fetch_limits limits = {
        .kept_max = VALUES_SIZE_MAX,
        .total_max = config_shard_buffer_limit(shard->config, FETCH_TOTAL_SIZE),
        .flow.id = session};
    drop_values(session);
    session->prefetch->values = fetch_create_prefetch(&shard->fetches, limits);
}

static bool differ_only_in_key(struct slice first, struct slice second)
{
    struct reader a = reader_of(first);
    struct reader b = reader_of(second);
    bool is_match = reader_u8(&a) == reader_u8(&b);
    for (uint32_t i = 0; is_match && a.at != a.end; i++)
        is_match = slice_equal(reader_sized(&a), reader_sized(&b)) == (i != 1);
    return is_match && !b.bad && b.at == b.end;
}

void prefetch_window_note_call(const struct eval *part)
{
    struct prefetch_window *window = prefetch_window_of(part->session);
    struct buf call = {0};
    buf_u8(&call, part->selected);
    for (uint32_t i = 0; i < part->count && call.size + part->args[i].size < CALL_SIZE_MAX; i++)
        buf_sized(&call, part->args[i]);

    if (!slice_equal(buf_slice(&call), buf_slice(&window->call))) {
        window->call_cursor = 0;
        window->call_repeats = window->call.size > 0 &&
                               differ_only_in_key(buf_slice(&call), buf_slice(&window->call));
    }
    buf_close(&window->call);
    window->call = call;
}

void prefetch_window_tick(struct session *session, uint64_t now_ms)
{
    struct prefetch_window *window = session->prefetch;
    if (window == NULL) return;
    const bool has_advanced = session->command_count != window->seen_number &&
                              session->command_count <= window->end;
    if (window->seen_ms == 0 || has_advanced || fetch_waits(session->head.fetch))
        window->seen_ms = now_ms;
    window->seen_number = session->command_count;
    if (now_ms - window->seen_ms >= STALL_MS) prefetch_window_close(session);
}

NOINLINE void prefetch_window_close(struct session *session)
{
    if (session->prefetch == NULL) return;
    drop_values(session);
    buf_close(&session->prefetch->call);
    mem_free(session->prefetch);
    session->prefetch = NULL;
}
