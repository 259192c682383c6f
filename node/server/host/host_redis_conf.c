#include "node/server/host/host_redis_conf.h"

#include <errno.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/commands/catalog.h"
#include "node/commands/command.h"
#include "node/config/config_memory.h"
#include "node/config/redis_renames.h"
#include "node/server/host/host_memory.h"
#include "node/server/host/host_process.h"
#include "storage/base/input.h"
#include "storage/base/mem.h"

#define DEPTH_MAX 16u
#define FILE_SIZE_MAX (4u * MIB)

/* A text whose lines are still to be applied. These form a stack, with the current one on top. */
struct text {
    struct text *next;
    char name[CONFIG_PATH_MAX]; /* Empty: the command line. */
    struct buf bytes, decoded;
    struct slice rest;
    uint32_t line_number;
    uint32_t depth; /* Of includes. */
};

static struct text *push(struct text **stack, const char *name, uint32_t depth)
{
    struct text *text = mem_zero(sizeof *text);
    (void)snprintf(text->name, sizeof text->name, "%s", name);
    text->depth = depth;
    text->next = *stack;
    *stack = text;
    return text;
}

static void pop(struct text **stack)
{
    struct text *text = *stack;
    *stack = text->next;
    buf_close(&text->bytes);
    buf_close(&text->decoded);
    mem_free(text);
}

/* Unlike host_options_read(), this waits for a pipe. */
static enum err read_text(struct text *text, FILE *file, char *message)
{
    struct buf *bytes = &text->bytes;
    while (!feof(file) && !ferror(file) && bytes->size <= FILE_SIZE_MAX)
        bytes->size += fread(buf_reserve(bytes, BUFSIZ), 1, BUFSIZ, file);
    const char *why = ferror(file) ? strerror(errno) : "it is too long";
    if (feof(file)) why = input_decode(buf_slice(bytes), &text->decoded, &text->rest);
    return why == NULL ? OK
                       : err_say(ERR_INVALID, message, "cannot read %.300s: %s", text->name, why);
}

static enum err push_file(struct text **stack, const char *path, uint32_t depth, char *message)
{
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return err_say(ERR_INVALID, message, "cannot open %.300s: %s", path, strerror(errno));
    const enum err err = read_text(push(stack, path, depth), file, message);
    (void)fclose(file);
    return err;
}

/* A directory that cannot be read may hold a password. */
static int is_glob_error(const char *path, int code)
{
    (void)path;
    return code != ENOENT && code != ENOTDIR;
}

/* A pattern may match nothing. Its files apply in alphabetical order. */
static enum err include(struct text **stack, const char *pattern, char *message)
{
    const uint32_t depth = (*stack)->depth + 1;
    glob_t found = {0};
    enum err err = OK;
    if (depth > DEPTH_MAX)
        return err_say(ERR_INVALID, message,
                       "include: nested too deeply; does a file include itself?");
    if (strpbrk(pattern, "*?[") == NULL) return push_file(stack, pattern, depth, message);
    const int code = glob(pattern, 0, is_glob_error, &found);
    if (code != 0 && code != GLOB_NOMATCH)
        err = err_say(ERR_INVALID, message, "include: cannot list %.300s", pattern);
    for (size_t i = found.gl_pathc; err == OK && i > 0; i--)
        err = push_file(stack, found.gl_pathv[i - 1], depth, message);
    globfree(&found);
    return err;
}

/* A `dir` that cannot be entered is only an error once it is needed, because a flag often overrides the one in a
 * system's redis.conf. Until then, @dir_error holds the message. */
static enum err apply_line(struct text **stack, struct redis_conf *conf, struct slice line,
                           char *dir_error, char *message)
{
    enum err err = redis_conf_line(conf, line, message);
    const char *path = conf->include[0] != 0 ? conf->include : conf->dir;
    if (path[0] == 0) return err;
    if (path[0] != '/' && dir_error[0] != 0) return err_say(ERR_INVALID, message, "%s", dir_error);
    if (path == conf->include) {
        err = include(stack, path, message);
    } else if (chdir(path) == 0) {
        dir_error[0] = 0;
    } else {
        (void)err_say(ERR_INVALID, dir_error, "dir: cannot enter %.300s: %s", path,
                      strerror(errno));
    }
    conf->include[0] = conf->dir[0] = 0;
    return err;
}

