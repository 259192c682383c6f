#include "client/kvctl/tar_gz.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <tar.h>
#include <unistd.h>
#include <zlib.h>

#include "storage/base/check.h"

#define BLOCK_SIZE 512u
#define OCTAL_MAX 077777777777u /* The largest size or time that a header can hold. */

/* The ustar header. Its numbers are octal text. */
struct header {
    char name[TAR_GZ_NAME_SIZE_MAX + 1];
    char mode[8], uid[8], gid[8], size[12], mtime[12], checksum[8];
    char type;
    char link[100];
    char magic[TMAGLEN], version[TVERSLEN];
    char unused[247];
};
STATIC_CHECK(sizeof(struct header) == BLOCK_SIZE, "a header fills one block");

static const uint8_t zeros[2 * BLOCK_SIZE];

void tar_gz_add(struct buf *archive, const char *name, struct slice contents, uint64_t time_s)
{
    struct header header = {.mode = "0000644",
                            .uid = "0000000",
                            .gid = "0000000",
                            .type = REGTYPE,
                            .magic = TMAGIC,
                            .version = {'0', '0'}};
    CHECK(strlen(name) <= TAR_GZ_NAME_SIZE_MAX);
    CHECK(contents.size <= OCTAL_MAX);
    memcpy(header.name, name, strlen(name) + 1);
    (void)snprintf(header.size, sizeof header.size, "%011" PRIo64, contents.size & OCTAL_MAX);
    (void)snprintf(header.mtime, sizeof header.mtime, "%011" PRIo64, time_s & OCTAL_MAX);

    /* The checksum counts its own field as spaces. */
    uint32_t sum = 0;
    memset(header.checksum, ' ', sizeof header.checksum);
    for (size_t i = 0; i < sizeof header; i++) sum += ((const uint8_t *)&header)[i];
    (void)snprintf(header.checksum, sizeof header.checksum, "%06o", sum & 0777777u);

    buf_append(archive, &header, sizeof header);
    buf_append(archive, contents.data, contents.size);
    buf_append(archive, zeros, (BLOCK_SIZE - contents.size % BLOCK_SIZE) % BLOCK_SIZE);
}

int tar_gz_write(struct buf *archive, const char *path)
{
    buf_append(archive, zeros, sizeof zeros);
    errno = 0;
    gzFile file = path != NULL ? gzopen(path, "wbxe") : gzdopen(dup(STDOUT_FILENO), "wb");
    if (file == NULL) return errno != 0 ? errno : ENOMEM;

    /* The signal for `ulimit -f` would leave a partial file. */
    void (*const handler)(int) = signal(SIGXFSZ, SIG_IGN);
    const bool is_written = gzfwrite(archive->data, 1, archive->size, file) == archive->size;
    const bool is_closed = gzclose(file) == Z_OK;
    const int code = errno != 0 ? errno : EIO;
    (void)signal(SIGXFSZ, handler);
    if (is_written && is_closed) return 0;

    if (path != NULL) (void)unlink(path); /* The first error is the one to report. */
    return code;
}
