#include "storage/encrypted_disk.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/encrypted_disk_inner.h"

struct open_file {
    bool is_exempt;
    bool is_writable;
    bool
        is_detached; /* A copy has replaced the file, and could not be opened. A write would be lost. */
    uint64_t name_hash;
    struct encrypted_file file; /* Its disk is NULL in a free slot. */
};

/* A submitted operation. */
struct request {
    struct disk_op op; /* For the inner disk. */
    struct disk_op *outer;
    struct wrapper *wrapper;
    struct open_file target;
    disk_file handle; /* The inner disk's; -1: the operation names its file. */
    bool owns_handle; /* A copy has replaced the file meanwhile. */
    struct data_key *pin;
    struct buf stored;
    struct list link;
};

bool encrypted_disk_is_exempt(const char *name)
{
    /* None has user data. The last three are needed when the disk is full. */
    static const char *const exempt[] = {KEYRING_FILE, "vote", "expected", "reserve"};
    const char *slash = strrchr(name, '/');
    for (size_t i = 0; i < sizeof exempt / sizeof exempt[0]; i++) {
        if (strcmp(slash != NULL ? slash + 1 : name, exempt[i]) == 0) return true;
    }
    return false;
}

/* ---- open files ------------------------------------------------------------------------------ */

/* Returns item @number of @array, which grows with zeros. */
static void *item_at(struct buf *array, uint64_t number, uint64_t size)
{
    if (array->size <= number * size) {
        const uint64_t more = (number + 1) * size - array->size;
        memset(buf_extend(array, more), 0, more);
    }
    return array->data + number * size;
}

static struct open_file *slot_of(struct wrapper *wrapper, disk_file handle)
{
    CHECK(handle >= 0);
    return item_at(&wrapper->files, (uint64_t)handle, sizeof(struct open_file));
}

/* Returns the wrapper's handle for the inner disk's @handle. They differ only after a re-encryption. */
static disk_file register_file(struct wrapper *wrapper, struct open_file open, disk_file handle)
{
    open.file.handle = handle;
    (void)pthread_mutex_lock(&wrapper->mutex);
    while (slot_of(wrapper, handle)->file.disk != NULL) handle++;
    *slot_of(wrapper, handle) = open;
    (void)pthread_mutex_unlock(&wrapper->mutex);
    return handle;
}

static struct open_file file_of(struct wrapper *wrapper, disk_file handle)
{
    (void)pthread_mutex_lock(&wrapper->mutex);
    const struct open_file open = *slot_of(wrapper, handle);
    (void)pthread_mutex_unlock(&wrapper->mutex);
    CHECK(open.file.disk != NULL);
    return open;
}

static struct open_file file_named(struct wrapper *wrapper, const char *name)
{
    return (struct open_file){.is_exempt = encrypted_disk_is_exempt(name),
                              .is_writable = true,
                              .name_hash = encrypted_disk_hash(name),
                              .file = {.disk = &wrapper->inner, .handle = -1}};
}

/* These two return a file that the caller may change. */
static struct open_file claim_name(struct wrapper *wrapper, const char *name)
{
    const struct open_file open = file_named(wrapper, name);
    encrypted_disk_rewrite_yield(wrapper, open.name_hash);
    return open;
}

static struct open_file claim_handle(struct wrapper *wrapper, disk_file handle)
{
    if (wrapper->rewrite != NULL)
        encrypted_disk_rewrite_yield(wrapper, file_of(wrapper, handle).name_hash);
    return file_of(wrapper, handle);
}

static enum err wrapper_open(void *context, const char *name, bool writable, disk_file *file)
{
    struct wrapper *wrapper = context;
    struct open_file open = claim_name(wrapper, name);
    open.is_writable = writable;
    *file = -1;
    enum err err = wrapper->inner.open(wrapper->inner.context, name, writable, &open.file.handle);
    if (err != OK) return err;
    if (!open.is_exempt) err = encrypted_file_load(&open.file, wrapper->keyring);
    /* After ERR_CORRUPT and ERR_IO, each use of the file tries its header again. */
    if (err != OK && err != ERR_CORRUPT && err != ERR_IO) {
        wrapper->inner.close(wrapper->inner.context, open.file.handle);
        return err;
    }
    *file = register_file(wrapper, open, open.file.handle);
    return OK;
}

