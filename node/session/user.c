#include "node/session/user.h"

#include "node/runtime/glob.h"
#include "storage/base/mem.h"

#define STEPS_PER_PATTERN 4u

void user_selector_close(struct user_selector *selector)
{
    buf_close(&selector->key_rules);
    buf_close(&selector->channel_rules);
    buf_close(&selector->command_rules);
    mem_free(selector->keys);
    mem_free(selector->channels);
    *selector = (struct user_selector){0};
}

void user_destroy(struct user *user)
{
    if (user == NULL) return;
    for (uint32_t i = 0; i < user->selector_count; i++) user_selector_close(&user->selectors[i]);
    buf_close(&user->rules);
    mem_free(user);
}

bool user_is_confined(const struct user *user)
{
    for (uint32_t i = 0; i < user->selector_count; i++) {
        if (user->selectors[i].denied_databases != 0) return true;
    }
    return false;
}

static bool matches_prefix(const struct user_pattern *pattern, struct slice text)
{
    const uint64_t size = pattern->text.size - 1;
    if (!pattern->is_prefix || text.size < size) return false;
    return size == 0 || memcmp(pattern->text.data, text.data, size) == 0;
}

static bool matches(const struct user_pattern *pattern, struct slice text, uint64_t *steps)
{
    *steps += STEPS_PER_PATTERN;
    return pattern->is_prefix ? matches_prefix(pattern, text)
                              : glob_match_counting(pattern->text, text, steps);
}

bool user_has_key(const struct user_selector *selector, struct slice key, uint8_t need,
                  uint64_t *steps)
{
    for (uint32_t i = 0; i < selector->key_count; i++) {
        const struct user_pattern *pattern = &selector->keys[i];
        if ((pattern->grants & need) == need && matches(pattern, key, steps)) return true;
    }
    return false;
}

bool user_has_prefix(const struct user_selector *selector, struct slice prefix, uint8_t need)
{
    for (uint32_t i = 0; i < selector->key_count; i++) {
        const struct user_pattern *pattern = &selector->keys[i];
        if ((pattern->grants & need) == need && matches_prefix(pattern, prefix)) return true;
    }
    return false;
}

/* Returns whether no key below @to sorts after all keys that start with @prefix. */
static bool ends_within(struct slice prefix, struct slice to)
{
    while (prefix.size > 0 && prefix.data[prefix.size - 1] == 0xff) prefix.size--;
    if (prefix.size == 0) return true;
    if (to.size == 0) return false;
    struct buf end = {0};
    buf_append(&end, prefix.data, prefix.size);
    end.data[end.size - 1]++;
    const bool is_within = slice_compare(to, buf_slice(&end)) <= 0;
    buf_close(&end);
    return is_within;
}

bool user_has_range(const struct user_selector *selector, struct slice from, struct slice to)
{
    const bool is_single_key = to.size == from.size + 1 && to.data[from.size] == 0 &&
                               slice_equal(from, slice_of(to.data, from.size));
    if (is_single_key) return user_has_key(selector, from, USER_READ, &(uint64_t){0});
    for (uint32_t i = 0; i < selector->key_count; i++) {
        const struct user_pattern *pattern = &selector->keys[i];
        if ((pattern->grants & USER_READ) == 0 || !matches_prefix(pattern, from)) continue;
        if (ends_within(slice_of(pattern->text.data, pattern->text.size - 1), to)) return true;
    }
    return false;
}

bool user_has_channel(const struct user_selector *selector, struct slice name, bool is_pattern,
                      uint64_t *steps)
{
    for (uint32_t i = 0; i < selector->channel_count; i++) {
        const struct user_pattern *pattern = &selector->channels[i];
        if (glob_is_every(pattern->text)) return true;
        if (is_pattern ? slice_equal(pattern->text, name) : matches(pattern, name, steps))
            return true;
    }
    return false;
}

bool user_sees_key(const struct user *user, uint32_t database, struct slice key, uint64_t *steps)
{
    if (user == NULL) return false;
    bool sees = user->is_unrestricted;
    for (uint32_t i = 0; i < user->selector_count && !sees; i++) {
        sees = user_has_database(&user->selectors[i], database) &&
               user_has_key(&user->selectors[i], key, USER_READ, steps);
    }
    return sees;
}

bool user_reads_key(const struct user *user, uint32_t place, uint32_t database, struct slice key,
                    uint64_t *steps)
{
    for (uint32_t i = 0; user != NULL && i < user->selector_count; i++) {
        const struct user_selector *selector = &user->selectors[i];
        if (user_has_command(selector, place) && user_has_database(selector, database) &&
            user_has_key(selector, key, USER_READ, steps))
            return true;
    }
    return false;
}

bool user_sees_channel(const struct user *user, struct slice name, bool is_pattern)
{
    for (uint32_t i = 0; user != NULL && i < user->selector_count; i++) {
        if (user_has_channel(&user->selectors[i], name, is_pattern, &(uint64_t){0})) return true;
    }
    return false;
}
