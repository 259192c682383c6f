#include "node/config/config_share.h"

#include <inttypes.h>

#include "storage/base/input.h"

#define NUMBER_MAX 100u /* "N%" is encoded as N, and "auto/N" as NUMBER_MAX + N. */

static bool parse_number(struct slice text, uint64_t base, uint64_t *option)
{
    int64_t number = 0;
    if (!slice_int64(input_trim(text), &number) || number < 1 || number > NUMBER_MAX) return false;
    *option = base + (uint64_t)number;
    return true;
}

bool config_share_parse(struct slice text, uint64_t *option)
{
    if (text.size == 0) return false;
    if (text.data[text.size - 1] == '%')
        return parse_number(slice_of(text.data, text.size - 1), 0, option);
    const uint8_t *slash = memchr(text.data, '/', text.size);
    if (slash == NULL) return false;
    const uint64_t at = (uint64_t)(slash - text.data);
    return slice_equal_fold(input_trim(slice_of(text.data, at)), "auto") &&
           parse_number(slice_of(slash + 1, text.size - at - 1), NUMBER_MAX, option);
}

bool config_share_print(uint64_t option, struct buf *out)
{
    if (option == 0 || config_share_is_size(option)) return false;
    if (option <= NUMBER_MAX) {
        buf_printf(out, "%" PRIu64 "%%", option);
    } else {
        buf_printf(out, "auto/%" PRIu64, option - NUMBER_MAX);
    }
    return true;
}

uint64_t config_share_resolve(uint64_t option, uint64_t machine_size, uint64_t cgroup_size)
{
    const uint64_t allowed = cgroup_size < machine_size ? cgroup_size : machine_size;
    uint64_t size = option;
    if (option == 0) return allowed;
    if (!config_share_is_size(option)) {
        size = option <= NUMBER_MAX ? machine_size * option / 100 : allowed / (option - NUMBER_MAX);
        if (size < CONFIG_MEMORY_MIN) size = CONFIG_MEMORY_MIN;
    }
    return size < allowed ? size : allowed;
}
