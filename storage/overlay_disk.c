#include "storage/overlay_disk.h"

#include <stdlib.h>

#include "storage/base/check.h"
#include "storage/base/mem.h"

struct patch {
    uint64_t offset;
    struct buf bytes;
};

/* Its contents are the first @base_size bytes of @base, then zeros, overwritten by the patches in order. */
struct file {
    disk_file base; /* -1: none. */
    uint64_t base_size, size;
    struct buf patches;
};

/* Hides the same name of the base. */
struct name {
    char *text;
    disk_file file; /* -1: removed. */
};

struct overlay {
    struct disk disk;
    const struct disk *base;
    struct buf files; /* struct file, by handle. */
    struct buf names;
    struct disk_op *pending; /* The oldest first. */
};

/* ---- names and files ------------------------------------------------------------------------- */

static struct file *file_of(const struct overlay *overlay, disk_file handle)
{
    struct file *files = (void *)overlay->files.data;
    CHECK((uint64_t)handle < overlay->files.size / sizeof *files);
    return &files[handle];
}

static struct name *find_name(const struct overlay *overlay, const char *text)
{
    struct name *names = (void *)overlay->names.data;
    for (uint64_t i = 0; i < overlay->names.size / sizeof *names; i++) {
        if (strcmp(names[i].text, text) == 0) return &names[i];
    }
    return NULL;
}

static void set_name(struct overlay *overlay, const char *text, disk_file file)
{
    struct name *name = find_name(overlay, text);
    if (name == NULL) {
        const uint64_t size = strlen(text) + 1;
        name = (void *)buf_extend(&overlay->names, sizeof *name);
        name->text = memcpy(mem_alloc(size), text, size);
    }
    name->file = file;
}

static disk_file add_file(struct overlay *overlay, const char *name, struct file file)
{
    const disk_file handle = (disk_file)(overlay->files.size / sizeof file);
    buf_append(&overlay->files, &file, sizeof file);
    set_name(overlay, name, handle);
    return handle;
}

static enum err overlay_open(void *context, const char *name, bool writable, disk_file *handle)
{
    struct overlay *overlay = context;
    const struct disk *base = overlay->base;
    const struct name *known = find_name(overlay, name);
    struct file file = {0};
    (void)writable;
    *handle = known != NULL ? known->file : -1;
    if (known != NULL) return *handle >= 0 ? OK : ERR_NOT_FOUND;
    enum err err = base->open(base->context, name, false, &file.base);
    if (err != OK) return err;
    err = base->size(base->context, file.base, &file.size);
    file.base_size = file.size;
    if (err == OK) *handle = add_file(overlay, name, file);
    if (err != OK) base->close(base->context, file.base);
    return err;
}

/* Files last as long as the overlay. */
static void overlay_close(void *context, disk_file handle)
{
    (void)file_of(context, handle);
}

/* ---- reading --------------------------------------------------------------------------------- */

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static enum err overlay_size(void *context, disk_file handle, uint64_t *size)
{
    *size = file_of(context, handle)->size;
    return OK;
}

static enum err read_file(const struct overlay *overlay, const struct file *file, bool is_medium,
                          uint64_t offset, uint8_t *data, uint64_t size)
{
    const struct disk *base = overlay->base;
    if (size == 0) return OK;
    if (offset > file->size || size > file->size - offset) return ERR_CORRUPT;
    const uint64_t stored = offset < file->base_size ? smaller(size, file->base_size - offset) : 0;
    if (stored > 0) {
        const enum err err = (is_medium ? base->read_medium : base->read)(base->context, file->base,
                                                                          offset, data, stored);
        if (err != OK) return err;
    }
    memset(data + stored, 0, size - stored);
    const struct patch *patches = (const void *)file->patches.data;
    for (uint64_t i = 0; i < file->patches.size / sizeof *patches; i++) {
        const struct patch *patch = &patches[i];
        const uint64_t start = offset > patch->offset ? offset : patch->offset;
        const uint64_t end = smaller(offset + size, patch->offset + patch->bytes.size);
        if (start < end)
            memcpy(data + (start - offset), patch->bytes.data + (start - patch->offset),
                   end - start);
    }
    return OK;
}

