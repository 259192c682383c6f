#include "client/kvctl/backup/fetch_selection.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/ctl_util.h"

#define NUMBER_SIZE 24u

static struct kv_bytes number_text(uint64_t number, char text[NUMBER_SIZE])
{
    (void)snprintf(text, NUMBER_SIZE, "%" PRIu64, number);
    return kv_text(text);
}

/* @args has room for two more. */
static enum err call(struct fetch_node *node, struct kv_bytes *args, size_t count,
                     const struct kv_reply **reply, char *message)
{
    const enum kv_err err = kv_command(node->kv, KV_READ, args,
                                       fetch_node_add_shard(node, args, count), reply);
    if (err == KV_ERR_FAILED && strstr(kv_message(node->kv), "ERR syntax") != NULL)
        return err_say(ERR_NEWER, message, "%s is older than release 0.5", fetch_node_name(node));
    return err == KV_OK ? OK : fetch_node_error(node, err, message);
}

static bool has_only_puts(struct slice effects, uint16_t space)
{
    struct effect_walk walk;
    if (effects.size < EFFECT_BODY_HEADER_SIZE || effect_body_check(effects) != OK) return false;
    effect_walk_open(&walk, effects);
    for (struct effect effect; effect_walk_next_checked(&walk, &effect);) {
        if (effect.kind != EFFECT_PUT || effect.space != space) return false;
    }
    return true;
}

/* ERR_MORE: another page follows. */
static enum err read_page(struct fetch_node *node, struct fetch_selection *selection, uint64_t id,
                          uint64_t number, char *message)
{
    char texts[2][NUMBER_SIZE];
    struct kv_bytes args[6] = {kv_text("KV.BACKUP"), kv_text("NEXT"), number_text(id, texts[0]),
                               number_text(number, texts[1])};
    const struct kv_reply *reply = NULL;
    enum err err = call(node, args, 4, &reply, message);
    if (err == OK) err = fetch_node_check_cluster(node, reply, message);
    if (err != OK) return err;

    const struct kv_reply *field = ctl_field(reply, "effects");
    const struct slice effects = slice_of(field->data, field->type == KV_STRING ? field->size : 0);
    const bool is_empty = effects.size == EFFECT_BODY_HEADER_SIZE;
    const bool is_done = ctl_field_number(reply, "done") != 0;
    if (!is_empty && !has_only_puts(effects, selection->request.space))
        return err_say(ERR_CORRUPT, message, "%s: unexpected reply to KV.BACKUP NEXT",
                       fetch_node_name(node));
    selection->oldest_revision = ctl_field_number(reply, "oldest");
    if (!fetch_node_hex_field(reply, "storage_id", &selection->storage_id))
        selection->storage_id = 0;
    selection->stamp_ms = ctl_field_number(reply, "stamp");
    selection->clock_offset_ms = ctl_field(reply, "clock_offset")->integer;
    if (!is_empty && selection->visit != NULL) err = selection->visit(selection->context, effects);
    return err == OK && !is_done ? ERR_MORE : err;
}

static enum err read_node(struct fetch_node *node, struct fetch_selection *selection, char *message)
{
    const struct backup_selection_request *request = &selection->request;
    char texts[2][NUMBER_SIZE];
    struct kv_bytes args[8] = {
        kv_text("KV.BACKUP"),
        kv_text("SELECT"),
        number_text(request->revision, texts[0]),
        number_text(request->space, texts[1]),
        kv_text(backup_selection_mode_name(request->mode)),
        kv_bytes_of(request->names.size > 0 ? request->names.data : (const uint8_t *)"",
                    request->names.size)};
    const struct kv_reply *reply = NULL;
    enum err err = fetch_node_connect(node, node->ctl->timeout_ms, message);
    if (err == OK) err = call(node, args, 6, &reply, message);
    if (err == FETCH_NODE_SHARDED && !node->is_sharded) {
        fetch_node_select_shard(node, &(struct cut_shard){.cluster_id = node->cluster_id});
        err = call(node, args, 6, &reply, message);
    }
    if (err != OK) return err;

    const uint64_t id = (uint64_t)reply->integer;
    err = ERR_MORE;
    for (uint64_t number = 0; err == ERR_MORE; number++)
        err = read_page(node, selection, id, number, message);
    return err;
}

enum err fetch_selection_run(struct fetch_node *node, struct fetch_selection *selection,
                             char *message)
{
    char reason[ERR_MESSAGE_SIZE] = "";
    enum err result = node->count == 0 ? fetch_node_list(node, message) : OK;
    if (result != OK) return result == ERR_PERMISSION ? result : ERR_AGAIN;
    for (uint32_t i = 0; i < node->count; i++) {
        const enum err err = read_node(node, selection, message);
        if (err == OK || err == ERR_CLOSED || err == ERR_PERMISSION) return err;
        /* A node that is busy or unreachable now may still have the values. */
        if (result != ERR_AGAIN) {
            result = err;
            memcpy(reason, message, sizeof reason);
        }
        fetch_node_next(node);
    }
    node->count = 0; /* The members may have changed. */
    memcpy(message, reason, sizeof reason);
    return result;
}
