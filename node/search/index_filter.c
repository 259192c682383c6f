#include "node/search/index_filter.h"

#include "node/search/expression.h"

struct property {
    struct slice identifier;
    const struct jsonpath *path;
    bool is_key, is_number;
};

struct index_filter {
    struct expression expression;
    struct property *properties;
    uint32_t property_count;
};

static struct property resolve(const struct document_context *context, const struct schema *schema,
                               struct slice name)
{
    char reason[DOCUMENT_ERROR_SIZE];
    const uint32_t number = schema_find(schema, name);
    if (slice_equal(name, slice_text("__key"))) return (struct property){.is_key = true};
    if (number == SCHEMA_NO_FIELD)
        return (struct property){
            .identifier = name,
            .path = schema->type == KEY_JSON ? jsonpath_parse(context, name, reason) : NULL};
    const struct schema_field *field = &schema->fields[number];
    return (struct property){.identifier = field->identifier,
                             .path = field->path,
                             .is_number = field->kind == SCHEMA_NUMERIC};
}

static bool is_same_property(const struct property *a, const struct property *b)
{
    return slice_equal(a->identifier, b->identifier) && a->is_key == b->is_key &&
           a->is_number == b->is_number;
}

static uint32_t slot_of(struct index_filter *filter, struct property property)
{
    for (uint32_t slot = 0; slot < filter->property_count; slot++) {
        if (is_same_property(&filter->properties[slot], &property)) return slot;
    }
    filter->properties[filter->property_count] = property;
    return filter->property_count++;
}

const struct index_filter *index_filter_parse(const struct document_context *context,
                                              const struct schema *schema,
                                              char error[ARGUMENTS_ERROR_SIZE])
{
    struct index_filter *filter = arena_alloc(context->arena, sizeof *filter);
    *filter = (struct index_filter){0};
    if (!expression_parse(context, schema->filter, schema->version, &filter->expression, error))
        return NULL;
    filter->properties = arena_alloc(context->arena,
                                     filter->expression.count * sizeof *filter->properties);
    for (uint32_t i = 0; i < filter->expression.count; i++) {
        struct expression_step *step = &filter->expression.steps[i];
        if (!step->is_property) continue;
        step->slot = slot_of(filter, resolve(context, schema, step->constant.text));
        if (filter->property_count <= SCHEMA_FIELDS_MAX) continue;
        (void)arguments_fail(error, "FILTER uses at most %u fields",
                             SCHEMA_FIELDS_MAX); /* Always false. */
        return NULL;
    }
    return filter;
}

bool index_filter_is_same(const struct index_filter *a, const struct index_filter *b)
{
    if (a == NULL || b == NULL) return a == b;
    for (uint32_t i = 0; i < a->expression.count; i++) {
        if (a->expression.steps[i].is_property &&
            !is_same_property(&a->properties[a->expression.steps[i].slot],
                              &b->properties[b->expression.steps[i].slot]))
            return false;
    }
    return true;
}

static struct cell load_json(const struct document_context *context,
                             const struct property *property, struct slice text)
{
    if (property->path == NULL) return cell_none();
    const struct jsonpath_matches matches = jsonpath_select(context, property->path, text);
    if (matches.count == 0) return cell_none();
    const struct slice value = matches.values[0];
    switch (document_kind_of(value)) {
    case DOCUMENT_NULL: return cell_none();
    case DOCUMENT_BOOLEAN: return cell_number(value.data[0] == 't');
    case DOCUMENT_STRING: return cell_text(document_string(context, value));
    default:
        return document_is_number(value) ? cell_spelled(document_number(value), value)
                                         : cell_text(value);
    }
}

static enum err load_field(const struct document_context *context, const struct property *property,
                           const struct hash_source *hash, struct cell *cell)
{
    struct element element;
    const enum err err = hash_source_get(hash, property->identifier, &element);
    *cell = err == OK ? cell_text(arena_copy(context->arena, element.value)) : cell_none();
    if (property->is_number) *cell = cell_number(cell_as_number(cell));
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err index_filter_test(const struct document_context *context,
                           const struct index_filter *filter, struct slice key,
                           const struct hash_source *hash, struct slice text)
{
    struct cell *row = arena_alloc(context->arena, (filter->property_count + 1ull) * sizeof *row);
    for (uint32_t slot = 0; slot < filter->property_count; slot++) {
        const struct property *property = &filter->properties[slot];
        enum err err = OK;
        if (property->is_key) {
            row[slot] = cell_text(key);
        } else if (hash == NULL) {
            row[slot] = load_json(context, property, text);
        } else {
            err = load_field(context, property, hash, &row[slot]);
        }
        if (err != OK) return err;
    }
    const struct cell result = expression_evaluate(context, &filter->expression, row);
    return expression_is_true(&result) ? OK : ERR_NOT_FOUND;
}