bool encrypted_disk_is_wrapper(const struct disk *disk)
{
    return disk->open == wrapper_open;
}

bool encrypted_disk_is_outdated(const struct disk *disk, disk_file file)
{
    CHECK(encrypted_disk_is_wrapper(disk));
    const struct open_file *open = slot_of(disk->context, file); /* No lock, as in read_now(). */
    return open->file.key != NULL && open->file.key != disk->keyring->newest;
}

bool encrypted_disk_is_retired(const struct disk *disk, disk_file file)
{
    return encrypted_disk_is_outdated(disk, file) &&
           slot_of(disk->context, file)->file.key != disk->keyring->outgoing;
}

/* Closes @handle of the inner disk, or leaves that to a read that still uses it. */
static void release_handle(struct wrapper *wrapper, disk_file handle)
{
    LIST_EACH(struct request, request, &wrapper->requests, link) {
        if (request->handle != handle) continue;
        CHECK(request->outer->kind == DISK_READ);
        request->owns_handle = true;
        return;
    }
    wrapper->inner.close(wrapper->inner.context, handle);
}

static bool reopen(struct wrapper *wrapper, const char *name, struct open_file *open,
                   struct encrypted_file copy)
{
    struct disk *inner = &wrapper->inner;
    if (copy.key == NULL ||
        inner->open(inner->context, name, open->is_writable, &copy.handle) != OK)
        return false;
    release_handle(wrapper, open->file.handle);
    open->file = copy;
    return true;
}

void encrypted_disk_reopen(struct wrapper *wrapper, const char *name,
                           const struct encrypted_file *original, const struct encrypted_file *copy)
{
    const uint64_t name_hash = encrypted_disk_hash(name);
    (void)pthread_mutex_lock(&wrapper->mutex);
    for (uint64_t i = 0; i < wrapper->files.size / sizeof(struct open_file); i++) {
        struct open_file *open = slot_of(wrapper, (disk_file)i);
        if (open->file.disk == NULL || open->name_hash != name_hash) continue;

        /* The handle may be that of an earlier file with this name. */
        if (open->file.key == NULL) {
            open->is_detached = true;
        } else if (memcmp(open->file.nonce, original->nonce, sizeof original->nonce) == 0) {
            open->is_detached = !reopen(wrapper, name, open, *copy);
        }
    }
    (void)pthread_mutex_unlock(&wrapper->mutex);
}

/* ---- reading --------------------------------------------------------------------------------- */

static enum err wrapper_size(void *context, disk_file file, uint64_t *size)
{
    struct wrapper *wrapper = context;
    const struct open_file open = file_of(wrapper, file);
    return open.is_exempt ? wrapper->inner.size(wrapper->inner.context, open.file.handle, size)
                          : encrypted_file_size(&open.file, size);
}

static enum err read_with(const struct wrapper *wrapper, encrypted_file_reader *read,
                          struct open_file open, uint64_t offset, void *data, uint64_t size)
{
    struct sector_cipher cipher;
    if (open.is_exempt) return read(wrapper->inner.context, open.file.handle, offset, data, size);
    enum err err = encrypted_file_load(&open.file, wrapper->keyring);
    if (err != OK) return err == ERR_FOREIGN || err == ERR_NEWER ? ERR_CORRUPT : err;
    sector_cipher_init(&cipher, open.file.key->secret, CIPHER_DECRYPT);
    err = encrypted_file_read(&open.file, &cipher, read, offset, data, size);
    sector_cipher_close(&cipher);
    return err;
}

static enum err wrapper_read(void *context, disk_file file, uint64_t offset, void *data,
                             uint64_t size)
{
    struct wrapper *wrapper = context;
    return read_with(wrapper, wrapper->inner.read, file_of(wrapper, file), offset, data, size);
}

static enum err wrapper_read_medium(void *context, disk_file file, uint64_t offset, void *data,
                                    uint64_t size)
{
    struct wrapper *wrapper = context;
    return read_with(wrapper, wrapper->inner.read_medium, file_of(wrapper, file), offset, data,
                     size);
}

