/* jsonpath_regex_backtrack.c - compiles and matches a whole pattern with PCRE2, exactly as release 0.5 does.
 *
 * PCRE2 reports its work before each item of a pattern, such as `[a-z]+`. The size of the subject is limited so that
 * one item takes only milliseconds. Backreferences and lookaround are rejected: their work would go unreported. */
#include "node/types/json/jsonpath_regex_inner.h"

#include <stdlib.h>

#include "storage/base/check.h"

#define STEPS_PER_ITEM 32u

#define OPTIONS                                                                                    \
    (PCRE2_UTF | PCRE2_UCP | PCRE2_DOLLAR_ENDONLY | PCRE2_NEVER_BACKSLASH_C |                      \
     PCRE2_NO_AUTO_CAPTURE | PCRE2_AUTO_CALLOUT)

/* A running match, at its last item. */
struct progress {
    const struct jsonpath_regex_engine *engine;
    const struct regex_backtracker *backtracker;
    uint64_t position, item_size;
    uint64_t steps; /* Not charged yet. */
};

/* Of the special groups, only those with a name or with flags are supported. */
static bool is_supported(const char *item)
{
    if (!regex_begins(item, "(?"))
        return !regex_begins(item, "(*") && !regex_begins(item, "\\X") &&
               !regex_begins(item, "\\g");
    if (item[2] == '<') return strchr("=!*", item[3]) == NULL;
    return regex_begins(item, "(?P<") || strchr(":)", item[2 + strspn(item + 2, "imsxU-")]) != NULL;
}

static int inspect_item(pcre2_callout_enumerate_block *item, void *argument)
{
    struct regex_backtracker *backtracker = argument;
    if (item->next_item_length > backtracker->item_size_max)
        backtracker->item_size_max = item->next_item_length;
    return !is_supported(backtracker->pattern + item->pattern_position);
}

bool jsonpath_regex_compile_backtracker(struct jsonpath_regex_engine *engine, struct slice pattern,
                                        struct regex_backtracker *backtracker)
{
    int error = 0;
    size_t offset = 0;
    document_charge(engine->context, 4 + pattern.size);
    pcre2_code *code = pcre2_compile(pattern.data, pattern.size, OPTIONS, &error, &offset,
                                     engine->compiler);
    *backtracker = (struct regex_backtracker){
        .code = code, .pattern = (const char *)pattern.data, .item_size_max = 1};
    if (code == NULL) return false;

    uint32_t backreference = 0;
    size_t code_size = 0;
    CHECK(pcre2_pattern_info(code, PCRE2_INFO_BACKREFMAX, &backreference) == 0);
    CHECK(pcre2_pattern_info(code, PCRE2_INFO_SIZE, &code_size) == 0);
    document_charge(engine->context, code_size / 8);
    return backreference == 0 && pcre2_callout_enumerate(code, inspect_item, backtracker) == 0;
}

/* An item such as `a{500}` can fail after many characters, without having advanced. Returns a bound on their number. */
static uint64_t repeat_count(const char *item, uint64_t size)
{
    uint64_t count = 1;
    for (uint64_t at = 0; at < size; at++) {
        if (item[at] == '{') count += (uint16_t)strtoul(item + at + 1, NULL, 10);
    }
    return count;
}

static int charge_item(pcre2_callout_block *item, void *argument)
{
    struct progress *progress = argument;
    const uint64_t position = item->current_position;
    const uint64_t left = item->subject_length - position;
    const uint64_t count = repeat_count(progress->backtracker->pattern + item->pattern_position,
                                        item->next_item_length);
    if (position > progress->position)
        progress->steps += (position - progress->position) * progress->item_size;
    progress->position = position;
    progress->item_size = item->next_item_length;
    progress->steps += STEPS_PER_ITEM + progress->backtracker->item_size_max +
                       (count < left ? count : left) * progress->item_size;

    document_charge(progress->engine->context, progress->steps / REGEX_STEPS_PER_UNIT);
    progress->steps %= REGEX_STEPS_PER_UNIT;
    return *progress->engine->exceeds_limit ? PCRE2_ERROR_CALLOUT : 0;
}

bool jsonpath_regex_backtrack(struct jsonpath_regex_engine *engine,
                              const struct regex_backtracker *backtracker, struct slice subject)
{
    struct progress progress = {.engine = engine, .backtracker = backtracker};
    *engine->exceeds_limit |= subject.size * backtracker->item_size_max >
                              REGEX_UNINTERRUPTED_STEPS_MAX;
    if (*engine->exceeds_limit) return false;
    document_charge(engine->context, 1 + subject.size / REGEX_STEPS_PER_UNIT);

    CHECK(pcre2_set_callout(engine->matcher, charge_item, &progress) == 0);
    const int result = pcre2_match(backtracker->code, subject.data, subject.size, 0, 0,
                                   engine->match, engine->matcher);
    CHECK(pcre2_set_callout(engine->matcher, NULL, NULL) == 0);
    *engine->exceeds_limit |= result < 0 && result != PCRE2_ERROR_NOMATCH;
    return result >= 0;
}
