/* kv_async_create() for the static library. Weak references to libuv (kv_async_uv.c) do not pull objects out of a
 * static libuv. This object is linked only into programs that create an asynchronous client, and it references those
 * functions strongly: the linker either includes them or reports them as missing. */
#include <uv.h>

#include "client/kv.h"

typedef void any_function(void);

/* The real kv_async_create(), renamed when the archive is built (CMakeLists.txt). */
enum kv_err kv_async_create_linked(const struct kv_options *options, struct uv_loop_s *loop,
                                   struct kv_async **async);

enum kv_err kv_async_create(const struct kv_options *options, struct uv_loop_s *loop,
                            struct kv_async **async)
{
    static any_function *const volatile needed[] = {
        (any_function *)uv_timer_init,  (any_function *)uv_timer_start,
        (any_function *)uv_timer_stop,  (any_function *)uv_idle_init,
        (any_function *)uv_idle_start,  (any_function *)uv_idle_stop,
        (any_function *)uv_poll_init,   (any_function *)uv_poll_start,
        (any_function *)uv_poll_stop,   (any_function *)uv_close,
        (any_function *)uv_getaddrinfo, (any_function *)uv_freeaddrinfo,
        (any_function *)uv_cancel,      (any_function *)uv_strerror,
    };
    if (needed[0] == NULL) return KV_ERR_INVALID;
    return kv_async_create_linked(options, loop, async);
}
