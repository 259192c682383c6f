/* words.h - splits text into words, and folds their case. Documents and queries both use this. */
#ifndef KV_SEARCH_WORDS_H
#define KV_SEARCH_WORDS_H

#include "node/types/json/document.h"

/* True for ASCII white space and punctuation, except the underscore and the backslash. */
bool words_is_separator(uint8_t byte);
/* Consumes the next @word of @text, which Unicode's white space and punctuation also end. It keeps its backslashes,
 * which make the following character part of it. False at the end. */
bool words_next(const struct document_context *context, struct slice *text, struct slice *word);
/* The same, but only separators outside ASCII end the word. */
bool words_next_unicode(const struct document_context *context, struct slice *text,
                        struct slice *word);
/* Compares two slices, for qsort() and bsearch(). */
int words_compare(const void *a, const void *b);
/* Returns @text without white space at either end. */
struct slice words_trim(struct slice text);
/* Consumes one character of @text, which is not empty. Returns its code point, or the negative of a byte that is not
 * UTF-8. */
int32_t words_take_character(struct slice *text);

enum words_flag {
    WORDS_UNESCAPE = 1,
    WORDS_FOLD = 2,       /* To lower case. Bytes that are not UTF-8 stay as they are. */
    WORDS_FOLD_FULLY = 4, /* Then by Unicode's full case folding, which can triple the size. */
    WORDS_UNESCAPE_PUNCTUATION =
        8, /* A backslash stays unless ASCII punctuation or space follows. */
};
void words_append(const struct document_context *context, struct buf *out, struct slice text,
                  uint32_t flags);

#endif
