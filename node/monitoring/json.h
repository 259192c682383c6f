/* json.h - writes maps, lists, texts and numbers as JSON or as RESP, so that both tell the same. */
#ifndef KV_MONITORING_JSON_H
#define KV_MONITORING_JSON_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

#define JSON_DEPTH_MAX 4u

enum json_form { JSON_AS_TEXT, JSON_AS_RESP2, JSON_AS_RESP3 };

/* Begin with out and form, and all else zero. */
struct json {
    struct buf *out;
    enum json_form form;
    uint32_t depth;
    struct json_level {
        bool is_map;
        uint64_t start; /* in out */
        uint64_t count;
    } levels[JSON_DEPTH_MAX];
};

/* Within a map each has a @name; elsewhere that is NULL. */
void json_map(struct json *json, const char *name);
void json_list(struct json *json, const char *name);
void json_end(struct json *json); /* of the innermost map or list */
/* NULL is null. In JSON bytes that are no UTF-8 become U+FFFD. */
void json_text(struct json *json, const char *name, const char *text);
void json_number(struct json *json, const char *name, uint64_t number); /* above INT64_MAX: null */
void json_bool(struct json *json, const char *name, bool value);        /* in RESP2 1 or 0 */

#endif
