/* schema.h - the definition of a search index: the arguments of FT.CREATE, parsed.
 *
 * The log stores the arguments themselves (RESERVED_INDEX in storage/format/reserved.h). */
#ifndef KV_SEARCH_SCHEMA_H
#define KV_SEARCH_SCHEMA_H

#include "node/search/arguments.h"
#include "node/search/vector.h"
#include "node/types/json/jsonpath.h"
#include "storage/format/space.h"

#define SCHEMA_STOP_WORDS_MAX 1024u
#define SCHEMA_FIELDS_MAX 255u
#define SCHEMA_NAME_SIZE_MAX 1024u        /* Of an index, a field or a path. */
#define SCHEMA_SIZE_MAX (64u * 1024u)     /* Of a stored definition. */
#define SCHEMA_NO_FIELD SCHEMA_FIELDS_MAX /* In place of the number of a field. */

/* Of a stored definition. An index keeps the behavior of the version with which it was created. */
enum schema_version {
    SCHEMA_VERSION_1 = 1, /* Release 0.4: no stemming. */
    SCHEMA_VERSION_2,     /* Requires WIRE_LEVEL_CHUNKS. */
};

enum schema_kind {
    SCHEMA_TEXT,
    SCHEMA_TAG,
    SCHEMA_NUMERIC,
    SCHEMA_VECTOR,
    SCHEMA_GEO,
    SCHEMA_KINDS
};
/* In the order of FT.INFO. Only those with a comment have an effect here. */
enum schema_flag {
    SCHEMA_CASESENSITIVE, /* Tags keep their case. */
    SCHEMA_SORTABLE,      /* Sorting ignores case, */
    SCHEMA_UNF,           /* unless this is set too. */
    SCHEMA_NOSTEM,        /* A word matches no other form of it. */
    SCHEMA_WITHSUFFIXTRIE,
    SCHEMA_INDEXEMPTY,
    SCHEMA_INDEXMISSING,
    SCHEMA_NOINDEX, /* The field has no terms, so no query matches it. */
    SCHEMA_FLAGS,
};
/* Options that trade features for memory in Redis, and have no effect here. In the order of FT.INFO. */
enum schema_hint {
    SCHEMA_NOFREQS,
    SCHEMA_NOFIELDS,
    SCHEMA_NOOFFSETS,
    SCHEMA_NOHL,
    SCHEMA_MAXTEXTFIELDS,
    SCHEMA_HINTS,
};
extern const char *const schema_hint_names[SCHEMA_HINTS];
extern const char *const schema_kind_names[SCHEMA_KINDS];
extern const char *const schema_flag_names[SCHEMA_FLAGS];

struct schema_field {
    struct slice identifier;     /* A field of the hash, or a path. */
    struct slice name;           /* Its name in queries. */
    const struct jsonpath *path; /* NULL in an index of hashes. */
    enum schema_kind kind;
    uint32_t flags;   /* A bit for each enum schema_flag. */
    uint32_t folding; /* schema.folding */
    bool is_stemmed;
    bool is_score;          /* See schema.score_field. */
    struct slice separator; /* Of tags: one byte, or none. */
    double weight;          /* Of text. */
    struct vector_format vector;
    /* What was requested, for FT.INFO. There is no graph (search_nearest.h). */
    bool is_hnsw;
    uint64_t hnsw_m, hnsw_ef_construction;
    uint64_t hnsw_ef_runtime; /* 0: not given. */
};

struct schema {
    enum schema_version version;
    enum key_type type;
    const struct slice *prefixes; /* At least one, which may be empty. */
    uint32_t prefix_count;
    struct slice filter;                      /* An expression that a key must pass; empty: none. */
    const struct index_filter *parsed_filter; /* NULL: none. */
    const char *language;                     /* Static, in lower case. */
    uint32_t folding;                         /* The enum words_flag that removes case. */
    uint32_t hints;                           /* A bit for each enum schema_hint. */
    struct slice *stop_words;                 /* Case-folded, and sorted. */
    uint32_t stop_word_count;
    uint64_t stop_word_filter[4]; /* A Bloom filter, which rules out most other words. */
    bool has_own_stop_words;
    double score;
    /* Where a key has its own score; empty: nowhere. It is indexed as an additional last field, without a name. */
    struct slice score_field;
    struct schema_field *fields;
    uint32_t field_count;
    uint64_t regex_cost;    /* Of all paths: replicas parse a definition without pausing. */
    uint64_t created_index; /* The log index of shard 0 at its creation. */
};

/* Overwrites @key with the reserved key of the index @name, in @database as clients name it. */
struct slice schema_key(struct buf *key, uint32_t database, struct slice name);
uint32_t schema_key_database(struct slice key);
struct slice schema_key_name(struct slice key);
/* Appends the stored form of the arguments that follow the name. */
void schema_encode(enum schema_version version, const struct slice *args, uint32_t count,
                   uint64_t created_index, struct buf *out);
/* Appends the arguments of the @stored definition, each after a space. */
void schema_describe(struct slice stored, struct buf *out);
/* Parses a stored form. @schema borrows from it and from the arena. False: @error has the reply. */
bool schema_parse(const struct document_context *context, struct slice stored,
                  struct schema *schema, char error[ARGUMENTS_ERROR_SIZE]);

static inline bool schema_has(const struct schema_field *field, enum schema_flag flag)
{
    return (field->flags >> flag & 1) != 0;
}
/* The number of fields that follow SCHEMA. */
static inline uint32_t schema_declared_count(const struct schema *schema)
{
    return schema->field_count - (schema->score_field.size > 0);
}
/* False if @schema has version 1. @error then has the reply, which names @feature. */
bool schema_require_version_2(const struct schema *schema, const char *feature, char *error);
/* The number of the field that queries call @name, or SCHEMA_NO_FIELD. */
uint32_t schema_find(const struct schema *schema, struct slice name);
/* True if the index covers @key, given that it has the right type. */
bool schema_covers(const struct schema *schema, struct slice key);
/* True if @word is a stop word. @number is then its index in schema.stop_words. */
bool schema_find_stop_word(const struct schema *schema, struct slice word, uint32_t *number);

#endif
