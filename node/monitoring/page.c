#include "node/monitoring/page.h"

#include <string.h>

#include "storage/base/bytes.h"

bool page_get(const char *path, struct buf *body, const char **type)
{
    for (const struct page_file *file = page_files; file->path != NULL; file++) {
        if (strcmp(file->path, path) != 0) continue;
        buf_append(body, file->data, file->size);
        *type = file->type;
        return true;
    }
    return false;
}
