/* cmd_stream_delete.c - deleting stream entries by id: XDEL, XDELEX and XACKDEL. */
#include "node/commands/data/cmd_stream.h"
#include "node/types/stream_references.h"

/* The replies of XDELEX and XACKDEL for one id. */
enum outcome { NOT_FOUND = -1, DELETED = 1, STILL_REFERENCED = 2 };

struct request {
    enum stream_references_policy policy;
    uint32_t first, count; /* The arguments that are ids. */
};

/* Returns whether the entry existed. Raises *@highest to its id. */
static bool delete_entry(const struct entries *stream, struct stream_id id,
                         struct stream_id *highest)
{
    if (!stream_entries_get(stream, id, NULL)) return false;
    stream_entries_change(stream, EVENT_XDEL);
    stream_entries_remove(stream, id);
    if (stream_id_compare(id, *highest) > 0) *highest = id;
    return true;
}

static void note_highest(const struct entries *stream, struct stream_id highest)
{
    if (stream_id_compare(highest, stream_entries_deleted(stream)) > 0)
        stream_entries_note_deleted(stream, highest);
}

void cmd_xdel(struct eval *eval)
{
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    int64_t count = 0;
    if (stream_entries_exist(&stream)) {
        const struct stream_id *ids = cmd_stream_ids(eval, 2, eval->count - 2);
        struct stream_id highest = {0};
        for (uint32_t i = 0; i < eval->count - 2; i++)
            count += delete_entry(&stream, ids[i], &highest);
        note_highest(&stream, highest);
    }
    resp_put_int(eval->out, count);
}

static struct request read_request(struct eval *eval, uint32_t at)
{
    struct request request = {0};
    for (; at < eval->count; at++) {
        const enum stream_references_policy policy = stream_references_named(eval->args[at]);
        int64_t count = 0;
        task_work(eval, 1);
        if (policy != STREAM_POLICY_NONE && request.policy == STREAM_POLICY_NONE) {
            request.policy = policy;
            continue;
        }
        if (!slice_equal_fold(eval->args[at], "ids") || ++at == eval->count)
            task_fail(eval, "ERR syntax error");
        if (!slice_int64(eval->args[at], &count) || count < 1)
            task_fail(eval, "ERR Number of IDs must be a positive integer");
        if (count >= eval->count - at)
            task_fail(eval, "ERR The `numids` parameter must match the number of arguments");
        request.first = at + 1;
        request.count = (uint32_t)count;
        at += request.count;
    }
    CHECK(request.count > 0); /* The arity leaves room for more than a policy. */
    return request;
}

static void put_none_found(struct eval *eval, const struct request *request)
{
    task_work(eval, request->count / 8);
    resp_put_array(eval->out, request->count);
    for (uint32_t i = 0; i < request->count; i++) resp_put_int(eval->out, NOT_FOUND);
}

/* With @group, acknowledges each id first, and skips the ids that are not pending. */
static void delete_all(const struct entries *stream, const struct request *request,
                       const struct group *group)
{
    struct eval *eval = stream->eval;
    const struct stream_id *ids = cmd_stream_ids(eval, request->first, request->count);
    const struct stream_references references = stream_references_open(stream, request->policy);
    struct stream_id highest = {0};
    struct pending pending;
    resp_put_array(eval->out, request->count);
    for (uint32_t i = 0; i < request->count; i++) {
        task_work(eval, 1);
        if (group != NULL && !stream_groups_find_pending(group, ids[i], &pending)) {
            resp_put_int(eval->out, NOT_FOUND);
            continue;
        }
        if (group != NULL) stream_groups_remove_pending(group, &pending);
        enum outcome outcome = STILL_REFERENCED;
        if (stream_references_release(&references, ids[i]))
            outcome = delete_entry(stream, ids[i], &highest) || group != NULL ? DELETED : NOT_FOUND;
        resp_put_int(eval->out, outcome);
    }
    note_highest(stream, highest);
}

void cmd_xdelex(struct eval *eval)
{
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    const struct request request = read_request(eval, 2);
    if (stream_entries_exist(&stream)) {
        delete_all(&stream, &request, NULL);
    } else {
        put_none_found(eval, &request);
    }
}

void cmd_xackdel(struct eval *eval)
{
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    eval_note_source(eval, eval->args[1], stream_entries_exist(&stream));
    const struct request request = read_request(eval, 3);
    struct group group;
    if (stream_groups_find(&stream, eval->args[2], &group)) {
        delete_all(&stream, &request, &group);
    } else {
        put_none_found(eval, &request);
    }
}
