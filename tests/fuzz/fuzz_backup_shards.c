/* fuzz_backup_shards.c - any bytes as the cut, a manifest and a log in the backup of a sharded cluster. */
#include <stddef.h>

#include "client/kvctl/backup/backup_shards.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum err read_bytes(void *context, disk_file file, uint64_t offset, void *to, uint64_t size)
{
    const struct buf *bytes = context;
    (void)file;
    CHECK(offset + size <= bytes->size);
    memcpy(to, bytes->data + offset, size);
    return OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint64_t files[] = {BACKUP_SHARDS_CUT, BACKUP_SHARDS_MANIFEST(1),
                                     BACKUP_SHARDS_LOG(1)};
    struct buf bytes = {0};
    struct buf out = {0};
    struct disk disk = {.context = &bytes, .read = read_bytes};
    struct backup backup;
    struct backup_shards_log log = {.shard = 1};
    struct manifest manifest = {0};
    struct cut cut;
    if (size == 0 || size > BACKUP_PIECE_SIZE_MAX) return 0;
    backup_init(&backup, &disk, 0);
    backup_put_header(&backup,
                      &(struct backup_header){.cluster_id = size >= 26 ? get_u64(data + 18) : 0},
                      &bytes);
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++)
        backup_put_piece(&backup, files[i], 0, slice_of(data, size), &bytes);
    if (backup_shards_cut(&backup, &cut) == OK) {
        cut_encode(&cut, &out);
        CHECK(out.size <= size);
        CHECK(memcmp(out.data, data, out.size) == 0);
        CHECK(!cut_follows(&cut, &cut));
    }
    if (backup_shards_manifest(&backup, &(struct cut_shard){.id = 1, .index = 100}, &manifest) ==
        OK)
        CHECK(manifest.base_index <= 100);
    while (backup_shards_read_log(&backup, &log, log.last_index + 1, &out) == OK)
        CHECK(log.offset <= size);
    manifest_close(&manifest);
    backup_close(&backup);
    buf_close(&bytes);
    buf_close(&out);
    return 0;
}
