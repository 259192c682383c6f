/* type.h - the table of data types: one row for each enum key_type (storage/format/space.h).
 *
 * Code that handles several types reads their properties here instead of comparing types. The layers below cannot use
 * the table: storage/format/element.c and storage/format/metadata.c define how elements are stored, and
 * node/engine/blocking.c has the queues of blocked clients. rdb_read.c maps the many RDB encodings to types. */
#ifndef KV_TYPES_TYPE_H
#define KV_TYPES_TYPE_H

#include "storage/base/bytes.h"
#include "storage/format/space.h"

struct type {
    const char *name;         /* The reply of TYPE. */
    const char *encoding;     /* The reply of OBJECT ENCODING, unless it depends on the value. */
    const char *add_command;  /* The command that adds elements in bulk; NULL: none. */
    const char *scan_command; /* The command that scans elements; NULL: none. */
    uint32_t event_class;     /* The enum config_event of its keyspace notifications. */
    uint8_t rdb_code; /* The encoding that rdb_write_begin() uses. Streams have their own writer. */
    /* The fields of struct element that the type uses. A string or a document is one element. */
    bool has_name, has_value, has_score, has_expiry;
    bool has_blocking_pop; /* Blocked clients wait until a key of this type exists. */
};

extern const struct type type_table[KEY_TYPES];

/* Returns the type with this name, ignoring case, or KEY_TYPES if there is none. */
enum key_type type_find(struct slice name);

#endif
