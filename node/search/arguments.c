#include "node/search/arguments.h"

#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>

#include "node/types/score.h"

bool arguments_fail(char *error, const char *format, ...)
{
    va_list list;
    const int size = snprintf(error, ARGUMENTS_ERROR_SIZE, "ERR ");
    va_start(list, format);
    (void)vsnprintf(error + size, ARGUMENTS_ERROR_SIZE - (size_t)size, format, list);
    va_end(list);
    return false;
}

bool arguments_reject(const struct arguments *arguments, const char *command)
{
    return arguments_fail(arguments->error,
                          "%s does not support '%.*s': see docs/using/search.md and its references",
                          command, ARGUMENTS_SHOW(*arguments->at));
}

static void skip(struct arguments *arguments, uint32_t count)
{
    arguments->at += count;
    arguments->left -= count;
}

bool arguments_take(struct arguments *arguments, const char *word)
{
    if (arguments->left == 0 || !slice_equal_fold(*arguments->at, word)) return false;
    skip(arguments, 1);
    return true;
}

bool arguments_text(struct arguments *arguments, const char *name, struct slice *text)
{
    *text = slice_text("");
    if (arguments->left == 0) return arguments_fail(arguments->error, "%s needs a value", name);
    *text = *arguments->at;
    skip(arguments, 1);
    return true;
}

bool arguments_count(struct arguments *arguments, const char *name, uint64_t max, uint64_t *count)
{
    struct slice text;
    int64_t value = 0;
    if (!arguments_text(arguments, name, &text)) return false;
    if (!slice_int64(text, &value) || value < 0 || (uint64_t)value > max)
        return arguments_fail(arguments->error,
                              "%s needs an integer from 0 to %" PRIu64 ", got '%.*s'", name, max,
                              ARGUMENTS_SHOW(text));
    *count = (uint64_t)value;
    return true;
}

bool arguments_number(struct arguments *arguments, const char *name, double *number)
{
    struct slice text;
    if (!arguments_text(arguments, name, &text)) return false;
    if (score_parse(text, number) && isfinite(*number) && *number >= 0) return true;
    return arguments_fail(arguments->error, "%s needs a number that is not negative, got '%.*s'",
                          name, ARGUMENTS_SHOW(text));
}

bool arguments_list(struct arguments *arguments, const char *name, uint32_t max,
                    struct arguments *list)
{
    uint64_t count = 0;
    *list = (struct arguments){.at = arguments->at, .error = arguments->error};
    if (!arguments_count(arguments, name, max, &count)) return false;
    if (count > arguments->left)
        return arguments_fail(arguments->error, "%s announces %" PRIu64 " arguments, but %u follow",
                              name, count, arguments->left);
    list->at = arguments->at;
    list->left = (uint32_t)count;
    skip(arguments, list->left);
    return true;
}

struct slice arguments_field(struct slice name)
{
    return name.size > 0 && name.data[0] == '@' ? slice_of(name.data + 1, name.size - 1) : name;
}
