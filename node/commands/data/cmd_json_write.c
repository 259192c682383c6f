/* cmd_json_write.c - the JSON commands that write. See cmd_json.h. */
#include "node/commands/data/cmd_json.h"
#include "node/engine/notices.h"

#define NUMBERS (CMD_JSON_KIND(INTEGER) | CMD_JSON_KIND(NUMBER))

void cmd_json_set(struct eval *eval);
void cmd_json_mset(struct eval *eval);
void cmd_json_merge(struct eval *eval);
void cmd_json_del(struct eval *eval);
void cmd_json_clear(struct eval *eval);
void cmd_json_toggle(struct eval *eval);
void cmd_json_numincrby(struct eval *eval);
void cmd_json_nummultby(struct eval *eval);
void cmd_json_strappend(struct eval *eval);
void cmd_json_arrappend(struct eval *eval);
void cmd_json_arrinsert(struct eval *eval);
void cmd_json_arrpop(struct eval *eval);
void cmd_json_arrtrim(struct eval *eval);

static struct json_call begin(struct eval *eval, enum metadata_event event, uint32_t path_at,
                              uint32_t count_max)
{
    struct json_call call = cmd_json_begin(eval, path_at, count_max);
    call.event = event;
    return call;
}

static void load_existing(struct json_call *call)
{
    if (!cmd_json_load(call)) task_fail(call->eval, CMD_JSON_NO_KEY);
}

static void update(struct json_call *call, const struct json_visitor *visitor)
{
    load_existing(call);
    cmd_json_visit(call, visitor);
    if (cmd_json_store(call) == 0 && call->always_notifies)
        notices_add(call->eval, call->key, call->event);
}

/* The empty slice before the closing bracket or quote. */
static struct slice end_of(struct slice value)
{
    return slice_of(value.data + value.size - 1, 0);
}

/* ---- JSON.SET, JSON.MSET and JSON.MERGE ------------------------------------------------------ */

enum set_mode { SET_ALWAYS, SET_IF_ABSENT, SET_IF_PRESENT, SET_MERGE };

/* For a path without matches. */
static void add_member(struct json_call *call)
{
    struct eval *eval = call->eval;
    const struct jsonpath *parent = NULL;
    struct slice name = {0};
    const enum jsonpath_target target = jsonpath_split(&call->context, call->path, &parent, &name);
    if (target == JSONPATH_DYNAMIC)
        task_fail(eval, "ERR wrong static path: only names and indexes may lead to a new member");
    if (target == JSONPATH_ELEMENT) task_fail(eval, "ERR array index out of range");
    const struct jsonpath_matches objects = cmd_json_select(call, parent);
    if (objects.count == 0 || document_kind_of(objects.values[0]) != DOCUMENT_OBJECT) return;
    struct buf *member = cmd_json_buffer(call, &call->scratch);
    if (objects.values[0].size > strlen("{}")) buf_u8(member, ',');
    task_append(eval, member, name);
    buf_u8(member, ':');
    task_append(eval, member, call->value);
    cmd_json_splice(call, end_of(objects.values[0]), task_copy(eval, buf_slice(member)));
}

static struct slice merged(struct json_call *call, struct slice target)
{
    struct buf *out = cmd_json_buffer(call, &call->scratch);
    document_merge(&call->context, target, call->value, out);
    return task_copy(call->eval, buf_slice(out));
}

/* Sets call.path to call.value. False if nothing was changed. */
static bool set(struct json_call *call, enum set_mode mode)
{
    struct eval *eval = call->eval;
    const bool is_root = jsonpath_is_root(call->path);
    if (is_root && mode != SET_MERGE) {
        if (mode != SET_ALWAYS && json_key_exists(eval, call->key) != (mode == SET_IF_PRESENT))
            return false;
        json_key_put(eval, call->key, call->value, call->event);
        return true;
    }
    if (!cmd_json_load(call)) {
        if (mode == SET_IF_PRESENT) return false;
        if (!is_root) task_fail(eval, "ERR new objects must be created at the root");
        json_key_put(eval, call->key, call->value, call->event);
        return true;
    }
    const struct jsonpath_matches matches = cmd_json_select(call, call->path);
    if (matches.count == 0 && mode != SET_IF_PRESENT) add_member(call);
    for (uint64_t i = 0; i < matches.count && mode != SET_IF_ABSENT; i++) {
        const struct slice old = matches.values[i];
        cmd_json_splice(call, old, mode == SET_MERGE ? merged(call, old) : call->value);
    }
    return cmd_json_store(call) > 0;
}

