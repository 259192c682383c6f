/* kvctl's commands about keys. */
#include "client/kvctl/ctl_data.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/base/limits.h"

#define TOKEN_SIZE_MIN 10u

enum ctl_exit ctl_put_outcome(struct ctl *ctl, enum kv_err err)
{
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_bool("ok", true);
        ctl_json_end_line();
    } else {
        (void)puts("OK");
    }
    return CTL_DONE;
}

const char *ctl_token(struct kv_bytes option)
{
    const char *text = option.data;
    return option.size >= TOKEN_SIZE_MIN && text[0] == 't' ? text : NULL;
}

/* The option --rev. False: it is no revision. */
static bool revision_of(const struct ctl_args *args, uint64_t *revision)
{
    int64_t number = 0;
    if (!ctl_is_given(args, CTL_REV) || ctl_token(args->options[CTL_REV]) != NULL) return true;
    if (!ctl_number(args->options[CTL_REV], 1, INT64_MAX, &number)) return false;
    *revision = (uint64_t)number;
    return true;
}

enum ctl_exit ctl_get(struct ctl *ctl, const struct ctl_args *args)
{
    struct kv_value value;
    struct kv_collection collection;
    uint64_t revision = 0;
    if (!revision_of(args, &revision)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "--rev takes a revision, 1 or more");
    }
    const char *token = ctl_token(args->options[CTL_REV]);
    const enum kv_err err = token != NULL
                                ? kv_read_at(ctl->kv, args->words[0], token, &value, &collection)
                                : kv_read(ctl->kv, args->words[0], revision, &value, &collection);
    if (err == KV_ERR_NOT_FOUND && ctl_is_given(args, CTL_REV)) {
        return ctl_complain(ctl, CTL_REFUSED, "not_found",
                            "the key did not exist at that revision");
    }
    if (err != KV_OK) return ctl_failed(ctl, err);
    const struct kv_bytes bytes = kv_bytes_of(value.data, value.size);
    if (collection.type == KV_KEY_BLOOM && (ctl_is_given(args, CTL_RAW) || !ctl->json)) {
        return ctl_complain(ctl, CTL_REFUSED, "failed",
                            "the key holds a Bloom filter, which has no value to print; use "
                            "BF.INFO or BF.EXISTS");
    }
    if (ctl_is_given(args, CTL_RAW) && ctl_has_elements(&collection)) {
        return ctl_complain(ctl, CTL_REFUSED, "failed",
                            "--raw is for strings, and the key holds a %s; -o json has every byte",
                            kv_key_type_name(collection.type));
    }
    if (ctl_is_given(args, CTL_RAW)) {
        (void)fwrite(value.data, 1, value.size, stdout);
    } else if (ctl->json) {
        ctl_json_begin();
        ctl_json_bytes("key", args->words[0]);
        ctl_json_content(bytes, &collection, false);
        ctl_json_uint("revision", value.revision);
        ctl_json_int("ttl_ms", value.ttl_ms);
        ctl_json_end_line();
    } else if (ctl_has_elements(&collection)) {
        ctl_put_elements(&collection);
    } else {
        ctl_put_text(bytes, false);
        (void)fputc('\n', stdout);
    }
    return CTL_DONE;
}

enum ctl_exit ctl_type(struct ctl *ctl, const struct ctl_args *args)
{
    const struct kv_bytes words[] = {kv_text("TYPE"), args->words[0]};
    const struct kv_reply *reply = NULL;
    const enum kv_err err = kv_command(ctl->kv, KV_READ, words, 2, &reply);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (reply->type != KV_STRING || strcmp(reply->data, "none") == 0) {
        return ctl_complain(ctl, CTL_REFUSED, "not_found", "there is no such key");
    }
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_bytes("key", args->words[0]);
        ctl_json_text("type", reply->data);
        ctl_json_end();
    } else {
        ctl_put_text(kv_text(reply->data), true);
    }
    (void)fputc('\n', stdout);
    return CTL_DONE;
}

