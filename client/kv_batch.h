/* kv_batch.h - memory that may run out, one connection, commands with their replies. Not installed, not exported. */
#ifndef KV_CLIENT_KV_BATCH_H
#define KV_CLIENT_KV_BATCH_H

#include <stdbool.h>
#include <sys/socket.h>

#include "client/kv.h"
#include "node/resp/resp.h"

#define KV_ADDRESS_SIZE 264u /* "host:port" and its zero byte */
#define KV_MESSAGE_SIZE 512u
#define KV_STRANGE_SIZE 64u
#define KV_ARGS_MAX 131072u
#define KV_TEXT(literal) kv_bytes_of(literal, sizeof(literal) - 1)

int64_t kv_now_ms(void); /* monotonic */
#define KV_NEVER INT64_MAX
/* Returns the time @wait_ms after @at_ms, or KV_NEVER if the sum would overflow. */
static inline int64_t kv_after(int64_t at_ms, int64_t wait_ms)
{
    return wait_ms < KV_NEVER - at_ms ? at_ms + wait_ms : KV_NEVER;
}

/* ---- kv_buffer.c: memory that may run out ---------------------------------------------------- */

struct kv_buffer {
    uint8_t *data;
    size_t size;
    size_t capacity;
};
/* At least @count items of @size bytes in *@list, which has *@capacity. */
bool kv_list_grow(const struct kv_allocator *allocator, void **list, size_t *capacity, size_t count,
                  size_t size);
bool kv_buffer_grow(const struct kv_allocator *allocator, struct kv_buffer *buffer, size_t more);
void kv_buffer_close(const struct kv_allocator *allocator, struct kv_buffer *buffer);
/* Grow when there is not enough: most of the time there is. */
static inline bool kv_list_reserve(const struct kv_allocator *allocator, void **list,
                                   size_t *capacity, size_t count, size_t size)
{
    return count <= *capacity || kv_list_grow(allocator, list, capacity, count, size);
}
static inline bool kv_buffer_reserve(const struct kv_allocator *allocator, struct kv_buffer *buffer,
                                     size_t more)
{
    return more <= buffer->capacity - buffer->size || kv_buffer_grow(allocator, buffer, more);
}

/* ---- kv_socket.c: one connection --------------------------------------------------------------- */

struct addrinfo;

enum kv_socket_status {
    KV_SOCKET_OK,
    KV_SOCKET_NOBODY,   /* nobody listens there, or there is no such host */
    KV_SOCKET_LOST,     /* the connection broke */
    KV_SOCKET_STRANGE,  /* what came is not the protocol */
    KV_SOCKET_TIMEOUT,  /* the deadline passed */
    KV_SOCKET_NOMEM,    /* no memory for the replies */
    KV_SOCKET_TOO_BIG,  /* the replies are larger than reply_size_max */
    KV_SOCKET_DISTRUST, /* TLS with this node fails, and will again */
};

/* Takes "host:port", "host" or "[v6]:port" apart; false: malformed. @host has KV_ADDRESS_SIZE bytes. */
bool kv_address_parse(const char *address, char *host, char *port);
/* The addresses of a host given as a number, without asking anybody; false: it is a name. For freeaddrinfo(). */
bool kv_socket_numeric(const char *host, const char *port, struct addrinfo **found);
/* The address @at of those that a name has, modulo how many there are. */
const struct addrinfo *kv_socket_target(const struct addrinfo *found, uint32_t at);
/* Connects the socket *@fd, made here, without waiting. KV_SOCKET_TIMEOUT: under way, ask kv_socket_dialled() once
 * it is writable. */
enum kv_socket_status kv_socket_dial(int *fd, const struct sockaddr *target, socklen_t size,
                                     int *error);
enum kv_socket_status kv_socket_dialled(int fd, int *error);
void kv_socket_close(int *fd); /* gives -1 to *@fd */
/* False when the peer has closed, or has sent what nobody asked for. */
bool kv_socket_alive(int fd);

/* ---- kv_batch.c: commands and their replies -------------------------------------------------- */

struct kv_item {
    size_t begin; /* of the command in out */
    size_t end;
    size_t stamp;       /* where in out the id of KV.ONCE is; 0: it is not wrapped in one */
    bool read;          /* changes nothing */
    bool answered;      /* reply_begin and reply_size are valid */
    bool sent;          /* every byte of the command was given to the system */
    bool doubt;         /* an earlier try of it may have happened */
    bool again;         /* a write that may be sent again as it is */
    int64_t wait_ms;    /* its answer may take so long on purpose */
    bool stale;         /* the cluster cannot know any more whether it happened */
    enum kv_err err;    /* once it is judged */
    size_t reply_begin; /* in `in` */
    size_t reply_size;
};

struct kv_batch {
    const struct kv_allocator *allocator;
    struct kv_buffer out;
    struct kv_buffer in;
    struct kv_item *items;
    size_t count;
    size_t capacity;
    bool has_secret;     /* out may hold a password: it is wiped before it is used again or freed */
    size_t once_count;   /* commands with an id */
    bool blocks;         /* it has a pop that waits */
    int64_t wait_end_ms; /* of its only command, which kv_verb_add() made; 0: none */
    struct resp_reply flat; /* the reply that was read last */
    bool cut;               /* its texts have zero bytes behind them, where the CR was */
    struct kv_reply *replies;
    size_t reply_capacity;
};

void kv_batch_init(struct kv_batch *batch, const struct kv_allocator *allocator);
void kv_batch_close(struct kv_batch *batch);
/* Begins a new list. What the last one was answered is there until this one is prepared: it may be an argument. */
void kv_batch_clear(struct kv_batch *batch);
void kv_batch_wipe(struct kv_batch *batch); /* its commands, if one may hold a password */
void kv_batch_trim(struct kv_batch *batch); /* Frees the memory of a large reply. */
/* KV_ERR_INVALID: no argument, too many, or too long. */
enum kv_err kv_batch_add(struct kv_batch *batch, bool read, const struct kv_bytes *args,
                         size_t count);
/* The same for a write as KV.ONCE: with a client id and a sequence that kv_once_stamp() fills in. */
enum kv_err kv_batch_add_once(struct kv_batch *batch, const struct kv_bytes *args, size_t count);
/* The same for a write that does no harm when it happens twice. */
enum kv_err kv_batch_add_again(struct kv_batch *batch, const struct kv_bytes *args, size_t count);
/* Makes the batch hold this one reply, for kv_batch_reply(); false: no memory. */
bool kv_batch_hold(struct kv_batch *batch, struct slice reply);
/* Room for the usual answers, so that memory rarely runs out between sending a write and knowing its result. */
bool kv_batch_prepare(struct kv_batch *batch);
/* The text of the error that answers command @at; false when the answer is none. Borrows until the next call. */
bool kv_batch_error(struct kv_batch *batch, size_t at, struct slice *text);
/* The reply to command @at, NULL when memory is short. Valid until the next call with @batch. */
const struct kv_reply *kv_batch_reply(struct kv_batch *batch, size_t at);

#endif
