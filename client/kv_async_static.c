/* kv_async_create() for the static library. Weak references to libuv (kv_async_uv.c) do not pull objects out of a
 * static libuv. This object is linked only into programs that create an asynchronous client, and it references those
 * functions strongly: the linker either includes them or reports them as missing. */
#include <uv.h>

#include "client/kv.h"

typedef void some_function(void);

/* kv_async_create() of the other object, renamed when the archive is made (CMakeLists.txt). */
enum kv_err kv_async_create_linked(const struct kv_options *options, struct uv_loop_s *loop,
                                   struct kv_async **async);

enum kv_err kv_async_create(const struct kv_options *options, struct uv_loop_s *loop,
                            struct kv_async **async)
{
    static some_function *const volatile needed[] = {
        (some_function *)uv_timer_init,  (some_function *)uv_timer_start,
        (some_function *)uv_timer_stop,  (some_function *)uv_idle_init,
        (some_function *)uv_idle_start,  (some_function *)uv_idle_stop,
        (some_function *)uv_poll_init,   (some_function *)uv_poll_start,
        (some_function *)uv_poll_stop,   (some_function *)uv_close,
        (some_function *)uv_getaddrinfo, (some_function *)uv_freeaddrinfo,
        (some_function *)uv_cancel,      (some_function *)uv_strerror,
    };
    if (needed[0] == NULL) return KV_ERR_INVALID;
    return kv_async_create_linked(options, loop, async);
}
