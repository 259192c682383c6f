/* aggregate.h - the pipeline of FT.AGGREGATE: LOAD, GROUPBY with REDUCE, APPLY, FILTER, SORTBY and LIMIT.
 *
 * A row has one cell for each property. The inputs are the properties that come from the document: those of LOAD, and
 * any other name that a step uses before the first GROUPBY.
 *
 * The head of the pipeline runs in each shard, on one match at a time: the leading APPLY and FILTER steps, and then a
 * GROUPBY or a limit. The other steps run on the merged groups or rows.
 *
 * An export (search_export.h) divides its pipeline into stages instead, each of which ends with a limit. Within a
 * stage, no row affects whether another one passes, or what it is sorted by. */
#ifndef KV_SEARCH_AGGREGATE_H
#define KV_SEARCH_AGGREGATE_H

#include "node/engine/jobs/task.h"
#include "node/search/expression.h"
#include "node/search/schema.h"

#define AGGREGATE_PROPERTIES_MAX 512u
#define AGGREGATE_STEPS_MAX 64u
#define AGGREGATE_STAGES_MAX (AGGREGATE_STEPS_MAX + 1)

struct aggregate_property {
    struct slice name;
    bool is_input;
    bool is_early; /* The head, or a stage, needs it of every match. */
    /* Of an input. */
    struct slice identifier;          /* What LOAD names; empty: the name must be in the schema. */
    const struct schema_field *field; /* NULL: it is not in the schema. */
};

struct aggregate_head {
    uint32_t step_count;
    const struct aggregate_step *group, *sort; /* Its last step, or NULL. */
    uint64_t offset, count;                    /* The rows that it keeps. */
    bool has_expressions;                      /* That are evaluated for every match. */
    bool needs_positions;                      /* See reducer_add(). */
};

struct aggregate_stage {
    uint32_t first_step, end_step;
    bool has_filter;
    uint64_t offset, count; /* The rows that it keeps. */
};

struct aggregate {
    const struct document_context *context;
    struct aggregate_property properties[AGGREGATE_PROPERTIES_MAX];
    uint32_t property_count;
    uint32_t first_visible; /* The properties before this one did not pass the last GROUPBY. */
    struct aggregate_step *steps;
    uint32_t step_count;
    struct aggregate_head head;
    enum schema_version version;
    bool is_grouped;
    bool loads_all;
};

/* ---- aggregate_parse.c ----------------------------------------------------------------------- */

struct aggregate *aggregate_create(const struct document_context *context,
                                   enum schema_version version);
/* Parses one step. @is_step is false, and nothing is consumed, if the next argument begins none. */
bool aggregate_parse_step(struct aggregate *aggregate, struct arguments *arguments, bool *is_step);
/* Returns the @slot of the property @name, which becomes an input if it is new. False: @error has the reply. */
bool aggregate_use(struct aggregate *aggregate, struct slice name, uint32_t *slot, char *error);
/* Ends the pipeline with a limit of @count rows, unless it has one. Errors as aggregate_use(). */
bool aggregate_limit_by_default(struct aggregate *aggregate, uint64_t count, char *error);

/* ---- aggregate_plan.c ------------------------------------------------------------------------ */

/* What the head may contain besides APPLY. FILTER and GROUPBY require that no later match displaces an earlier one. */
enum aggregate_reach {
    AGGREGATE_REACH_NONE,
    AGGREGATE_REACH_LIMIT,
    AGGREGATE_REACH_SORTBY,
    AGGREGATE_REACH_ALL,
};

void aggregate_plan(struct aggregate *aggregate, enum aggregate_reach reach);
/* For a pipeline without GROUPBY, instead of a head. Adds to the first @count @stages, and returns their new number,
 * which is at least 1. */
uint32_t aggregate_plan_stages(struct aggregate *aggregate, struct aggregate_stage *stages,
                               uint32_t count);
/* The rows will arrive in the order of the SORTBY that ends the head, so only its limit remains. */
void aggregate_skip_head_sort(struct aggregate *aggregate);
/* If the head only sorts by one input, returns that; otherwise NULL. */
const struct aggregate_property *aggregate_sole_sort_key(const struct aggregate *aggregate,
                                                         bool *is_descending);

/* ---- aggregate.c ----------------------------------------------------------------------------- */

struct aggregate_row {
    struct slice fields; /* Sized names and values, for LOAD *. */
    struct cell *cells;
    struct slice sort_key; /* Of the current step. */
};

struct aggregate_table {
    struct aggregate_row *rows;
    uint64_t count;
    uint64_t total; /* The count before the last LIMIT or MAX. */
};

enum aggregate_verdict { AGGREGATE_PASSED, AGGREGATE_REJECTED, AGGREGATE_FAILED };

/* Evaluates @stage on the early @cells of a match. Replaces the contents of @out with its sort key, or with the error
 * reply. Overwrites @scratch. */
enum aggregate_verdict aggregate_run_stage(const struct aggregate *aggregate,
                                           const struct aggregate_stage *stage, struct cell *cells,
                                           struct buf *scratch, struct buf *out);

/* These use the task of @eval. */

/* Evaluates each APPLY on the @cells of one row, and with @uses_filters each FILTER. False if one rejects the row. */
bool aggregate_run_row(struct eval *eval, const struct aggregate *aggregate, struct cell *cells,
                       bool uses_filters);
/* Evaluates the expressions of the head on the early @cells of a match. False if a FILTER rejects it. */
bool aggregate_run_head(struct eval *eval, const struct aggregate *aggregate, struct cell *cells);
/* Appends the sort key (cell_codec.h) of @cells for a SORTBY @step. Overwrites @scratch. */
void aggregate_put_sort_key(const struct aggregate *aggregate, const struct aggregate_step *step,
                            const struct cell *cells, struct buf *scratch, struct buf *out);
/* Runs the rest of the pipeline. @table has the groups of the head, or the inputs of the rows that it has kept. */
void aggregate_run(struct eval *eval, const struct aggregate *aggregate,
                   struct aggregate_table *table);
/* Appends the properties of @row as a map. */
void aggregate_put_row(struct eval *eval, const struct aggregate *aggregate,
                       const struct aggregate_row *row, struct buf *out, int protocol);

#endif