static void set_and_reply(struct json_call *call, enum set_mode mode)
{
    cmd_json_parse_value(call, 3);
    if (set(call, mode)) {
        eval_ok(call->eval);
    } else {
        resp_put_null(call->eval->out, call->eval->protocol);
    }
}

void cmd_json_set(struct eval *eval)
{
    struct json_call call = begin(eval, EVENT_JSON_SET, 2, UINT32_MAX);
    enum set_mode mode = SET_ALWAYS;
    for (uint32_t at = 4; at < eval->count; at++) {
        const struct slice option = eval->args[at];
        const bool is_nx = slice_equal_fold(option, "nx");
        if (slice_equal_fold(option, "fpha") || slice_equal_fold(option, "format"))
            task_fail(eval, "ERR FPHA and FORMAT are not supported: omit the option");
        if (mode != SET_ALWAYS || (!is_nx && !slice_equal_fold(option, "xx")))
            task_fail(eval, "ERR syntax error");
        mode = is_nx ? SET_IF_ABSENT : SET_IF_PRESENT;
    }
    set_and_reply(&call, mode);
}

void cmd_json_merge(struct eval *eval)
{
    struct json_call call = begin(eval, EVENT_JSON_MERGE, 2, 4);
    set_and_reply(&call, SET_MERGE);
}

/* Each triple sees the changes of the earlier ones. An error rolls back all of them. */
void cmd_json_mset(struct eval *eval)
{
    if (eval->count % 3 != 1) cmd_json_fail_arity(eval);
    struct json_call call = begin(eval, EVENT_JSON_MSET, UINT32_MAX, UINT32_MAX);
    /* An error may reveal that a key has expired. */
    for (uint32_t at = 1; at < eval->count; at += 3) (void)json_key_exists(eval, eval->args[at]);
    task_keep_expiries(eval);
    for (uint32_t at = 1; at < eval->count; at += 3) {
        call.key = eval->args[at];
        call.path = cmd_json_path(&call, eval->args[at + 1]);
        cmd_json_parse_value(&call, at + 2);
        (void)set(&call, SET_ALWAYS); /* As in RedisJSON, a missing parent is not an error. */
    }
    eval_ok(eval);
}

/* ---- JSON.DEL and JSON.CLEAR ----------------------------------------------------------------- */

static uint64_t delete_matches(struct json_call *call)
{
    if (jsonpath_is_root(call->path)) {
        if (!json_key_exists(call->eval, call->key)) return 0;
        json_key_delete(call->eval, call->key, call->event);
        return 1;
    }
    if (!cmd_json_load(call)) return 0;
    const struct jsonpath_matches matches = cmd_json_select(call, call->path);
    for (uint64_t i = 0; i < matches.count; i++) {
        const bool is_member = matches.values[i].data[-1] == ':';
        call->has_holes |= is_member;
        cmd_json_splice(call, matches.values[i], slice_text(is_member ? DOCUMENT_HOLE : ""));
    }
    return cmd_json_store(call);
}

void cmd_json_del(struct eval *eval)
{
    struct json_call call = begin(eval, EVENT_JSON_DEL, 2, 3);
    const uint64_t count = delete_matches(&call);
    resp_put_int(eval->out, (int64_t)count);
}

/* Returns NULL if clearing does not change @value. */
static const char *cleared(struct slice value)
{
    switch (document_kind_of(value)) {
    case DOCUMENT_INTEGER:
    case DOCUMENT_NUMBER: return document_number(value) != 0 ? "0" : NULL;
    case DOCUMENT_ARRAY: return value.size > strlen("[]") ? "[]" : NULL;
    case DOCUMENT_OBJECT: return value.size > strlen("{}") ? "{}" : NULL;
    default: return NULL;
    }
}

void cmd_json_clear(struct eval *eval)
{
    struct json_call call = begin(eval, EVENT_JSON_CLEAR, 2, 3);
    load_existing(&call);
    const struct jsonpath_matches matches = cmd_json_select(&call, call.path);
    for (uint64_t i = 0; i < matches.count; i++) {
        const char *text = cleared(matches.values[i]);
        task_work(eval, 1);
        if (text != NULL) cmd_json_splice(&call, matches.values[i], slice_text(text));
    }
    const uint64_t count = cmd_json_store(&call);
    resp_put_int(eval->out, (int64_t)count);
}