/* All of @file, for the caller to free. NULL: no memory, or more than any value may have. */
static char *read_all(FILE *file, size_t *size)
{
    size_t capacity = 64u * KIB;
    char *bytes = malloc(capacity);
    *size = 0;
    while (bytes != NULL) {
        *size += fread(bytes + *size, 1, capacity - *size, file);
        if (*size > VALUE_SIZE_MAX) break;
        if (feof(file) || ferror(file)) return bytes;
        char *grown = realloc(bytes, capacity * 2);
        if (grown == NULL) break;
        bytes = grown;
        capacity *= 2;
    }
    free(bytes);
    return NULL;
}

static enum ctl_exit set_from_file(struct ctl *ctl, const struct ctl_args *args,
                                   const struct kv_set_options *options)
{
    size_t size = 0;
    const char *name = args->options[CTL_FILE].data;
    FILE *file = strcmp(name, "-") == 0 ? stdin : fopen(name, "rbe");
    if (file == NULL) {
        return ctl_complain(ctl, CTL_USAGE, "file", "%s: %s", name, strerror(errno));
    }
    errno = 0;
    char *bytes = read_all(file, &size);
    const bool is_bad = ferror(file) != 0;
    const int error = errno;
    if (file != stdin) (void)fclose(file);
    if (bytes == NULL || is_bad) {
        free(bytes);
        return ctl_complain(ctl, CTL_USAGE, "file", "%s: %s", name,
                            is_bad ? strerror(error) : "the value exceeds the maximum of 64 MiB");
    }
    const enum kv_err err = kv_set(ctl->kv, args->words[0], kv_bytes_of(bytes, size), options,
                                   NULL);
    free(bytes);
    return ctl_put_outcome(ctl, err);
}

enum ctl_exit ctl_set(struct ctl *ctl, const struct ctl_args *args)
{
    struct kv_set_options options = {0};
    int64_t number = 0;
    if ((args->count == 2) == ctl_is_given(args, CTL_FILE)) {
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "set takes a key and a value, or a key and --file");
    }
    if (ctl_is_given(args, CTL_TTL) &&
        !ctl_ms(args->options[CTL_TTL], 1, INT64_MAX, &options.ttl_ms)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "--ttl takes 1 or more " CTL_MS_FORMS);
    }
    if (ctl_is_given(args, CTL_IF_ABSENT)) options.flags |= KV_SET_IF_ABSENT;
    if (ctl_is_given(args, CTL_IF_REVISION)) {
        options.flags |= KV_SET_IF_REVISION;
        if (!ctl_number(args->options[CTL_IF_REVISION], 0, INT64_MAX, &number)) {
            return ctl_complain(ctl, CTL_USAGE, "usage",
                                "--if-revision takes the revision that get shows; 0: the key "
                                "does not exist");
        }
        options.if_revision = (uint64_t)number;
    }
    if (ctl_is_given(args, CTL_IF_ABSENT) && ctl_is_given(args, CTL_IF_REVISION)) {
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "--if-absent and --if-revision are mutually exclusive");
    }
    if (ctl_is_given(args, CTL_FILE)) return set_from_file(ctl, args, &options);
    const enum kv_err err = kv_set(ctl->kv, args->words[0], args->words[1], &options, NULL);
    return ctl_put_outcome(ctl, err);
}

enum ctl_exit ctl_del(struct ctl *ctl, const struct ctl_args *args)
{
    uint64_t deleted = 0;
    const enum kv_err err = kv_del(ctl->kv, args->words, args->count, &deleted);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_uint("deleted", deleted);
        ctl_json_end_line();
    } else {
        (void)printf("%" PRIu64 " deleted\n", deleted);
    }
    return deleted > 0 ? CTL_DONE : CTL_REFUSED;
}

enum ctl_exit ctl_incr(struct ctl *ctl, const struct ctl_args *args)
{
    int64_t by = 1;
    int64_t value = 0;
    if (args->count > 1 && !ctl_number(args->words[1], INT64_MIN, INT64_MAX, &by)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "incr takes a 64-bit integer");
    }
    const enum kv_err err = kv_incr(ctl->kv, args->words[0], by, &value);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_bytes("key", args->words[0]);
        ctl_json_int("value", value);
        ctl_json_end_line();
    } else {
        (void)printf("%" PRId64 "\n", value);
    }
    return CTL_DONE;
}

