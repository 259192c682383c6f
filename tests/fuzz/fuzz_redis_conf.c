/* Any bytes as redis.conf, and as a command line: rejected with a message, or a configuration for a single node. */
#include <stddef.h>
#include <stdint.h>

#include "node/config/redis_conf.h"
#include "storage/base/check.h"
#include "storage/base/input.h"

#define ARGUMENTS_MAX 32

static struct config defaults, config;

/* Continues after errors, so that one bad line hides no other. */
static void load(struct slice text)
{
    char message[CONFIG_MESSAGE_SIZE];
    struct redis_conf conf;
    if (defaults.name[0] == 0) config_defaults(&defaults, "fuzz");
    config = defaults;
    redis_conf_init(&conf, &config);
    for (struct slice line; input_line(&text, &line);) {
        message[0] = 0;
        if (redis_conf_line(&conf, line, message) != OK) CHECK(message[0] != 0);
    }
    if (redis_conf_finish(&conf, message) == OK && config_finish(&config, message) == OK) {
        CHECK(config.peer.host[0] == 0);
        CHECK(!config_takes_tls(&config, CONFIG_CLIENT));
        CHECK(!config_takes_plain(&config, CONFIG_TLS_CLIENT));
        CHECK(strchr(conf.dbfilename, '/') == NULL);
    }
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
