#include "node/commands/script_cache/libraries.h"

#include "node/commands/script_cache/scripts.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/shard.h"
#include "raft/replica.h"

#define LIST_KEY slice_of(RESERVED_PREFIX "libraries", sizeof RESERVED_PREFIX "libraries" - 1)
#define CODE_KEY RESERVED_PREFIX "code:"
#define FUNCTION_KEY RESERVED_PREFIX "function:"
#define FUNCTION_SIZE (SHA1_TEXT_SIZE + 4)
#define LIST_SIZE_MAX (512u * KIB)
#define UNKNOWN_TEXT                                                                               \
    "ERR the stored function libraries are corrupt: compare the nodes with kvctl check"

struct key {
    uint8_t bytes[sizeof FUNCTION_KEY + LIBRARIES_NAME_SIZE_MAX];
};

static struct slice code_key(struct key *key, const char *sha)
{
    memcpy(key->bytes, CODE_KEY, sizeof CODE_KEY - 1);
    memcpy(key->bytes + sizeof CODE_KEY - 1, sha, SHA1_TEXT_SIZE);
    return slice_of(key->bytes, sizeof CODE_KEY - 1 + SHA1_TEXT_SIZE);
}

static struct slice function_key(struct key *key, struct slice name)
{
    CHECK(name.size <= LIBRARIES_NAME_SIZE_MAX);
    memcpy(key->bytes, FUNCTION_KEY, sizeof FUNCTION_KEY - 1);
    for (uint64_t i = 0; i < name.size; i++) {
        const uint8_t byte = name.data[i];
        key->bytes[sizeof FUNCTION_KEY - 1 + i] = byte >= 'A' && byte <= 'Z' ? byte | 32 : byte;
    }
    return slice_of(key->bytes, sizeof FUNCTION_KEY - 1 + name.size);
}

bool libraries_next_function(struct slice *functions, struct library_function *function)
{
    struct reader reader = reader_of(*functions);
    function->name = reader_sized(&reader);
    function->flags = reader_u32(&reader);
    const bool is_described = reader_u8(&reader) != 0;
    function->description = reader_sized(&reader);
    if (!is_described) function->description = (struct slice){0};
    if (reader.bad) return false;
    *functions = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    return true;
}

uint64_t libraries_function_count(const struct library *library)
{
    struct library_function function;
    uint64_t count = 0;
    for (struct slice rest = library->functions; libraries_next_function(&rest, &function);)
        count++;
    return count;
}

bool libraries_find_function(struct eval *eval, struct slice name, char sha[SHA1_TEXT_SIZE + 1],
                             uint32_t *flags)
{
    struct key key;
    if (name.size > LIBRARIES_NAME_SIZE_MAX) return false;
    const struct item item = eval_reserved_find(eval, function_key(&key, name));
    if (!item.has_value || item.value.size != FUNCTION_SIZE) return false;
    memcpy(sha, item.value.data, SHA1_TEXT_SIZE);
    sha[SHA1_TEXT_SIZE] = 0;
    *flags = get_u32(item.value.data + SHA1_TEXT_SIZE);
    return true;
}

struct item libraries_find_code(struct eval *eval, const char *sha)
{
    struct key key;
    return eval_reserved_find(eval, code_key(&key, sha));
}

/* ---- reading --------------------------------------------------------------------------------------------- */

/* Returns an empty slice if the key does not exist. */
static struct slice read_value(struct eval *eval, struct slice key)
{
    struct slice value = {0};
    for (;; task_await(eval)) {
        struct item item = eval_peek(eval, key);
        if (!item.exists || eval_value(eval, &item, &value)) break;
    }
    return task_copy(eval, value);
}

struct library libraries_make(const char *sha, struct slice code, struct slice outline)
{
    struct reader reader = reader_of(outline);
    struct library library = {.code_size = (uint32_t)code.size,
                              .code = code,
                              .outline = outline,
                              .name = reader_sized(&reader)};
    library.functions = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    memcpy(library.sha, sha, SHA1_TEXT_SIZE);
    return library;
}

void libraries_add(struct libraries *libraries, const struct library *library)
{
    buf_append(libraries->list, library, sizeof *library);
}

struct libraries libraries_read(struct eval *eval)
{
    struct libraries libraries = {.list = task_buf(eval)};
    struct reader reader = reader_of(read_value(eval, LIST_KEY));
    while (reader.at != reader.end) {
        const struct slice sha = reader_bytes(&reader, SHA1_TEXT_SIZE);
        const uint32_t code_size = reader_u32(&reader);
        const struct slice outline = reader_sized(&reader);
        if (reader.bad) task_fail_broken(eval, UNKNOWN_TEXT);
        struct library library = libraries_make((const char *)sha.data, (struct slice){0}, outline);
        library.code_size = code_size;
        libraries_add(&libraries, &library);
    }
    return libraries;
}

struct library *libraries_at(const struct libraries *libraries, uint64_t at)
{
    struct library *list = (struct library *)(void *)libraries->list->data;
    return at < libraries->list->size / sizeof *list ? &list[at] : NULL;
}

struct library *libraries_find(const struct libraries *libraries, struct slice name)
{
    struct library *library = NULL;
    for (uint64_t at = 0; (library = libraries_at(libraries, at)) != NULL; at++) {
        if (!library->is_dropped && slice_equal(library->name, name)) break;
    }
    return library;
}

