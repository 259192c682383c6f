/* eval_reserved.h - the server's own keys (storage/format/reserved.h), as commands use them.
 *
 * They are read and written with eval_find, eval_value and eval_put like any key. Their number and their bytes are
 * bounded, so that a FLUSH can keep them: it puts them again behind itself, in the same entry. */
#ifndef KV_ENGINE_EVAL_RESERVED_H
#define KV_ENGINE_EVAL_RESERVED_H

#include "node/engine/eval.h"

/* Appends the prefix, @family and @name: a whole key. */
void eval_reserved_key(struct buf *key, const char *family, struct slice name);
/* The key of KV.RECEIPT. It describes the data, so it does not outlive a flush that empties the shard. */
struct slice eval_reserved_receipts(void);
/* As eval_peek(), of one that does not expire; no job holds it. */
struct item eval_reserved_find(struct eval *eval, struct slice key);
/* Room for a value of @size bytes, and for one more key if it @is_new; without a reply. */
bool eval_reserved_room(const struct eval *eval, bool is_new, uint64_t size);
/* How many there are, with those on their way. */
uint64_t eval_reserved_count(const struct eval *eval);
/* Before a FLUSH of @databases: what is to be put again behind it, which excludes their pins.
 * False: not now (eval.waits), or an error was replied. */
bool eval_reserved_gather(struct eval *eval, uint32_t databases, struct buf *kept);
void eval_reserved_put_back(struct eval *eval, struct slice kept); /* behind it */

#endif
