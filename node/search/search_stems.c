#include "node/search/search_stems.h"

#include "node/search/search_index.h"
#include "storage/base/check.h"

#define WORD_SIZE_MIN 4u
#define ROOM_SIZE SEARCH_STEMS_KEY_SIZE_MAX
#define ENTRY_OVERHEAD_SIZE 80u

bool search_stems_may_have(const struct schema *schema, struct slice bytes)
{
    return bytes.size > WORD_SIZE_MIN && bytes.size <= 1 + STEMMER_WORD_SIZE_MAX &&
           schema->fields[bytes.data[0] - 1].is_stemmed;
}

/* False if @term is not inflected. */
static bool find_stem(const struct search_index *index, const struct search_term *term,
                      struct slice *stem)
{
    if (!search_stems_may_have(&index->schema, search_term_bytes(term))) return false;
    const struct slice word = search_term_text(search_term_bytes(term));
    *stem = stemmer_stem(index->stems.stemmer, word);
    return !slice_equal(*stem, word);
}

static struct slice make_key(uint8_t field_byte, struct slice stem, struct slice word,
                             uint8_t room[ROOM_SIZE])
{
    CHECK(2 + stem.size + word.size <= ROOM_SIZE);
    room[0] = field_byte;
    room[1] = (uint8_t)stem.size;
    memcpy(room + 2, stem.data, stem.size);
    memcpy(room + 2 + stem.size, word.data, word.size);
    return slice_of(room, 2 + stem.size + word.size);
}

/* Empty if @term is not inflected. */
static struct slice key_of(const struct search_index *index, const struct search_term *term,
                           uint8_t room[ROOM_SIZE])
{
    struct slice stem;
    if (!find_stem(index, term, &stem)) return (struct slice){0};
    return make_key(term->bytes[0], stem, search_term_text(search_term_bytes(term)), room);
}

bool search_stems_add(struct search_index *index, const struct search_term *term)
{
    struct search_stems *stems = &index->stems;
    uint8_t room[ROOM_SIZE];
    if (stems->stemmer == NULL) stems->stemmer = stemmer_create(index->schema.language);
    const struct slice key = key_of(index, term, room);
    if (key.size == 0) return false;
    if (stems->words == NULL) stems->words = keydir_create(index->hash_seed);
    keydir_put(stems->words, key, slice_of(&term, sizeof(void *)), 0, 0, 0, (struct place){0},
               NULL);
    return true;
}

void search_stems_remove(struct search_index *index, const struct search_term *term)
{
    uint8_t room[ROOM_SIZE];
    if (term->is_inflected)
        CHECK(keydir_remove(index->stems.words, key_of(index, term, room), NULL));
}

static uint64_t word_count(const struct search_stems *stems)
{
    return stems->words != NULL ? keydir_count(stems->words) : 0;
}

void search_stems_close(struct search_stems *stems)
{
    CHECK(word_count(stems) == 0);
    keydir_destroy(stems->words);
    stemmer_destroy(stems->stemmer);
    *stems = (struct search_stems){0};
}

uint64_t search_stems_size(const struct search_stems *stems)
{
    return stems->words != NULL ? keydir_used(stems->words) : 0;
}

uint64_t search_stems_cost_max(uint64_t count, uint64_t size)
{
    return count * ENTRY_OVERHEAD_SIZE + 2 * size;
}

bool search_stems_bounds(struct slice stem, uint8_t room[ROOM_SIZE], struct slice bounds[2])
{
    if (stem.size > 1 + STEMMER_WORD_SIZE_MAX) return false;
    /* This byte sorts after all words, because they are UTF-8. */
    bounds[1] = make_key(stem.data[0], search_term_text(stem), slice_text("\xFF"), room);
    bounds[0] = slice_of(room, bounds[1].size - 1);
    return true;
}

void search_stems_check(const struct search_index *index)
{
    struct keydir_cursor cursor;
    uint8_t room[ROOM_SIZE];
    uint64_t count = 0;
    if (index->terms == NULL) return;

    for (const struct keydir_entry *entry = keydir_seek(index->terms, (struct slice){0}, &cursor);
         entry != NULL; entry = keydir_next(&cursor)) {
        const struct slice key = key_of(index, search_term_of(entry), room);
        CHECK(search_term_of(entry)->is_inflected == (key.size > 0));
        if (key.size == 0) continue;
        count++;
        CHECK(count <= word_count(&index->stems));
        const struct keydir_entry *listed = keydir_find(index->stems.words, key);
        CHECK(listed != NULL);
        CHECK(search_term_of(listed) == search_term_of(entry));
    }
    CHECK(count == word_count(&index->stems));
}