struct slice libraries_code(struct eval *eval, const struct library *library)
{
    struct key key;
    task_work(eval, library->code_size / KIB);
    return read_value(eval, code_key(&key, library->sha));
}

/* ---- writing --------------------------------------------------------------------------------------------- */

static void drop(struct eval *eval, struct slice key)
{
    const struct item before = eval_peek(eval, key);
    if (before.exists) eval_delete(eval, key, &before);
}

static void put(struct eval *eval, struct slice key, struct slice value)
{
    const struct item before = eval_peek(eval, key);
    eval_put(eval, key, value, 0, &before);
}

static void drop_library(struct eval *eval, const struct library *library)
{
    struct key key;
    struct library_function function;
    for (struct slice rest = library->functions; libraries_next_function(&rest, &function);) {
        if (function.name.size <= LIBRARIES_NAME_SIZE_MAX)
            drop(eval, function_key(&key, function.name));
    }
    drop(eval, code_key(&key, library->sha));
}

static void put_library(struct eval *eval, const struct library *library)
{
    struct key key;
    struct library_function function;
    uint8_t value[FUNCTION_SIZE];
    memcpy(value, library->sha, SHA1_TEXT_SIZE);
    for (struct slice rest = library->functions; libraries_next_function(&rest, &function);) {
        if (function.name.size > LIBRARIES_NAME_SIZE_MAX)
            task_fail(eval, "TOOBIG a function name must not exceed 256 bytes");
        const struct slice name = function_key(&key, function.name);
        if (eval_peek(eval, name).exists && !eval->overflows) {
            eval_errorf(eval, "ERR Function %.*s already exists", (int)function.name.size,
                        (const char *)function.name.data);
            task_abort(eval);
        }
        put_u32(value + SHA1_TEXT_SIZE, function.flags);
        /* Never compressed, so that the value stays in the keydir. */
        eval_add(eval,
                 (struct effect){
                     .kind = EFFECT_PUT, .key = name, .value = slice_of(value, sizeof value)},
                 false);
    }
    put(eval, code_key(&key, library->sha), library->code);
}

/* Encodes the list of remaining libraries. Fails the task if a limit is exceeded. */
static struct slice encode(struct eval *eval, const struct libraries *libraries)
{
    struct buf *list = task_buf(eval);
    const struct library *library = NULL;
    uint64_t count = 0;
    uint64_t size = 0;
    uint64_t new_size = 0;
    for (uint64_t at = 0; (library = libraries_at(libraries, at)) != NULL; at++) {
        if (library->is_dropped) continue;
        count += libraries_function_count(library);
        size += library->code_size;
        new_size += library->code.size;
        buf_append(list, library->sha, SHA1_TEXT_SIZE);
        buf_u32(list, library->code_size);
        buf_sized(list, library->outline);
    }
    if (count > LIBRARIES_FUNCTIONS_MAX || size > LIBRARIES_SIZE_MAX ||
        list->size > LIST_SIZE_MAX) {
        task_fail(eval, "TOOBIG all libraries together must not exceed 2000 functions, 2 MiB of "
                        "code, and 512 KiB of names and descriptions: use FUNCTION DELETE");
    }
    if (new_size == 0) return buf_slice(list);
    if (replica_nospace(eval->shard->replica))
        task_fail(eval, shard_refusal(eval->shard, CMD_WRITE));
    if (!eval_reserved_room(eval, true, new_size + list->size)) task_fail(eval, SCRIPTS_FULL_TEXT);
    return buf_slice(list);
}

void libraries_write(struct eval *eval, const struct libraries *libraries)
{
    const struct library *library = NULL;
    if (eval->shard->id != 0) task_fail(eval, SCRIPTS_NESTED_TEXT);
    const struct slice list = encode(eval, libraries);
    for (uint64_t at = 0; (library = libraries_at(libraries, at)) != NULL; at++) {
        if (library->is_dropped && library->code.data == NULL) drop_library(eval, library);
    }
    for (uint64_t at = 0; (library = libraries_at(libraries, at)) != NULL; at++) {
        if (!library->is_dropped && library->code.data != NULL) put_library(eval, library);
    }
    if (list.size > 0) {
        put(eval, LIST_KEY, list);
    } else {
        drop(eval, LIST_KEY);
    }
}

struct libraries_totals libraries_totals(const struct shard *shard)
{
    const struct keydir *keys = store_keys(shard->store);
    const struct slice code = slice_of(CODE_KEY, sizeof CODE_KEY - 1);
    uint8_t end[] = FUNCTION_KEY;
    end[sizeof end - 2]++;
    struct libraries_totals totals = {
        .function_count = keydir_rank(keys, slice_of(end, sizeof end - 1)) -
                          keydir_rank(keys, slice_of(FUNCTION_KEY, sizeof FUNCTION_KEY - 1))};
    struct keydir_cursor cursor;
    for (const struct keydir_entry *entry = keydir_seek(keys, code, &cursor);
         entry != NULL && slice_has_prefix(keydir_entry_key(entry), code);
         entry = keydir_next(&cursor)) {
        totals.library_count++;
        totals.code_size += keydir_entry_value_size(entry);
    }
    return totals;
}