static enum err wrapper_read_now(void *context, disk_file file, uint64_t offset, void *data,
                                 uint64_t size)
{
    struct wrapper *wrapper = context;
    const struct disk *inner = &wrapper->inner;
    /* No lock: other threads open files only while a store is being loaded, when nothing calls this. */
    const struct open_file *open = slot_of(wrapper, file);
    const struct data_key *key = open->file.key;
    if (open->is_exempt)
        return inner->read_now(inner->context, open->file.handle, offset, data, size);
    if (key == NULL) return ERR_AGAIN;
    struct sector_cipher *cipher = item_at(&wrapper->ciphers, key->number, sizeof *cipher);
    if (cipher->data == NULL) sector_cipher_init(cipher, key->secret, CIPHER_DECRYPT);
    return encrypted_file_read(&open->file, cipher, inner->read_now, offset, data, size);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Changes @op, which is about the plaintext of @open, into the operation for the inner disk. @stored gets its data. */
static enum err translate(const struct wrapper *wrapper, struct open_file *open, struct disk_op *op,
                          struct buf *stored)
{
    enum err err = OK;
    if (open->is_exempt) return OK;
    if (op->kind == DISK_WRITE) {
        if (open->is_detached || encrypted_file_load(&open->file, wrapper->keyring) != OK)
            return ERR_IO;
        /* The inner disk's zeros must begin and end at the borders of cipher blocks. */
        if (op->unused > 0)
            CHECK(((op->offset + op->data.size) | op->unused) % CIPHER_BLOCK_SIZE == 0);
        err = encrypted_file_prepare_write(&open->file, &op->offset, op->data, stored);
    } else if (op->kind == DISK_CREATE || op->kind == DISK_REPLACE) {
        encrypted_file_encode(&open->file, wrapper->keyring, op->kind == DISK_CREATE ? op->size : 0,
                              op->data, stored);
    }
    op->data = buf_slice(stored);
    op->size = encrypted_file_stored_size(op->size);
    return err;
}

static enum err wrapper_write_sync(void *context, disk_file file, uint64_t offset,
                                   struct slice data)
{
    struct wrapper *wrapper = context;
    struct open_file open = claim_handle(wrapper, file);
    struct disk_op op = {.kind = DISK_WRITE, .offset = offset, .data = data};
    struct buf stored = {0};
    enum err err = translate(wrapper, &open, &op, &stored);
    if (err == OK)
        err = wrapper->inner.write_sync(wrapper->inner.context, open.file.handle, op.offset,
                                        op.data);
    buf_close(&stored);
    return err;
}

static enum err wrapper_create(void *context, const char *name, uint64_t size, struct slice data,
                               disk_file *file)
{
    struct wrapper *wrapper = context;
    struct open_file open = claim_name(wrapper, name);
    struct data_key *pin = keyring_pin(wrapper->keyring, KEYRING_PIN_NEWEST);
    struct disk_op op = {.kind = DISK_CREATE, .size = size, .data = data};
    struct buf stored = {0};
    enum err err = translate(wrapper, &open, &op, &stored);
    if (err == OK)
        err = wrapper->inner.create(wrapper->inner.context, name, op.size, op.data, file);
    if (err == OK) *file = register_file(wrapper, open, *file);
    keyring_unpin(pin);
    buf_close(&stored);
    return err;
}

static enum err wrapper_replace(void *context, const char *name, struct slice data)
{
    struct wrapper *wrapper = context;
    struct open_file open = claim_name(wrapper, name);
    struct data_key *pin = keyring_pin(wrapper->keyring, KEYRING_PIN_NEWEST);
    struct disk_op op = {.kind = DISK_REPLACE, .data = data};
    struct buf stored = {0};
    enum err err = translate(wrapper, &open, &op, &stored);
    if (err == OK) err = wrapper->inner.replace(wrapper->inner.context, name, op.data);
    keyring_unpin(pin);
    buf_close(&stored);
    return err;
}

/* ---- submitted operations -------------------------------------------------------------------- */

/* Executes the whole read, which may take several of the inner disk. */
static bool prepare_read(struct disk_op *op)
{
    const struct request *request = op->owner;
    const struct disk *inner = &request->wrapper->inner;
    struct open_file open = request->target;
    op->result = op->file < 0 ? inner->open(inner->context, op->name, false, &open.file.handle)
                              : OK;
    if (op->result != OK) return false;
    op->result = read_with(request->wrapper, inner->read, open, op->offset, op->into, op->size);
    if (op->file < 0) inner->close(inner->context, open.file.handle);
    return false;
}

static bool prepare_change(struct disk_op *op)
{
    struct request *request = op->owner;
    op->result = translate(request->wrapper, &request->target, op, &request->stored);
    return op->result == OK;
}

static bool prepare_call(struct disk_op *op)
{
    struct disk_op *outer = ((const struct request *)op->owner)->outer;
    CHECK(!outer->prepare(outer));
    op->result = outer->result;
    return false;
}

static void request_destroy(struct request *request)
{
    (void)pthread_mutex_lock(&request->wrapper->mutex);
    list_remove(&request->link);
    (void)pthread_mutex_unlock(&request->wrapper->mutex);
    keyring_unpin(request->pin);
    buf_close(&request->stored);
    mem_free(request);
}

static void request_done(struct disk_op *op)
{
    struct request *request = op->owner;
    struct disk_op *outer = request->outer;
    struct wrapper *wrapper = request->wrapper;
    const disk_file owned = request->owns_handle ? request->handle : -1;
    if (op->kind == DISK_CREATE)
        outer->file = op->result == OK ? register_file(wrapper, request->target, op->file) : -1;
    outer->result = op->result;
    outer->elapsed_us = op->elapsed_us;
    outer->sync_us = op->sync_us;
    outer->next = NULL;
    request_destroy(request);
    if (owned >= 0) release_handle(wrapper, owned);
    if (outer->done != NULL) outer->done(outer);
}

static void wrapper_submit(void *context, struct disk_op *op)
{
    struct wrapper *wrapper = context;
    struct request *request = mem_alloc(sizeof *request);
    *request = (struct request){.op = *op, .outer = op, .wrapper = wrapper};
    if (op->kind == DISK_READ) {
        request->target = op->file >= 0 ? file_of(wrapper, op->file)
                                        : file_named(wrapper, op->name);
    } else if ((op->kind == DISK_WRITE || op->kind == DISK_TRIM) && op->file >= 0) {
        request->target = claim_handle(wrapper, op->file);
    } else {
        request->target = claim_name(wrapper, op->name);
        request->pin = keyring_pin(wrapper->keyring, KEYRING_PIN_NEWEST);
    }

    request->handle = request->op.file = request->target.file.handle;
    request->op.prepare = op->kind == DISK_READ ? prepare_read : prepare_change;
    if (op->is_probe) request->op.prepare = NULL; /* There is nothing to decrypt. */
    if (op->is_call) request->op.prepare = prepare_call;
    request->op.done = request_done;
    request->op.owner = request;
    list_init(&request->link);
    (void)pthread_mutex_lock(&wrapper->mutex);
    list_append(&wrapper->requests, &request->link);
    (void)pthread_mutex_unlock(&wrapper->mutex);
    op->next = &request->op;
    wrapper->inner.submit(wrapper->inner.context, &request->op);
}

bool encrypted_disk_is_changing(const struct wrapper *wrapper, uint64_t name_hash)
{
    LIST_EACH(const struct request, request, &wrapper->requests, link) {
        if (request->outer->kind != DISK_READ && request->target.name_hash == name_hash)
            return true;
    }
    return false;
}

/* ---- calls that are passed on ---------------------------------------------------------------- */

static const struct disk *inner_of(void *context)
{
    return &((const struct wrapper *)context)->inner;
}

static void wrapper_wait(void *context, struct disk_op *op)
{
    const struct disk *inner = inner_of(context);
    if (op->next == NULL) return; /* It is complete. */
    inner->wait(inner->context, op->next);
}

static void wrapper_close(void *context, disk_file file)
{
    struct wrapper *wrapper = context;
    const disk_file handle = file_of(wrapper, file).file.handle;
    (void)pthread_mutex_lock(&wrapper->mutex);
    *slot_of(wrapper, file) = (struct open_file){0};
    (void)pthread_mutex_unlock(&wrapper->mutex);
    wrapper->inner.close(wrapper->inner.context, handle);
}

static bool wrapper_is_queued(void *context, const struct disk_op *op)
{
    const struct disk *inner = inner_of(context);
    return inner->is_queued(inner->context, op->next);
}

static bool wrapper_is_idle(void *context)
{
    const struct disk *inner = inner_of(context);
    return inner->is_idle(inner->context);
}

static enum err wrapper_rename(void *context, const char *from, const char *to)
{
    struct wrapper *wrapper = context;
    CHECK(encrypted_disk_is_exempt(from) == encrypted_disk_is_exempt(to));
    encrypted_disk_rewrite_yield(wrapper, encrypted_disk_hash(from));
    encrypted_disk_rewrite_yield(wrapper, encrypted_disk_hash(to));

    struct data_key *pin = keyring_pin(wrapper->keyring, KEYRING_PIN_ALL);
    const enum err err = wrapper->inner.rename(wrapper->inner.context, from, to);
    keyring_unpin(pin);
    return err;
}

static enum err wrapper_remove(void *context, const char *name)
{
    const struct disk *inner = inner_of(context);
    encrypted_disk_rewrite_yield(context, encrypted_disk_hash(name));
    return inner->remove(inner->context, name);
}

static enum err wrapper_make_folder(void *context, const char *name)
{
    const struct disk *inner = inner_of(context);
    return inner->make_folder(inner->context, name);
}

static enum err wrapper_list(void *context, const char *folder, struct buf *names)
{
    const struct disk *inner = inner_of(context);
    return inner->list(inner->context, folder, names);
}

static enum err wrapper_space(void *context, uint64_t *available)
{
    const struct disk *inner = inner_of(context);
    return inner->space(inner->context, available);
}

static enum err wrapper_capacity(void *context, uint64_t *size)
{
    const struct disk *inner = inner_of(context);
    return inner->capacity(inner->context, size);
}

static void wrapper_share(void *context, void (*work)(void *part), void *const *parts,
                          uint32_t count)
{
    const struct disk *inner = inner_of(context);
    inner->share(inner->context, work, parts, count);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

void encrypted_disk_wrap(struct disk *disk, const struct keyring *keyring)
{
    CHECK(disk->keyring == NULL);
    CHECK(keyring_count(keyring) > 0);
    struct wrapper *wrapper = mem_alloc(sizeof *wrapper);
    *wrapper = (struct wrapper){.inner = *disk, .keyring = keyring};
    CHECK(pthread_mutex_init(&wrapper->mutex, NULL) == 0);
    list_init(&wrapper->requests);
    *disk = (struct disk){
        .context = wrapper,
        .io = wrapper->inner.io,
        .keyring = keyring,
        .stats = wrapper->inner.stats,
        .cpu_count = wrapper->inner.cpu_count,
        .open = wrapper_open,
        .close = wrapper_close,
        .size = wrapper_size,
        .read = wrapper_read,
        .read_now = wrapper_read_now,
        .read_medium = wrapper_read_medium,
        .write_sync = wrapper_write_sync,
        .create = wrapper_create,
        .replace = wrapper_replace,
        .rename = wrapper_rename,
        .remove = wrapper_remove,
        .make_folder = wrapper_make_folder,
        .list = wrapper_list,
        .space = wrapper_space,
        .capacity = wrapper->inner.capacity != NULL ? wrapper_capacity : NULL,
        .share = wrapper->inner.share != NULL ? wrapper_share : NULL,
        .submit = wrapper_submit,
        .is_queued = wrapper->inner.is_queued != NULL ? wrapper_is_queued : NULL,
        .is_idle = wrapper->inner.is_idle != NULL ? wrapper_is_idle : NULL,
        .wait = wrapper_wait,
    };
}

struct disk *encrypted_disk_inner(const struct disk *disk)
{
    CHECK(encrypted_disk_is_wrapper(disk));
    return &((struct wrapper *)disk->context)->inner;
}

void encrypted_disk_unwrap(struct disk *disk)
{
    if (disk->keyring == NULL) return;
    struct wrapper *wrapper = disk->context;
    *disk = wrapper->inner;
    encrypted_disk_rewrite_destroy(wrapper);
    LIST_EACH(struct request, request, &wrapper->requests, link) request_destroy(request);
    for (uint64_t i = 0; i < wrapper->ciphers.size / sizeof(struct sector_cipher); i++)
        sector_cipher_close(item_at(&wrapper->ciphers, i, sizeof(struct sector_cipher)));
    buf_close(&wrapper->ciphers);
    buf_close(&wrapper->files);
    (void)pthread_mutex_destroy(&wrapper->mutex);
    mem_free(wrapper);
}
