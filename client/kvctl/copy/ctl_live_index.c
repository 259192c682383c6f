/* Reads the search indexes of a running server. No notification reports their changes. */
#include "client/kvctl/copy/ctl_live.h"

#include "client/kvctl/copy/index_list.h"
#include "node/engine/cluster_options.h"

static const struct resp_node *query(struct ctl_live *live, const char *command, struct slice name)
{
    ctl_redis_put(&live->data, command, name);
    return ctl_redis_read(&live->data);
}

static void explain(const char *command, const struct resp_node *reply,
                    char why[CTL_IMPORT_WHY_SIZE])
{
    (void)snprintf(why, CTL_IMPORT_WHY_SIZE,
                   "the source refuses %s: %.*s; check that its user has +%s", command,
                   ARGUMENTS_SHOW(reply->text), command);
}

/* A server without search rejects FT._LIST with ERR. After another error, INFO may show that there is no index. */
static void handle_list_error(struct ctl_live *live, const struct resp_node *reply)
{
    char why[CTL_IMPORT_WHY_SIZE];
    if (slice_has_prefix(reply->text, slice_text("ERR")) || ctl_import_has_prefix(live->import))
        return;
    explain("FT._LIST", reply, why);
    const struct slice info = query(live, "INFO modules", CTL_NO_WORD)->text;
    if (!slice_equal_fold(ctl_live_field(info, "search_number_of_indexes:"), "0") &&
        ctl_live_is_healthy(live))
        ctl_import_skip_index(live->import, "the search indexes that the source may have", why);
}

/* Returns the reply to @command, and warns once if it is an error. */
static const struct resp_node *query_optional(struct ctl_live *live, const char *command,
                                              struct slice name, const char *advice)
{
    const struct resp_node *reply = query(live, command, name);
    if (reply->kind == RESP_ERROR && ctl_import_is_first_report(live->import, advice))
        ctl_note(live->import->ctl, &live->import->progress, "%s lacks or refuses %s, so %s",
                 live->url.address, command, advice);
    return reply;
}

static void skip_unreadable(struct ctl_live *live, struct slice name, const struct resp_node *reply)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    char what[2 * CTL_IMPORT_TEXT_SIZE];
    char why[CTL_IMPORT_WHY_SIZE];
    (void)snprintf(what, sizeof what, "the search index \"%s\"", ctl_import_key_text(name, text));
    explain("FT.INFO", reply, why);
    ctl_import_skip_index(live->import, what, why);
}

static void read_index(struct ctl_live *live, struct slice name, struct buf *list)
{
    struct index_definition index = {.name = name};
    const struct resp_node *reply = query(live, "FT.INFO", name);
    if (reply->kind == RESP_ERROR) {
        skip_unreadable(live, name, reply);
        index_list_add(list, &index);
        return;
    }
    struct buf stored = {0};
    index.lacks_vector_format = !index_list_read_info(reply, &stored);
    index.stored = buf_slice(&stored);

    struct buf aliases = {0};
    reply = ctl_redis_field(reply, "aliases");
    if (reply->kind != RESP_ARRAY)
        reply = query_optional(
            live, "FT.ALIASLIST", name,
            "aliases of search indexes are not imported; add any with FT.ALIASADD");
    for (uint32_t i = 1; i < reply->span; i++) buf_sized(&aliases, reply[i].text);
    index.aliases = buf_slice(&aliases);

    reply = query_optional(live, "FT.SYNDUMP", name,
                           "synonyms, which FlashKV lacks, would go unnoticed");
    index.has_synonyms = reply->span > 1;
    index_list_add(list, &index);
    buf_close(&stored);
    buf_close(&aliases);
}

/* Redis 8 has deprecated FT.CONFIG, and a managed service may deny either command. Returns 0 if both fail. */
static uint64_t read_dialect(struct ctl_live *live)
{
    int64_t dialect = 0;
    const struct resp_node *pair = ctl_redis_item(
        query(live, "FT.CONFIG GET " CLUSTER_OPTIONS_DIALECT_ALIAS, CTL_NO_WORD), 0);
    if (pair->span != 3) pair = query(live, "CONFIG GET " CLUSTER_OPTIONS_DIALECT, CTL_NO_WORD);
    return slice_int64(ctl_redis_item(pair, 1)->text, &dialect) && dialect > 0 ? (uint64_t)dialect
                                                                               : 0;
}

void ctl_live_copy_indexes(struct ctl_live *live)
{
    if (!ctl_live_is_healthy(live) || !ctl_import_selects(live->import, 0)) return;
    live->import->skipped_index_count = 0;
    live->import->has_other_dialect = false;
    ctl_live_select(live, 0);
    const struct resp_node *reply = query(live, "FT._LIST", CTL_NO_WORD);
    if (reply->kind == RESP_ERROR) {
        handle_list_error(live, reply);
        return;
    }
    if (reply->span > 1 && !ctl_import_includes_indexes(live->import)) return;

    struct buf names = {0};
    struct buf list = {0};
    for (uint32_t i = 1; i < reply->span; i++) buf_sized(&names, reply[i].text);
    for (struct reader in = reader_of(buf_slice(&names)); in.at != in.end;)
        read_index(live, reader_sized(&in), &list);
    const uint64_t dialect = list.size > 0 ? read_dialect(live) : 0;
    if (ctl_live_is_healthy(live)) {
        if (list.size > 0) ctl_import_compare_dialect(live->import, dialect);
        ctl_import_indexes(live->import, &list);
    }
    buf_close(&names);
    buf_close(&list);
}
