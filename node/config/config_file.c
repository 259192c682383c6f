/* config_file.c - parses the file given with --config. */
#include <string.h>

#include "node/config/config.h"
#include "storage/base/input.h"

#define LINE_SIZE_MAX 4096u

static struct slice first_word(struct slice line)
{
    uint64_t size = 0;
    while (size < line.size && memchr(" \t:=", line.data[size], 4) == NULL) size++;
    return slice_of(line.data, size);
}

/* Explains the correct syntax for `option value` (redis.conf), `option: value` (YAML) and [section] lines. */
static enum err reject_line(struct config *config, struct slice line, char *message)
{
    const struct slice word = first_word(line);
    const struct config_option *option = config_option(config_find(word));
    if (line.data[0] == '[') {
        return err_say(ERR_INVALID, message,
                       "this is not 'name = value': there are no [sections]; remove the line");
    }
    if (option != NULL) {
        return err_say(ERR_INVALID, message,
                       "this is not 'name = value': write %s = ..., with '=' between them",
                       option->name);
    }
    /* The error suggests the option that may have been meant. */
    if (word.size < line.size) return config_set_slice(config, word, slice_text(""), message);
    return err_say(ERR_INVALID, message, "this is not 'name = value'");
}

/* True if the line starts with an option and a value that contains the '=', as in `requirepass a=b`. */
static bool begins_with_option(struct slice line, struct slice name)
{
    const struct slice word = first_word(line);
    if (word.size == name.size || config_option(config_find(name)) != NULL) return false;
    return config_option(config_find(word)) != NULL || config_foreign(word, false) != NULL;
}

/* @set_on holds, for each option, the number of the line that set it, or 0. */
static enum err set_line(struct config *config, struct slice line, uint32_t number,
                         uint32_t *set_on, char *message)
{
    line = input_trim(line);
    if (line.size == 0 || line.data[0] == '#' || line.data[0] == ';') return OK;
    if (line.size > LINE_SIZE_MAX) return err_say(ERR_INVALID, message, "the line is too long");
    const uint8_t *equals = memchr(line.data, '=', line.size);
    if (equals == NULL) return reject_line(config, line, message);
    const struct slice name = input_trim(slice_of(line.data, (uint64_t)(equals - line.data)));
    if (line.data[0] == '[' || begins_with_option(line, name)) {
        return reject_line(config, line, message);
    }
    const struct slice rest = slice_of(equals + 1, line.size - (uint64_t)(equals + 1 - line.data));
    const uint64_t size = input_value_size(rest);
    const uint32_t at = config_find(name);
    const struct config_option *option = config_option(at);
    if (option != NULL && set_on[at] != 0) {
        return err_say(ERR_INVALID, message, "%s was set on line %u already", option->name,
                       set_on[at]);
    }
    if (option != NULL && strcmp(option->name, "data") == 0 && size < rest.size &&
        rest.data[size] == ';') {
        return err_say(ERR_INVALID, message,
                       "data: what follows the ';' may be a comment or a part of the path; put the "
                       "path in quotes");
    }
    const enum err err = config_set_slice(config, name, input_trim(slice_of(rest.data, size)),
                                          message);
    if (err == OK) set_on[at] = number;
    return err;
}

enum err config_set_file(struct config *config, struct slice text, char *message)
{
    uint32_t set_on[CONFIG_OPTIONS_MAX] = {0};
    struct buf room = {0};
    struct slice line;
    enum err err = OK;
    const char *wrong = input_decode(text, &room, &text);
    if (wrong != NULL) err = err_say(ERR_INVALID, message, "%s", wrong);
    for (uint32_t number = 1; err == OK && input_line(&text, &line); number++) {
        char line_message[CONFIG_MESSAGE_SIZE];
        err = set_line(config, line, number, set_on, line_message);
        if (err == OK) continue;
        (void)err_say(err, message, "line %u: %.*s", number, (int)CONFIG_MESSAGE_SIZE - 20,
                      line_message);
    }
    buf_close(&room);
    return err;
}
