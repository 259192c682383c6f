#include "client/kvctl/backup/object_store.h"

#include <stdlib.h>
#include <strings.h>
#include <sys/stat.h>

#include "client/kvctl/backup/object_store_directory.h"
#include "client/kvctl/backup/s3.h"
#include "storage/base/mem.h"

#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"

struct object_store {
    struct s3 *s3; /* NULL for a directory. */
    struct object_directory directory;
};

/* Returns what follows @scheme in @url, or NULL. */
static const char *after_scheme(const char *url, const char *scheme)
{
    return strncasecmp(url, scheme, strlen(scheme)) == 0 ? url + strlen(scheme) : NULL;
}

bool object_store_is_url(const char *text)
{
    struct stat status;
    if (after_scheme(text, "file://") != NULL || after_scheme(text, "s3://") != NULL) return true;
    return stat(text, &status) == 0 && S_ISDIR(status.st_mode);
}

bool object_store_is_name(const char *name)
{
    if (strlen(name) >= OBJECT_NAME_SIZE) return false;
    for (;;) {
        const size_t size = strspn(name, NAME_CHARACTERS);
        if (size == 0 || name[0] == '.') return false;
        if (name[size] != '/') return name[size] == 0;
        name += size + 1;
    }
}

static enum err open_backend(struct object_store *store, const char *url, const char *endpoint,
                             char *message)
{
    const char *location = after_scheme(url, "s3://");
    if (location != NULL) return s3_create(location, endpoint, &store->s3, message);
    const char *path = after_scheme(url, "file://");
    if (path != NULL && path[0] != '/') {
        return err_say(ERR_INVALID, message,
                       "a file URL needs three slashes and an absolute path, as in "
                       "file:///var/backups/flashkv");
    }
    if (path == NULL && (strstr(url, ":/") != NULL || !object_store_is_url(url))) {
        return err_say(
            ERR_INVALID, message,
            "an archive must be file:///DIR, s3://BUCKET/PREFIX or an existing directory");
    }
    if (endpoint != NULL && endpoint[0] != 0) {
        return err_say(ERR_INVALID, message, "--endpoint applies only to s3:// archives");
    }
    return object_directory_init(&store->directory, path != NULL ? path : url, message);
}

enum err object_store_open(const char *url, const char *endpoint, struct object_store **store,
                           char *message)
{
    *store = mem_zero(sizeof **store);
    const enum err err = open_backend(*store, url, endpoint, message);
    if (err != OK) {
        object_store_close(*store);
        *store = NULL;
    }
    return err;
}

void object_store_close(struct object_store *store)
{
    if (store != NULL) s3_destroy(store->s3);
    mem_free(store);
}

void object_store_set_patient(struct object_store *store, const struct ctl *ctl)
{
    if (store != NULL && store->s3 != NULL) s3_set_patient(store->s3, ctl);
}

static enum err reject_name(const char *name, char *message)
{
    return err_say(ERR_INVALID, message, "'%s' is not a valid object name", name);
}

enum err object_store_put(struct object_store *store, const char *name, struct slice data,
                          char *message)
{
    if (!object_store_is_name(name)) return reject_name(name, message);
    if (data.size > OBJECT_SIZE_MAX)
        return err_say(ERR_TOO_BIG, message, "%s exceeds the size limit for objects", name);
    if (store->s3 != NULL) return s3_put(store->s3, name, data, message);
    return object_directory_put(&store->directory, name, data, message);
}

enum err object_store_get(struct object_store *store, const char *name, struct buf *data,
                          char *message)
{
    if (!object_store_is_name(name)) return reject_name(name, message);
    if (store->s3 != NULL) return s3_get(store->s3, name, data, message);
    return object_directory_get(&store->directory, name, data, message);
}

static int compare_infos(const void *a, const void *b)
{
    return strcmp(((const struct object_info *)a)->name, ((const struct object_info *)b)->name);
}

enum err object_store_list(struct object_store *store, const char *prefix, const char *after,
                           struct buf *infos, char *message)
{
    const uint64_t start = infos->size;
    const enum err err = store->s3 != NULL ? s3_list(store->s3, prefix, after, infos, message)
                                           : object_directory_list(&store->directory, prefix, after,
                                                                   infos, message);
    if (err != OK) infos->size = start;
    const size_t count = (infos->size - start) / sizeof(struct object_info);
    if (count > 1) qsort(infos->data + start, count, sizeof(struct object_info), compare_infos);
    return err;
}

enum err object_store_delete(struct object_store *store, const char *name, char *message)
{
    if (!object_store_is_name(name)) return reject_name(name, message);
    if (store->s3 != NULL) return s3_delete(store->s3, name, message);
    return object_directory_delete(&store->directory, name, message);
}
