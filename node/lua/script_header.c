/* script_header.c - parses the shebang line of a script or library, and validates names. */
#include "node/lua/script_inner.h"

#include <ctype.h>

#define FLAG_COUNT 5u

static const char *const flag_names[FLAG_COUNT] = {"no-writes", "allow-oom", "allow-stale",
                                                   "no-cluster", "allow-cross-slot-keys"};

const char *script_flag_name(enum script_flag flag)
{
    for (uint32_t i = 0; i < FLAG_COUNT; i++) {
        if ((uint32_t)flag == 1u << i) return flag_names[i];
    }
    return NULL;
}

uint32_t script_flag_of(struct slice name, bool is_any_case)
{
    for (uint32_t i = 0; i < FLAG_COUNT; i++) {
        if (is_any_case ? slice_equal_fold(name, flag_names[i])
                        : slice_equal(name, slice_text(flag_names[i]))) {
            return 1u << i;
        }
    }
    return 0;
}

const char *script_name_error(struct slice name)
{
    if (name.size > SCRIPT_NAME_SIZE_MAX) {
        return "Names of libraries and functions can be at most 1024 characters long";
    }
    bool is_valid = name.size > 0;
    for (uint64_t i = 0; i < name.size && is_valid; i++) {
        is_valid = isalnum(name.data[i]) || name.data[i] == '_';
    }
    return is_valid ? NULL
                    : "Library names can only contain letters, numbers, or underscores(_) and "
                      "must be at least one character long";
}

static struct slice skip_bytes(struct slice text, uint64_t size)
{
    return slice_of(text.data + size, text.size - size);
}

static bool has_shebang(struct slice text)
{
    return text.size >= 2 && text.data[0] == '#' && text.data[1] == '!';
}

/* Splits the shebang line with the quoting rules of an inline command. The newline stays in @text, so that line numbers
 * do not change. */
static enum resp_status split_line(struct script_machine *machine, struct slice *text)
{
    static const struct resp_limits limits = {.args_max = SCRIPT_HEADER_SIZE_MAX,
                                              .bulk_max = SCRIPT_HEADER_SIZE_MAX,
                                              .request_max = SCRIPT_HEADER_SIZE_MAX,
                                              .inline_max = SCRIPT_HEADER_SIZE_MAX};
    const uint8_t *end = memchr(text->data, '\n', text->size);
    if (end == NULL) return RESP_MORE;
    const uint64_t size = (uint64_t)(end - text->data);
    if (size > SCRIPT_HEADER_SIZE_MAX || memchr(text->data, 0, size) != NULL) return RESP_MORE;
    resp_parser_close(&machine->header);
    resp_parser_init(&machine->header);
    const enum resp_status status = resp_parse(&machine->header, &limits,
                                               slice_of(text->data, size + 1));
    *text = skip_bytes(*text, size);
    return status;
}

static bool read_flags(struct script_machine *machine, struct slice list, uint32_t *flags)
{
    for (bool has_more = list.size > 0; has_more;) {
        const uint8_t *comma = memchr(list.data, ',', list.size);
        has_more = comma != NULL;
        const struct slice name = slice_of(list.data,
                                           has_more ? (uint64_t)(comma - list.data) : list.size);
        const uint32_t flag = script_flag_of(name, false);
        if (flag == 0)
            return script_reply_error(machine, "Unexpected flag in script shebang: ", name);
        *flags |= flag;
        list = skip_bytes(list, name.size + has_more);
    }
    return true;
}

bool script_header_read(struct script_machine *machine, struct slice *text, uint32_t *flags)
{
    const struct slice none = {0};
    *flags = has_shebang(*text) ? 0 : SCRIPT_UNDECLARED;
    if (*flags == SCRIPT_UNDECLARED) return true;
    const enum resp_status status = split_line(machine, text);
    if (status == RESP_MORE) return script_reply_error(machine, "Invalid script shebang", none);
    if (status != RESP_OK)
        return script_reply_error(machine, "Invalid engine in script shebang", none);
    const struct slice *words = machine->header.args;
    if (!slice_equal(words[0], slice_text("#!lua"))) {
        return script_reply_error(machine, "Unexpected engine in script shebang: ", words[0]);
    }
    for (uint32_t i = 1; i < machine->header.arg_count; i++) {
        if (words[i].size < 6 || memcmp(words[i].data, "flags=", 6) != 0) {
            return script_reply_error(machine, "Unknown lua shebang option: ", words[i]);
        }
        if (!read_flags(machine, skip_bytes(words[i], 6), flags)) return false;
    }
    return true;
}

bool script_header_read_library(struct script_machine *machine, struct slice *text,
                                struct slice *name)
{
    const struct slice none = {0};
    if (!has_shebang(*text)) return script_reply_error(machine, "Missing library metadata", none);
    if (split_line(machine, text) != RESP_OK) {
        return script_reply_error(machine, "Invalid library metadata", none);
    }
    const struct slice *words = machine->header.args;
    *name = none;
    for (uint32_t i = 1; i < machine->header.arg_count; i++) {
        if (words[i].size < 5 || !slice_equal_fold(slice_of(words[i].data, 5), "name=")) {
            return script_reply_error(machine, "Invalid metadata value given: ", words[i]);
        }
        if (name->data != NULL) {
            return script_reply_error(
                machine, "Invalid metadata value, name argument was given multiple times", none);
        }
        *name = skip_bytes(words[i], 5);
    }
    if (name->data == NULL) return script_reply_error(machine, "Library name was not given", none);
    const char *error = script_name_error(*name);
    if (error != NULL) return script_reply_error(machine, error, none);
    const struct slice engine = skip_bytes(words[0], 2);
    if (slice_equal_fold(engine, "lua")) return true;
    const struct slice parts[] = {slice_text("ERR Engine '"), engine, slice_text("' not found")};
    script_reply_failure(machine, parts, 3);
    return false;
}
