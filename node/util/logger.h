/* logger.h - lines for operators, in the log of the host, which bounds how often an event is said. */
#ifndef KV_UTIL_LOGGER_H
#define KV_UTIL_LOGGER_H

struct core;
struct net_field;

/* @level: enum config_log_level; what is below the option log-level is dropped. @event: a literal that
 * docs/reference/logs.md lists. Programs rely on it, whatever becomes of the words. */
void logger_write(struct core *core, int level, const char *event, const char *format, ...)
    __attribute__((cold, format(printf, 4, 5)));
/* The same with figures for the log in JSON: @fields, up to one without a name. */
void logger_metrics(struct core *core, int level, const char *event, const struct net_field *fields,
                    const char *format, ...) __attribute__((cold, format(printf, 5, 6)));

#endif
