#include "client/kv_broker.h"
#include "client/kv_engine_inner.h"
#include "client/kv_handle.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define TIMEOUT_DEFAULT_MS 5000
#define CONNECT_TIMEOUT_DEFAULT_MS 1000
#define REPLY_SIZE_DEFAULT (512u * 1024u * 1024u)

/* ---- names and messages ---------------------------------------------------------------------- */

const char *kv_err_name(enum kv_err err)
{
    static const char *const names[] = {
        [KV_OK] = "ok",
        [KV_ERR_NOT_FOUND] = "not_found",
        [KV_ERR_CONDITION] = "condition",
        [KV_ERR_INVALID] = "invalid",
        [KV_ERR_FAILED] = "failed",
        [KV_ERR_REFUSED] = "refused",
        [KV_ERR_TIMEOUT] = "timeout",
        [KV_ERR_UNKNOWN] = "unknown",
        [KV_ERR_NOMEM] = "no_memory",
        [KV_ERR_CANCELLED] = "cancelled",
        [KV_ERR_COMPACTED] = "compacted",
    };
    return (size_t)err < sizeof names / sizeof names[0] ? names[err] : "no_such_error";
}

const char *kv_version(void)
{
    return KV_VERSION;
}

enum kv_err kv_say(struct kv *kv, enum kv_err err, const char *format, ...)
{
    char message[KV_MESSAGE_SIZE]; /* an argument may be the last message */
    va_list args;
    va_start(args, format);
    (void)vsnprintf(message, sizeof message, format, args);
    va_end(args);
    memcpy(kv->message, message, sizeof message);
    return err;
}

const char *kv_message(const struct kv *kv)
{
    return kv != NULL ? kv->message : "no memory";
}

const char *kv_address(const struct kv *kv)
{
    return kv_async_address(kv->async);
}

int kv_version_number(void)
{
    return KV_VERSION_NUMBER;
}

void kv_set_timeout(struct kv *kv, int64_t timeout_ms)
{
    kv->timeout_ms = timeout_ms < 1 ? 1 : timeout_ms;
    kv->next_timeout_ms = 0;
}

void kv_next_timeout(struct kv *kv, int64_t timeout_ms)
{
    kv->next_timeout_ms = timeout_ms < 1 ? 1 : timeout_ms;
}

int64_t kv_time_left(struct kv *kv)
{
    const int64_t timeout_ms = kv->next_timeout_ms > 0 ? kv->next_timeout_ms : kv->timeout_ms;
    if (kv->until_ms != 0) return kv->until_ms - kv_now_ms();
    kv->next_timeout_ms = 0;
    return timeout_ms;
}

/* ---- life ------------------------------------------------------------------------------------ */

static void *kv_resize_with_libc(void *context, void *pointer, size_t size)
{
    (void)context;
    if (size == 0) {
        free(pointer);
        return NULL;
    }
    return realloc(pointer, size);
}

/* Everything up to reply_size_max and allocator was there from the beginning. */
#define OPTIONS_SIZE_MIN offsetof(struct kv_options, once)

void kv_options_init_sized(struct kv_options *options, size_t struct_size)
{
    const struct kv_options defaults = {.struct_size = struct_size,
                                        .nodes = "127.0.0.1:6379",
                                        .timeout_ms = TIMEOUT_DEFAULT_MS,
                                        .connect_timeout_ms = CONNECT_TIMEOUT_DEFAULT_MS,
                                        .reply_size_max = REPLY_SIZE_DEFAULT};
    memcpy(options, &defaults, struct_size < sizeof defaults ? struct_size : sizeof defaults);
}

bool kv_options_take(const struct kv_options *options, struct kv_options *taken)
{
    const size_t size = options->struct_size;
    kv_options_init(taken);
    taken->allocator.resize = kv_resize_with_libc;
    if (size < OPTIONS_SIZE_MIN) return false;
    memcpy(taken, options, size < sizeof *taken ? size : sizeof *taken);
    taken->struct_size = sizeof *taken;
    if (taken->timeout_ms < 1) taken->timeout_ms = 1;
    if (taken->connect_timeout_ms < 1) taken->connect_timeout_ms = 1;
    if (taken->reply_size_max == 0) taken->reply_size_max = REPLY_SIZE_DEFAULT;
    if (taken->allocator.resize == NULL) taken->allocator.resize = kv_resize_with_libc;
    return true;
}

void kv_options_forget(struct kv_options *options)
{
    options->nodes = NULL;
    options->tls_ca_file = NULL;
    options->tls_cert_file = NULL;
    options->tls_key_file = NULL;
    options->tls_server_name = NULL;
    options->user = NULL;
    options->password = NULL;
    options->password_file = NULL;
}

