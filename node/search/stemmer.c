#include "node/search/stemmer.h"

#include <libstemmer.h>

#include "node/search/words.h"
#include "storage/base/check.h"

bool stemmer_parse_language(struct arguments *arguments, const char **language)
{
    /* Not the library's list, because all members must accept the same definitions. */
    static const char *const names[] = {
        "arabic",  "armenian", "basque",     "catalan", "danish",    "dutch",      "english",
        "finnish", "french",   "german",     "greek",   "hindi",     "hungarian",  "indonesian",
        "irish",   "italian",  "lithuanian", "nepali",  "norwegian", "portuguese", "romanian",
        "russian", "serbian",  "spanish",    "swedish", "tamil",     "turkish",    "yiddish"};
    if (arguments->left == 0) return arguments_fail(arguments->error, "LANGUAGE needs a value");
    for (uint32_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (!arguments_take(arguments, names[i])) continue;
        *language = names[i];
        return true;
    }
    return arguments_reject(arguments, "LANGUAGE");
}

struct sb_stemmer *stemmer_create(const char *language)
{
    struct sb_stemmer *stemmer = sb_stemmer_new(language, NULL);
    CHECK(stemmer != NULL);
    return stemmer;
}

void stemmer_destroy(struct sb_stemmer *stemmer)
{
    sb_stemmer_delete(stemmer);
}

struct slice stemmer_stem(struct sb_stemmer *stemmer, struct slice word)
{
    if (word.size == 0 || word.size > STEMMER_WORD_SIZE_MAX) return word;
    for (struct slice rest = word; rest.size > 0;) {
        if (words_take_character(&rest) < 0) return word;
    }

    const sb_symbol *stem = sb_stemmer_stem(stemmer, word.data, (int)word.size);
    const uint64_t size = stem != NULL ? (uint64_t)sb_stemmer_length(stemmer) : 0;
    return size > 0 && size <= STEMMER_WORD_SIZE_MAX ? slice_of(stem, size) : word;
}
