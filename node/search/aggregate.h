/* aggregate.h - the pipeline of FT.AGGREGATE: LOAD, GROUPBY with REDUCE, APPLY, FILTER, SORTBY and LIMIT.
 *
 * A row has one cell for each property. The inputs are the properties that come from the document: those of LOAD, and
 * any other name that a step uses before the first GROUPBY. In a split database, the pipeline runs on the merged
 * rows. */
#ifndef KV_SEARCH_AGGREGATE_H
#define KV_SEARCH_AGGREGATE_H

#include "node/engine/jobs/task.h"
#include "node/search/expression.h"
#include "node/search/schema.h"

#define AGGREGATE_PROPERTIES_MAX 512u
#define AGGREGATE_STEPS_MAX 64u

struct aggregate_property {
    struct slice name;
    bool is_input;
    /* Of an input. */
    struct slice identifier;          /* What LOAD names; empty: the name must be in the schema. */
    const struct schema_field *field; /* NULL: it is not in the schema. */
    bool is_number;
};

struct aggregate {
    const struct document_context *context;
    struct aggregate_property properties[AGGREGATE_PROPERTIES_MAX];
    uint32_t property_count;
    uint32_t first_visible; /* The properties before this one did not pass the last GROUPBY. */
    struct aggregate_step *steps;
    uint32_t step_count;
    bool is_grouped;
    bool loads_all;
};

/* ---- aggregate_parse.c ----------------------------------------------------------------------- */

struct aggregate *aggregate_create(const struct document_context *context);
/* Parses one step. @is_step is false, and nothing is consumed, if the next argument begins none. */
bool aggregate_parse_step(struct aggregate *aggregate, struct arguments *arguments, bool *is_step);
/* Returns the @slot of the property @name, which becomes an input if it is new. False: @error has the reply. */
bool aggregate_use(struct aggregate *aggregate, struct slice name, uint32_t *slot, char *error);
/* The number of matches, from the first on, that can affect the result. Their order is that of the input @property, or
 * any order if that is NULL. INT64_MAX: all. */
uint64_t aggregate_needed_count(const struct aggregate *aggregate,
                                const struct aggregate_property **property, bool *is_descending);

/* ---- aggregate.c ----------------------------------------------------------------------------- */

struct aggregate_row {
    struct slice fields; /* As search_row.fields. */
    struct cell *cells;
    struct cell *keys; /* What the current step sorts by. */
};

struct aggregate_table {
    struct aggregate_row *rows;
    uint64_t count;
    uint64_t total; /* The count before the last LIMIT or MAX. */
};

/* Runs the pipeline on @table, whose total is the number of matches, and whose rows have only their fields. Uses the
 * task of @eval. */
void aggregate_run(struct eval *eval, const struct aggregate *aggregate,
                   struct aggregate_table *table);
/* Appends the properties of @row as a map. */
void aggregate_put_row(struct eval *eval, const struct aggregate *aggregate,
                       const struct aggregate_row *row, struct buf *out, int protocol);

#endif
