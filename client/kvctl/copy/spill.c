#include "client/kvctl/copy/spill.h"

#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "client/kvctl/backup/temporary.h"
#include "client/kvctl/ctl.h"
#include "storage/base/list.h"

bool spill_append(struct spill *spill, struct slice bytes)
{
    CHECK(spill->addresses == NULL);
    if (spill->file == NULL) spill->file = temporary_file_create(temporary_root());
    return spill->file != NULL && temporary_file_append(spill->file, bytes);
}

static void move_window(struct spill *spill, uint64_t offset, uint64_t size)
{
    const uint64_t rest = spill->file->size - offset;
    if (size < SPILL_WINDOW_SIZE) size = rest < SPILL_WINDOW_SIZE ? rest : SPILL_WINDOW_SIZE;
    spill->window_offset = offset;
    spill->window.size = 0;
    const enum err error = temporary_file_read(spill->file, offset,
                                               buf_extend(&spill->window, size), size);
    if (error == OK) return;

    (void)fprintf(stderr,
                  "kvctl: cannot read a temporary file in %s: %s; set TMPDIR to a directory on "
                  "another disk, and run the command again\n",
                  temporary_root(), err_name(error));
    temporary_store_abandon_all();
    _exit(CTL_REFUSED);
}

static const uint8_t *view(struct rdb_source *source, struct slice range)
{
    struct spill *spill = LIST_ITEM(source, struct spill, source);
    const uint64_t offset = (uint64_t)(range.data - spill->addresses);
    CHECK(offset < spill->file->size);
    CHECK(range.size <= spill->file->size - offset);
    if (offset < spill->window_offset ||
        offset + range.size > spill->window_offset + spill->window.size)
        move_window(spill, offset, range.size);
    return spill->window.data + (offset - spill->window_offset);
}

uint8_t *spill_finish(struct spill *spill)
{
    CHECK(spill->addresses == NULL);
    uint8_t *addresses = mmap(NULL, spill->file->size, PROT_NONE,
                              MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (addresses == MAP_FAILED) return NULL;
    spill->addresses = addresses;
    spill->source.view = view;
    return addresses;
}

void spill_close(struct spill *spill)
{
    if (spill->addresses != NULL) CHECK(munmap(spill->addresses, spill->file->size) == 0);
    temporary_file_destroy(spill->file);
    buf_close(&spill->window);
    *spill = (struct spill){0};
}
