/* aggregate_parse.c - see aggregate.h. */
#include "node/search/aggregate_inner.h"
#include "node/search/words.h"
#include "storage/base/check.h"

static const char *const function_names[REDUCER_FUNCTIONS] = {"count",
                                                              "min",
                                                              "max",
                                                              "sum",
                                                              "avg",
                                                              "stddev",
                                                              "count_distinct",
                                                              "tolist",
                                                              "quantile",
                                                              "count_distinctish",
                                                              "first_value",
                                                              "random_sample"};

struct aggregate *aggregate_create(const struct document_context *context,
                                   enum schema_version version)
{
    struct aggregate *aggregate = arena_alloc(context->arena, sizeof *aggregate);
    *aggregate = (struct aggregate){
        .context = context,
        .version = version,
        .steps = arena_alloc(context->arena, AGGREGATE_STEPS_MAX * sizeof *aggregate->steps)};
    return aggregate;
}

/* ---- properties ------------------------------------------------------------------------------ */

static bool find(const struct aggregate *aggregate, struct slice name, uint32_t *slot)
{
    document_charge(aggregate->context, aggregate->property_count / 32);
    for (*slot = aggregate->first_visible; *slot < aggregate->property_count; ++*slot) {
        if (slice_equal(aggregate->properties[*slot].name, name)) return true;
    }
    return false;
}

static bool add(struct aggregate *aggregate, struct aggregate_property property, char *error)
{
    uint32_t slot = 0;
    if (find(aggregate, property.name, &slot))
        return arguments_fail(error, "Property '%.*s' specified more than once",
                              ARGUMENTS_SHOW(property.name));
    if (property.name.size > SCHEMA_NAME_SIZE_MAX)
        return arguments_fail(error, "the name of a property has at most %u bytes",
                              SCHEMA_NAME_SIZE_MAX);
    if (aggregate->property_count == AGGREGATE_PROPERTIES_MAX)
        return arguments_fail(error, "a pipeline has at most %u properties",
                              AGGREGATE_PROPERTIES_MAX);
    aggregate->properties[aggregate->property_count++] = property;
    return true;
}

bool aggregate_use(struct aggregate *aggregate, struct slice name, uint32_t *slot, char *error)
{
    if (find(aggregate, name, slot)) return true;
    if (aggregate->is_grouped)
        return arguments_fail(error, "Property '%.*s' is not among the results of GROUPBY",
                              ARGUMENTS_SHOW(name));
    return add(aggregate, (struct aggregate_property){.name = name, .is_input = true}, error);
}

static bool use_next(struct aggregate *aggregate, struct arguments *list, uint32_t *slot)
{
    struct slice name;
    return arguments_text(list, "a property", &name) &&
           aggregate_use(aggregate, arguments_field(name), slot, list->error);
}

/* ---- steps ----------------------------------------------------------------------------------- */

static bool parse_load(struct aggregate *aggregate, struct arguments *arguments)
{
    struct arguments list;
    if (aggregate->is_grouped) return arguments_fail(arguments->error, "LOAD must precede GROUPBY");
    aggregate->loads_all |= arguments->left > 0 && slice_equal(*arguments->at, slice_text("*"));
    if (arguments_take(arguments, "*")) return true;
    if (!arguments_list(arguments, "LOAD", 3 * AGGREGATE_PROPERTIES_MAX, &list)) return false;
    while (list.left > 0) {
        struct slice identifier;
        uint32_t slot = 0;
        if (!arguments_text(&list, "LOAD", &identifier)) return false;
        struct slice name = identifier = arguments_field(identifier);
        if (arguments_take(&list, "AS") && !arguments_text(&list, "AS", &name)) return false;
        const uint32_t count = aggregate->property_count;
        if (!aggregate_use(aggregate, name, &slot, list.error)) return false;
        CHECK(slot < AGGREGATE_PROPERTIES_MAX);
        struct aggregate_property *property = &aggregate->properties[slot];
        /* All inputs are loaded before the first step, so a name cannot change its meaning. */
        if (slot < count &&
            (!property->is_input ||
             !slice_equal(identifier, property->identifier.size > 0 ? property->identifier : name)))
            return arguments_fail(list.error, "Property '%.*s' specified more than once",
                                  ARGUMENTS_SHOW(name));
        property->identifier = identifier;
    }
    return true;
}

/* As in Redis. */
static struct slice default_name(const struct aggregate *aggregate, enum reducer_function function,
                                 const struct arguments *list)
{
    struct buf *name = arena_buf(aggregate->context->arena);
    buf_text(name, "__generated_alias");
    buf_text(name, function_names[function]);
    for (uint32_t i = 0; i < list->left; i++) {
        if (i > 0) buf_u8(name, ',');
        words_append(aggregate->context, name, arguments_field(list->at[i]), WORDS_FOLD);
    }
    return buf_slice(name);
}

