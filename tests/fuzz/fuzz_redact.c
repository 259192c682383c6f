/* fuzz_redact.c - a node's replies on their way into a bundle. The result is always valid JSON. */
#include <stdlib.h>

#include "client/kvctl/ctl_redact.h"
#include "storage/base/bytes.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_json(json_t *value)
{
    char *text = json_dumps(value, 0);
    CHECK(text != NULL);
    free(text);
    json_decref(value);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* libkvclient terminates each string. */
    struct buf copy = {0};
    buf_append(&copy, data, size);
    buf_u8(&copy, 0);
    const struct kv_reply text = {.type = KV_STRING, .data = (const char *)copy.data, .size = size};
    const struct kv_reply fields[] = {{.type = KV_STRING, .data = "report", .size = 6},
                                      text,
                                      {.type = KV_STRING, .data = "name", .size = 4},
                                      text,
                                      text,
                                      text};
    const struct kv_reply map = {.type = KV_MAP, .items = fields, .count = 6};
    const struct kv_reply list = {.type = KV_ARRAY, .items = &map, .count = 1};
    const struct kv_reply overview[] = {{.type = KV_STRING, .data = "events", .size = 6}, list};
    const struct kv_reply replies[] = {
        text, map, list, {.type = KV_MAP, .items = overview, .count = 2}};
    for (size_t i = 0; i < sizeof replies / sizeof replies[0]; i++) {
        check_json(ctl_redact_map(&replies[i]));
        check_json(ctl_redact_info(&replies[i]));
        check_json(ctl_redact_options(&replies[i]));
        check_json(ctl_redact_exits(&replies[i]));
        check_json(ctl_redact_events(&replies[i]));
        check_json(ctl_redact_shards(&replies[i]));
    }
    buf_close(&copy);
    return 0;
}
