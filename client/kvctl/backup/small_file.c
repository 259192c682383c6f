#include "client/kvctl/backup/small_file.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/base/input.h"
#include "storage/base/limits.h"

static int read_to_end(int fd, uint64_t size_max, struct buf *data)
{
    struct stat status;
    if (fstat(fd, &status) != 0) return errno;
    if ((uint64_t)status.st_size > size_max) return EFBIG;
    (void)buf_reserve_exact(data, (uint64_t)status.st_size + 4 * KIB);
    while (data->size <= size_max) {
        uint8_t *end = buf_reserve(data, 1);
        const ssize_t got = TEMP_FAILURE_RETRY(read(fd, end, data->capacity - data->size));
        if (got <= 0) return got < 0 ? errno : 0;
        data->size += (uint64_t)got;
    }
    return EFBIG;
}

int small_file_read(const char *path, uint64_t size_max, struct buf *data)
{
    data->size = 0;
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    if (fd < 0) return errno;
    const int code = read_to_end(fd, size_max, data);
    (void)close(fd);
    return code;
}

int small_file_read_text(const char *path, struct buf *text)
{
    struct buf bytes = {0};
    struct buf converted = {0};
    struct slice decoded = {0};
    int code = small_file_read(path, MIB, &bytes);
    if (code == 0 && input_decode(buf_slice(&bytes), &converted, &decoded) != NULL) code = EILSEQ;
    text->size = 0;
    if (code == 0) buf_append(text, decoded.data, decoded.size);
    small_file_wipe(&bytes);
    small_file_wipe(&converted);
    return code;
}

void small_file_wipe(struct buf *data)
{
    if (data->data != NULL) explicit_bzero(data->data, data->capacity);
    buf_close(data);
}
