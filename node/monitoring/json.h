/* json.h - a streaming writer for maps, lists, strings and numbers that emits either JSON or RESP. */
#ifndef KV_MONITORING_JSON_H
#define KV_MONITORING_JSON_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

#define JSON_DEPTH_MAX 4u

enum json_form { JSON_AS_TEXT, JSON_AS_RESP2, JSON_AS_RESP3 };

/* Initialize out and form, and zero the other fields. */
struct json {
    struct buf *out;
    enum json_form form;
    uint32_t depth;
    struct json_level {
        bool is_map;
        uint64_t start; /* offset in out */
        uint64_t count;
    } levels[JSON_DEPTH_MAX];
};

/* @name is the key if the value is written into a map, otherwise NULL. */
void json_map(struct json *json, const char *name);
void json_list(struct json *json, const char *name);
void json_end(struct json *json); /* closes the innermost map or list */
/* Writes null if @text is NULL. In JSON, invalid UTF-8 is replaced with U+FFFD. */
void json_text(struct json *json, const char *name, const char *text);
void json_number(struct json *json, const char *name, uint64_t number); /* above INT64_MAX: null */
void json_bool(struct json *json, const char *name, bool value);        /* in RESP2 1 or 0 */

#endif
