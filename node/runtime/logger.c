#include "node/runtime/logger.h"

#include <stdarg.h>
#include <stdio.h>

#include "node/config/config.h"
#include "node/runtime/context.h"
#include "node/runtime/net.h"

__attribute__((format(printf, 3, 0))) static void
write_line(struct core *core, struct net_line line, const char *format, va_list args)
{
    char text[1024];
    if (line.level < (int)core->config->log_level) return;
    (void)vsnprintf(text, sizeof text, format, args);
    line.text = text;
    core->net->log(core->net->context, &line);
}

void logger_write(struct core *core, int level, const char *event, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    write_line(core, (struct net_line){.level = level, .event = event}, format, args);
    va_end(args);
}

void logger_metrics(struct core *core, int level, const char *event, const struct net_field *fields,
                    const char *format, ...)
{
    va_list args;
    va_start(args, format);
    write_line(core, (struct net_line){.level = level, .event = event, .fields = fields}, format,
               args);
    va_end(args);
}
