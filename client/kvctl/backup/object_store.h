/* object_store.h - named, immutable objects in a directory (file:///DIR) or an S3-compatible store (s3://BUCKET/PREFIX).
 *
 * Names are relative to the URL, and consist of [A-Za-z0-9._-] and "/". Calls block for a bounded time, and retry
 * transient failures a few times. One thread at a time may use a store. After an error, @message (ERR_MESSAGE_SIZE)
 * says what happened and what to do:
 *   ERR_NOT_FOUND   no such object      ERR_PERMISSION  the credentials are missing or were rejected
 *   ERR_INVALID     a bad URL or endpoint, or no such bucket      others: a retry may succeed */
#ifndef KV_KVCTL_BACKUP_OBJECT_STORE_H
#define KV_KVCTL_BACKUP_OBJECT_STORE_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"

#define OBJECT_NAME_SIZE 256u
#define OBJECT_SIZE_MAX (128u * MIB)

struct ctl;
struct object_store;

struct object_info {
    char name[OBJECT_NAME_SIZE];
    uint64_t size;
    int64_t modified_ms; /* By the store's clock. */
};

/* True for a file:// or s3:// URL, or the path of an existing directory. */
bool object_store_is_url(const char *text);
/* True for a valid name. No part between slashes is empty or starts with a dot. Listings omit other names. */
bool object_store_is_name(const char *name);
/* @endpoint: the option --endpoint, or NULL. Creates nothing. */
enum err object_store_open(const char *url, const char *endpoint, struct object_store **store,
                           char *message);
void object_store_close(struct object_store *store);
/* Makes calls outlast throttling and outages of an S3 store, until --timeout. Keeps @ctl; NULL ends this. */
void object_store_set_patient(struct object_store *store, const struct ctl *ctl);

/* Creates or replaces an object atomically. OK means that exactly these bytes are durable, or that the store rejects
 * the write and has an intact object of this name. */
enum err object_store_put(struct object_store *store, const char *name, struct slice data,
                          char *message);
/* Replaces the contents of @data.   ERR_CORRUPT  it does not match the checksum that S3 stores with it */
enum err object_store_get(struct object_store *store, const char *name, struct buf *data,
                          char *message);
/* Appends to @infos a struct object_info for each name that starts with @prefix and sorts after @after ("": all), in
 * order. */
enum err object_store_list(struct object_store *store, const char *prefix, const char *after,
                           struct buf *infos, char *message);
/* OK if the object does not exist. */
enum err object_store_delete(struct object_store *store, const char *name, char *message);

#endif
