/* search_query_inner.h - internals shared by the source files of search_query.h.
 *
 *   search_query.c          operators, groups, fields and attributes
 *   search_query_leaf.c     words, phrases, tags and numbers
 *   search_query_vector.c   KNN and VECTOR_RANGE */
#ifndef KV_SEARCH_SEARCH_QUERY_INNER_H
#define KV_SEARCH_SEARCH_QUERY_INNER_H

#include "node/search/search_query.h"
#include "node/search/words.h"

/* A bit for each field. */
struct search_fields {
    uint64_t bits[(SCHEMA_FIELDS_MAX + 63) / 64];
};

struct search_parser {
    const struct document_context *context;
    const struct schema *schema;
    const struct search_query_options *options;
    struct search_query *query;
    struct slice text;
    uint64_t at;
    struct buf *nodes;
    struct buf *scratch;    /* For one term. */
    struct buf *terms;      /* The slices of the current leaf. */
    struct buf *words;      /* The slices of the current phrase. */
    struct buf *stop_words; /* Of the current phrase. */
    char *error;
};

/* Functions that return bool and are not questions return false after an error. */

/* ---- search_query.c -------------------------------------------------------------------------- */

bool search_syntax_error(const struct search_parser *parser, const char *expected);
bool search_unsupported(const struct search_parser *parser, const char *feature);
/* Skips white space and returns the next byte, or 0 at the end. */
uint8_t search_peek(struct search_parser *parser);
/* Skips white space, and consumes @text if it follows, ignoring case. */
bool search_accept(struct search_parser *parser, const char *text);
bool search_expect(struct search_parser *parser, const char *text);
/* Consumes the word at the current position, with its backslashes; it may be empty. */
struct slice search_read_word(struct search_parser *parser);
/* Reads a parameter, which gives its value, or else the text up to white space or a bracket. */
bool search_read_value(struct search_parser *parser, struct slice *value);
/* Reads the name after an @. */
bool search_read_field(struct search_parser *parser, uint32_t *field);
bool search_add_leaf(struct search_parser *parser, struct search_node node);
/* Applies the operator @kind to the last one or two subtrees. */
bool search_add_operator(struct search_parser *parser, enum search_node_kind kind);

/* ---- search_query_leaf.c: each adds one subtree ---------------------------------------------- */

/* A word, a parameter or a phrase, in any of the text @fields. */
bool search_parse_text(struct search_parser *parser, const struct search_fields *fields);
/* These begin after the opening bracket. */
bool search_parse_tags(struct search_parser *parser, uint32_t field);
bool search_parse_range(struct search_parser *parser, uint32_t field);
/* An operator such as >=, and a number. */
bool search_parse_comparison(struct search_parser *parser, uint32_t field);

/* ---- search_query_vector.c: both begin after the opening bracket ----------------------------- */

bool search_parse_radius(struct search_parser *parser, uint32_t field);
bool search_parse_knn(struct search_parser *parser);
/* Handles the attribute @name of @node, which is NULL for the KNN clause. */
bool search_set_vector_attribute(struct search_parser *parser, struct search_node *node,
                                 struct slice name, struct slice value);

#endif
