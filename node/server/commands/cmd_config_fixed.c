#include "node/server/commands/cmd_config_fixed.h"

#include <stdio.h>

#include "node/config/config.h"
#include "node/engine/cluster_options.h"
#include "node/runtime/context.h"

static const struct {
    const char *name;
    const char *value;
} constants[] = {{"appendfsync", "always"},
                 {"appendonly", "yes"},
                 {"daemonize", "no"},
                 {"latency-tracking", "yes"},
                 {"latency-tracking-info-percentiles", "50 99 99.9"},
                 {"replica-read-only", "yes"},
                 {"save", ""},
                 {"slave-read-only", "yes"}};

const char *cmd_config_fixed_next(const struct buf *list, uint64_t *at, const char **value)
{
    if (*at == list->size) return NULL;
    const char *name = (const char *)list->data + *at;
    *value = name + strlen(name) + 1;
    *at += strlen(name) + strlen(*value) + 2;
    return name;
}

const char *cmd_config_fixed_find(const struct buf *list, struct slice name)
{
    const char *value = NULL;
    uint64_t at = 0;
    for (const char *listed; (listed = cmd_config_fixed_next(list, &at, &value)) != NULL;) {
        if (slice_equal_fold(name, listed)) return value;
    }
    return NULL;
}

void cmd_config_fixed_add(struct buf *list, const char *name, const char *value)
{
    const struct slice key = slice_text(name);
    if (cmd_config_fixed_find(list, key) != NULL || config_option(config_find(key)) != NULL ||
        cluster_options_find(key) < CLUSTER_OPTIONS_COUNT)
        return;
    buf_append(list, name, key.size + 1);
    buf_append(list, value, strlen(value) + 1);
}

/* The port is 0 if no listener accepts such clients. */
static void add_port(const struct config *config, bool is_tls, struct buf *list)
{
    char text[8];
    const enum config_listener listener = config_listener_for(config, false, is_tls);
    const bool is_open = is_tls ? config_takes_tls(config, listener)
                                : config_takes_plain(config, listener);
    (void)snprintf(text, sizeof text, "%d",
                   is_open ? config_listener_address(config, listener)->port : 0);
    cmd_config_fixed_add(list, is_tls ? "tls-port" : "port", text);
}

void cmd_config_fixed_list(const struct core *core, struct buf *list)
{
    buf_append(list, core->options->reported.data, core->options->reported.size);
    for (uint32_t i = 0; i < sizeof constants / sizeof constants[0]; i++)
        cmd_config_fixed_add(list, constants[i].name, constants[i].value);
    cmd_config_fixed_add(list, "bind", core->config->client.host);
    cmd_config_fixed_add(list, "dir", core->config->data);
    add_port(core->config, false, list);
    add_port(core->config, true, list);
}