static struct kv *create(const struct kv_options *options)
{
    const struct kv_allocator allocator = options->allocator;
    struct kv_async *async = kv_engine_create(options);
    const bool has_room = async != NULL && kv_heap_reserve(async, 1);
    struct kv *kv = has_room ? allocator.resize(allocator.context, NULL, sizeof *kv) : NULL;
    if (kv == NULL) {
        if (async != NULL) kv_engine_end(async);
        return NULL;
    }
    *kv = (struct kv){.async = async, .allocator = allocator, .timeout_ms = options->timeout_ms};
    kv_op_init_ours(&kv->op, async, KV_OP_BATCH);
    return kv;
}

enum kv_err kv_handle_create(const struct kv_options *options, struct kv_access *access,
                             struct kv **kv)
{
    struct kv_options taken;
    const bool known = kv_options_take(options, &taken);
    *kv = create(&taken);
    if (*kv == NULL) return KV_ERR_NOMEM;
    if (!known) return kv_say(*kv, KV_ERR_INVALID, "kv_options_init() was not called");
    (*kv)->async->access = kv_access_share(access);
    if (access == NULL) {
        const enum kv_err err = kv_access_create(&taken, &(*kv)->async->access, (*kv)->message);
        if (err != KV_OK) return err;
    }
    if (!kv_once_init(&(*kv)->async->once, taken.once != 0)) {
        return kv_say(*kv, KV_ERR_INVALID, "cannot get random bytes from the kernel");
    }
    return kv_nodes_parse(&(*kv)->async->nodes, taken.nodes, (*kv)->message);
}

enum kv_err kv_connect(const struct kv_options *options, struct kv **kv)
{
    enum kv_err err = kv_handle_create(options, NULL, kv);
    if (*kv != NULL && err == KV_OK && kv_broker_is_active()) err = kv_stay(*kv, KV_BROKER_ADDRESS);
    if (*kv != NULL && err == KV_OK) err = kv_ensure_connected(*kv);
    if (err == KV_ERR_NOMEM) {
        kv_close(*kv);
        *kv = NULL;
    }
    return err;
}

void kv_close(struct kv *kv)
{
    if (kv == NULL) return;
    const struct kv_allocator allocator = kv->allocator;
    kv_op_clear(&kv->op);
    kv_engine_end(kv->async);
    if (kv->overview != NULL) (void)allocator.resize(allocator.context, kv->overview, 0);
    (void)allocator.resize(allocator.context, kv, 0);
}

enum kv_err kv_stay(struct kv *kv, const char *address)
{
    char kept[KV_ADDRESS_SIZE]; /* it may be one that the handle gave */
    char host[KV_ADDRESS_SIZE];
    char port[8];
    if (!kv_address_parse(address, host, port)) {
        return kv_say(kv, KV_ERR_INVALID, "%s is not host:port", address);
    }
    (void)snprintf(kept, sizeof kept, "%s", address);
    kv_route_stay(kv->async, kept);
    return KV_OK;
}

/* ---- calls ----------------------------------------------------------------------------------- */

static void exchange(struct kv_batch *a, struct kv_batch *b)
{
    const struct kv_batch kept = *a;
    *a = *b;
    *b = kept;
}

/* What can be known before anything is sent; KV_OK: begin. */
static enum kv_err get_ready(struct kv *kv)
{
    struct kv_batch *batch = &kv->op.batch;
    kv_engine_check_fork(kv->async);
    if (kv->async->nodes.count == 0) return kv_say(kv, KV_ERR_INVALID, "no node address was given");
    if (batch->once_count > 0 && kv->async->once.id[0] == 0) {
        return kv_say(kv, KV_ERR_INVALID, "cannot get random bytes from the kernel");
    }
    return kv_batch_prepare(batch) ? KV_OK : kv_say(kv, KV_ERR_NOMEM, "no memory for the call");
}

/* Starts the operation with the commands of its batch and runs the engine until it ends. */
static enum kv_err run(struct kv *kv)
{
    struct kv_op *op = &kv->op;
    struct kv_batch *batch = &op->batch;
    enum kv_err err = get_ready(kv);
    if (err != KV_OK) {
        for (size_t i = 0; i < batch->count; i++) batch->items[i].err = err;
        return err;
    }
    kv_op_begin(op, kv_time_left(kv));
    kv_loop_run(kv->async, KV_NEVER, &op->is_over);
    err = batch->count > 0 ? kv_batch_first_failure(batch) : op->err;
    return err == KV_OK ? err : kv_say(kv, err, "%s", op->message);
}

enum kv_err kv_ensure_connected(struct kv *kv)
{
    kv_batch_clear(&kv->op.batch);
    return run(kv);
}

enum kv_err kv_execute(struct kv *kv, struct kv_batch *batch)
{
    const bool is_own = batch == &kv->op.batch;
    if (batch->count == 0) return KV_OK;
    batch->in.size = 0;
    for (size_t i = 0; i < batch->count; i++) {
        struct kv_item *item = &batch->items[i];
        item->err = KV_OK;
        item->answered = false;
        item->doubt = false;
    }
    if (!is_own) exchange(batch, &kv->op.batch);
    const enum kv_err err = run(kv);
    if (!is_own) exchange(batch, &kv->op.batch);
    return err;
}
