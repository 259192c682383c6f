/* logger.h - writes operator messages to the host's log, which rate-limits each event. */
#ifndef KV_RUNTIME_LOGGER_H
#define KV_RUNTIME_LOGGER_H

struct core;
struct net_field;

/* @level is an enum config_log_level; messages below log-level are dropped. @event is a literal listed in
 * docs/reference/logs.md. Programs rely on event names, which stay stable when the wording changes. */
void logger_write(struct core *core, int level, const char *event, const char *format, ...)
    __attribute__((cold, format(printf, 4, 5)));
/* Like logger_write(), with extra @fields for the JSON log. A field without a name ends the array. */
void logger_metrics(struct core *core, int level, const char *event, const struct net_field *fields,
                    const char *format, ...) __attribute__((cold, format(printf, 5, 6)));

#endif
