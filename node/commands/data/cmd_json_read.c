/* cmd_json_read.c - the JSON commands that read. See cmd_json.h. */
#include "node/commands/data/cmd_json.h"

#include "storage/base/json.h"

#define PATHS_MAX 1024u

void cmd_json_get(struct eval *eval);
void cmd_json_mget(struct eval *eval);
void cmd_json_type(struct eval *eval);
void cmd_json_strlen(struct eval *eval);
void cmd_json_arrlen(struct eval *eval);
void cmd_json_objlen(struct eval *eval);
void cmd_json_objkeys(struct eval *eval);
void cmd_json_arrindex(struct eval *eval);
void cmd_json_resp(struct eval *eval);
void cmd_json_debug(struct eval *eval);

/* ---- JSON.GET and JSON.MGET ------------------------------------------------------------------ */

struct named_path {
    struct slice text;
    const struct jsonpath *path;
};

struct get_options {
    struct document_style style;
    struct named_path *paths;
    uint32_t path_count;
    bool has_several; /* Even if they are the same. */
    bool is_legacy;   /* All of them are. */
};

static void add_path(struct json_call *call, struct get_options *options, struct slice text)
{
    const struct jsonpath *path = cmd_json_path(call, text);
    options->has_several = options->path_count > 0;
    options->is_legacy &= jsonpath_is_legacy(path);
    task_work(call->eval, 1 + options->path_count * (16 + text.size) / KIB);
    for (uint32_t i = 0; i < options->path_count; i++) {
        if (slice_equal(options->paths[i].text, text)) return;
    }
    if (options->path_count == PATHS_MAX)
        task_fail(call->eval, "TOOBIG too many paths: request at most 1024 at once");
    options->paths[options->path_count++] = (struct named_path){text, path};
}

static struct get_options parse_get(struct json_call *call)
{
    struct eval *eval = call->eval;
    struct get_options options = {.paths = task_alloc(eval, eval->count * sizeof *options.paths),
                                  .is_legacy = true};
    for (uint32_t at = 2; at < eval->count; at++) {
        const struct slice arg = eval->args[at];
        struct slice *text = slice_equal_fold(arg, "indent")    ? &options.style.indent
                             : slice_equal_fold(arg, "newline") ? &options.style.newline
                             : slice_equal_fold(arg, "space")   ? &options.style.space
                                                                : NULL;
        task_work(eval, 1);
        if (text != NULL) {
            if (++at == eval->count) cmd_json_fail_arity(eval);
            *text = eval->args[at];
        } else if (slice_equal_fold(arg, "format")) {
            task_fail(eval, "ERR FORMAT is not supported: the reply is always JSON text");
        } else if (!slice_equal_fold(arg, "noescape")) { /* Non-ASCII text is never escaped. */
            add_path(call, &options, arg);
        }
    }
    if (options.path_count == 0) add_path(call, &options, slice_text("."));
    return options;
}

/* A reply is first a list of slices, so that its size is known before any text is copied. */
static void add_piece(struct buf *pieces, struct slice piece)
{
    buf_append(pieces, &piece, sizeof piece);
}

/* False if a legacy path has no match. */
static bool add_matches(struct json_call *call, bool is_legacy, struct buf *pieces)
{
    const struct jsonpath_matches matches = cmd_json_select(call, call->path);
    if (is_legacy) {
        if (matches.count > 0) add_piece(pieces, matches.values[0]);
        return matches.count > 0;
    }
    add_piece(pieces, slice_text("["));
    for (uint64_t i = 0; i < matches.count; i++) {
        task_work(call->eval, i % 4 == 0);
        if (i > 0) add_piece(pieces, slice_text(","));
        add_piece(pieces, matches.values[i]);
    }
    add_piece(pieces, slice_text("]"));
    return true;
}

static void add_name(struct json_call *call, struct slice text, bool is_first, struct buf *pieces)
{
    struct buf *name = cmd_json_buffer(call, &call->values);
    task_work(call->eval, text.size / 16);
    buf_text(name, is_first ? "{\"" : ",\"");
    while (text.size > 0) {
        char escaped[JSON_ESCAPE_SIZE];
        const uint32_t size = json_escape(JSON_STYLE_CLI, &text, escaped);
        buf_append(name, escaped, size);
    }
    buf_text(name, "\":");
    add_piece(pieces, task_copy(call->eval, buf_slice(name)));
}

