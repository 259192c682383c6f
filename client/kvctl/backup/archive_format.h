/* archive_format.h - the names and contents of an archive's objects (docs/internals/archive-format.md).
 *
 * Names carry everything that a writer needs, because a writer with only a public key cannot read data back.
 * Contents before encryption (little-endian):
 *
 *    0  u64 magic "KVARCHIV"     8  u64 checksum: XXH3-64 of bytes 16 .. end, seeded with XXH3-64 of the name
 *   16  u32 format version      20  u32 size of the payload
 *   24  u64 state hash after the object's last entry, or 0      32  the payload, as one LZ4 block */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_FORMAT_H
#define KV_KVCTL_BACKUP_ARCHIVE_FORMAT_H

#include "client/kvctl/backup/object_store.h"
#include "storage/log.h"

#define ARCHIVE_HEADER_SIZE 32u
#define ARCHIVE_PAYLOAD_SIZE_MAX (112u * MIB)
#define ARCHIVE_PART_SIZE (16u * MIB)
#define ARCHIVE_VERSION 3u /* Of bundles, cuts and the head marker. Other objects have version 1. */
#define ARCHIVE_VERSION_SHARDED 2u /* Of the head of a sharded cluster without a journal. */
#define ARCHIVE_HEARTBEAT_MS                                                                       \
    10000u /* An idle archiver writes to the journal at least this often. */
#define ARCHIVE_CLUSTERS_PREFIX "clusters/"

enum archive_kind {
    ARCHIVE_LOG,      /* The records first_index .. index. */
    ARCHIVE_SNAPSHOT, /* The manifest at index. */
    ARCHIVE_PART,     /* A part of a sealed file. */
    ARCHIVE_GAP,      /* The entries first_index .. index were not archived. */
    ARCHIVE_UPLOAD,   /* A snapshot is being uploaded, so its generation must be kept. */
    ARCHIVE_FLOOR,    /* Everything before index has expired. */
    ARCHIVE_HEAD, /* A struct archive_head. In version 3 it is in the journal, and this object is empty. */
    ARCHIVE_CLUSTER, /* Keeps the cluster listed if its head is lost. */
    ARCHIVE_CUTS, /* Consistent cuts (archive_cuts.h). The first has this time and index of shard 0. */
    ARCHIVE_JOURNAL, /* What an archiver wrote at the positions first_index .. index. */
    ARCHIVE_MARK, /* The journal before the position index is obsolete. The previous mark was at first_index. */
    ARCHIVE_KEEP, /* The option --keep since change number index (archive_prune.h). */
    ARCHIVE_KIND_COUNT,
};

/* A parsed name. Fields that its kind does not have are 0. */
struct archive_object {
    enum archive_kind kind;
    uint64_t cluster_id;
    uint64_t index;
    uint64_t first_index;
    uint64_t wall_min_ms;
    uint64_t wall_ms;     /* The highest wall clock time of its entries; a floor's creation time. */
    uint64_t fingerprint; /* Of the last record (fetch_log.h), or of the sealed file. */
    uint64_t size;        /* Of the records or the snapshot's files, uncompressed. */
    uint64_t key_id;      /* A hash of the recipients; 0: not encrypted. */
    uint64_t generation; /* The time of a full snapshot. Snapshots of one generation share parts. */
    uint64_t previous_index;            /* Of the snapshot before, or 0. */
    uint64_t offset;                    /* Of a part in its file. */
    uint64_t writer_id;                 /* Identifies the archiver's process. */
    uint64_t level;                     /* An enum archive_level. */
    uint64_t keep_ms, previous_keep_ms; /* From wall_ms on, and until then; 0: forever. */
    /* Not part of the name: */
    uint64_t location; /* Of an item in the cached journal; 0: the object is in the store. */
    uint32_t version;  /* To write; 0 means 1. */
};

enum archive_level {
    ARCHIVE_APPENDED,  /* The items of one interval. */
    ARCHIVE_MERGED,    /* Those of several. */
    ARCHIVE_COMPACTED, /* Only heads: the other items have moved to log/ and cuts/. */
};

/* A bundle is a journal object, or a log object of version 3. Its payload is a sequence of items: a u32 size and a
 * name, then a u32 size and a whole log object of version 1, or the payload of a head or of one cut. */
struct archive_item {
    struct archive_object object;
    struct slice bytes;
};

/* A lower bound on what the archive contains, so that the loss of its newest objects is detected. */
struct archive_head {
    uint64_t log_index;
    uint64_t snapshot_index;
    uint64_t wall_ms; /* The log has all writes that were acknowledged before this time. */
    struct archive_object
        log;         /* The newest log object, which saves followers a listing; index 0: unknown. */
    bool is_sharded; /* This is shard 0 of a sharded cluster. */
    /* The sum of the indexes in the newest cut, and the index of shard 0 there; or 0. */
    uint64_t cut_sum, cut_index;
};

const char *archive_format_name(const struct archive_object *object, char name[OBJECT_NAME_SIZE]);
/* The start of that name, up to and including @field_count fields. */
void archive_format_prefix(const struct archive_object *object, uint32_t field_count,
                           char name[OBJECT_NAME_SIZE]);
/* False: the object is not part of an archive. */
bool archive_format_parse_name(const char *name, struct archive_object *object);
/* The object with the bytes of @file from @offset, a multiple of ARCHIVE_PART_SIZE. */
struct archive_object archive_format_part(const struct archive_object *snapshot,
                                          const struct log_file *file, uint64_t offset);

/* These replace the contents of @out. Decoding returns ERR_CORRUPT or ERR_NEWER, and verifies a log's records. */
void archive_format_encode(const struct archive_object *object, struct slice payload,
                           uint64_t state_hash, struct buf *out);
enum err archive_format_decode(const struct archive_object *object, struct slice bytes,
                               struct buf *out, uint64_t *state_hash);

/* The version in the header of @bytes; 0 if there is no header, as in an encrypted object. */
uint32_t archive_format_version(struct slice bytes);

void archive_format_add_item(const struct archive_object *object, struct slice bytes,
                             struct buf *bundle);
void archive_format_add_head(uint64_t cluster_id, const struct archive_head *head,
                             struct buf *bundle);
/* False at the end, or if the item is malformed. Decoding has verified that none is. */
bool archive_format_next_item(struct reader *bundle, struct archive_item *item);

void archive_format_encode_head(const struct archive_head *head, struct buf *payload);
bool archive_format_decode_head(struct slice payload, struct archive_head *head);

#endif
