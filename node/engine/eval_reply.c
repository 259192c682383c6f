/* eval_reply.c - replies and errors shared by many commands. See eval.h. */
#include <stdarg.h>
#include <stdio.h>

#include "node/engine/eval.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/shard.h"
#include "node/runtime/errors.h"

#define ERROR_SIZE_MAX (CONFIG_MESSAGE_SIZE + 256u)

void eval_ok(struct eval *eval)
{
    buf_append(eval->out, "+OK\r\n", 5);
}

static void note_failure(struct eval *eval, enum eval_failure failure, const char *text)
{
    if (eval->whole == NULL) return;
    if (failure > eval->failure) eval->failure = (uint8_t)failure;
    struct write_set *write_set = eval->write_set;
    if (write_set == NULL && text != eval->shard->failure)
        (void)snprintf(eval->shard->failure, sizeof eval->shard->failure, "%s", text);
    if (write_set != NULL && text != write_set->failure)
        (void)snprintf(write_set->failure, sizeof write_set->failure, "%s", text);
}

static bool is_rejection(const char *text)
{
    static const char *const codes[] = {"NOSPACE ", "CRASHED ", "OOM ", "TOOBIG ", "TRYAGAIN "};
    for (uint32_t i = 0; i < sizeof codes / sizeof codes[0]; i++) {
        if (strncmp(text, codes[i], strlen(codes[i])) == 0) return true;
    }
    return false;
}

COLD bool eval_error_broken(struct eval *eval, const char *text)
{
    note_failure(eval, EVAL_BROKEN, text);
    return eval_error(eval, text);
}

COLD bool eval_error(struct eval *eval, const char *text)
{
    if (eval->core != NULL) errors_note(eval->core, text, eval->whole == NULL);
    if (is_rejection(text)) note_failure(eval, EVAL_REJECTED, text);
    if (eval->task != NULL) eval->shard->error_offset = eval->out->size;
    resp_put_error(eval->out, text);
    return false;
}

bool eval_errorf(struct eval *eval, const char *format, ...)
{
    char text[ERROR_SIZE_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    return eval_error(eval, text);
}

bool eval_syntax_error(struct eval *eval)
{
    return eval_error(eval, "ERR syntax error");
}

bool eval_int(struct eval *eval, uint32_t at, int64_t *value)
{
    if (slice_int64(eval->args[at], value)) return true;
    return eval_error(eval, "ERR value is not an integer or out of range");
}

bool eval_uint(struct eval *eval, uint32_t at, uint64_t *value)
{
    int64_t number = 0;
    if (!eval_int(eval, at, &number)) return false;
    if (number < 0) {
        return eval_error(eval, "ERR value is out of range, must be positive");
    }
    *value = (uint64_t)number;
    return true;
}

void eval_field(struct eval *eval, const char *name, const char *value)
{
    resp_put_text(eval->out, name);
    resp_put_text(eval->out, value);
}

void eval_field_int(struct eval *eval, const char *name, uint64_t value)
{
    resp_put_text(eval->out, name);
    resp_put_int(eval->out, (int64_t)value);
}

void eval_page(struct eval *eval, struct buf *text)
{
    resp_put_verbatim(eval->out, buf_slice(text), eval->protocol);
    buf_close(text);
}
