/* Reports the settings of the source that applications rely on, and that a cut-over would leave behind. */
#include "client/kvctl/copy/ctl_live.h"

#define EVENTS "notify-keyspace-events"
#define POLICY "maxmemory-policy"

/* Returns false unless @reply to CONFIG GET has a value. */
static bool take_value(const struct resp_node *reply, char value[CTL_IMPORT_TEXT_SIZE])
{
    (void)ctl_import_key_text(ctl_redis_item(reply, 1)->text, value);
    return reply->span == 3;
}

/* A bit for each class of events. Without K or E, none is sent. */
static uint64_t classes_of(const char *flags)
{
    static const char letters[] = "g$lshzxetdKEmn";
    static const uint64_t all = (1u << 10) - 1; /* A */
    uint64_t classes = strchr(flags, 'A') != NULL ? all : 0;
    for (uint32_t i = 0; letters[i] != 0; i++)
        classes |= (uint64_t)(strchr(flags, letters[i]) != NULL) << i;
    return strpbrk(flags, "KE") != NULL ? classes : 0;
}

static void compare(struct ctl_import *import, const char *name, const char *on_redis)
{
    const struct kv_bytes args[] = {kv_text("CONFIG"), kv_text("GET"), kv_text(name)};
    const struct kv_reply *reply = NULL;
    if (kv_command(import->ctl->kv, KV_READ, args, 3, &reply) != KV_OK) return;
    const char *on_cluster = ctl_field_text(reply, name);
    if (strcmp(name, EVENTS) == 0 ? classes_of(on_redis) == classes_of(on_cluster)
                                  : strcmp(on_redis, on_cluster) == 0)
        return;

    const char *source = import->is_export ? on_cluster : on_redis;
    ctl_note(import->ctl, &import->progress,
             "warning: %s is \"%s\" on the source, but \"%s\" on the target; if the application "
             "relies on it, run there after the copy: CONFIG SET %s \"%s\"",
             name, source, import->is_export ? on_redis : on_cluster, name, source);
}

void ctl_live_compare_settings(struct ctl_import *import, struct ctl_redis *redis,
                               bool reads_config)
{
    char value[CTL_IMPORT_TEXT_SIZE];
    if (import->exit != CTL_DONE) return;
    ctl_redis_put(redis, "INFO memory", CTL_NO_WORD);
    (void)ctl_import_key_text(ctl_live_field(ctl_redis_read(redis)->text, "\nmaxmemory_policy:"),
                              value);
    if (value[0] != 0) compare(import, POLICY, value);

    if (!reads_config) return;
    ctl_redis_put(redis, "CONFIG GET " EVENTS, CTL_NO_WORD);
    if (!take_value(ctl_redis_read(redis), value)) return;
    /* A killed import has left its own value on the source. */
    const struct target_checkpoint *saved = &import->target->checkpoint;
    compare(import, EVENTS, saved->has_events ? saved->events : value);
}
