/* aggregate_parse.c - see aggregate.h. */
#include "node/search/aggregate_inner.h"
#include "node/search/words.h"

static const char *const function_names[AGGREGATE_FUNCTIONS] = {
    "count", "count_distinct", "tolist", "sum", "avg", "min", "max"};

struct aggregate *aggregate_create(const struct document_context *context)
{
    struct aggregate *aggregate = arena_alloc(context->arena, sizeof *aggregate);
    *aggregate = (struct aggregate){
        .context = context,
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
static struct slice default_name(const struct aggregate *aggregate,
                                 enum aggregate_function function, const struct arguments *list)
{
    struct buf *name = arena_buf(aggregate->context->arena);
    buf_text(name, "__generated_alias");
    buf_text(name, function_names[function]);
    if (list->left > 0)
        words_append(aggregate->context, name, arguments_field(*list->at), WORDS_FOLD);
    return buf_slice(name);
}

static bool parse_reducer(struct aggregate *aggregate, struct arguments *arguments,
                          struct aggregate_reducer *reducer, struct slice *name)
{
    struct arguments list;
    *reducer = (struct aggregate_reducer){0};
    if (arguments->left == 0) return arguments_fail(arguments->error, "REDUCE needs a function");
    while (!arguments_take(arguments, function_names[reducer->function])) {
        if (++reducer->function == AGGREGATE_FUNCTIONS)
            return arguments_reject(arguments, "REDUCE");
    }
    const uint32_t count = reducer->function != AGGREGATE_COUNT;
    if (!arguments_list(arguments, "REDUCE", AGGREGATE_KEYS_MAX, &list)) return false;
    if (list.left != count)
        return arguments_fail(arguments->error, "REDUCE %s takes %u arguments",
                              function_names[reducer->function], count);
    *name = default_name(aggregate, reducer->function, &list);
    return (count == 0 || use_next(aggregate, &list, &reducer->slot)) &&
           (!arguments_take(arguments, "AS") || arguments_text(arguments, "AS", name));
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
        !expression_parse(aggregate->context, text, &step->expression, arguments->error))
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

bool aggregate_parse_step(struct aggregate *aggregate, struct arguments *arguments, bool *is_step)
{
    static const char *const names[] = {"GROUPBY", "APPLY", "FILTER", "SORTBY", "LIMIT"};
    enum aggregate_step_kind kind = AGGREGATE_GROUPBY;
    *is_step = true;
    if (arguments_take(arguments, "LOAD")) return parse_load(aggregate, arguments);
    while (kind <= AGGREGATE_LIMIT && !arguments_take(arguments, names[kind])) kind++;
    *is_step = kind <= AGGREGATE_LIMIT;
    if (!*is_step) return true;
    if (aggregate->step_count == AGGREGATE_STEPS_MAX)
        return arguments_fail(arguments->error, "a pipeline has at most %u steps",
                              AGGREGATE_STEPS_MAX);
    struct aggregate_step *step = &aggregate->steps[aggregate->step_count++];
    *step = (struct aggregate_step){.kind = kind, .count = INT64_MAX};
    if (kind == AGGREGATE_GROUPBY) return parse_group(aggregate, arguments, step);
    if (kind == AGGREGATE_LIMIT)
        return arguments_count(arguments, "the offset of LIMIT", INT64_MAX, &step->offset) &&
               arguments_count(arguments, "the count of LIMIT", INT64_MAX, &step->count);
    if (kind != AGGREGATE_SORTBY) return parse_expression(aggregate, arguments, step);
    if (!parse_keys(aggregate, arguments, step) ||
        (arguments_take(arguments, "MAX") &&
         !arguments_count(arguments, "MAX", INT64_MAX, &step->count)))
        return false;
    if (step->count == 0) step->count = INT64_MAX;
    return true;
}

uint64_t aggregate_needed_count(const struct aggregate *aggregate,
                                const struct aggregate_property **property, bool *is_descending)
{
    const struct aggregate_step *step = aggregate->steps;
    const struct aggregate_step *end = step + aggregate->step_count;
    uint64_t count = INT64_MAX;
    *property = NULL;
    if (step < end && step->kind == AGGREGATE_SORTBY && step->key_count == 1) {
        *property = &aggregate->properties[step->keys[0].slot];
        *is_descending = step->keys[0].is_descending;
        count = step++->count;
    }
    if (step < end && step->kind == AGGREGATE_LIMIT && step->offset + step->count < count)
        count = step->offset + step->count;
    return count;
}
