/* host_options.h - where a node's options come from: a file, the environment, the command line.
 *
 * The command line beats the environment, which beats the file. Everything can be read again while
 * running (SIGHUP); the caller decides what of it may change then. */
#ifndef KV_SERVER_HOST_HOST_OPTIONS_H
#define KV_SERVER_HOST_HOST_OPTIONS_H

#include "node/config/config.h"

#define HOST_OPTIONS_MESSAGE_SIZE 4096u

enum host_action {
    HOST_ACTION_RUN,
    HOST_ACTION_HELP,
    HOST_ACTION_VERSION,
    HOST_ACTION_COMMANDS, /* docs/reference/commands.md */
    HOST_ACTION_METRICS,  /* docs/reference/metrics.md */
};

struct host_options {
    int argc;
    char **argv; /* keeps */
    enum host_action wish;
    struct host_redis *redis; /* NULL unless the node runs as redis-server */
};

/* Fills @config from every source. ERR_INVALID: @message (HOST_OPTIONS_MESSAGE_SIZE) is one line for the
 * operator. When @options->wish is not HOST_ACTION_RUN afterwards only that is to be done. */
enum err host_options_load(struct host_options *options, struct config *config, char *message);
/* After that has failed: whether log-format is json, whatever is wrong with other options. */
bool host_options_want_json(const struct host_options *options);

/* Two steps of host_options_load(): the variables KVNODE_*, and the default name of a node that has run before. The
 * host name will not do for that, because each new container has another. */
enum err host_options_environment(struct config *config, char *message);
void host_options_adopt_name(struct config *config);

/* Appends the file that @option names. Errors as above. */
enum err host_options_read(const char *option, const char *path, uint64_t size_max,
                           struct buf *text, char *message);

/* What is wished for instead of a node, to standard output. */
void host_options_print(enum host_action wish);

#endif