static enum err overlay_read(void *context, disk_file handle, uint64_t offset, void *data,
                             uint64_t size)
{
    return read_file(context, file_of(context, handle), false, offset, data, size);
}

static enum err overlay_read_medium(void *context, disk_file handle, uint64_t offset, void *data,
                                    uint64_t size)
{
    return read_file(context, file_of(context, handle), true, offset, data, size);
}

static int compare_slices(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* Appends a slice to @found for each name in @folder: those of @stored that are not hidden, and the overlay's own. */
static void merge_names(const struct overlay *overlay, const char *folder, struct slice stored,
                        struct buf *found)
{
    struct buf path = {0};
    buf_text(&path, folder);
    if (path.size > 0) buf_u8(&path, '/');
    const uint64_t prefix_size = path.size;
    buf_u8(&path, 0);
    for (uint64_t at = 0; at < stored.size;) {
        const struct slice name = slice_text((const char *)stored.data + at);
        at += name.size + 1;
        path.size = prefix_size;
        buf_append(&path, name.data, name.size + 1);
        if (find_name(overlay, (const char *)path.data) == NULL)
            buf_append(found, &name, sizeof name);
    }
    const struct name *names = (const void *)overlay->names.data;
    for (uint64_t i = 0; i < overlay->names.size / sizeof *names; i++) {
        if (names[i].file < 0 || strncmp(names[i].text, (const char *)path.data, prefix_size) != 0)
            continue;
        const struct slice name = slice_text(names[i].text + prefix_size);
        if (memchr(name.data, '/', name.size) == NULL) buf_append(found, &name, sizeof name);
    }
    buf_close(&path);
}

static enum err overlay_list(void *context, const char *folder, struct buf *names)
{
    const struct overlay *overlay = context;
    struct buf stored = {0};
    struct buf found = {0};
    enum err err = overlay->base->list(overlay->base->context, folder, &stored);
    if (err == ERR_NOT_FOUND) err = OK;
    if (err == OK) merge_names(overlay, folder, buf_slice(&stored), &found);
    struct slice *sorted = (void *)found.data;
    const uint64_t count = found.size / sizeof *sorted;
    if (count > 0) qsort(sorted, count, sizeof *sorted, compare_slices);
    for (uint64_t i = 0; i < count; i++) buf_append(names, sorted[i].data, sorted[i].size + 1);
    buf_close(&found);
    buf_close(&stored);
    return err;
}

static enum err overlay_space(void *context, uint64_t *available)
{
    const struct overlay *overlay = context;
    return overlay->base->space(overlay->base->context, available);
}

/* ---- changing -------------------------------------------------------------------------------- */

static enum err overlay_write(void *context, disk_file handle, uint64_t offset, struct slice data)
{
    struct file *file = file_of(context, handle);
    struct patch patch = {.offset = offset};
    if (data.size == 0) return OK;
    buf_append(&patch.bytes, data.data, data.size);
    buf_append(&file->patches, &patch, sizeof patch);
    if (file->size < offset + data.size) file->size = offset + data.size;
    return OK;
}

static void trim(struct file *file, uint64_t size)
{
    struct patch *patches = (void *)file->patches.data;
    file->size = smaller(file->size, size);
    file->base_size = smaller(file->base_size, size);
    for (uint64_t i = 0; i < file->patches.size / sizeof *patches; i++) {
        struct patch *patch = &patches[i];
        patch->bytes.size = smaller(patch->bytes.size, size - smaller(size, patch->offset));
        if (patch->bytes.size == 0) buf_close(&patch->bytes);
    }
}

static enum err overlay_create(void *context, const char *name, uint64_t size, struct slice data,
                               disk_file *handle)
{
    const enum err err = overlay_open(context, name, false, &(disk_file){-1});
    *handle = -1;
    if (err != ERR_NOT_FOUND) return err == OK ? ERR_EXISTS : err;
    *handle = add_file(context, name, (struct file){.base = -1, .size = size});
    return overlay_write(context, *handle, 0, data);
}

static enum err overlay_replace(void *context, const char *name, struct slice data)
{
    return overlay_write(context, add_file(context, name, (struct file){.base = -1}), 0, data);
}

static enum err overlay_rename(void *context, const char *from, const char *to)
{
    disk_file handle = -1;
    const enum err err = overlay_open(context, from, false, &handle);
    if (err != OK) return err;
    set_name(context, from, -1);
    set_name(context, to, handle);
    return OK;
}

/* A file that cannot be opened can still be removed. */
static enum err overlay_remove(void *context, const char *name)
{
    if (overlay_open(context, name, false, &(disk_file){-1}) == ERR_NOT_FOUND) return ERR_NOT_FOUND;
    set_name(context, name, -1);
    return OK;
}

static enum err overlay_make_folder(void *context, const char *name)
{
    (void)context;
    (void)name;
    return OK;
}

/* ---- submitted operations -------------------------------------------------------------------- */

static enum err run(struct overlay *overlay, struct disk_op *op)
{
    disk_file handle = op->file;
    switch (op->kind) {
    case DISK_WRITE: return overlay_write(overlay, handle, op->offset, op->data);
    case DISK_CREATE: return overlay_create(overlay, op->name, op->size, op->data, &op->file);
    case DISK_REPLACE: return overlay_replace(overlay, op->name, op->data);
    case DISK_REMOVE: return overlay_remove(overlay, op->name);
    case DISK_LIST: return overlay_list(overlay, op->name, op->into);
    case DISK_TRIM:
    case DISK_READ: break;
    }
    const enum err err = handle < 0 ? overlay_open(overlay, op->name, false, &handle) : OK;
    if (err != OK) return err;
    if (op->kind == DISK_READ) return overlay_read(overlay, handle, op->offset, op->into, op->size);
    trim(file_of(overlay, handle), op->size);
    return OK;
}

/* Returns the link that points to @op, or the last one. */
static struct disk_op **link_to(struct overlay *overlay, const struct disk_op *op)
{
    struct disk_op **link = &overlay->pending;
    while (*link != NULL && *link != op) link = &(*link)->next;
    return link;
}

static void overlay_submit(void *context, struct disk_op *op)
{
    CHECK(op->prepare == NULL);
    op->next = NULL;
    *link_to(context, op) = op;
}

static void overlay_wait(void *context, struct disk_op *op)
{
    struct overlay *overlay = context;
    while (overlay->pending != NULL && *link_to(overlay, op) != NULL) {
        struct disk_op *first = overlay->pending;
        overlay->pending = first->next;
        first->result = run(overlay, first);
        if (first->done != NULL) first->done(first);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

struct disk *overlay_disk_create(const struct disk *base)
{
    struct overlay *overlay = mem_zero(sizeof *overlay);
    overlay->base = base;
    overlay->disk = (struct disk){
        .context = overlay,
        .keyring = base->keyring,
        .open = overlay_open,
        .close = overlay_close,
        .size = overlay_size,
        .read = overlay_read,
        .read_now = overlay_read,
        .read_medium = overlay_read_medium,
        .write_sync = overlay_write,
        .create = overlay_create,
        .replace = overlay_replace,
        .rename = overlay_rename,
        .remove = overlay_remove,
        .make_folder = overlay_make_folder,
        .list = overlay_list,
        .space = overlay_space,
        .submit = overlay_submit,
        .wait = overlay_wait,
    };
    return &overlay->disk;
}

void overlay_disk_destroy(struct disk *disk)
{
    if (disk == NULL) return;
    struct overlay *overlay = disk->context;
    struct file *files = (void *)overlay->files.data;
    const struct name *names = (const void *)overlay->names.data;
    for (uint64_t i = 0; i < overlay->files.size / sizeof *files; i++) {
        if (files[i].base >= 0) overlay->base->close(overlay->base->context, files[i].base);
        trim(&files[i], 0);
        buf_close(&files[i].patches);
    }
    for (uint64_t i = 0; i < overlay->names.size / sizeof *names; i++) mem_free(names[i].text);
    buf_close(&overlay->files);
    buf_close(&overlay->names);
    mem_free(overlay);
}