static void reply_text(struct json_call *call, const struct buf *list,
                       const struct document_style *style)
{
    struct eval *eval = call->eval;
    const struct slice *pieces = (const struct slice *)(const void *)list->data;
    const uint64_t count = list->size / sizeof *pieces;
    if (style->indent.size + style->newline.size + style->space.size == 0) {
        cmd_json_reply_pieces(eval, pieces, count);
        return;
    }
    struct buf *compact = task_buf(eval);
    struct buf *formatted = task_buf(eval);
    for (uint64_t i = 0; i < count; i++) {
        task_work(eval, i % 2);
        task_append(eval, compact, pieces[i]);
    }
    document_format(&call->context, buf_slice(compact), style, formatted);
    cmd_json_reply_bulk(eval, buf_slice(formatted));
}

void cmd_json_get(struct eval *eval)
{
    struct json_call call = cmd_json_begin(eval, UINT32_MAX, UINT32_MAX);
    const struct get_options options = parse_get(&call);
    if (!cmd_json_load(&call)) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    struct buf *pieces = cmd_json_buffer(&call, &call.scratch);
    for (uint32_t i = 0; i < options.path_count; i++) {
        call.path = options.paths[i].path;
        if (options.has_several) add_name(&call, options.paths[i].text, i == 0, pieces);
        if (!add_matches(&call, options.is_legacy, pieces)) cmd_json_fail_path(&call, NULL);
    }
    if (options.has_several) add_piece(pieces, slice_text("}"));
    reply_text(&call, pieces, &options.style);
}

/* Like cmd_json_load(), but a key of another type counts as absent. */
static bool load_if_document(struct json_call *call)
{
    if (!eval_key_fits(call->eval, call->key)) task_abort(call->eval);
    task_work(call->eval, 2);
    const struct item item = eval_peek(call->eval, call->key);
    if (call->eval->waits) task_abort(call->eval);
    return (!item.exists || item.type == KEY_JSON) && cmd_json_load(call);
}

void cmd_json_mget(struct eval *eval)
{
    struct json_call call = cmd_json_begin(eval, eval->count - 1, UINT32_MAX);
    resp_put_array(eval->out, eval->count - 2);
    for (uint32_t at = 1; at < eval->count - 1; at++) {
        struct buf *pieces = cmd_json_buffer(&call, &call.scratch);
        call.key = eval->args[at];
        if (load_if_document(&call) && add_matches(&call, jsonpath_is_legacy(call.path), pieces)) {
            reply_text(&call, pieces, &(struct document_style){0});
        } else {
            resp_put_null(eval->out, eval->protocol);
        }
    }
}

/* ---- types and sizes ------------------------------------------------------------------------- */

