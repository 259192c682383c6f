/* search_query.h - the query language of FT.SEARCH and FT.AGGREGATE, parsed into a filter and an optional KNN clause.
 *
 * The filter is a list of nodes in postfix order, so that neither parsing nor evaluation recurses. Each leaf concerns
 * one field; a word that may be in several fields becomes a union. */
#ifndef KV_SEARCH_SEARCH_QUERY_H
#define KV_SEARCH_SEARCH_QUERY_H

#include "node/search/search_index.h"

#define SEARCH_QUERY_SIZE_MAX (4u * 1024u * 1024u)
#define SEARCH_QUERY_NODES_MAX 16384u
#define SEARCH_QUERY_DEPTH_MAX 1024u

enum search_node_kind {
    /* Leaves that name terms. */
    SEARCH_TERMS,  /* Any of the terms. */
    SEARCH_PHRASE, /* All of them, one after the other. */
    SEARCH_RANGE,  /* A term from the first up to the second, exclusive. */
    SEARCH_SUFFIX, /* The same, if it also ends with the third, */
    SEARCH_INFIX,  /* or contains it. */
    /* Other leaves. */
    SEARCH_ALL,
    SEARCH_MISSING,
    SEARCH_RADIUS,
    SEARCH_STOP_WORDS, /* A phrase without any term, and thus without postings. */
    /* Operators. */
    SEARCH_NOT,
    SEARCH_OPTIONAL,
    SEARCH_AND,
    SEARCH_OR,
};

struct search_node {
    enum search_node_kind kind;
    uint32_t first; /* The first node of its subtree. */
    uint32_t field;
    const struct slice *terms;
    uint32_t term_count;
    struct slice stop_words; /* Of a phrase, or of SEARCH_STOP_WORDS (stop_words.h). */
    double weight;
    const float *vector;
    double radius;
    bool yields_distance;
    /* Its subtree has only unquoted stop words, which the parser drops next to other operands. */
    bool is_noise;
};

struct search_query {
    struct search_node *nodes;
    uint32_t node_count;
    bool has_text; /* Otherwise all scores are 0. */
    /* KNN */
    const float *vector; /* NULL: there is no such clause. */
    uint32_t vector_field;
    uint64_t neighbor_count;
    uint64_t ef_runtime;        /* 0: not given. */
    struct slice distance_name; /* Of the distance that KNN or a range yields; empty: none. */
};

/* What the options of the command say about its query. */
struct search_query_options {
    const struct document_context *context;
    struct arguments parameters; /* Names and values. */
    struct arguments fields;     /* INFIELDS; none: all text fields. */
    uint64_t dialect;
    struct slice scorer;
};

struct search_query_options search_query_default_options(const struct document_context *context);
/* Parses one option. @is_option is false, and nothing is consumed, if the next argument begins none. */
bool search_query_parse_option(struct search_query_options *options, struct arguments *arguments,
                               bool *is_option);
/* Call if scores are used. False: @error has the reply. */
bool search_query_check_scorer(const struct search_query_options *options,
                               char error[ARGUMENTS_ERROR_SIZE]);

/* @query borrows from the arena and the arguments. False: @error has the reply. */
bool search_query_parse(const struct document_context *context, const struct schema *schema,
                        struct slice text, const struct search_query_options *options,
                        struct search_query *query, char error[ARGUMENTS_ERROR_SIZE]);

#endif
