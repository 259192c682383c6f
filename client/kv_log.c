/* The application's log hook. It reports failures that calls recover from and that the application would otherwise not
 * see. */
#include "client/kv_inner.h"

#include <stdarg.h>
#include <stdio.h>

void kv_log(const struct kv_log *log, const char *format, ...)
{
    char line[KV_MESSAGE_SIZE + KV_ADDRESS_SIZE];
    va_list args;
    if (log->tell == NULL) return;
    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    log->tell(log->context, line);
}
