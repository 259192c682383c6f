/* redis_conf.h - translates Redis' command line and redis.conf into the options of a single node.
 *
 * Both consist of directives, which redis_directives.h classifies. FlashKV's own options are directives too. This
 * module does no I/O: the host passes in each line, and executes `include` and `dir`. All errors are ERR_INVALID, with
 * a @message of CONFIG_MESSAGE_SIZE bytes that contains no password. */
#ifndef KV_CONFIG_REDIS_CONF_H
#define KV_CONFIG_REDIS_CONF_H

#include "node/config/config.h"

#define REDIS_CONF_NAME_SIZE 200u /* Of a file name; leaves room for a suffix. */

/* What the directives say beyond struct config. */
struct redis_conf {
    struct config *config; /* config->data is empty unless the option was given. */
    /* The host must execute and clear these before the next line, because they affect it. */
    char include[CONFIG_PATH_MAX], dir[CONFIG_PATH_MAX];
    char pidfile[CONFIG_PATH_MAX], logfile[CONFIG_PATH_MAX];
    char dbfilename[REDIS_CONF_NAME_SIZE];
    char appendfilename[REDIS_CONF_NAME_SIZE], appenddirname[REDIS_CONF_NAME_SIZE];
    char maxmemory_policy[32];
    uint64_t maxmemory;
    uint64_t bulk_size_max;  /* 0: not given. */
    uint64_t save_after_s;   /* The earliest save point; 0: none. */
    uint16_t port, tls_port; /* 0: off. */
    bool daemonize, is_supervised;
    bool appendonly, saves_on_sigint, saves_on_sigterm;
    bool ignore_redis_files;
    bool has_default_password; /* A `user` directive protects the user default. */
    struct buf users;          /* The `user` directives, in the format of aclfile. */
    struct buf ignored;        /* The directives without effect, each once and after a space. */
    struct buf renames;        /* redis_renames.h */
    struct buf values;         /* For CONFIG GET (redis_parameters.h). */
};

/* The parts of a command line, in the order in which they apply. */
struct redis_conf_arguments {
    const char *file; /* NULL: none. */
    bool has_stdin;
    struct buf lines; /* The flags, in the syntax of redis.conf. */
};

/* Keeps @config, and replaces its defaults with those of Redis. */
void redis_conf_init(struct redis_conf *conf, struct config *config);
void redis_conf_close(struct redis_conf *conf);
/* Borrows the strings for @arguments. The caller closes arguments->lines, even after an error. */
enum err redis_conf_split_arguments(int argc, char *const *argv,
                                    struct redis_conf_arguments *arguments, char *message);
enum err redis_conf_line(struct redis_conf *conf, struct slice line, char *message);
/* Call once, after the last line and before config_finish(). */
enum err redis_conf_finish(struct redis_conf *conf, char *message);
/* Replaces the value of one directive, as CONFIG SET does. @name is as for redis_directives_find(), and known. */
enum err redis_conf_set(struct redis_conf *conf, const char *name, struct slice value,
                        char *message);
/* Parses a number of bytes with Redis' units. */
bool redis_conf_parse_size(struct slice text, uint64_t *size);
/* True if Redis would write nothing to disk unless a client sends SAVE. */
bool redis_conf_is_temporary(const struct redis_conf *conf);

#endif
