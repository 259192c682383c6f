/* search_query_token.h - the tokenizer of the query language. No other code decides where a token ends. */
#ifndef KV_SEARCH_SEARCH_QUERY_TOKEN_H
#define KV_SEARCH_SEARCH_QUERY_TOKEN_H

#include "node/search/schema.h"

/* What the parser expects next. */
enum search_mode {
    SEARCH_MODE_EXPRESSION, /* Punctuation without a meaning separates tokens, like white space. */
    SEARCH_MODE_TEXT,       /* The same after the colon of a field, where a lone * is any word. */
    SEARCH_MODE_TAG,        /* A word extends to the next | or }. */
    SEARCH_MODE_VALUE,      /* A word, such as -1.5e3, extends to the next space or bracket. */
    SEARCH_MODE_COMPARISON, /* A symbol such as >=. */
};

enum search_token_kind {
    SEARCH_TOKEN_END,
    SEARCH_TOKEN_SYMBOL,
    SEARCH_TOKEN_FIELD,    /* @name */
    SEARCH_TOKEN_MISSING,  /* ismissing(@name) */
    SEARCH_TOKEN_UNCLOSED, /* A quote without its end. */
    /* Those with text to search for. */
    SEARCH_TOKEN_WORD,      /* Also a compound such as covid-19, 3.5 or don't. */
    SEARCH_TOKEN_PARAMETER, /* $name */
    SEARCH_TOKEN_QUOTED,
    SEARCH_TOKEN_WILDCARD, /* w'pattern' */
};

struct search_token {
    enum search_token_kind kind;
    struct slice text;               /* Without quotes, stars, @ and $, but with its backslashes. */
    uint64_t begin, end;             /* Of the whole token. */
    bool is_open_start, is_open_end; /* It has a * there. */
    uint8_t quote;    /* The quote around it, even if that is only punctuation; or 0. */
    uint8_t distance; /* The parser sets this for a fuzzy word. */
};

struct search_tokenizer {
    const struct document_context *context;
    struct slice text;
    uint64_t at;
    enum schema_version version;
    uint64_t dialect;
};

/* Consumes the next token. To look ahead, use a copy of @tokenizer. */
struct search_token search_token_next(struct search_tokenizer *tokenizer, enum search_mode mode);
/* True if @token is the symbol or keyword @text, ignoring case. */
bool search_token_is(const struct search_token *token, const char *text);

static inline bool search_token_is_open(const struct search_token *token)
{
    return token->is_open_start || token->is_open_end;
}

#endif