enum ctl_exit ctl_ttl(struct ctl *ctl, const struct ctl_args *args)
{
    int64_t ttl_ms = 0;
    const enum kv_err err = kv_ttl(ctl->kv, args->words[0], &ttl_ms);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_bytes("key", args->words[0]);
        ctl_json_int("ttl_ms", ttl_ms);
        ctl_json_end_line();
    } else if (ttl_ms < 0) {
        (void)puts("never expires");
    } else {
        (void)printf("%" PRId64 " ms\n", ttl_ms);
    }
    return CTL_DONE;
}

static void put_entry(const struct ctl *ctl, const struct kv_entry *entry,
                      const struct kv_collection *collection)
{
    const struct kv_bytes key = kv_bytes_of(entry->key, entry->key_size);
    const struct kv_bytes value = kv_bytes_of(entry->value.data, entry->value.size);
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_bytes("key", key);
        if (value.data != NULL) {
            ctl_json_content(value, collection, false);
            ctl_json_uint("revision", entry->value.revision);
        }
        ctl_json_end();
    } else {
        ctl_put_text(key, true);
        if (value.data != NULL) {
            (void)fputc('\t', stdout);
            ctl_put_content(value, collection, false);
        }
    }
    (void)fputc('\n', stdout);
}

static enum kv_err put_next(struct ctl *ctl, struct kv_scan *scan, bool has_elements)
{
    struct kv_entry entry;
    enum kv_err err = kv_scan_next(scan, &entry);
    if (err != KV_OK) return err;
    struct kv_collection collection = *kv_scan_collection(scan);
    if (has_elements && ctl_has_elements(&collection)) {
        const struct kv_bytes key = kv_bytes_of(entry.key, entry.key_size);
        const char *token = kv_scan_token(scan);
        err = token != NULL ? kv_read_at(ctl->kv, key, token, NULL, &collection)
                            : kv_read(ctl->kv, key, kv_scan_revision(scan), NULL, &collection);
    }
    if (err == KV_OK) put_entry(ctl, &entry, &collection);
    return err == KV_ERR_NOT_FOUND ? KV_OK : err; /* It has expired since. */
}

enum ctl_exit ctl_scan(struct ctl *ctl, const struct ctl_args *args)
{
    struct kv_scan_options options = {.struct_size = sizeof options,
                                      .prefix = args->options[CTL_PREFIX],
                                      .from = args->options[CTL_FROM],
                                      .to = args->options[CTL_TO],
                                      .token = ctl_token(args->options[CTL_REV]),
                                      .reverse = ctl_is_given(args, CTL_REVERSE),
                                      .keys_only = ctl_is_given(args, CTL_KEYS)};
    struct kv_scan *scan = NULL;
    int64_t limit = 0;
    if (options.keys_only && ctl_is_given(args, CTL_ELEMENTS)) {
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "--keys and --elements are mutually exclusive");
    }
    if (ctl_is_given(args, CTL_LIMIT) &&
        !ctl_number(args->options[CTL_LIMIT], 1, INT64_MAX, &limit)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "--limit takes a number, 1 or more");
    }
    options.limit = (uint64_t)limit;
    if (!revision_of(args, &options.revision)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "--rev takes a revision, 1 or more");
    }
    enum kv_err err = kv_scan_open(ctl->kv, &options, &scan);
    while (err == KV_OK) {
        err = put_next(ctl, scan, ctl_is_given(args, CTL_ELEMENTS));
        if (ferror(stdout)) break; /* Nobody reads any more. */
    }
    kv_scan_close(scan);
    /* A scan that finds nothing is done: there was nothing to be found. */
    return err == KV_OK || err == KV_ERR_NOT_FOUND ? CTL_DONE : ctl_failed(ctl, err);
}

#define HISTORY_COLUMNS 4u /* revision, kind, value, expiry */

