/* ctl_data.h - kvctl's key commands, and the printing of values. */
#ifndef KV_KVCTL_CTL_DATA_H
#define KV_KVCTL_CTL_DATA_H

#include "client/kvctl/ctl.h"

static inline bool ctl_is_given(const struct ctl_args *args, enum ctl_option option)
{
    return args->options[option].data != NULL;
}

/* Prints the error, or else OK. */
enum ctl_exit ctl_put_outcome(struct ctl *ctl, enum kv_err err);

/* ctl_data.c, ctl_import.c */
enum ctl_exit ctl_get(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_set(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_del(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_incr(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_ttl(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_scan(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_history(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_type(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_import(struct ctl *ctl, const struct ctl_args *args);

static inline bool ctl_has_elements(const struct kv_collection *collection)
{
    return collection->type != KV_KEY_STRING && collection->type < KV_KEY_JSON;
}
/* True for a string that was too long to be sent. */
static inline bool ctl_is_omitted(const struct kv_collection *collection)
{
    return collection->type == KV_KEY_STRING && collection->count > 0;
}
/* ctl_collection.c: prints the @value of a string or document, or else the @collection, as fields of the open JSON
 * object or within a line. @is_change is set for a collection from a feed or a history. */
void ctl_json_content(struct kv_bytes value, const struct kv_collection *collection,
                      bool is_change);
/* Returns the number of tab-separated columns that it printed. */
size_t ctl_put_content(struct kv_bytes value, const struct kv_collection *collection,
                       bool is_change);
void ctl_put_elements(const struct kv_collection *collection); /* one per line */

/* The transaction of a change, as in struct kv_feed_news. Unknown times are 0 or less, and positions NULL. */
struct ctl_commit {
    int64_t time_ms, before_time_ms;
    const char *position, *before;
};
/* ctl_watch.c: print what is known of @commit. In text, it follows the @column_count columns of the line so far. Empty
 * columns keep it out of the first @reserved_count, in which scripts expect optional fields. */
void ctl_json_commit(const struct ctl_commit *commit);
void ctl_put_commit(const struct ctl_commit *commit, size_t column_count, size_t reserved_count);

/* Returns the value of an @option if it looks like a revision token, otherwise NULL. */
const char *ctl_token(struct kv_bytes option);

#endif
