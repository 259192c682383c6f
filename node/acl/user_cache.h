/* user_cache.h - users whose rules have arrived with a request. Compiling rules costs more than most requests, so
 * requests with the same rules share one user, and recent users are kept. */
#ifndef KV_ACL_USER_CACHE_H
#define KV_ACL_USER_CACHE_H

#include "node/acl/rules.h"
#include "storage/base/list.h"

#define USER_CACHE_IDLE_MAX 64u

struct user_cache_entry {
    struct list link;
    struct buf rules;
    struct user *user;
    uint32_t reference_count;
};

struct user_cache {
    struct list used, idle; /* The idle entries have no references; the oldest is first. */
    uint32_t idle_count;
};

void user_cache_init(struct user_cache *cache);
/* All entries must have been released. */
void user_cache_close(struct user_cache *cache);

/* Returns the entry for the output of rules_describe(), or NULL if @rules are malformed. */
struct user_cache_entry *user_cache_acquire(struct user_cache *cache,
                                            const struct rules_commands *words, struct slice rules);
void user_cache_release(struct user_cache *cache, struct user_cache_entry *entry);

#endif