/* A quantile is exact, whatever its resolution. */
static bool parse_quantile(struct arguments *list, struct reducer *reducer)
{
    uint64_t resolution = 0;
    if (!arguments_number(list, "QUANTILE", &reducer->quantile)) return false;
    if (reducer->quantile > 1)
        return arguments_fail(list->error, "Percentage must be between 0.0 and 1.0");
    return list->left == 0 ||
           arguments_count(list, "the resolution of QUANTILE", REDUCER_SAMPLE_MAX, &resolution);
}

static bool parse_reducer_arguments(struct aggregate *aggregate, struct arguments *list,
                                    struct reducer *reducer)
{
    if (reducer->function == REDUCER_COUNT) return true;
    if (!use_next(aggregate, list, &reducer->slot)) return false;
    if (reducer->function == REDUCER_QUANTILE) return parse_quantile(list, reducer);
    if (reducer->function == REDUCER_RANDOM_SAMPLE)
        return arguments_count(list, "RANDOM_SAMPLE", REDUCER_SAMPLE_MAX, &reducer->sample_count);
    if (reducer->function != REDUCER_FIRST_VALUE || !arguments_take(list, "BY")) return true;

    if (!use_next(aggregate, list, &reducer->sort_slot)) return false;
    reducer->is_sorted = true;
    reducer->is_descending = !arguments_take(list, "ASC") && arguments_take(list, "DESC");
    return true;
}

static bool parse_reducer(struct aggregate *aggregate, struct arguments *arguments,
                          struct reducer *reducer, struct slice *name)
{
    struct arguments list;
    *reducer = (struct reducer){0};
    if (arguments->left == 0) return arguments_fail(arguments->error, "REDUCE needs a function");
    while (!arguments_take(arguments, function_names[reducer->function])) {
        if (++reducer->function == REDUCER_FUNCTIONS) return arguments_reject(arguments, "REDUCE");
    }
    if (!arguments_list(arguments, "REDUCE", AGGREGATE_KEYS_MAX, &list)) return false;
    *name = default_name(aggregate, reducer->function, &list);
    if (!parse_reducer_arguments(aggregate, &list, reducer)) return false;
    if (list.left > 0)
        return arguments_fail(list.error, "REDUCE %s does not take the argument '%.*s'",
                              function_names[reducer->function], ARGUMENTS_SHOW(*list.at));
    return !arguments_take(arguments, "AS") || arguments_text(arguments, "AS", name);
}

static bool parse_keys(struct aggregate *aggregate, struct arguments *arguments,
                       struct aggregate_step *step)
{
    const bool is_sort = step->kind == AGGREGATE_SORTBY;
    struct arguments list;
    if (!arguments_list(arguments, is_sort ? "SORTBY" : "GROUPBY", AGGREGATE_KEYS_MAX, &list))
        return false;
    step->keys = arena_alloc(aggregate->context->arena, (list.left + 1ull) * sizeof *step->keys);
    while (list.left > 0) {
        struct aggregate_key *key = &step->keys[step->key_count++];
        if (!use_next(aggregate, &list, &key->slot)) return false;
        key->is_descending = is_sort && !arguments_take(&list, "ASC") &&
                             arguments_take(&list, "DESC");
    }
    if (is_sort && (arguments_take(arguments, "ASC") || arguments_take(arguments, "DESC")))
        return arguments_fail(arguments->error, "the count of SORTBY must include ASC and DESC");
    return true;
}

static bool parse_group(struct aggregate *aggregate, struct arguments *arguments,
                        struct aggregate_step *step)
{
    struct slice names[2 * AGGREGATE_KEYS_MAX];
    if (!parse_keys(aggregate, arguments, step)) return false;
    for (uint32_t i = 0; i < step->key_count; i++)
        names[i] = aggregate->properties[step->keys[i].slot].name;
    step->reducers = arena_alloc(aggregate->context->arena,
                                 AGGREGATE_KEYS_MAX * sizeof *step->reducers);
    for (; arguments_take(arguments, "REDUCE"); step->reducer_count++) {
        if (step->reducer_count == AGGREGATE_KEYS_MAX)
            return arguments_fail(arguments->error, "GROUPBY has at most %u reducers",
                                  AGGREGATE_KEYS_MAX);
        if (!parse_reducer(aggregate, arguments, &step->reducers[step->reducer_count],
                           &names[step->key_count + step->reducer_count]))
            return false;
    }
    aggregate->is_grouped = true;
    step->slot = aggregate->first_visible = aggregate->property_count;
    for (uint32_t i = 0; i < step->key_count + step->reducer_count; i++) {
        if (!add(aggregate, (struct aggregate_property){.name = names[i]}, arguments->error))
            return false;
    }
    return true;
}

static bool parse_expression(struct aggregate *aggregate, struct arguments *arguments,
                             struct aggregate_step *step)
{
    struct slice text;
    if (!arguments_text(arguments, "APPLY or FILTER", &text) ||
        !expression_parse(aggregate->context, text, aggregate->version, &step->expression,
                          arguments->error))
        return false;
    for (uint32_t i = 0; i < step->expression.count; i++) {
        struct expression_step *part = &step->expression.steps[i];
        if (part->is_property &&
            !aggregate_use(aggregate, part->constant.text, &part->slot, arguments->error))
            return false;
    }
    if (step->kind == AGGREGATE_FILTER) return true;
    if (arguments_take(arguments, "AS") && !arguments_text(arguments, "AS", &text)) return false;
    return find(aggregate, text, &step->slot) ||
           add(aggregate, (struct aggregate_property){.name = text}, arguments->error);
}

