/* intent_parse.h - recognizes the keys of intent.h, for tools that read a log. */
#ifndef KV_STORAGE_INTENT_PARSE_H
#define KV_STORAGE_INTENT_PARSE_H

#include "storage/intent.h"

/* If these return true, @id is the transaction's. */
bool intent_is_record(uint16_t space, struct slice key, struct intent_id *id);
bool intent_is_decision(uint16_t space, struct slice key, struct intent_id *id);
/* True if @subkey is the lock of an intent. @key then borrows from it. */
bool intent_is_lock(struct slice subkey, struct slice *key);

#endif