static enum err apply_texts(struct text **stack, struct redis_conf *conf, char *message)
{
    char dir_error[ERR_MESSAGE_SIZE] = "";
    while (*stack != NULL) {
        char reason[CONFIG_MESSAGE_SIZE];
        struct text *text = *stack;
        struct slice line;
        if (!input_line(&text->rest, &line)) {
            pop(stack);
            continue;
        }
        text->line_number++;
        if (apply_line(stack, conf, line, dir_error, reason) == OK) continue;
        if (text->name[0] == 0) return err_say(ERR_INVALID, message, "%s", reason);
        (void)snprintf(message, HOST_OPTIONS_MESSAGE_SIZE, "%s: line %u: %s", text->name,
                       text->line_number, reason);
        return ERR_INVALID;
    }
    return dir_error[0] == 0 ? OK : err_say(ERR_INVALID, message, "%s", dir_error);
}

static enum err load_directives(const struct host_options *options, struct redis_conf *conf,
                                char *message)
{
    struct redis_conf_arguments arguments;
    struct text *stack = NULL;
    enum err err = redis_conf_split_arguments(options->argc, options->argv, &arguments, message);
    push(&stack, "", 0)->rest = buf_slice(&arguments.lines);
    if (err == OK && arguments.has_stdin)
        err = read_text(push(&stack, "standard input", 0), stdin, message);
    if (err == OK && arguments.file != NULL) host_process_note_config_file(arguments.file);
    if (err == OK && arguments.file != NULL) err = push_file(&stack, arguments.file, 0, message);
    if (err == OK) err = apply_texts(&stack, conf, message);
    while (stack != NULL) pop(&stack);
    buf_close(&arguments.lines);
    return err;
}

/* As in Redis. With a misspelled name, the command would stay available. Those that only Redis has are accepted. */
static enum err check_renames(struct slice renames, char *message)
{
    struct catalog *catalog = mem_zero(sizeof *catalog);
    struct slice rest = renames;
    enum err err = OK;
    catalog_init(catalog);
    for (struct redis_rename rename; err == OK && redis_renames_next(&rest, &rename);) {
        const char *original = (const char *)rename.original.data;
        if (command_find(rename.original) == NULL &&
            (strchr(original, '|') != NULL || !catalog->words.missing(rename.original))) {
            err = err_say(ERR_INVALID, message, REDIS_RENAMES_UNKNOWN_TEXT ": %.64s", original);
        } else if (command_find(rename.name) != NULL &&
                   !redis_renames_has(renames, rename.name, NULL)) {
            err = err_say(ERR_INVALID, message, "rename-command %.64s: " REDIS_RENAMES_TAKEN_TEXT,
                          original);
        }
    }
    mem_free(catalog);
    return err;
}

enum err host_redis_conf_load(const struct host_options *options, struct redis_conf *conf,
                              struct config *config, char *message)
{
    config_defaults(config, "redis-server");
    config_fit_memory(config, host_memory_limit("", 0));
    redis_conf_init(conf, config);
    if (getenv("KVNODE_CONFIG") != NULL) {
        return err_say(ERR_INVALID, message,
                       "environment: unset KVNODE_CONFIG, or start kvnode under its own name");
    }
    enum err err = host_options_environment(config, message);
    if (err == OK) err = load_directives(options, conf, message);
    if (err == OK) err = check_renames(config->renames, message);
    if (err != OK) return err;
    config_refit_memory(config, host_memory_limit("", config->memory_limit));
    err = redis_conf_finish(conf, message);
    return err == OK ? config_finish(config, message) : err;
}
