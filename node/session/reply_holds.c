#include "node/session/reply_holds.h"

#include "node/session/session.h"
#include "storage/base/mem.h"

void reply_holds_init(struct reply_holds *holds)
{
    *holds = (struct reply_holds){0};
    list_init(&holds->list);
}

struct reply_hold *reply_holds_find(const struct reply_holds *holds, const struct session *session)
{
    HASHTABLE_EACH(struct reply_hold, hold, &holds->table, session->id, link) return hold;
    return NULL;
}

void reply_holds_drop(struct reply_holds *holds, struct reply_hold *hold)
{
    hashtable_remove(&holds->table, &hold->link);
    list_remove(&hold->all);
    mem_free(hold);
}

void reply_holds_add(struct reply_holds *holds, const struct session *session,
                     struct held_writes write)
{
    struct reply_hold *hold = reply_holds_find(holds, session);
    if (hold == NULL) {
        hold = mem_alloc(sizeof *hold);
        *hold = (struct reply_hold){.limit = write.begin, .first = write};
        hashtable_insert(&holds->table, &hold->link, session->id);
        list_append(&holds->list, &hold->all);
    }
    if (hold->first.batch == write.batch && hold->first.ticket == write.ticket &&
        hold->first.reported == write.reported)
        return;
    if (hold->next.begin == 0) hold->next.begin = write.begin;
    if (write.batch != 0) hold->next.batch = write.batch;
    if (write.ticket != 0) hold->next.ticket = write.ticket;
    if (write.reported > hold->next.reported) hold->next.reported = write.reported;
}

/* The hash of a limit is the complement of the session's id. */
void reply_holds_add_limit(struct reply_holds *holds, const struct session *session,
                           struct reply_limit *limit)
{
    limit->position = session->released;
    hashtable_insert(&holds->table, &limit->link, ~session->id);
}

struct reply_limit *reply_holds_find_limit(const struct reply_holds *holds,
                                           const struct session *session)
{
    HASHTABLE_EACH(struct reply_limit, limit, &holds->table, ~session->id, link) return limit;
    return NULL;
}

void reply_holds_drop_limit(struct reply_holds *holds, struct reply_limit *limit)
{
    hashtable_remove(&holds->table, &limit->link);
}

uint64_t reply_holds_sendable(const struct reply_holds *holds, const struct session *session)
{
    const struct reply_hold *hold = reply_holds_find(holds, session);
    const struct reply_limit *limit = reply_holds_find_limit(holds, session);
    uint64_t end = session->released;
    if (hold != NULL && hold->limit < end) end = hold->limit;
    if (limit != NULL && limit->position < end) end = limit->position;
    return end > session->sent ? end - session->sent : 0;
}

bool reply_holds_delays(const struct reply_holds *holds, const struct session *session)
{
    return session->sent + reply_holds_sendable(holds, session) < session_end(session);
}

/* A wait and a hold begin with a reply. Only a limit can fall between the pieces of a streamed one. */
bool reply_holds_is_between_replies(const struct reply_holds *holds, const struct session *session,
                                    uint64_t end)
{
    const struct reply_hold *hold = reply_holds_find(holds, session);
    const struct reply_limit *limit = reply_holds_find_limit(holds, session);
    return end == session->released || (hold != NULL && end == hold->limit) ||
           (limit != NULL && end == limit->position && !limit->is_inside_reply);
}

void reply_holds_rewind(const struct reply_holds *holds, const struct session *session)
{
    struct reply_hold *hold = reply_holds_find(holds, session);
    if (hold == NULL) return;
    if (hold->limit > session->released) hold->limit = session->released;
    if (hold->next.begin > session->released) hold->next.begin = session->released;
}
