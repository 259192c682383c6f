#include "node/engine/jobs/uploads.h"

#include "node/engine/jobs/write_set.h"
#include "node/engine/shard.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

struct upload *uploads_find(const struct jobs *jobs, uint64_t session_id)
{
    struct upload *upload = jobs->uploads;
    while (upload != NULL && upload->session_id != session_id) upload = upload->next;
    return upload;
}

static void discard_bytes(struct jobs *jobs, struct upload *upload)
{
    CHECK(jobs->queued_size >= upload->bytes.size);
    jobs->queued_size -= upload->bytes.size;
    jobs_discard_buf(jobs, &upload->bytes);
}

void uploads_drop(struct jobs *jobs, uint64_t session_id)
{
    struct upload **link = &jobs->uploads;
    while (*link != NULL && (*link)->session_id != session_id) link = &(*link)->next;
    struct upload *upload = *link;
    if (upload == NULL) return;
    *link = upload->next;
    discard_bytes(jobs, upload);
    mem_free(upload);
}

void uploads_add(struct shard *shard, uint64_t session_id, uint64_t id, uint64_t offset,
                 uint64_t size, struct slice piece)
{
    struct jobs *jobs = &shard->jobs;
    struct upload *upload = NULL;
    if (offset == 0) {
        uploads_drop(jobs, session_id);
        upload = mem_alloc(sizeof *upload);
        *upload = (struct upload){
            .next = jobs->uploads, .session_id = session_id, .id = id, .size = size};
        jobs->uploads = upload;
    }
    upload = uploads_find(jobs, session_id);
    if (upload == NULL || upload->id != id || upload->is_refused || upload->size != size) return;
    if (upload->bytes.size != offset || piece.size > size - offset) return;
    upload->is_refused = !write_set_has_memory(shard, piece.size);
    if (upload->is_refused) {
        discard_bytes(jobs, upload);
    } else {
        buf_append(&upload->bytes, piece.data, piece.size);
        jobs->queued_size += piece.size;
    }
}
