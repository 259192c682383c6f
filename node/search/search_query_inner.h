/* search_query_inner.h - internals shared by the source files of search_query.h.
 *
 *   search_query.c          operators, groups, fields and attributes
 *   search_query_read.c     tokens (search_query_token.h), parameters and syntax errors
 *   search_query_nodes.c    the list of nodes, and the terms of leaves
 *   search_query_leaf.c     words, phrases and tags
 *   search_query_number.c   numeric ranges and circles
 *   search_query_options.c  the options of the command
 *   search_query_vector.c   KNN and VECTOR_RANGE */
#ifndef KV_SEARCH_SEARCH_QUERY_INNER_H
#define KV_SEARCH_SEARCH_QUERY_INNER_H

#include "node/search/search_query.h"
#include "node/search/search_query_token.h"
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
    struct search_tokenizer input;
    struct buf *nodes;
    struct buf *scratch;    /* For one term. */
    struct buf *terms;      /* The slices of the current leaf. */
    struct buf *words;      /* The slices of the current phrase. */
    struct buf *stop_words; /* Of the current phrase. */
    char *error;
};

/* Functions that return bool and are not questions return false after an error. */

/* ---- search_query_read.c --------------------------------------------------------------------- */

bool search_syntax_error(const struct search_parser *parser, const char *expected);
bool search_unsupported(const struct search_parser *parser, const char *feature);
struct search_token search_peek(const struct search_parser *parser, enum search_mode mode);
/* These consume the symbol or keyword @text if it is next. The default mode is that of expressions. */
bool search_accept_in(struct search_parser *parser, enum search_mode mode, const char *text);
bool search_accept(struct search_parser *parser, const char *text);
bool search_expect(struct search_parser *parser, const char *text);
/* Reads a token of @kind, which an error describes as @expected. */
bool search_read_name(struct search_parser *parser, enum search_token_kind kind,
                      const char *expected, struct slice *name);
/* Reads the name of a field from a token of @kind. */
bool search_read_field(struct search_parser *parser, enum search_token_kind kind, uint32_t *field);
bool search_find_field(const struct search_parser *parser, struct slice name, uint32_t *field);
/* Reads a token with text. The text of a parameter is its value. */
bool search_read_text(struct search_parser *parser, enum search_mode mode, const char *expected,
                      struct search_token *token);
bool search_read_value(struct search_parser *parser, struct slice *value);

/* ---- search_query_nodes.c -------------------------------------------------------------------- */

static inline uint32_t search_node_count(const struct search_parser *parser)
{
    return (uint32_t)(parser->nodes->size / sizeof(struct search_node));
}
static inline struct search_node *search_node_at(const struct search_parser *parser, uint32_t at)
{
    return (struct search_node *)(void *)parser->nodes->data + at;
}
static inline struct search_node *search_last_node(const struct search_parser *parser)
{
    return search_node_at(parser, search_node_count(parser) - 1);
}
bool search_add_leaf(struct search_parser *parser, struct search_node node);
/* Applies the operator @kind to the last one or two subtrees. */
bool search_add_operator(struct search_parser *parser, enum search_node_kind kind);
/* Makes the tags of the last subtree add to the score. */
void search_score_tags(struct search_parser *parser);
/* Adds parser.scratch to parser.terms. */
void search_keep_term(const struct search_parser *parser);
/* Makes a leaf of the terms from the byte offset @begin of parser.terms on, and removes them. */
bool search_add_terms(struct search_parser *parser, struct search_node node, uint64_t begin);

/* ---- search_query_leaf.c: each adds one subtree ---------------------------------------------- */

/* A word, a fuzzy word, a parameter, a wildcard or a phrase, in any of the text @fields. */
bool search_parse_text(struct search_parser *parser, const struct search_fields *fields);
/* Begins after the opening brace. */
bool search_parse_tags(struct search_parser *parser, uint32_t field);

/* ---- search_query_number.c: each adds one subtree -------------------------------------------- */

/* These begin after the opening bracket. */
bool search_parse_range(struct search_parser *parser, uint32_t field);
bool search_parse_circle(struct search_parser *parser, uint32_t field);
/* An operator such as >=, and a number. */
bool search_parse_comparison(struct search_parser *parser, uint32_t field);
/* The same from the @values of FILTER and GEOFILTER. */
bool search_add_range_filter(struct search_parser *parser, uint32_t field,
                             const struct slice values[2]);
bool search_add_circle_filter(struct search_parser *parser, uint32_t field,
                              const struct slice values[4]);

/* ---- search_query_options.c ------------------------------------------------------------------ */

/* Reads the value of SLOP or $slop. */
bool search_parse_slop(struct slice value, struct search_proximity *proximity, char *error);
/* Sets the scorer, and intersects the finished filter with those of the options. */
bool search_apply_options(struct search_parser *parser);

/* ---- search_query_vector.c: both begin after the opening bracket ----------------------------- */

bool search_parse_radius(struct search_parser *parser, uint32_t field);
bool search_parse_knn(struct search_parser *parser);
/* Handles the attribute @name of @node, which is NULL for the KNN clause. */
bool search_set_vector_attribute(struct search_parser *parser, struct search_node *node,
                                 struct slice name, struct slice value);

#endif
