/* aggregate_plan.c - decides which steps run while the matches are found. See aggregate.h. */
#include "node/search/aggregate_inner.h"

static bool is_limited(const struct aggregate_step *step)
{
    return step->offset > 0 || step->count < INT64_MAX;
}

/* Marks the properties that @step reads. */
static void mark_reads(struct aggregate *aggregate, const struct aggregate_step *step)
{
    struct aggregate_property *properties = aggregate->properties;
    for (uint32_t i = 0; i < step->key_count; i++) properties[step->keys[i].slot].is_early = true;
    for (uint32_t i = 0; i < step->reducer_count; i++) {
        const struct reducer *reducer = &step->reducers[i];
        if (reducer->function != REDUCER_COUNT) properties[reducer->slot].is_early = true;
        if (reducer->is_sorted) properties[reducer->sort_slot].is_early = true;
        aggregate->head.needs_positions |= reducer_needs_position(reducer);
    }
    document_charge(aggregate->context, step->expression.count / 64);
    for (uint32_t i = 0; i < step->expression.count; i++) {
        const struct expression_step *part = &step->expression.steps[i];
        if (part->is_property) properties[part->slot].is_early = true;
    }
}

/* Goes backward through the first @count steps, and marks those whose results the head needs. */
static void mark_expressions(struct aggregate *aggregate, uint32_t count)
{
    while (count-- > 0) {
        struct aggregate_step *step = &aggregate->steps[count];
        if (step->kind == AGGREGATE_APPLY) {
            if (!aggregate->properties[step->slot].is_early) continue;
            aggregate->properties[step->slot].is_early = false;
        }
        step->is_early = aggregate->head.has_expressions = true;
        mark_reads(aggregate, step);
    }
}

static bool may_end_head(const struct aggregate_step *step, enum aggregate_reach reach)
{
    if (step->kind == AGGREGATE_GROUPBY) return reach == AGGREGATE_REACH_ALL;
    return is_limited(step) && (step->key_count == 0 || reach != AGGREGATE_REACH_LIMIT);
}

void aggregate_plan(struct aggregate *aggregate, enum aggregate_reach reach)
{
    struct aggregate_head *head = &aggregate->head;
    const struct aggregate_step *steps = aggregate->steps;
    uint32_t count = 0;
    *head = (struct aggregate_head){.count = INT64_MAX};
    if (reach == AGGREGATE_REACH_NONE) return;
    while (count < aggregate->step_count &&
           (steps[count].kind == AGGREGATE_APPLY ||
            (steps[count].kind == AGGREGATE_FILTER && reach == AGGREGATE_REACH_ALL)))
        count++;

    head->step_count = count;
    const struct aggregate_step *last = &steps[count];
    if (count < aggregate->step_count && may_end_head(last, reach)) {
        head->step_count++;
        head->offset = last->offset;
        head->count = last->count;
        if (last->kind == AGGREGATE_GROUPBY) head->group = last;
        if (last->kind == AGGREGATE_SORTBY && last->key_count > 0) head->sort = last;
        mark_reads(aggregate, last);
    }
    mark_expressions(aggregate, count);
}

uint32_t aggregate_plan_stages(struct aggregate *aggregate, struct aggregate_stage *stages,
                               uint32_t count)
{
    struct aggregate_stage stage = {.count = INT64_MAX};
    CHECK(!aggregate->is_grouped);
    CHECK(count + aggregate->step_count <= AGGREGATE_STAGES_MAX);
    for (uint32_t i = 0; i < aggregate->property_count; i++)
        aggregate->properties[i].is_early = false;

    for (uint32_t i = 0; i < aggregate->step_count; i++) {
        struct aggregate_step *step = &aggregate->steps[i];
        step->is_early = false;
        if (step->kind == AGGREGATE_APPLY) continue;
        stage.end_step = i + 1;
        stage.has_filter |= step->kind == AGGREGATE_FILTER;
        if (!is_limited(step)) continue;
        stage.offset = step->offset;
        stage.count = step->count;
        stages[count++] = stage;
        stage = (struct aggregate_stage){
            .first_step = i + 1, .end_step = i + 1, .count = INT64_MAX};
    }
    if (count == 0 || stage.end_step > stage.first_step) stages[count++] = stage;
    mark_expressions(aggregate, aggregate->step_count);
    return count;
}

void aggregate_skip_head_sort(struct aggregate *aggregate)
{
    CHECK(aggregate->head.sort != NULL);
    aggregate->steps[aggregate->head.step_count - 1].key_count = 0;
}

const struct aggregate_property *aggregate_sole_sort_key(const struct aggregate *aggregate,
                                                         bool *is_descending)
{
    const struct aggregate_step *sort = aggregate->head.sort;
    if (sort == NULL || sort->key_count > 1 || aggregate->head.has_expressions) return NULL;
    *is_descending = sort->keys[0].is_descending;
    return &aggregate->properties[sort->keys[0].slot];
}
