/* search_query.h - the query language of FT.SEARCH and FT.AGGREGATE, parsed into a filter and an optional KNN clause.
 *
 * The filter is a list of nodes in postfix order, so that neither parsing nor evaluation recurses. Each leaf concerns
 * one field; a word that may be in several fields becomes a union. */
#ifndef KV_SEARCH_SEARCH_QUERY_H
#define KV_SEARCH_SEARCH_QUERY_H

#include "node/search/location.h"
#include "node/search/pattern.h"
#include "node/search/search_index.h"

#define SEARCH_QUERY_SIZE_MAX (4u * 1024u * 1024u)
#define SEARCH_QUERY_NODES_MAX 16384u
#define SEARCH_QUERY_DEPTH_MAX 1024u

enum search_node_kind {
    /* Leaves that stand for a list of terms. */
    SEARCH_TERMS,  /* Any of the terms. */
    SEARCH_PHRASE, /* All of them, one after the other. */
    SEARCH_WORD,   /* The first, the second, which is its stem, or an inflection of that. */
    SEARCH_FUZZY,  /* A word that is similar to `fuzzy`, within bounds as below. */
    /* Leaves whose terms are pairs of an inclusive and an exclusive bound. */
    SEARCH_RANGE,    /* A term within the bounds. */
    SEARCH_SUFFIX,   /* The same, if it also ends with `pattern`, */
    SEARCH_INFIX,    /* contains it, */
    SEARCH_WILDCARD, /* matches it, */
    SEARCH_CIRCLE,   /* or is a point in `circle`. */
    /* Leaves without terms. */
    SEARCH_ALL,
    SEARCH_KEYS, /* `terms` has keys instead, which are sorted. */
    SEARCH_MISSING,
    SEARCH_RADIUS,
    SEARCH_STOP_WORDS, /* A phrase without any term, and thus without postings. */
    /* Operators. */
    SEARCH_NOT,
    SEARCH_OPTIONAL,
    SEARCH_AND,
    SEARCH_OR,
};

enum search_scorer {
    SEARCH_BM25STD,
    SEARCH_BM25STD_TANH,
    SEARCH_BM25,
    SEARCH_TFIDF,
    SEARCH_TFIDF_DOCNORM,
    SEARCH_DISMAX,
    SEARCH_DOCSCORE,
    SEARCH_HAMMING,
    SEARCH_SCORERS,
};

/* Where the words of an intersection may be. Zero-initialized: anywhere. */
struct search_proximity {
    uint32_t slop; /* The most other words between them. */
    bool has_slop;
    bool is_in_order;
};

struct search_node {
    enum search_node_kind kind;
    uint32_t first; /* The first node of its subtree. */
    uint32_t field;
    const struct slice *terms;
    uint32_t term_count;
    struct slice stop_words; /* Of a phrase, or of SEARCH_STOP_WORDS (stop_words.h). */
    union {
        struct slice pattern;
        const struct pattern_fuzzy *fuzzy;
        const struct geo_shape *circle;
        struct search_proximity proximity; /* Of SEARCH_AND. */
    };
    double weight;
    const float *vector;
    double radius;
    bool yields_distance;
    bool is_scored_tag; /* A leaf of tags under ~ or $weight. Other tags only filter. */
    /* Its subtree has only unquoted stop words, which the parser drops next to other operands. */
    bool is_noise;
    /* Operators are binary, but proximity concerns all operands of `a b c` at once. */
    bool is_merged;    /* Its operands count as those of its parent, which has the same kind. */
    bool is_closed;    /* It has fields or attributes of its own, and is never merged. */
    bool joins_fields; /* A union of the same text in several fields. */
};

struct search_query {
    struct search_node *nodes;
    uint32_t node_count;
    bool has_text;  /* Otherwise no score depends on statistics. */
    bool has_stems; /* It may have a SEARCH_WORD. */
    enum search_scorer scorer;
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
    bool is_legacy; /* See search_rules.h. */
    struct slice scorer;
    const char *language; /* NULL: that of the index. */
    bool is_verbatim, keeps_stop_words;
    struct search_proximity proximity;
    struct arguments keys; /* INKEYS; `at` is NULL without it. */
    struct buf *filters;   /* FILTER and GEOFILTER; NULL: none. */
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
