#include "node/session/traceparent.h"

#include "node/session/session.h"
#include "node/session/traits.h"
#include "storage/base/mem.h"

static bool is_zero(const uint8_t *digits, uint32_t count)
{
    while (count > 0 && digits[count - 1] == '0') count--;
    return count == 0;
}

static bool is_valid(struct slice text)
{
    if (text.size < TRACEPARENT_SIZE || text.size > TRACEPARENT_GIVEN_MAX) return false;
    for (uint32_t i = 0; i < TRACEPARENT_SIZE; i++) {
        const uint8_t c = text.data[i];
        const bool is_digit = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
        if (i == 2 || i == 35 || i == 52 ? c != '-' : !is_digit) return false;
    }
    if (text.size > TRACEPARENT_SIZE &&
        (is_zero(text.data, 2) || text.data[TRACEPARENT_SIZE] != '-'))
        return false;
    return memcmp(text.data, "ff", 2) != 0 && !is_zero(text.data + 3, 32) &&
           !is_zero(text.data + 36, 16);
}

void traceparent_drop(struct session *session)
{
    mem_free(session->trace);
    session->trace = NULL;
    session->is_trace_for_exec = false;
}

bool traceparent_set(struct session *session, struct slice text, bool in_transaction)
{
    /* A transaction's commands execute later, so an empty @text inside one keeps the trace. */
    if (text.size > 0 || !in_transaction) traceparent_drop(session);
    session->is_trace_for_exec = in_transaction;
    if (text.size == 0) return true;
    if (!is_valid(text)) return false;
    session->trace = mem_zero(TRACEPARENT_SIZE + 1);
    memcpy(session->trace, text.data, TRACEPARENT_SIZE);
    return true;
}

const char *traceparent_of(const struct session *session, const struct command *command)
{
    if (session->is_trace_for_exec && command->kind != COMMAND_TRANSACTION) return "";
    return session->trace != NULL ? session->trace : "";
}
