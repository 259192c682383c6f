/* temporary_file.h - an unlinked file that is encrypted with a key that exists only in this process. */
#ifndef KV_KVCTL_BACKUP_TEMPORARY_FILE_H
#define KV_KVCTL_BACKUP_TEMPORARY_FILE_H

#include "client/kvctl/ctl_files.h"

struct temporary_file {
    struct ctl_files files; /* Its disk reads the plaintext. */
    disk_file handle;
    uint64_t size;
};

/* Gives an empty file in @directory. These two functions set errno when they return NULL or false. */
struct temporary_file *temporary_file_create(const char *directory);
bool temporary_file_append(struct temporary_file *file, struct slice data);
/* Reads all @size bytes. ERR_CORRUPT, ERR_IO. */
enum err temporary_file_read(const struct temporary_file *file, uint64_t offset, void *data,
                             uint64_t size);
/* Describes a failure of temporary_file_create(), and returns ERR_IO. */
enum err temporary_file_failed(const char *directory, char *message);
/* @file may be NULL. */
void temporary_file_destroy(struct temporary_file *file);

#endif
