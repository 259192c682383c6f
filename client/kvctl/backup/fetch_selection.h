/* fetch_selection.h - reads selected keys of a shard at a revision from a running cluster, with KV.BACKUP SELECT. */
#ifndef KV_KVCTL_BACKUP_FETCH_SELECTION_H
#define KV_KVCTL_BACKUP_FETCH_SELECTION_H

#include "client/kvctl/backup/fetch_node.h"
#include "node/engine/run/backup_selection.h"

struct fetch_selection {
    struct backup_selection_request request;
    /* Receives each page, a valid command body that has only puts. After a failover, keys may come twice. An error
     * ends the fetch. May be NULL. */
    enum err (*visit)(void *context, struct slice effects);
    void *context;

    /* The results. */
    uint64_t oldest_revision; /* The node's log has all changes of the space's database after it. */
    uint64_t stamp_ms;        /* The log time at the revision. */
    int64_t clock_offset_ms;
    uint64_t storage_id; /* 0: the node is older than release 0.6. */
};

/* Tries each node once, because they compact independently. Errors are those of fetch_node.h and of visit(), and:
 *   ERR_NOT_FOUND  no node has the values      ERR_NEWER  the nodes are older than release 0.5 */
enum err fetch_selection_run(struct fetch_node *node, struct fetch_selection *selection,
                             char *message);

#endif
