#include "node/runtime/errors.h"

#include "node/runtime/context.h"

/* These codes get the first slots, so that codes invented by scripts cannot crowd them out. */
static const struct {
    const char *code;
    enum refusal reason;
} refusals[] = {
    {"CLUSTERDOWN", REFUSAL_NO_LEADER}, {"NOSPACE", REFUSAL_DISK_FULL}, {"OOM", REFUSAL_INDEX_FULL},
    {"TOOBIG", REFUSAL_TOO_BIG},        {"TRYAGAIN", REFUSAL_BUSY},     {"BUSY", REFUSAL_BUSY},
    {"LOADING", REFUSAL_BUSY},          {"NOAUTH", REFUSAL_AUTH},       {"WRONGPASS", REFUSAL_AUTH},
    {"NOPERM", REFUSAL_PERMISSION},
};
#define REFUSAL_CODES (sizeof refusals / sizeof refusals[0])

void errors_reset(struct errors *errors)
{
    memset(errors->codes, 0, sizeof errors->codes);
    for (uint32_t i = 0; i < REFUSAL_CODES; i++) {
        memcpy(errors->codes[i].code, refusals[i].code, strlen(refusals[i].code));
    }
}

uint64_t errors_refused(const struct errors *errors, enum refusal reason)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < REFUSAL_CODES; i++) {
        if (refusals[i].reason == reason) count += errors->codes[i].count;
    }
    return count;
}

/* Returns the slot of the code that starts @text, adding the code if new. ERRORS_CODES_MAX: the table is full. */
static uint8_t slot_of(struct errors *errors, struct slice text)
{
    uint32_t at = 0;
    uint64_t size = 0;
    while (size < text.size && size < sizeof errors->codes[0].code - 1 && text.data[size] > ' ') {
        size++;
    }
    const struct slice code = slice_of(text.data, size);
    for (; at < ERRORS_CODES_MAX && errors->codes[at].code[0] != 0; at++) {
        if (slice_equal(code, slice_text(errors->codes[at].code))) return (uint8_t)at;
    }
    if (at < ERRORS_CODES_MAX) memcpy(errors->codes[at].code, code.data, size);
    return (uint8_t)at;
}

static void count(struct core *core, uint8_t slot, uint64_t amount)
{
    core->stats.errors_total += amount;
    if (slot < ERRORS_CODES_MAX) core->errors.codes[slot].count += amount;
}

void errors_count(struct core *core, struct slice text)
{
    errors_add(core, text, 1);
}

void errors_add(struct core *core, struct slice text, uint64_t amount)
{
    count(core, slot_of(&core->errors, text), amount);
}

void errors_note(struct core *core, const char *text, bool is_own)
{
    struct errors *errors = &core->errors;
    /* The replies of an earlier attempt were discarded. */
    if ((core->outcome & OUTCOME_ERROR_REPLY) == 0) errors->noted.size = 0;
    core->outcome |= OUTCOME_ERROR_REPLY | (is_own ? OUTCOME_FAILED : 0u);
    buf_u8(&errors->noted, slot_of(errors, slice_text(text)));
}

void errors_count_noted(struct core *core)
{
    const struct buf *noted = &core->errors.noted;
    for (uint64_t i = 0; i < noted->size; i++) count(core, noted->data[i], 1);
}
