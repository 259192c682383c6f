/* Keeps an up-to-date copy of some keys in memory: loads them, then follows their changes without a gap.
 *
 *     cc mirror.c $(pkg-config --cflags --libs kvclient) -o mirror
 *     ./mirror 127.0.0.1:7001 config/ 10        exits after 10 changes and prints its copy
 *
 * The program opens the change feed first. The feed reports its start revision, and the program reads the keys at
 * exactly that revision. So no change is missed or seen twice, however long the read takes. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kv.h"

struct copy {
    struct copy *next;
    char *key;
    char *value;
};
static struct copy *copies;

static char *copy_string(const char *data, size_t size)
{
    char *text = malloc(size + 1);
    if (text == NULL) abort();
    memcpy(text, data, size + 1); /* The library NUL-terminates everything that it returns. */
    return text;
}

/* A NULL @value deletes the key. */
static void store(const char *key, size_t key_size, const char *value, size_t size)
{
    struct copy **at = &copies;
    while (*at != NULL && strcmp((*at)->key, key) < 0) at = &(*at)->next;
    struct copy *copy = *at;
    if (copy == NULL || strcmp(copy->key, key) != 0) {
        if (value == NULL) return;
        copy = malloc(sizeof *copy);
        if (copy == NULL) abort();
        *copy = (struct copy){.next = *at, .key = copy_string(key, key_size)};
        *at = copy;
    }
    free(copy->value);
    copy->value = value != NULL ? copy_string(value, size) : NULL;
    if (value != NULL) return;
    *at = copy->next;
    free(copy->key);
    free(copy);
}

static void clear_all(void)
{
    while (copies != NULL) store(copies->key, 0, NULL, 0);
}

static enum kv_err load(struct kv *kv, struct kv_bytes prefix, const struct kv_feed_news *start)
{
    const struct kv_scan_options options = {.struct_size = sizeof options,
                                            .prefix = prefix,
                                            .revision = start->revision,
                                            .token = start->token};
    struct kv_scan *scan = NULL;
    struct kv_entry entry;
    enum kv_err err = kv_scan_open(kv, &options, &scan);
    while (err == KV_OK && (err = kv_scan_next(scan, &entry)) == KV_OK) {
        store(entry.key, entry.key_size, entry.value.data, entry.value.size);
    }
    kv_scan_close(scan);
    return err == KV_ERR_NOT_FOUND ? KV_OK : err; /* The scan has finished. */
}

static void apply_event(const struct kv_event *event)
{
    if (event->kind == KV_EVENT_FLUSHED) {
        clear_all();
    } else if (event->kind != KV_EVENT_EXPIRY) {
        store(event->key, event->key_size, event->value.data, event->value.size);
    }
}

/* Follows the feed until @left changes were seen. KV_ERR_COMPACTED: the program fell behind the retained history and
 * must reload. */
static enum kv_err mirror(struct kv *kv, struct kv_bytes prefix, size_t left, uint64_t *revision)
{
    const struct kv_feed_options options = {.prefix = prefix};
    const struct kv_feed_news *news = NULL;
    struct kv_watch *watch = NULL;
    int is_loaded = 0;
    enum kv_err err = kv_watch_open(kv, &options, &watch);
    while (err == KV_OK && (left > 0 || !is_loaded)) {
        err = kv_watch_next(watch, INT64_MAX, &news);
        if (err != KV_OK) break;
        *revision = news->revision;
        /* After a failure the feed resumes after the last change that it delivered. */
        if (news->state == KV_FEED_STARTED && !is_loaded) {
            err = load(kv, prefix, news);
            is_loaded = 1;
        }
        for (size_t i = 0; i < news->count; i++) apply_event(&news->events[i]);
        left -= news->count < left ? news->count : left;
    }
    kv_watch_close(watch);
    return err;
}

int main(int argc, char **argv)
{
    struct kv_options options = KV_OPTIONS_INIT;
    struct kv *kv = NULL;
    uint64_t revision = 0;
    /* --tls, --cacert FILE, --user NAME, --pass-file FILE and so on, as in kvctl. */
    if (kv_options_from_args(&options, &argc, argv) != KV_OK || argc != 4) {
        fprintf(stderr, "usage: mirror [OPTION...] NODES PREFIX CHANGES\n");
        return 2;
    }
    options.nodes = argv[1];
    enum kv_err err = kv_connect(&options, &kv);
    while (err == KV_OK) {
        err = mirror(kv, kv_text(argv[2]), strtoul(argv[3], NULL, 10), &revision);
        if (err != KV_ERR_COMPACTED) break;
        clear_all();
        err = KV_OK;
    }
    if (err != KV_OK) fprintf(stderr, "%s: %s\n", kv_err_name(err), kv_message(kv));
    printf("%" PRIu64 "\n", revision);
    for (const struct copy *copy = copies; copy != NULL; copy = copy->next) {
        printf("%s %s\n", copy->key, copy->value);
    }
    clear_all();
    kv_close(kv);
    return err != KV_OK;
}