/* ---- scalars --------------------------------------------------------------------------------- */

static void toggle(struct json_call *call, struct slice value)
{
    const bool result = value.data[0] == 'f';
    const struct slice text = slice_text(result ? "true" : "false");
    cmd_json_splice(call, value, text);
    if (jsonpath_is_legacy(call->path)) {
        resp_put_bulk(call->eval->out, text);
    } else {
        resp_put_int(call->eval->out, result);
    }
}

void cmd_json_toggle(struct eval *eval)
{
    static const struct json_visitor visitor = {toggle, CMD_JSON_KIND(BOOLEAN), "not a bool",
                                                false};
    struct json_call call = begin(eval, EVENT_JSON_TOGGLE, 2, 3);
    update(&call, &visitor);
}

static struct slice calculate(struct json_call *call, struct slice value)
{
    char text[DOCUMENT_NUMBER_SIZE];
    const struct slice result = task_copy(
        call->eval, document_calculate(&call->context, value, call->operation, call->value, text));
    if (result.size == 0) task_fail(call->eval, "ERR result is not a number or out of range");
    cmd_json_splice(call, value, result);
    return result;
}

static void reply_result(struct json_call *call, struct slice value)
{
    const struct slice result = calculate(call, value);
    if (call->eval->protocol == 3) {
        cmd_json_reply_number(call->eval, result);
    } else {
        resp_put_bulk(call->eval->out, result);
    }
}

/* In RESP2, the results for a JSONPath are the text of one JSON array. */
static void reply_results_as_text(struct json_call *call)
{
    const struct jsonpath_matches matches = cmd_json_select(call, call->path);
    struct buf *text = cmd_json_buffer(call, &call->scratch);
    buf_u8(text, '[');
    for (uint64_t i = 0; i < matches.count; i++) {
        const struct slice value = matches.values[i];
        task_work(call->eval, 1);
        if (i > 0) buf_u8(text, ',');
        task_append(call->eval, text,
                    document_is_number(value) ? calculate(call, value) : slice_text("null"));
    }
    buf_u8(text, ']');
    cmd_json_reply_bulk(call->eval, buf_slice(text));
}

static void update_numbers(struct eval *eval, enum document_operator operation,
                           enum metadata_event event)
{
    static const struct json_visitor visitor = {reply_result, NUMBERS, "does not contains a number",
                                                false};
    struct json_call call = begin(eval, event, 2, 4);
    call.operation = operation;
    cmd_json_parse_value(&call, 3);
    if (!document_is_number(call.value))
        task_fail(eval, "ERR bad input number: expected a JSON number");
    load_existing(&call);
    if (eval->protocol == 3) {
        cmd_json_visit_all(&call, &visitor);
    } else if (jsonpath_is_legacy(call.path)) {
        cmd_json_visit(&call, &visitor);
    } else {
        reply_results_as_text(&call);
    }
    (void)cmd_json_store(&call); /* The reply is complete. */
}

void cmd_json_numincrby(struct eval *eval)
{
    update_numbers(eval, DOCUMENT_ADD, EVENT_JSON_NUMINCRBY);
}

void cmd_json_nummultby(struct eval *eval)
{
    update_numbers(eval, DOCUMENT_MULTIPLY, EVENT_JSON_NUMMULTBY);
}

static void append_string(struct json_call *call, struct slice string)
{
    const uint64_t length = document_string(&call->context, string).size + call->length;
    cmd_json_splice(call, end_of(string), slice_of(call->value.data + 1, call->value.size - 2));
    resp_put_int(call->eval->out, (int64_t)length);
}

void cmd_json_strappend(struct eval *eval)
{
    static const struct json_visitor visitor = {append_string, CMD_JSON_KIND(STRING),
                                                "not a string", false};
    struct json_call call = begin(eval, EVENT_JSON_STRAPPEND, eval->count > 3 ? 2 : UINT32_MAX, 4);
    cmd_json_parse_value(&call, eval->count - 1);
    if (document_kind_of(call.value) != DOCUMENT_STRING)
        task_fail(eval, "ERR the value to append must be a JSON string, with its quotes");
    call.length = document_string(&call.context, call.value).size;
    update(&call, &visitor);
}

/* ---- arrays ---------------------------------------------------------------------------------- */

