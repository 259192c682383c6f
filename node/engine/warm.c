#include "node/engine/warm.h"

#include "node/session/preparse.h"
#include "storage/base/limits.h"
#include "storage/format/metadata.h"

#define WORDS_MAX 8u /* Longer commands are rare and do not come in hundreds. */

#define MEMBER_SIZE_MAX 128u
/* Fewer subkeys stay in the CPU cache, so hashing their names twice would gain nothing. */
#define SUBKEY_COUNT_MIN 32768u
#define COUNT_MAX 99999999u
#define LINE_END ('\r' | '\n' << 8)

/* Parses "<type><digits>\r\n" at @at and returns the position after it. NULL if the input is malformed or incomplete
 * before @end. */
static inline const uint8_t *parse_count(const uint8_t *at, const uint8_t *end, uint8_t type,
                                         uint64_t *count)
{
    if (end - at < 4 || at[0] != type) return NULL;
    uint64_t value = at[1] - (uint64_t)'0';
    if (value > 9) return NULL;
    for (at += 2; get_u16(at) != LINE_END; at++) {
        const uint64_t digit = *at - (uint64_t)'0';
        if (digit > 9 || value > COUNT_MAX / 10 || end - at < 3) return NULL;
        value = value * 10 + digit;
    }
    *count = value;
    return at + 2;
}

/* Like parse_count(), for a bulk string. */
static inline const uint8_t *parse_bulk(const uint8_t *at, const uint8_t *end, struct slice *word)
{
    at = parse_count(at, end, '$', &word->size);
    if (at == NULL || (uint64_t)(end - at) < word->size + 2) return NULL;
    word->data = at;
    return at + word->size + 2;
}

FLATTEN NOINLINE bool warm_look(struct warm *warm, struct slice input)
{
    const uint8_t *at = input.data;
    const uint8_t *end = input.size > 0 ? at + input.size : at;
    for (uint32_t count = warm->count; count < WARM_MAX; warm->count = ++count) {
        uint64_t words = 0;
        struct slice key;
        struct slice word;
        at = parse_count(at, end, '*', &words);
        if (at == NULL || words < 2 || words > WORDS_MAX) return true;
        at = parse_bulk(at, end, &word);
        if (at != NULL) at = parse_bulk(at, end, &key);
        if (words > 2 && at != NULL) {
            at = parse_bulk(at, end, &word);
            warm->names[count][0] = word;
            for (uint64_t i = 3; i < words && at != NULL; i++) at = parse_bulk(at, end, &word);
            warm->names[count][1] = word;
        }
        if (at == NULL || key.size > KEY_SIZE_MAX) return true;
        warm->keys[count] = key;
        warm->reads[count] = words == 2; /* A name and a key, as in GET. */
    }
    return false;
}

FLATTEN NOINLINE bool warm_look_preparse(struct warm *warm, struct slice input,
                                         struct slice preparse)
{
    const uint8_t *bytes = input.data;
    const uint8_t *command = preparse.data;
    for (uint32_t count = warm->count; count < WARM_MAX; warm->count = ++count) {
        if (command == preparse.data + preparse.size) return true;
        const uint32_t words = preparse_arg_count(command);
        if (words < 2 || words > WORDS_MAX) return true;
        warm->keys[count] = preparse_arg(command, bytes, 1);
        warm->reads[count] = words == 2;
        if (words > 2) {
            warm->names[count][0] = preparse_arg(command, bytes, 2);
            warm->names[count][1] = preparse_arg(command, bytes, words - 1);
        }
        bytes += preparse_command_size(command);
        command = preparse_next_command(command);
    }
    return false;
}

/* A field or a member of a set usually follows the key, and a member of a sorted set comes last. */
static FLATTEN NOINLINE void fetch_subkeys(const struct warm *warm,
                                           const struct warm_guesses *guesses,
                                           const struct keydir *subkeys, uint64_t seed)
{
    uint8_t bytes[WARM_MAX][ELEMENT_PREFIX_SIZE + sizeof(uint32_t) + MEMBER_SIZE_MAX];
    struct slice keys[WARM_MAX];
    const struct keydir_entry *found[WARM_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < warm->count; i++) {
        const struct keydir_entry *entry = guesses->entries[i];
        if (warm->reads[i] || entry == NULL) continue;
        if (entry->type != KEY_HASH && entry->type != KEY_SET && entry->type != KEY_ZSET) continue;

        const struct slice name = warm->names[i][entry->type == KEY_ZSET];
        struct buf key = {.data = bytes[count], .capacity = sizeof bytes[count]};
        struct metadata metadata;
        if (name.size <= MEMBER_SIZE_MAX &&
            metadata_decode(keydir_info(entry).inline_value, &metadata) &&
            (metadata.flags & METADATA_SUBKEYS) != 0)
            keys[count++] = element_key_name(&key, &metadata.id, seed, name);
    }
    if (count > 1) keydir_guess(subkeys, keys, count, found);
}

void warm_fetch(const struct warm *warm, struct store *store, struct warm_guesses *guesses)
{
    /* A single lookup has nothing to overlap with. */
    guesses->count = warm->count < 2 ? 0 : warm->count;
    if (guesses->count == 0) return;
    guesses->space = space_of_keys(store_databases(store)[warm->database]);
    store_warm(store, guesses->space, warm->keys, warm->reads, warm->count, guesses->entries);

    /* The storage id seeds both the keydirs and the hashes within subkeys. */
    const struct spaces *spaces = store_spaces(store);
    const struct keydir *subkeys =
        spaces->keydirs[space_of_elements(space_database(guesses->space))];
    if (subkeys != NULL && keydir_count(subkeys) >= SUBKEY_COUNT_MIN)
        fetch_subkeys(warm, guesses, subkeys, spaces->hash_seed);
}