/* NULL: @error has the reply. */
static struct aggregate_step *add_step(struct aggregate *aggregate, enum aggregate_step_kind kind,
                                       char *error)
{
    if (aggregate->step_count == AGGREGATE_STEPS_MAX) {
        (void)arguments_fail(error, "a pipeline has at most %u steps",
                             AGGREGATE_STEPS_MAX); /* Always false. */
        return NULL;
    }
    aggregate->steps[aggregate->step_count] = (struct aggregate_step){.kind = kind,
                                                                      .count = INT64_MAX};
    return &aggregate->steps[aggregate->step_count++];
}

/* Returns the SORTBY or LIMIT that precedes @step with at most APPLY steps in between, or NULL. */
static struct aggregate_step *adjacent_of(const struct aggregate *aggregate,
                                          struct aggregate_step *step)
{
    while (step > aggregate->steps && step[-1].kind == AGGREGATE_APPLY) step--;
    return step > aggregate->steps && step[-1].kind >= AGGREGATE_SORTBY ? step - 1 : NULL;
}

/* As in Redis, a limit replaces an adjacent one. In version 1, it applies to the rows that the other has left. */
static void merge_limit(struct aggregate *aggregate, struct aggregate_step *limit)
{
    struct aggregate_step *earlier = adjacent_of(aggregate, limit);
    if (earlier == NULL) return;
    if (aggregate->version == SCHEMA_VERSION_1) {
        if (earlier->offset > 0) return;
        const uint64_t left = earlier->count > limit->offset ? earlier->count - limit->offset : 0;
        if (left < limit->count) limit->count = left;
    }
    earlier->offset = limit->offset;
    earlier->count = limit->count;
    aggregate->step_count--;
}

/* As in Redis, a LIMIT just before a SORTBY applies after it. */
static void merge_sort(struct aggregate *aggregate, struct aggregate_step *sort)
{
    struct aggregate_step *limit = adjacent_of(aggregate, sort);
    if (limit == NULL || limit->kind != AGGREGATE_LIMIT || aggregate->version == SCHEMA_VERSION_1)
        return;
    sort->offset = limit->offset;
    if (sort->count == INT64_MAX) sort->count = limit->count;
    memmove(limit, limit + 1, (size_t)(sort - limit) * sizeof *limit);
    aggregate->step_count--;
}

static bool parse_limit(struct aggregate *aggregate, struct arguments *arguments,
                        struct aggregate_step *step)
{
    if (!arguments_count(arguments, "the offset of LIMIT", INT64_MAX, &step->offset) ||
        !arguments_count(arguments, "the count of LIMIT", INT64_MAX, &step->count))
        return false;
    merge_limit(aggregate, step);
    return true;
}

static bool parse_sort(struct aggregate *aggregate, struct arguments *arguments,
                       struct aggregate_step *step)
{
    if (!parse_keys(aggregate, arguments, step) ||
        (arguments_take(arguments, "MAX") &&
         !arguments_count(arguments, "MAX", INT64_MAX, &step->count)))
        return false;
    if (step->count == 0) step->count = INT64_MAX;
    merge_sort(aggregate, step);
    return true;
}

bool aggregate_parse_step(struct aggregate *aggregate, struct arguments *arguments, bool *is_step)
{
    static const char *const names[] = {"GROUPBY", "APPLY", "FILTER", "SORTBY", "LIMIT"};
    enum aggregate_step_kind kind = AGGREGATE_GROUPBY;
    *is_step = true;
    if (arguments_take(arguments, "LOAD")) return parse_load(aggregate, arguments);
    while (kind <= AGGREGATE_LIMIT && !arguments_take(arguments, names[kind])) kind++;
    *is_step = kind <= AGGREGATE_LIMIT;
    if (!*is_step) return true;

    struct aggregate_step *step = add_step(aggregate, kind, arguments->error);
    if (step == NULL) return false;
    switch (kind) {
    case AGGREGATE_GROUPBY: return parse_group(aggregate, arguments, step);
    case AGGREGATE_SORTBY: return parse_sort(aggregate, arguments, step);
    case AGGREGATE_LIMIT: return parse_limit(aggregate, arguments, step);
    default: return parse_expression(aggregate, arguments, step);
    }
}

bool aggregate_limit_by_default(struct aggregate *aggregate, uint64_t count, char *error)
{
    const struct aggregate_step *steps = aggregate->steps;
    for (uint32_t i = aggregate->step_count; i-- > 0 && steps[i].kind != AGGREGATE_GROUPBY;) {
        if (steps[i].kind == AGGREGATE_LIMIT || steps[i].count < INT64_MAX) return true;
    }
    struct aggregate_step *step = add_step(aggregate, AGGREGATE_LIMIT, error);
    if (step != NULL) step->count = count;
    return step != NULL;
}
