/* archive.h - reads, writes and lists the objects of an archive, with compression and encryption.
 *
 * One thread at a time may use a struct archive. Errors and @message are those of object_store.h, and also ERR_CORRUPT
 * and ERR_NEWER. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_H
#define KV_KVCTL_BACKUP_ARCHIVE_H

#include "client/kvctl/backup/age.h"
#include "client/kvctl/backup/archive_format.h"
#include "client/kvctl/backup/source.h"

#define ARCHIVE_ROOT_SIZE 32u
#define ARCHIVE_WINDOW                                                                             \
    (UINT64_C(1) << 20) /* The indexes whose names differ only in the last five digits. */

struct archive {
    struct object_store *store;
    const char *url;
    uint64_t cluster_id;          /* Selects the history. The caller sets it. */
    uint64_t parent_id;           /* See archive_select(). */
    char root[ARCHIVE_ROOT_SIZE]; /* Precedes all names; see archive_select(). */
    struct age_keys identities;
    struct age_keys recipients;
    uint64_t key_id;                 /* Of the recipients. */
    uint64_t state_hash;             /* From the object that was read last. */
    struct archive_journal *journal; /* Shared with other threads; NULL: not needed yet. */
};

/* A growing array. Zero-initialized: empty. */
struct archive_objects {
    struct archive_object *items;
    uint64_t count;
    uint64_t capacity;
};
void archive_objects_add(struct archive_objects *objects, const struct archive_object *object);
void archive_objects_close(struct archive_objects *objects);
/* The index of the last item, or 0. */
uint64_t archive_objects_last_index(const struct archive_objects *objects);
/* Searches a listing of parts. NULL: it does not have @part. */
const struct archive_object *archive_objects_find_part(const struct archive_objects *parts,
                                                       const struct archive_object *part);
/* Counts the parts of @file that such a listing lacks. */
uint64_t archive_objects_missing_parts(const struct archive_objects *parts,
                                       const struct archive_object *snapshot,
                                       const struct log_file *file);

/* Keeps options->location. Close @archive also after an error. */
enum err archive_open(struct archive *archive, const struct source_options *options, char *message);
/* Selects a history. Shards other than 0 form a nested archive under their cluster, @parent_id; otherwise it is 0. */
void archive_select(struct archive *archive, uint64_t parent_id, uint64_t cluster_id);
void archive_set_recipients(struct archive *archive, const struct age_keys *recipients);
void archive_close(struct archive *archive);
/* True if a retry may succeed. */
bool archive_is_transient(enum err err);
/* Reports a command's failure, and returns its exit code. */
enum ctl_exit archive_complain(const struct ctl *ctl, enum err err, const char *message);

/* Adds one object for each cluster, or only for @wanted (--source-cluster). ERR_NOT_FOUND: there is none. */
enum err archive_find_clusters(struct archive *archive, const char *wanted,
                               struct archive_objects *clusters, char *message);
/* Replaces @objects with those of @kind whose index (for parts: generation) is at least @from, in the order of their
 * names. Ignores foreign objects. */
enum err archive_find(struct archive *archive, enum archive_kind kind, uint64_t from,
                      struct archive_objects *objects, char *message);
/* The same for the ARCHIVE_WINDOW indexes around @index. */
enum err archive_find_window(struct archive *archive, enum archive_kind kind, uint64_t index,
                             struct archive_objects *objects, char *message);

/* Replaces the contents of @out with the bytes to store. Any thread may call this. */
void archive_seal(const struct archive *archive, const struct archive_object *object,
                  struct slice payload, uint64_t state_hash, struct buf *out);
enum err archive_put(struct archive *archive, const struct archive_object *object,
                     struct slice payload, uint64_t state_hash, char *message);
/* Writes an object that has no payload. */
enum err archive_put_marker(struct archive *archive, const struct archive_object *object,
                            char *message);
/* Writes the marker that lists the history and, if @fences, the head that release 0.3 rejects, unless they exist.
 * ERR_EXISTS: the store does not allow replacing the head of release 0.3. */
enum err archive_register(struct archive *archive, bool fences, char *message);
enum err archive_delete(struct archive *archive, const struct archive_object *object,
                        char *message);

/* These verify the object, and replace the contents of their output. */
enum err archive_get(struct archive *archive, const struct archive_object *object,
                     struct buf *payload, char *message);
/* Polls the journal. A history that is not in it has its head where release 0.3 wrote it. */
enum err archive_get_head(struct archive *archive, struct archive_head *head, char *message);
enum err archive_get_manifest(struct archive *archive, const struct archive_object *snapshot,
                              struct manifest *manifest, char *message);
enum err archive_get_part(struct archive *archive, const struct archive_object *snapshot,
                          const struct log_file *file, uint64_t offset, struct buf *data,
                          char *message);

#endif
