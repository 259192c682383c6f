/* search_query_vector.c - see search_query_inner.h. */
#include <inttypes.h>

#include "node/search/search_query_inner.h"
#include "node/types/score.h"

static bool read_vector(struct search_parser *parser, uint32_t field, const float **vector)
{
    const struct vector_format *format = &parser->schema->fields[field].vector;
    struct slice blob;
    if (search_peek(parser, SEARCH_MODE_VALUE).kind != SEARCH_TOKEN_PARAMETER)
        return search_syntax_error(parser, "a parameter with the vector");
    if (!search_read_value(parser, &blob)) return false;
    float *decoded = arena_alloc(parser->context->arena, format->dimensions * sizeof *decoded);
    document_charge(parser->context, 1 + format->dimensions / 32);
    *vector = decoded;
    if (vector_decode(format, blob, decoded)) return true;
    if (blob.size == vector_blob_size(format))
        return arguments_fail(parser->error, "the query vector has an element that is not finite");
    return arguments_fail(parser->error,
                          "query vector blob size (%" PRIu64 ") does not match the index's "
                          "expected size (%" PRIu64 "): it needs %u elements of %s",
                          blob.size, vector_blob_size(format), format->dimensions,
                          vector_type_names[format->type]);
}

bool search_parse_radius(struct search_parser *parser, uint32_t field)
{
    struct search_node node = {.kind = SEARCH_RADIUS, .field = field};
    struct slice radius;
    if (!search_expect(parser, "VECTOR_RANGE") || !search_read_value(parser, &radius)) return false;
    if (!score_parse(radius, &node.radius) || node.radius < 0)
        return search_syntax_error(parser, "a radius that is not negative");
    return read_vector(parser, field, &node.vector) && search_expect(parser, "]") &&
           search_add_leaf(parser, node);
}

static bool name_distance(struct search_parser *parser, struct slice name)
{
    if (schema_find(parser->schema, name) != SCHEMA_NO_FIELD)
        return arguments_fail(parser->error,
                              "Property '%.*s' already exists in schema: give the distance "
                              "another name",
                              ARGUMENTS_SHOW(name));
    parser->query->distance_name = name;
    return true;
}

/* Version 1 ignores a bad value. */
static bool set_ef_runtime(const struct search_parser *parser, struct slice value)
{
    char ignored[ARGUMENTS_ERROR_SIZE];
    const bool is_strict = parser->schema->version >= SCHEMA_VERSION_2;
    struct arguments list = {.at = &value, .left = 1, .error = is_strict ? parser->error : ignored};
    return arguments_count(&list, "EF_RUNTIME", UINT32_MAX, &parser->query->ef_runtime) ||
           !is_strict;
}

bool search_set_vector_attribute(struct search_parser *parser, struct search_node *node,
                                 struct slice name, struct slice value)
{
    /* These tune an approximate search. */
    static const char *const hints[] = {"EF_RUNTIME", "EPSILON", "HYBRID_POLICY", "BATCH_SIZE"};
    const bool is_vector = node == NULL || node->kind == SEARCH_RADIUS;
    if (node == NULL && slice_equal_fold(name, "EF_RUNTIME")) return set_ef_runtime(parser, value);
    for (uint32_t i = 0; is_vector && i < sizeof hints / sizeof hints[0]; i++) {
        if (slice_equal_fold(name, hints[i])) return true;
    }
    if (!is_vector ||
        (!slice_equal_fold(name, "YIELD_DISTANCE_AS") && !slice_equal_fold(name, "AS")))
        return arguments_fail(parser->error,
                              "the query uses the attribute '%.*s', which is not supported there: "
                              "see docs/reference/search-queries.md",
                              ARGUMENTS_SHOW(name));
    if (node == NULL) return name_distance(parser, value);
    if (parser->query->distance_name.size > 0) return search_unsupported(parser, "two distances");
    node->yields_distance = true;
    return name_distance(parser, value);
}

bool search_parse_knn(struct search_parser *parser)
{
    struct search_query *query = parser->query;
    struct slice value;
    int64_t count = 0;
    if (query->distance_name.size > 0) return search_unsupported(parser, "two distances");
    if (!search_expect(parser, "KNN") || !search_read_value(parser, &value)) return false;
    if (!slice_int64(value, &count) || count < 0)
        return search_syntax_error(parser, "a number of neighbors");
    query->neighbor_count = (uint64_t)count;
    if (!search_read_field(parser, SEARCH_TOKEN_FIELD, &query->vector_field)) return false;
    const struct schema_field *field = &parser->schema->fields[query->vector_field];
    if (field->kind != SCHEMA_VECTOR)
        return arguments_fail(parser->error, "KNN needs a VECTOR field, but '%.*s' is %s",
                              ARGUMENTS_SHOW(field->name), schema_kind_names[field->kind]);
    if (!read_vector(parser, query->vector_field, &query->vector)) return false;
    parser->scratch->size = 0;
    buf_text(parser->scratch, "__");
    buf_append(parser->scratch, field->name.data, field->name.size);
    buf_text(parser->scratch, "_score");
    query->distance_name = arena_copy(parser->context->arena, buf_slice(parser->scratch));
    while (!search_accept(parser, "]")) {
        struct slice name;
        if (!search_read_name(parser, SEARCH_TOKEN_WORD, "]", &name) ||
            !search_read_value(parser, &value) ||
            !search_set_vector_attribute(parser, NULL, name, value))
            return false;
    }
    return true;
}
