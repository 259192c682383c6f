/* stemmer.h - reduces a word to its stem with the Snowball algorithms (libstemmer), as Redis does.
 *
 * The build links one release of the library statically, so every node computes the same stems. */
#ifndef KV_SEARCH_STEMMER_H
#define KV_SEARCH_STEMMER_H

#include "node/search/arguments.h"

/* Identifies the rules, for whatever stores stems. Other rules would also need a new version of indexes. */
#define STEMMER_RULES "snowball-2.2"
#define STEMMER_DEFAULT_LANGUAGE "english"
#define STEMMER_WORD_SIZE_MAX 128u /* Also of a stem. */
#define STEMMER_UNITS 2u           /* The work for one word. */

struct sb_stemmer;

/* Reads the value of LANGUAGE. @language is its static name, in lower case. */
bool stemmer_parse_language(struct arguments *arguments, const char **language);

/* A stemmer is not in an arena, so a fiber must not pause while it has the only reference. */
struct sb_stemmer *stemmer_create(const char *language);
void stemmer_destroy(struct sb_stemmer *stemmer);
/* The stem of a case-folded @word, valid until the next call. A word that is too long or not UTF-8 is its own stem. */
struct slice stemmer_stem(struct sb_stemmer *stemmer, struct slice word);

#endif