/* For a missing key, the reply is null, unless JSONPath @needs_key. */
static void run(struct eval *eval, const struct json_visitor *visitor, bool needs_key)
{
    struct json_call call = cmd_json_begin(eval, 2, 3);
    if (cmd_json_load(&call)) {
        cmd_json_visit(&call, visitor);
    } else if (needs_key && !jsonpath_is_legacy(call.path)) {
        task_fail(eval, CMD_JSON_NO_KEY);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
}

static void reply_type(struct json_call *call, struct slice value)
{
    resp_put_text(call->eval->out, cmd_json_type_name(document_kind_of(value)));
}

void cmd_json_type(struct eval *eval)
{
    static const struct json_visitor visitor = {reply_type, CMD_JSON_ANY_KIND, NULL, true};
    if (eval->protocol == 3) resp_put_array(eval->out, 1);
    run(eval, &visitor, false);
}

static void reply_length(struct json_call *call, struct slice value)
{
    const uint64_t length = document_kind_of(value) == DOCUMENT_STRING
                                ? document_string(&call->context, value).size
                                : document_count(&call->context, value);
    resp_put_int(call->eval->out, (int64_t)length);
}

void cmd_json_strlen(struct eval *eval)
{
    static const struct json_visitor visitor = {reply_length, CMD_JSON_KIND(STRING), NULL, false};
    run(eval, &visitor, true);
}

void cmd_json_arrlen(struct eval *eval)
{
    static const struct json_visitor visitor = {reply_length, CMD_JSON_KIND(ARRAY), "not an array",
                                                false};
    run(eval, &visitor, true);
}

void cmd_json_objlen(struct eval *eval)
{
    static const struct json_visitor visitor = {reply_length, CMD_JSON_KIND(OBJECT), NULL, true};
    run(eval, &visitor, true);
}

static void reply_names(struct json_call *call, struct slice object)
{
    struct document_iterator members = document_iterate(object);
    struct slice name, value;
    const uint64_t count = document_count(&call->context, object);
    resp_put_array(call->eval->out, count);
    while (document_next(&call->context, &members, &name, &value))
        cmd_json_reply_bulk(call->eval, document_string(&call->context, name));
}

void cmd_json_objkeys(struct eval *eval)
{
    static const struct json_visitor visitor = {reply_names, CMD_JSON_KIND(OBJECT), "not an object",
                                                true};
    run(eval, &visitor, true);
}

static void reply_size(struct json_call *call, struct slice value)
{
    resp_put_int(call->eval->out, (int64_t)value.size);
}

void cmd_json_debug(struct eval *eval)
{
    static const struct json_visitor visitor = {reply_size, CMD_JSON_ANY_KIND, NULL, false};
    if (slice_equal_fold(eval->args[1], "help")) {
        if (eval->count > 2) cmd_json_fail_arity(eval);
        resp_put_array(eval->out, 2);
        resp_put_text(eval->out, "MEMORY <key> [path] - reports the size of the JSON text");
        resp_put_text(eval->out, "HELP                - shows this help");
        return;
    }
    if (!slice_equal_fold(eval->args[1], "memory"))
        task_fail(eval, "ERR unknown subcommand - try `JSON.DEBUG HELP`");
    if (eval->count < 3) cmd_json_fail_arity(eval);
    struct json_call call = cmd_json_begin(eval, 3, 4);
    call.key = eval->args[2];
    if (cmd_json_load(&call)) {
        cmd_json_visit(&call, &visitor);
    } else if (jsonpath_is_legacy(call.path)) {
        resp_put_int(eval->out, 0);
    } else {
        resp_put_array(eval->out, 0);
    }
}

/* ---- JSON.ARRINDEX --------------------------------------------------------------------------- */

static void reply_index(struct json_call *call, struct slice array)
{
    const int64_t count = (int64_t)document_count(&call->context, array);
    const int64_t begin = cmd_json_clamp(call->begin, count);
    const int64_t end = call->end <= 0 ? count + call->end : call->end;
    struct document_iterator elements = document_iterate(array);
    struct slice element;
    int64_t found = -1;
    for (int64_t at = 0;
         found < 0 && at < end && document_next(&call->context, &elements, NULL, &element); at++) {
        if (at >= begin && document_equal(&call->context, element, call->value)) found = at;
    }
    resp_put_int(call->eval->out, found);
}

void cmd_json_arrindex(struct eval *eval)
{
    static const struct json_visitor visitor = {reply_index, CMD_JSON_KIND(ARRAY), NULL, false};
    struct json_call call = cmd_json_begin(eval, 2, 6);
    cmd_json_parse_value(&call, 3);
    call.begin = cmd_json_integer(&call, 4, 0);
    call.end = cmd_json_integer(&call, 5, 0);
    if (!cmd_json_load(&call)) cmd_json_fail_path(&call, NULL);
    cmd_json_visit(&call, &visitor);
}

/* ---- JSON.RESP ------------------------------------------------------------------------------- */

/* Replies with a scalar, or with the beginning of a container, for which it returns true. */
static bool begin_resp(struct json_call *call, struct slice value)
{
    struct eval *eval = call->eval;
    const enum document_kind kind = document_kind_of(value);
    task_work(eval, 1);
    switch (kind) {
    case DOCUMENT_NULL: resp_put_null(eval->out, eval->protocol); return false;
    case DOCUMENT_BOOLEAN:
        resp_put_simple(eval->out, value.data[0] == 't' ? "true" : "false");
        return false;
    case DOCUMENT_INTEGER:
    case DOCUMENT_NUMBER: cmd_json_reply_number(eval, value); return false;
    case DOCUMENT_STRING:
        cmd_json_reply_bulk(eval, document_string(&call->context, value));
        return false;
    default: break;
    }
    const uint64_t count = document_count(&call->context, value);
    resp_put_array(eval->out, 1 + (kind == DOCUMENT_OBJECT ? 2 * count : count));
    resp_put_simple(eval->out, kind == DOCUMENT_OBJECT ? "{" : "[");
    return true;
}

static void reply_resp(struct json_call *call, struct slice value)
{
    struct document_iterator levels[DOCUMENT_DEPTH_MAX];
    struct slice name;
    for (uint32_t depth = 0;;) {
        if (begin_resp(call, value)) {
            if (depth == DOCUMENT_DEPTH_MAX)
                task_fail_broken(call->eval, "ERR the stored document is corrupt: set it again");
            levels[depth++] = document_iterate(value);
        }
        while (depth > 0 && !document_next(&call->context, &levels[depth - 1], &name, &value))
            depth--;
        if (depth == 0) return;
        if (levels[depth - 1].is_object)
            cmd_json_reply_bulk(call->eval, document_string(&call->context, name));
    }
}

void cmd_json_resp(struct eval *eval)
{
    static const struct json_visitor visitor = {reply_resp, CMD_JSON_ANY_KIND, NULL, false};
    run(eval, &visitor, false);
}
