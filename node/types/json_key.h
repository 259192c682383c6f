/* json_key.h - keys of type JSON, for commands that run as tasks. The value is canonical text
 * (node/types/json/document.h), which is stored like a string. */
#ifndef KV_TYPES_JSON_KEY_H
#define KV_TYPES_JSON_KEY_H

#include "node/engine/jobs/task.h"
#include "node/types/json/document.h"

/* Allocates from the task's memory, and charges work to the task. */
struct document_context json_key_context(struct eval *eval);
/* Reads the document at @key into task memory. False if the key does not exist. Another type ends the task. */
bool json_key_get(struct eval *eval, struct slice key, struct slice *text);
/* Like json_key_get(), without reading the value. */
bool json_key_exists(struct eval *eval, struct slice key);
/* Stores @text at @key and keeps its expiry. Another type, a limit or a member that is too old ends the task. This may
 * pause, so @key and @text must be arguments or task memory. A task that writes too much for one iteration is
 * restarted with a write set. */
void json_key_put(struct eval *eval, struct slice key, struct slice text,
                  enum metadata_event event);
/* Like json_key_put(), but replaces a key of any type in the stored @database, and sets its expiry. */
void json_key_replace(struct eval *eval, uint8_t database, struct slice key, struct slice text,
                      uint64_t expiry_ms, enum metadata_event event);
void json_key_delete(struct eval *eval, struct slice key, enum metadata_event event);

#endif
