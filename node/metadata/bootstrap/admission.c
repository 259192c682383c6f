#include "node/metadata/bootstrap/admission.h"

#include <stdio.h>

#include "node/metadata/bootstrap/sealed.h"

#define ADMISSION_MAGIC 0x64656E696F4A766Bu /* "kvJoined" */
#define ADMISSION_VERSION 1u

void admission_encode(const struct admission *admission, struct buf *out)
{
    const uint64_t start = out->size;
    struct buf bytes = {0};
    sealed_begin(&bytes, ADMISSION_MAGIC, ADMISSION_VERSION);
    buf_u64(&bytes, admission->cluster_id);
    buf_u64(&bytes, admission->storage_id);
    buf_u64(&bytes, admission->node_id);
    buf_sized(&bytes, admission->members);
    sealed_end(&bytes);
    buf_append(out, bytes.data, bytes.size);
    buf_close(&bytes);
    CHECK(out->size > start);
}

enum err admission_decode(struct slice bytes, struct admission *admission)
{
    uint32_t version = 0;
    struct slice body;
    struct roster roster;
    uint64_t cluster_id = 0;
    enum err err = sealed_open(bytes, ADMISSION_MAGIC, ADMISSION_VERSION, &version, &body);
    if (err != OK) return err;
    struct reader reader = reader_of(body);
    admission->cluster_id = reader_u64(&reader);
    admission->storage_id = reader_u64(&reader);
    admission->node_id = reader_u64(&reader);
    admission->members = reader_sized(&reader);
    if (reader.bad || reader.at != reader.end || admission->node_id == 0) return ERR_CORRUPT;
    err = roster_decode(admission->members, &cluster_id, &roster);
    if (err == OK && cluster_id != admission->cluster_id) err = ERR_CORRUPT;
    roster_close(&roster);
    return err;
}

enum err admission_begin(struct disk *disk, uint64_t random, uint64_t *directory_id)
{
    struct buf text = {0};
    enum err err = disk_read_whole(disk, ADMISSION_FILE, 64, &text);
    int64_t known = 0;
    if (err == OK && slice_int64(buf_slice(&text), &known) && known > 0) {
        *directory_id = (uint64_t)known;
    } else if (err == OK || err == ERR_NOT_FOUND || err == ERR_CORRUPT) {
        *directory_id = (random & INT64_MAX) | 1;
        text.size = 0;
        buf_printf(&text, "%llu", (unsigned long long)*directory_id);
        err = disk->replace(disk->context, ADMISSION_FILE, buf_slice(&text));
    }
    buf_close(&text);
    return err;
}

enum err admission_apply(struct disk *disk, const char *name, uint64_t directory_id,
                         struct slice bytes)
{
    struct admission admission;
    enum err err = admission_decode(bytes, &admission);
    if (err != OK) return err;
    struct identity identity = {.cluster_id = admission.cluster_id,
                                .storage_id = admission.storage_id,
                                .node_id = admission.node_id,
                                .directory_id = directory_id,
                                .has_changed = true};
    (void)snprintf(identity.name, sizeof identity.name, "%s", name);
    /* Write `members` first: it has no effect until `identity` exists. */
    err = disk->replace(disk->context, ROSTER_FILE, admission.members);
    if (err == OK) err = identity_save(disk, &identity);
    if (err == OK) (void)disk->remove(disk->context, ADMISSION_FILE);
    return err;
}
