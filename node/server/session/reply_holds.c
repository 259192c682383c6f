#include "node/server/session/reply_holds.h"

#include "node/server/session/session.h"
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

uint64_t reply_holds_sendable(const struct reply_holds *holds, const struct session *session)
{
    const struct reply_hold *hold = reply_holds_find(holds, session);
    if (hold == NULL || hold->limit >= session->released) return session->released - session->sent;
    return hold->limit > session->sent ? hold->limit - session->sent : 0;
}
