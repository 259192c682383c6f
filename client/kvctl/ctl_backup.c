/* kvctl backup save: fetches the sealed files of one node while the cluster runs.
 *
 * The leader names an index up to which everything acknowledged lies; the node seals up to there and keeps its files
 * until they are fetched. They go into FILE.partial, each verified once it is there, and that becomes FILE when it is
 * complete and on the disk. When the connection breaks, or the node is started again, it begins anew: files that
 * are here already are not fetched again. A node that cannot give its files is left for another one. */
#include "client/kvctl/ctl.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_files.h"
#include "client/kvctl/ctl_util.h"
#include "storage/backup.h"

#define TRIES_MAX 10
#define PAUSE_MS 300
#define BEGIN_TIMEOUT_MS 30000
#define PIPELINE_MAX 4u /* pieces asked for at a time */
#define WRITE_SIZE (1u * MIB)
#define NODES_MAX 64u

enum job_result {
    JOB_DONE,
    JOB_AGAIN,  /* the connection broke, or the backup ended there: begin anew */
    JOB_OTHER,  /* this node cannot give it */
    JOB_FAILED, /* here: said already */
};

struct source {
    char name[NAME_SIZE_MAX + 1];
    char client[ADDRESS_SIZE_MAX + 1];
    bool is_bad;
};

struct job {
    struct ctl *ctl;
    const char *path;
    char partial[4096];
    struct ctl_files files;
    int fd;
    struct buf out; /* not written yet */
    uint64_t written;
    uint64_t synced; /* of that */
    struct backup backup;
    struct manifest manifest;
    struct source nodes[NODES_MAX];
    size_t node_count;
    struct kv *kv; /* to the node */
    const struct source *node;
    uint64_t node_id; /* of what is in the file; 0: nothing yet */
    uint64_t cluster_id;
    uint64_t id;      /* of the backup at that node */
    uint64_t fetched; /* bytes of this manifest's files that are here */
    struct ctl_progress progress;
    enum ctl_exit exit; /* after JOB_FAILED, and of the last trouble */
    char trouble[512];  /* the last one, for when all tries are used up */
};

static enum job_result fail(struct job *job, enum ctl_exit exit, const char *code, const char *what)
{
    ctl_progress_end(&job->progress);
    job->exit = ctl_complain(job->ctl, exit, code, "%s", what);
    return JOB_FAILED;
}

static enum job_result fail_file(struct job *job, const char *what)
{
    char text[4400];
    (void)snprintf(text, sizeof text, "%s: %s: %s", job->partial, what, strerror(errno));
    return fail(job, CTL_REFUSED, "file", text);
}

/* The connection's last trouble: what to do about it. */
static enum job_result judge(struct job *job, struct kv *kv, enum kv_err err)
{
    const char *text = kv_message(kv);
    (void)snprintf(job->trouble, sizeof job->trouble, "%s: %.400s",
                   job->node != NULL ? job->node->name : "the leader", text);
    job->exit = ctl_exit_of(err);
    if (err == KV_ERR_NOMEM) return fail(job, CTL_REFUSED, "no_memory", "no memory");
    if (err != KV_ERR_FAILED || strncmp(text, "NOBACKUP", 8) == 0) return JOB_AGAIN;
    return JOB_OTHER;
}

static enum job_result strange(struct job *job, const char *what)
{
    (void)snprintf(job->trouble, sizeof job->trouble, "%s: %s", job->node->name, what);
    job->exit = CTL_REFUSED;
    return JOB_OTHER;
}

/* ---- the file -------------------------------------------------------------------------------- */

static enum job_result flush(struct job *job)
{
    const struct slice data = buf_slice(&job->out);
    uint64_t done = 0;
    while (done < data.size) {
        const ssize_t put = pwrite(job->fd, data.data + done, data.size - done,
                                   (off_t)(job->written + done));
        if (put < 0 && errno == EINTR) continue;
        if (put < 0) return fail_file(job, "cannot write");
        done += (uint64_t)put;
    }
    job->written += done;
    job->out.size = 0;
    if (job->written - job->synced < DISK_UNSYNCED_MAX) return JOB_DONE;
    if (fdatasync(job->fd) != 0) return fail_file(job, "cannot write");
    job->synced = job->written;
    return JOB_DONE;
}