/* Revision, what it was, value or nil, expiry. */
static bool put_change(const struct ctl *ctl, const struct kv_reply *row,
                       const struct ctl_commit *commit)
{
    if (row->type != KV_ARRAY || row->count < 4 || row->items[1].type != KV_STRING) return false;
    struct kv_collection collection;
    if (kv_history_collection(ctl->kv, row, &collection) != KV_OK) return false;
    const struct kv_reply *value = &row->items[2];
    const int64_t expiry_ms = row->items[3].integer;
    const bool has_value = value->type == KV_STRING || ctl_is_omitted(&collection);
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_uint("revision", (uint64_t)row->items[0].integer);
        ctl_json_text("kind", row->items[1].data);
        if (has_value) ctl_json_content(kv_bytes_of(value->data, value->size), &collection, true);
        if (expiry_ms >= 0) ctl_json_int("expires_at_ms", expiry_ms);
        ctl_json_commit(commit);
        ctl_json_end();
    } else {
        size_t column_count = expiry_ms >= 0 ? 3 : 2;
        (void)printf("%" PRId64 "\t%s", row->items[0].integer, row->items[1].data);
        if (has_value) (void)fputc('\t', stdout);
        if (has_value)
            column_count += ctl_put_content(kv_bytes_of(value->data, value->size), &collection,
                                            true);
        if (expiry_ms >= 0) (void)printf("\texpires at %" PRId64 " ms", expiry_ms);
        ctl_put_commit(commit, column_count, HISTORY_COLUMNS);
    }
    (void)fputc('\n', stdout);
    return true;
}

/* Time and change; with WITHCOMMIT, also the commit, and the position and time before it. */
static bool put_timed_change(const struct ctl *ctl, const struct kv_reply *timed)
{
    if (timed->type != KV_ARRAY || timed->count < 2) return false;
    const struct kv_reply *items = timed->items;
    struct ctl_commit commit = {.time_ms = items[0].integer};
    if (timed->count >= 5 && items[2].type == KV_STRING && items[3].type == KV_STRING)
        commit = (struct ctl_commit){commit.time_ms, items[4].integer, items[2].data,
                                     items[3].data};
    return items[0].type == KV_INTEGER && put_change(ctl, &items[1], &commit);
}

enum ctl_exit ctl_history(struct ctl *ctl, const struct ctl_args *args)
{
    struct kv_bytes words[5] = {kv_text("KV.HISTORY"), args->words[0], kv_text("COUNT"),
                                args->options[CTL_COUNT]};
    const struct kv_reply *reply = NULL;
    int64_t count = 0;
    if (ctl_is_given(args, CTL_COUNT) &&
        !ctl_number(args->options[CTL_COUNT], 1, INT64_MAX, &count)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "--count takes a number, 1 or more");
    }
    const size_t word_count = count > 0 ? 4 : 2;
    /* Release 0.3 lacks the first option, and earlier ones lack both. */
    static const char *const options[] = {"WITHCOMMIT", "WITHTIME", ""};
    enum kv_err err = KV_OK;
    bool is_old = false;
    for (size_t i = 0; !is_old; i++) {
        is_old = options[i][0] == 0;
        words[word_count] = kv_text(options[i]);
        err = kv_command(ctl->kv, KV_READ, words, word_count + !is_old, &reply);
        if (err != KV_ERR_FAILED || strstr(kv_message(ctl->kv), "syntax error") == NULL) break;
    }
    if (err != KV_OK) return ctl_failed(ctl, err);
    for (size_t i = 0; i < reply->count; i++) {
        const struct kv_reply *item = &reply->items[i];
        if (is_old ? !put_change(ctl, item, &(struct ctl_commit){0})
                   : !put_timed_change(ctl, item)) {
            return ctl_complain(ctl, CTL_REFUSED, "failed", "malformed reply to KV.HISTORY");
        }
    }
    if (reply->count > 0) return CTL_DONE;
    return ctl_complain(ctl, CTL_REFUSED, "not_found", "no history is retained for this key");
}
