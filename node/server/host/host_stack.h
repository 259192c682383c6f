/* host_stack.h - describes code addresses so that they can be symbolized later, also for a stripped program: by the
 * file's build ID, and the offset that addr2line takes. Nothing here allocates memory. */
#ifndef KV_SERVER_HOST_HOST_STACK_H
#define KV_SERVER_HOST_HOST_STACK_H

#include <stddef.h>

/* Loads the unwinder, which a signal handler could not, and reads the build ID. */
void host_stack_init(void);
/* In hexadecimal; empty if the program has none. */
const char *host_stack_build_id(void);
/* Writes "FILE+0xOFFSET", and the function's name if that is exported. */
void host_stack_describe(const void *address, char *text, size_t size);

#endif
