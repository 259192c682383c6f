/* Any bytes as redis.conf, as a command line, and as arguments of CONFIG SET: rejected with a message, or a
 * configuration for a single node. */
#include <stddef.h>
#include <stdint.h>

#include "node/config/redis_conf.h"
#include "node/config/redis_parameters.h"
#include "node/config/redis_renames.h"
#include "storage/base/check.h"
#include "storage/base/input.h"

#define ARGUMENTS_MAX 32

static struct config defaults, config;

/* The value begins after the first space of @line. What CONFIG GET then reports must be accepted too. */
static void set_parameter(struct buf *values, struct slice line)
{
    static struct config changed;
    char message[CONFIG_MESSAGE_SIZE] = "";
    struct buf text = {0};
    const uint8_t *space = line.size > 0 ? memchr(line.data, ' ', line.size) : NULL;
    if (space == NULL) return;
    const struct slice name = slice_of(line.data, (uint64_t)(space - line.data));
    const struct slice value = slice_of(space + 1, line.size - name.size - 1);
    if (!redis_parameters_has(name)) return;
    changed = config;
    if (redis_parameters_set(&changed, values, name, value, message) != OK) {
        CHECK(message[0] != 0);
        return;
    }
    redis_parameters_commit(&config, &changed, name, value);
    redis_parameters_get(&changed, values, name, &text);
    /* One of another version has no value, unless it is stored. */
    if (text.size > 0)
        CHECK(redis_parameters_set(&changed, values, name, buf_slice(&text), message) == OK);
    buf_close(&text);
}

static void check_renames(struct slice list)
{
    struct slice rest = list;
    for (struct redis_rename rename; redis_renames_next(&rest, &rename);) {
        if (rename.name.size > 0)
            CHECK(slice_equal(redis_renames_resolve(list, rename.name), rename.original));
    }
}

/* Continues after errors, so that one bad line hides no other. */
static void load(struct slice text)
{
    char message[CONFIG_MESSAGE_SIZE];
    struct redis_conf conf;
    if (defaults.name[0] == 0) config_defaults(&defaults, "fuzz");
    config = defaults;
    redis_conf_init(&conf, &config);
    struct slice rest = text;
    for (struct slice line; input_line(&rest, &line);) {
        message[0] = 0;
        if (redis_conf_line(&conf, line, message) != OK) CHECK(message[0] != 0);
    }
    if (redis_conf_finish(&conf, message) == OK && config_finish(&config, message) == OK) {
        CHECK(config.peer.host[0] == 0);
        CHECK(!config_takes_tls(&config, CONFIG_CLIENT));
        CHECK(!config_takes_plain(&config, CONFIG_TLS_CLIENT));
        CHECK(strchr(conf.dbfilename, '/') == NULL);
        for (struct slice line; input_line(&text, &line);) set_parameter(&conf.values, line);
    }
    check_renames(config.renames);
    redis_conf_close(&conf);
}

static void load_arguments(int argc, char **argv)
{
    char message[CONFIG_MESSAGE_SIZE];
    struct redis_conf_arguments arguments;
    if (redis_conf_split_arguments(argc, argv, &arguments, message) == OK)
        load(buf_slice(&arguments.lines));
    buf_close(&arguments.lines);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf copy = {0};
    char *argv[ARGUMENTS_MAX] = {0};
    int argc = 1;
    load(slice_of(data, size));

    buf_append(&copy, data, size);
    buf_u8(&copy, 0);
    char *text = (char *)copy.data;
    /* A value passes through quoting and unquoting unchanged. */
    load_arguments(3, (char *[]){NULL, (char[]){"--requirepass"}, text});
    if (strlen(text) <= CONFIG_SECRET_MAX && strcmp(text, "-") != 0)
        CHECK(strcmp(config.requirepass, text) == 0);

    while (text != NULL && argc < ARGUMENTS_MAX) argv[argc++] = strsep(&text, "\n");
    load_arguments(argc, argv);
    buf_close(&copy);
    return 0;
}