static enum job_result partial_open(struct job *job)
{
    if (snprintf(job->partial, sizeof job->partial, "%s.partial", job->path) >=
        (int)sizeof job->partial) {
        return fail(job, CTL_USAGE, "usage", "the name is too long");
    }
    if (access(job->path, F_OK) == 0) {
        char text[4400];
        (void)snprintf(text, sizeof text, "%s already exists: choose another name", job->path);
        return fail(job, CTL_REFUSED, "file", text);
    }
    job->fd = open(job->partial, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (job->fd < 0) return fail_file(job, "cannot create");
    if (flock(job->fd, LOCK_EX | LOCK_NB) != 0)
        return fail_file(job, "another save is in progress");
    return JOB_DONE;
}

/* Empties the file and writes the header: nothing of what an earlier process left is taken over. */
static enum job_result partial_begin(struct job *job)
{
    struct backup_header header = {.storage_id = job->manifest.cluster_id,
                                   .cluster_id = job->cluster_id,
                                   .node_id = job->node_id};
    backup_close(&job->backup);
    backup_init(&job->backup, &job->files.disk, job->fd);
    job->out.size = 0;
    job->written = 0;
    job->synced = 0;
    if (ftruncate(job->fd, 0) != 0) return fail_file(job, "cannot write");
    header.made_ms = (uint64_t)ctl_wall_ms();
    if (!ctl_random(&header.backup_id)) return fail_file(job, "no random number");
    backup_put_header(&job->backup, &header, &job->out);
    return JOB_DONE;
}

/* FILE.partial becomes FILE, and both names and bytes are on the disk. */
static enum job_result partial_end(struct job *job)
{
    char folder[4096];
    const char *slash = strrchr(job->path, '/');
    backup_put_end(&job->backup, &job->manifest, &job->out);
    if (flush(job) != JOB_DONE) return JOB_FAILED;
    if (fsync(job->fd) != 0) return fail_file(job, "cannot write");
    if (renameat2(AT_FDCWD, job->partial, AT_FDCWD, job->path, RENAME_NOREPLACE) != 0 &&
        (errno != EINVAL || rename(job->partial, job->path) != 0)) {
        return fail_file(job, "cannot rename");
    }
    const int size = slash == NULL || slash == job->path ? 1 : (int)(slash - job->path);
    (void)snprintf(folder, sizeof folder, "%.*s", size, slash != NULL ? job->path : ".");
    const int opened = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const bool synced = opened >= 0 && fsync(opened) == 0;
    if (opened >= 0) (void)close(opened);
    return synced ? JOB_DONE : fail_file(job, "cannot fsync the directory");
}

/* ---- asking a node --------------------------------------------------------------------------- */

static bool number_field(const struct kv_reply *map, const char *name, uint64_t *number)
{
    const struct kv_reply *value = ctl_field(map, name);
    if (value->type != KV_INTEGER || value->integer < 0) return false;
    *number = (uint64_t)value->integer;
    return true;
}

static bool hex_field(const struct kv_reply *map, const char *name, uint64_t *number)
{
    const struct kv_reply *value = ctl_field(map, name);
    if (value->type != KV_STRING || value->size != 16) return false;
    if (strspn(value->data, "0123456789abcdef") != 16) return false;
    *number = strtoull(value->data, NULL, 16);
    return true;
}

/* Everything acknowledged so far lies up to this index. */
static enum job_result ask_index(struct job *job, uint64_t *index)
{
    const struct kv_reply *reply = NULL;
    job->node = NULL;
    const enum kv_err err = ctl_query(job->ctl->kv, "KV.INDEX", NULL, &reply);
    if (err != KV_OK) {
        const enum job_result result = judge(job, job->ctl->kv, err);
        if (result != JOB_OTHER) return result;
        return fail(job, CTL_REFUSED, kv_err_name(err), job->trouble);
    }
    if (reply->type != KV_INTEGER || reply->integer < 0) {
        return fail(job, CTL_REFUSED, "reply", "unexpected reply to KV.INDEX from the leader");
    }
    *index = (uint64_t)reply->integer;
    return JOB_DONE;
}

static enum job_result connect_node(struct job *job)
{
    kv_close(job->kv);
    job->kv = NULL;
    enum kv_err err = ctl_access_connect(job->ctl, job->node->client, &job->kv);
    if (job->kv == NULL) return fail(job, CTL_REFUSED, "no_memory", "no memory");
    if (err == KV_OK) err = kv_stay(job->kv, job->node->client);
    return err == KV_OK ? JOB_DONE : judge(job, job->kv, err);
}

/* Asks the node for a backup that reaches @index; its manifest is ours then. */
static enum job_result begin(struct job *job, uint64_t index)
{
    char text[24];
    const struct kv_reply *reply = NULL;
    const char *wrong = NULL;
    uint64_t node_id = 0;
    uint64_t cluster_id = 0;
    (void)snprintf(text, sizeof text, "%" PRIu64, index);
    const struct kv_bytes args[] = {kv_text("KV.BACKUP"), kv_text("BEGIN"), kv_text(text)};
    const int64_t timeout_ms = job->ctl->timeout_ms;
    kv_set_timeout(job->kv, timeout_ms > BEGIN_TIMEOUT_MS ? timeout_ms : BEGIN_TIMEOUT_MS);
    const enum kv_err err = kv_command(job->kv, KV_WRITE, args, 3, &reply);
    kv_set_timeout(job->kv, timeout_ms);
    if (err != KV_OK) return judge(job, job->kv, err);
    const struct kv_reply *manifest = ctl_field(reply, "manifest");
    if (manifest->type != KV_STRING || !number_field(reply, "id", &job->id) ||
        !hex_field(reply, "node_id", &node_id) || !hex_field(reply, "cluster_id", &cluster_id)) {
        return strange(job, "unexpected reply to KV.BACKUP BEGIN");
    }
    manifest_close(&job->manifest);
    if (manifest_decode(slice_of(manifest->data, manifest->size), &job->manifest, &wrong) != OK) {
        return strange(job, "its manifest is corrupt");
    }
    if (!job->manifest.has_state_hash)
        return strange(job, "its manifest has an old format version");
    if (job->manifest.base_index < index)
        return strange(job, "its snapshot is older than requested");
    const bool is_same = job->node_id == node_id && job->cluster_id == cluster_id &&
                         job->backup.header.storage_id == job->manifest.cluster_id;
    job->node_id = node_id;
    job->cluster_id = cluster_id;
    return is_same ? JOB_DONE : partial_begin(job);
}

/* ---- files ----------------------------------------------------------------------------------- */

/* Where to go on with @file: behind what is here, if nothing else was written since. */
static uint64_t resume_offset(const struct job *job, const struct log_file *file)
{
    const struct backup *backup = &job->backup;
    const uint64_t here = backup_file_size(backup, file->file_id);
    if (here == file->used) return here;
    if (backup->file_count == 0) return 0;
    const struct backup_file *last = &backup->files[backup->file_count - 1];
    return last->file_id == file->file_id && here < file->used ? here : 0;
}

/* Asks for some pieces in one go. */
static enum job_result fetch_some(struct job *job, const struct log_file *file,
                                  struct kv_pipeline *pipeline, uint64_t *offset)
{
    char texts[PIPELINE_MAX][4][24];
    const uint64_t start = *offset;
    uint64_t at = start;
    uint32_t count = 0;
    enum kv_err err = KV_OK;
    for (; count < PIPELINE_MAX && at < file->used && err == KV_OK; count++) {
        const uint64_t left = file->used - at;
        const uint64_t size = left < BACKUP_PIECE_SIZE_MAX ? left : BACKUP_PIECE_SIZE_MAX;
        (void)snprintf(texts[count][0], 24, "%" PRIu64, job->id);
        (void)snprintf(texts[count][1], 24, "%016" PRIx64, file->file_id);
        (void)snprintf(texts[count][2], 24, "%" PRIu64, at);
        (void)snprintf(texts[count][3], 24, "%" PRIu64, size);
        const struct kv_bytes args[] = {kv_text("KV.BACKUP"),     kv_text("READ"),
                                        kv_text(texts[count][0]), kv_text(texts[count][1]),
                                        kv_text(texts[count][2]), kv_text(texts[count][3])};
        err = kv_pipeline_add(pipeline, KV_READ, args, 6);
        at += size;
    }
    if (err == KV_OK) err = kv_pipeline_execute(pipeline);
    if (err != KV_OK) return judge(job, job->kv, err);
    for (uint32_t i = 0; i < count; i++) {
        const struct kv_reply *reply = NULL;
        const uint64_t left = file->used - *offset;
        const uint64_t size = left < BACKUP_PIECE_SIZE_MAX ? left : BACKUP_PIECE_SIZE_MAX;
        err = kv_pipeline_result(pipeline, i, &reply);
        if (err != KV_OK) return judge(job, job->kv, err);
        if (reply->type != KV_STRING || reply->size != size) {
            return strange(job, "unexpected reply to KV.BACKUP READ");
        }
        backup_put_piece(&job->backup, file->file_id, *offset, slice_of(reply->data, reply->size),
                         &job->out);
        *offset += size;
        job->fetched += size;
        if (job->out.size >= WRITE_SIZE && flush(job) != JOB_DONE) return JOB_FAILED;
    }
    ctl_progress_show(&job->progress, job->fetched, manifest_files_size(&job->manifest));
    return JOB_DONE;
}

/* Fetches file @at of the manifest from @offset on, and verifies it. */
static enum job_result fetch_file(struct job *job, uint32_t at, uint64_t offset)
{
    const struct log_file *file = &job->manifest.files[at];
    struct kv_pipeline *pipeline = NULL;
    const char *wrong = NULL;
    uint64_t place = 0;
    if (kv_pipeline_create(job->kv, &pipeline) != KV_OK) {
        return fail(job, CTL_REFUSED, "no_memory", "no memory");
    }
    enum job_result result = JOB_DONE;
    while (result == JOB_DONE && offset < file->used) {
        result = fetch_some(job, file, pipeline, &offset);
    }
    kv_pipeline_destroy(pipeline);
    if (result != JOB_DONE) return result;
    if (flush(job) != JOB_DONE) return JOB_FAILED;
    const enum err err = backup_verify_file(&job->backup, &job->manifest, at, &wrong, &place);
    if (err == OK) return JOB_DONE;
    char text[256];
    (void)snprintf(text, sizeof text, "its file %016" PRIx64 " is corrupt: offset %" PRIu64 ": %s",
                   file->file_id, place, wrong);
    return strange(job, text);
}

static enum job_result fetch_all(struct job *job)
{
    job->fetched = 0;
    for (uint32_t i = 0; i < job->manifest.file_count; i++) {
        job->fetched += resume_offset(job, &job->manifest.files[i]);
    }
    for (uint32_t i = 0; i < job->manifest.file_count; i++) {
        const struct log_file *file = &job->manifest.files[i];
        const uint64_t offset = resume_offset(job, file);
        if (offset == file->used) continue;
        const enum job_result result = fetch_file(job, i, offset);
        if (result != JOB_DONE) return result;
    }
    return JOB_DONE;
}

/* ---- which node ------------------------------------------------------------------------------ */

/* Nodes in the order in which they are asked: healthy followers, the nearest to the leader first, then the leader. */
static enum job_result list_nodes(struct job *job, const char *wanted)
{
    struct kv_cluster cluster;
    const enum kv_err err = kv_status(job->ctl->kv, &cluster);
    if (err != KV_OK) {
        job->exit = ctl_failed(job->ctl, err);
        return JOB_FAILED;
    }
    bool taken[NODES_MAX] = {false};
    for (size_t n = 0; n < cluster.node_count && n < NODES_MAX; n++) {
        size_t best = SIZE_MAX;
        uint64_t best_cost = UINT64_MAX;
        for (size_t i = 0; i < cluster.node_count && i < NODES_MAX; i++) {
            const struct kv_node *node = &cluster.nodes[i];
            if (taken[i] || node->version[0] == 0) continue; /* It did not answer. */
            if (wanted != NULL && !ctl_is_member(&cluster, i, wanted)) continue;
            uint64_t cost = node->lag < UINT32_MAX ? node->lag : UINT32_MAX;
            if (strcmp(node->role, "leader") == 0) cost += UINT64_C(1) << 40;
            if (strcmp(node->health, "ok") != 0) cost += UINT64_C(1) << 50;
            if (cost < best_cost) best = i;
            if (cost < best_cost) best_cost = cost;
        }
        if (best == SIZE_MAX) break;
        taken[best] = true;
        struct source *to = &job->nodes[job->node_count++];
        (void)snprintf(to->name, sizeof to->name, "%s", cluster.nodes[best].name);
        (void)snprintf(to->client, sizeof to->client, "%s", cluster.nodes[best].client);
    }
    if (job->node_count > 0) return JOB_DONE;
    return fail(job, CTL_REFUSED, "not_found",
                wanted != NULL ? "no member of this name can be reached"
                               : "no member can be reached");
}

static struct source *next_node(struct job *job)
{
    for (size_t i = 0; i < job->node_count; i++) {
        if (!job->nodes[i].is_bad) return &job->nodes[i];
    }
    return NULL;
}

static enum job_result back_up_from(struct job *job, const struct source *node)
{
    uint64_t index = 0;
    enum job_result result = ask_index(job, &index);
    job->node = node;
    if (result == JOB_DONE) result = connect_node(job);
    if (result == JOB_DONE) result = begin(job, index);
    if (result == JOB_DONE) result = fetch_all(job);
    if (result == JOB_DONE) {
        char text[24];
        (void)snprintf(text, sizeof text, "%" PRIu64, job->id);
        const struct kv_bytes args[] = {kv_text("KV.BACKUP"), kv_text("END"), kv_text(text)};
        /* It would end by itself; everything is here. */
        (void)kv_command(job->kv, KV_WRITE, args, 3, NULL);
        result = partial_end(job);
    }
    return result;
}

static enum job_result back_up(struct job *job)
{
    for (int try = 0; try < TRIES_MAX; try++) {
        struct source *node = next_node(job);
        if (node == NULL) break;
        const enum job_result result = back_up_from(job, node);
        if (result == JOB_DONE || result == JOB_FAILED) return result;
        ctl_progress_end(&job->progress);
        /* One that does not come back is left, too. */
        if (result == JOB_OTHER || try % 4 == 3) node->is_bad = true;
        /* The trouble that ends it all is said below. */
        const bool is_last = try + 1 == TRIES_MAX || next_node(job) == NULL;
        if (!job->ctl->json && !is_last)
            (void)fprintf(stderr, "kvctl: %s (retrying the save)\n", job->trouble);
        if (result == JOB_AGAIN) ctl_sleep_ms(PAUSE_MS);
    }
    const enum ctl_exit exit = job->exit != CTL_DONE ? job->exit : CTL_NO_ANSWER;
    return fail(job, exit == CTL_UNKNOWN ? CTL_NO_ANSWER : exit, "backup", job->trouble);
}

static void tell(const struct job *job)
{
    const struct manifest *manifest = &job->manifest;
    const uint64_t revision = manifest->base_index * 65536 + 65535;
    char size[CTL_SIZE_TEXT];
    if (!job->ctl->json) {
        (void)printf("%s: cluster %016" PRIx64 ", from %s, up to index %" PRIu64
                     " (revision %" PRIu64 "), %u file%s, %s\n",
                     job->path, job->cluster_id, job->node->name, manifest->base_index, revision,
                     manifest->file_count, manifest->file_count == 1 ? "" : "s",
                     ctl_size_text(job->written, size));
        return;
    }
    char id[20];
    ctl_json_begin();
    ctl_json_text("file", job->path);
    (void)snprintf(id, sizeof id, "%016" PRIx64, job->cluster_id);
    ctl_json_text("cluster", id);
    ctl_json_text("node", job->node->name);
    ctl_json_uint("index", manifest->base_index);
    ctl_json_uint("revision", revision);
    ctl_json_uint("stamp_ms", manifest->stamp_ms);
    ctl_json_uint("files", manifest->file_count);
    ctl_json_uint("bytes", job->written);
    ctl_json_end_line();
}

enum ctl_exit ctl_backup_save(struct ctl *ctl, const struct ctl_args *args)
{
    static struct job job; /* too big for the stack */
    if (strcmp(args->words[0].data, "-") == 0) {
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "backup save cannot write to the standard output, because it reads "
                            "the file back to verify it: give a file name, then copy that file");
    }
    job = (struct job){.ctl = ctl, .path = args->words[0].data, .fd = -1};
    ctl_progress_begin(&job.progress, ctl, "saving");
    ctl_files_here(&job.files);
    backup_init(&job.backup, &job.files.disk, -1);
    enum job_result result = list_nodes(&job, args->options[CTL_NODE].data);
    if (result == JOB_DONE) result = partial_open(&job);
    if (result == JOB_DONE) {
        result = back_up(&job);
        ctl_progress_end(&job.progress);
        if (result == JOB_DONE) tell(&job);
        /* What is incomplete is of no use to anybody. */
        if (result != JOB_DONE) (void)unlink(job.partial);
    }
    if (job.fd >= 0) (void)close(job.fd);
    backup_close(&job.backup);
    manifest_close(&job.manifest);
    buf_close(&job.out);
    kv_close(job.kv);
    return result == JOB_DONE ? CTL_DONE : job.exit;
}
