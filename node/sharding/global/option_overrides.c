#include "node/sharding/global/option_overrides.h"

#include "node/engine/cluster_options.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"

static bool find_original(const struct cluster_options *options, uint32_t at, struct slice *text)
{
    if (options->originals.size == 0) return false;
    for (struct reader list = reader_of(buf_slice(&options->originals)); list.at != list.end;) {
        const uint32_t row = reader_u32(&list);
        *text = reader_sized(&list);
        CHECK(!list.bad);
        if (row == at) return true;
    }
    return false;
}

/* Returns the shared option that overrides the node option @name, or CLUSTER_OPTIONS_COUNT. */
static uint32_t find_shared(const char *name)
{
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        const char *option = cluster_options_row(at)->node_option;
        if (option != NULL && strcmp(option, name) == 0) return at;
    }
    return CLUSTER_OPTIONS_COUNT;
}

/* Gives the value of config_option(@at), with a zero byte. */
static struct buf read_option(const struct core *core, uint32_t at)
{
    struct buf text = {0};
    config_get(core->config, config_option(at)->name, &text);
    buf_u8(&text, 0);
    return text;
}

void option_overrides_note(struct core *core, uint32_t at)
{
    struct slice original;
    if (find_original(core->options, at, &original)) return;
    struct buf text = read_option(core, at);
    buf_u32(&core->options->originals, at);
    buf_sized(&core->options->originals, buf_slice(&text));
    buf_close(&text);
}

/* @parameter is the cluster-wide parameter that has set the option, or NULL. */
static void put(struct json *json, const char *option, const char *value, const char *configured,
                const char *parameter)
{
    if (strcmp(value, configured) == 0) return;
    json_map(json, NULL);
    json_text(json, "option", option);
    json_text(json, "value", value);
    json_text(json, "configured", configured);
    json_text(json, "scope", parameter != NULL ? "cluster" : "node");
    json_text(json, "parameter", parameter != NULL ? parameter : option);
    json_end(json);
}

void option_overrides_put(const struct core *core, struct json *json)
{
    const struct cluster_options *options = core->options;
    json_list(json, NULL);
    for (uint32_t at = 0; core->shard->id == 0 && config_option(at) != NULL; at++) {
        const char *name = config_option(at)->name;
        const uint32_t shared = find_shared(name);
        struct slice original;
        if (shared < CLUSTER_OPTIONS_COUNT) {
            const struct cluster_value value = cluster_options_read(core->config, shared);
            const bool is_shared = cluster_options_is_set(&options->values[shared]) &&
                                   strcmp(value.text, options->values[shared].text) == 0;
            /* A limit that has only followed memory-limit is no override. */
            if (is_shared || find_original(options, at, &original))
                put(json, name, value.text, options->configured.values[shared].text,
                    is_shared ? cluster_options_row(shared)->name : NULL);
        } else if (find_original(options, at, &original)) {
            struct buf value = read_option(core, at);
            put(json, name, (const char *)value.data, (const char *)original.data, NULL);
            buf_close(&value);
        }
    }
    json_end(json);
}
