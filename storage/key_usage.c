#include "storage/key_usage.h"

#include "storage/base/check.h"
#include "storage/encrypted_file.h"

struct key_usage key_usage_begin(struct keyring *keyring)
{
    for (struct data_key *key = keyring->newest; key != NULL; key = key->older) {
        key->scanned_unpin_count = key->unpin_count;
        key->is_used = false;
    }
    return (struct key_usage){.keyring = keyring};
}

bool key_usage_add(struct key_usage *usage, struct disk *disk, disk_file file, uint64_t size)
{
    struct encrypted_file header = {.disk = disk, .handle = file};
    const enum err err = encrypted_file_load(&header, usage->keyring);
    /* None of these keys opens a file that is unencrypted or foreign, or has lost its header. */
    if (err == ERR_CORRUPT || err == ERR_FOREIGN) return false;
    if (err != OK) {
        usage->is_incomplete = true;
        return true;
    }
    if (header.key == usage->keyring->newest) return false;

    for (struct data_key *key = usage->keyring->newest; key != NULL; key = key->older)
        key->is_used |= key == header.key;
    usage->retired_size += size;
    return true;
}

bool key_usage_end(struct key_usage *usage)
{
    struct data_key *newest = usage->keyring->newest;
    usage->keyring->retired_size = usage->retired_size;

    /* A pin that existed at any time during the scan covers its key and all later ones. */
    uint32_t first_pinned = usage->is_incomplete ? 0 : newest->number;
    for (const struct data_key *key = newest; key != NULL; key = key->older) {
        if (key->pin_count != key->scanned_unpin_count && key->number < first_pinned)
            first_pinned = key->number;
    }

    bool has_unused = false;
    for (struct data_key *key = newest; key != NULL; key = key->older) {
        key->is_used |= key->number >= first_pinned;
        has_unused |= !key->is_used && !key->is_dropped;
    }
    return has_unused;
}

void key_usage_drop(const struct key_usage *usage)
{
    struct data_key *newest = usage->keyring->newest;
    CHECK(newest->is_used);
    for (struct data_key *key = newest; key != NULL; key = key->older)
        key->is_dropped |= !key->is_used;
}
