/* encoder.h - serializes the keys of a dataset in the RDB format (node/types/rdb.h), with bounded memory. */
#ifndef KV_KVCTL_COPY_ENCODER_H
#define KV_KVCTL_COPY_ENCODER_H

#include <stdio.h>

#include "client/kvctl/backup/dataset.h"
#include "client/kvctl/copy/spill.h"
#include "node/types/rdb.h"

/* To initialize, set the first two fields, and the third to write an RDB file. An encoder serves either
 * encoder_append() or encoder_entry(). */
struct encoder {
    struct dataset *dataset;
    uint16_t version;   /* The RDB version that the reader understands. */
    FILE *file;         /* Borrowed. */
    struct spill spill; /* Holds a large entry, if there is no file. */
    int error;          /* The errno of the first failed write, or 0. */
    /* The last key is a stream with a string whose listpack encoding differs between Redis releases. */
    bool is_ambiguous;
    bool is_extended; /* It is a stream for which stream_state_is_extended() holds. */
    uint64_t flushed_size, checksum; /* Of the bytes in the file. */
    struct buf out, pack, layers;
};

enum encoder_result {
    ENCODER_OK,
    ENCODER_EXPIRED,    /* The key or all of its fields have expired. Nothing was written. */
    ENCODER_FIELD_TTLS, /* The version cannot store the expiry of fields. Nothing was written. */
    ENCODER_FAILED,     /* See dataset.error and encoder.error. */
};

/* Sets encoder.is_ambiguous and is_extended. Returns the lowest RDB version that can otherwise store the key. */
uint16_t encoder_version_of(struct encoder *encoder, uint32_t database,
                            const struct dataset_item *item);
/* Appends a key and its expiry as they appear in a file. */
enum encoder_result encoder_append(struct encoder *encoder, uint32_t database,
                                   const struct dataset_item *item);
/* Moves encoder.out to the file. */
void encoder_flush(struct encoder *encoder);
/* Encodes one key. @entry is borrowed until the next call. A large value is read from a temporary file. */
enum encoder_result encoder_entry(struct encoder *encoder, uint32_t database,
                                  const struct dataset_item *item, struct rdb_entry *entry);
void encoder_close(struct encoder *encoder);

#endif