/* call.value has the new elements, with a comma before the first and after the last. */
static void insert_at(struct json_call *call, struct slice array, int64_t index, int64_t count)
{
    const struct slice list = call->value;
    struct document_iterator elements = document_iterate(array);
    if (index < 0 || index > count) task_fail(call->eval, "ERR index out of bounds");
    if (index == count) {
        const uint64_t skipped = count == 0;
        cmd_json_splice(call, end_of(array),
                        slice_of(list.data + skipped, list.size - 1 - skipped));
    } else {
        (void)document_take(&call->context, &elements, (uint64_t)index); /* They stay. */
        cmd_json_splice(call, slice_of(elements.rest.data, 0),
                        slice_of(list.data + 1, list.size - 1));
    }
    resp_put_int(call->eval->out, count + (int64_t)call->length);
}

static void append(struct json_call *call, struct slice array)
{
    const int64_t count = (int64_t)document_count(&call->context, array);
    insert_at(call, array, count, count);
}

static void insert(struct json_call *call, struct slice array)
{
    const int64_t count = (int64_t)document_count(&call->context, array);
    insert_at(call, array, call->begin < 0 ? count + call->begin : call->begin, count);
}

static void update_arrays(struct json_call *call,
                          void (*visit)(struct json_call *call, struct slice value))
{
    update(call, &(struct json_visitor){visit, CMD_JSON_KIND(ARRAY), "not an array", false});
}

static void parse_elements(struct json_call *call, uint32_t first)
{
    struct buf *list = cmd_json_buffer(call, &call->values);
    buf_u8(list, ',');
    for (uint32_t at = first; at < call->eval->count; at++) {
        (void)cmd_json_parse(call, at, list); /* It is in the list. */
        buf_u8(list, ',');
    }
    call->value = buf_slice(list);
    call->length = call->eval->count - first;
}

void cmd_json_arrappend(struct eval *eval)
{
    struct json_call call = begin(eval, EVENT_JSON_ARRAPPEND, 2, UINT32_MAX);
    parse_elements(&call, 3);
    update_arrays(&call, append);
}

void cmd_json_arrinsert(struct eval *eval)
{
    struct json_call call = begin(eval, EVENT_JSON_ARRINSERT, 2, UINT32_MAX);
    call.begin = cmd_json_integer(&call, 3, 0);
    parse_elements(&call, 4);
    update_arrays(&call, insert);
}

static void pop(struct json_call *call, struct slice array)
{
    const struct document_context *context = &call->context;
    const int64_t count = (int64_t)document_count(context, array);
    struct document_iterator elements = document_iterate(array);
    if (count == 0) {
        call->always_notifies = jsonpath_is_legacy(call->path);
        resp_put_null(call->eval->out, call->eval->protocol);
        return;
    }
    (void)document_take(context, &elements, (uint64_t)cmd_json_clamp(call->begin, count));
    const struct slice element = document_take(context, &elements, 1);
    cmd_json_splice(call, element, slice_text(""));
    cmd_json_reply_bulk(call->eval, element);
}

void cmd_json_arrpop(struct eval *eval)
{
    struct json_call call = begin(eval, EVENT_JSON_ARRPOP, 2, 4);
    call.begin = cmd_json_integer(&call, 3, -1);
    update_arrays(&call, pop);
}

static void trim(struct json_call *call, struct slice array)
{
    const struct document_context *context = &call->context;
    const int64_t count = (int64_t)document_count(context, array);
    const int64_t first = call->begin < count ? cmd_json_clamp(call->begin, count) : count;
    const int64_t last = cmd_json_clamp(call->end, count);
    const int64_t kept = count > 0 && first <= last ? last - first + 1 : 0;
    struct document_iterator elements = document_iterate(array);
    call->always_notifies = true;
    cmd_json_splice(call, document_take(context, &elements, (uint64_t)first), slice_text(""));
    (void)document_take(context, &elements, (uint64_t)kept); /* They stay. */
    cmd_json_splice(call, document_take(context, &elements, UINT64_MAX), slice_text(""));
    resp_put_int(call->eval->out, kept);
}

void cmd_json_arrtrim(struct eval *eval)
{
    struct json_call call = begin(eval, EVENT_JSON_ARRTRIM, 2, 5);
    call.begin = cmd_json_integer(&call, 3, 0);
    call.end = cmd_json_integer(&call, 4, 0);
    update_arrays(&call, trim);
}
