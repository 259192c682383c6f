/* stop_words.h - where a text has stop words.
 *
 * Stop words are not terms: they have no postings and no score. But the phrase "IT support" must not match
 * "HR support", so documents and phrases list their stop words in text order. An entry is a u32 with the number of
 * occurrences (search_index.h) before the word, and the word's number in the schema.
 *
 * A document stores its list packed, in about a byte per entry: a LEB128 varint of the word's number, plus the distance
 * from the previous position times the @word_count of the schema's stop words. */
#ifndef KV_SEARCH_STOP_WORDS_H
#define KV_SEARCH_STOP_WORDS_H

#include "storage/base/bytes.h"

static inline uint64_t stop_words_count(struct slice list)
{
    return list.size / sizeof(uint32_t);
}

void stop_words_append(struct buf *list, uint32_t position, uint32_t number);
void stop_words_pack(struct buf *packed, uint32_t word_count, uint32_t distance, uint32_t number);
/* Appends the entries to @list. It accepts any bytes, since they may come from a checkpoint. */
void stop_words_unpack(struct slice packed, uint32_t word_count, struct buf *list);

/* True if @text has the stop words of @phrase, when the phrase's first term is at @position. */
bool stop_words_match_phrase(struct slice text, struct slice phrase, uint32_t position);
/* True if the entries of @text from @first on are those of a @phrase without any terms. */
bool stop_words_match_alone(struct slice text, struct slice phrase, uint64_t first);

#endif
