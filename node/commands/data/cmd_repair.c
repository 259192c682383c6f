/* cmd_repair.c - KV.REPAIR: keeps what is left of a corrupt collection. */
#include "node/types/collection_repair.h"

void cmd_kv_repair(struct eval *eval)
{
    const struct item item = eval_peek(eval, eval->args[1]);
    if (item.exists && !key_type_is_collection(item.type)) task_fail(eval, EVAL_WRONGTYPE_TEXT);
    struct collection *collection = item.exists ? collection_open(eval, eval->args[1], item.type)
                                                : NULL;
    /* Opening a hash removes its expired fields, which may be all. */
    if (collection == NULL || !eval_peek(eval, eval->args[1]).exists) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    const uint64_t before = collection_count(collection);
    const uint64_t kept = collection_repair(collection);
    resp_put_map(eval->out, 2, eval->protocol);
    eval_field_int(eval, "kept", kept);
    eval_field_int(eval, "lost", before > kept ? before - kept : 0);
}
