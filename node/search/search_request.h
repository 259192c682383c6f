/* search_request.h - a parsed FT.SEARCH, FT.AGGREGATE, FT.HYBRID or FT.TAGVALS. */
#ifndef KV_SEARCH_SEARCH_REQUEST_H
#define KV_SEARCH_SEARCH_REQUEST_H

#include "node/search/aggregate.h"
#include "node/search/search_cursor.h"
#include "node/search/search_query.h"
#include "node/search/search_rules.h"

#define SEARCH_DEFAULT_TIMEOUT UINT64_MAX

enum search_command {
    SEARCH_FT_SEARCH,
    SEARCH_FT_AGGREGATE,
    SEARCH_FT_HYBRID,
    SEARCH_FT_TAGVALS,
    SEARCH_COMMANDS
};
extern const char *const search_command_names[SEARCH_COMMANDS];

enum search_source {
    SEARCH_FROM_VALUE, /* A field of the hash, or a path. */
    SEARCH_FROM_TAGS,  /* The list of a field's terms. */
    SEARCH_FROM_KEY,
    SEARCH_FROM_SCORE,
    SEARCH_FROM_DISTANCE,
    SEARCH_FROM_TEXT_SCORE, /* Of FT.HYBRID. */
};

/* What RETURN gives for a column without a value. */
enum search_fallback {
    SEARCH_FALLBACK_NONE,
    SEARCH_FALLBACK_KEY,
    SEARCH_FALLBACK_NULL, /* If its path has a match. */
};

/* Something that each row returns, or is sorted by. */
struct search_column {
    struct slice name;
    enum search_source source;
    enum search_fallback fallback;
    struct slice identifier;
    const struct jsonpath *path; /* NULL in an index of hashes, or if the identifier is no path. */
    bool is_first_scalar;        /* An array yields its first element, as in the index. */
    uint32_t field;              /* In the schema, or SCHEMA_NO_FIELD. */
    bool is_number;              /* Text is converted. */
    bool is_sort_text;           /* It has the form of extract_sort_text(). */
    bool is_in_index;            /* It equals the data of its field, where a document has that. */
    uint32_t slot;               /* Of its property in a pipeline. */
};

struct search_request {
    const struct document_context *context;
    enum search_command command;
    struct schema schema;
    struct search_query query;
    struct aggregate *aggregate;        /* NULL for FT.SEARCH. */
    bool runs_head;                     /* Each match goes through the head of the pipeline. */
    const struct search_hybrid *hybrid; /* NULL for other commands. */
    struct search_column *columns;
    uint32_t column_count;
    bool loads_all;   /* The whole value follows the columns. */
    bool has_content; /* The reply has fields. */
    bool with_scores, with_sort_keys;
    bool needs_scores; /* They are shown or decide the order, and the query has text. */
    bool is_sorted, is_descending;
    struct search_column sort;
    uint64_t offset, count;
    uint64_t timeout_ms; /* 0: none. */
    struct search_cursor_options cursor;
    bool is_export;       /* See search_export_choose(). */
    bool has_legacy_rows; /* See search_request_use_legacy_rows(). */
};

/* The query of the whole request is that of SEARCH, and its distance is the score of VSIM. */
struct search_hybrid {
    struct search_request text, nearest; /* Each selects one window. */
    double radius;
    bool is_linear;
    double alpha, beta, constant;
    struct slice text_score_name, score_name; /* Empty: none. */
};

/* Parses the @count arguments that follow the name of the index with the stored @definition. @request borrows from
 * both, from the arena and from @context. False: @error has the reply. */
bool search_request_parse(const struct document_context *context, struct slice definition,
                          struct search_rules rules, enum search_command command,
                          const struct slice *args, uint32_t count, struct search_request *request,
                          char error[ARGUMENTS_ERROR_SIZE]);
/* Makes an FT.SEARCH or FT.AGGREGATE exchange rows as release 0.4 does: each has its fields, as text, and the
 * coordinator runs the whole pipeline. */
void search_request_use_legacy_rows(struct search_request *request, bool is_coordinator);

#endif
