/* redis_conf_arguments.c - rewrites Redis' command line as lines of redis.conf. */
#include "node/config/redis_conf.h"

static void put_quoted(struct buf *lines, const char *value)
{
    buf_text(lines, " \"");
    for (const uint8_t *at = (const uint8_t *)value; *at != 0; at++) {
        const bool is_plain = *at >= ' ' && *at <= '~' && *at != '"' && *at != '\\';
        buf_printf(lines, is_plain ? "%c" : "\\x%02x", *at);
    }
    buf_u8(lines, '"');
}

/* The argument after a flag is its value, even if it begins with "--", as a password may. The exceptions are a flag
 * that includes its value, as in "--port 7000", and --save, which needs none. */
static bool needs_value(const char *flag)
{
    return strpbrk(flag, " \t") == NULL && !slice_equal_fold(slice_text(flag), "--save");
}

enum err redis_conf_split_arguments(int argc, char *const *argv,
                                    struct redis_conf_arguments *arguments, char *message)
{
    bool is_value = false;
    *arguments = (struct redis_conf_arguments){0};
    for (int i = 1; i < argc; i++) {
        const char *text = argv[i];
        const bool is_flag = !is_value && strncmp(text, "--", 2) == 0;
        if (i == 1 && text[0] != '-') {
            arguments->file = text;
        } else if (strcmp(text, "-") == 0 && (arguments->lines.size == 0 || i == argc - 1)) {
            arguments->has_stdin = true;
        } else if (is_flag) {
            buf_printf(&arguments->lines, "\n%s", text + 2);
        } else if (arguments->lines.size > 0) {
            put_quoted(&arguments->lines, text);
        } else {
            return err_say(ERR_INVALID, message,
                           "argument %d is not a flag; expected [FILE] [--DIRECTIVE VALUE ...] [-]",
                           i);
        }
        is_value = is_flag && needs_value(text);
    }
    return OK;
}
