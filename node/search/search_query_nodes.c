/* search_query_nodes.c - see search_query_inner.h. */
#include "node/search/search_query_inner.h"
#include "storage/base/check.h"

static bool add_node(struct search_parser *parser, struct search_node node)
{
    if (search_node_count(parser) == SEARCH_QUERY_NODES_MAX)
        return arguments_fail(parser->error,
                              "the query has more than %u terms and operators: split it",
                              SEARCH_QUERY_NODES_MAX);
    document_charge(parser->context, 1);
    buf_append(parser->nodes, &node, sizeof node);
    return true;
}

bool search_add_leaf(struct search_parser *parser, struct search_node node)
{
    node.first = search_node_count(parser);
    node.weight = 1;
    return add_node(parser, node);
}

/* Removes the subtree whose root is at @root. Its parent does not exist yet. */
static void drop_noise(struct search_parser *parser, uint32_t root)
{
    CHECK(search_node_at(parser, root)->is_noise);
    const uint32_t count = search_node_count(parser);
    const uint32_t dropped_count = root + 1 - search_node_at(parser, root)->first;
    for (uint32_t at = root + 1; at < count; at++) {
        struct search_node *moved = search_node_at(parser, at - dropped_count);
        *moved = *search_node_at(parser, at);
        moved->first -= dropped_count;
    }
    parser->nodes->size -= dropped_count * sizeof(struct search_node);
    document_charge(parser->context, (count - root) / 16);
}

bool search_add_operator(struct search_parser *parser, enum search_node_kind kind)
{
    const uint32_t count = search_node_count(parser);
    struct search_node *right = search_last_node(parser);
    struct search_node node = {.kind = kind, .first = right->first, .is_noise = right->is_noise};

    if (kind == SEARCH_AND || kind == SEARCH_OR) {
        struct search_node *left = search_node_at(parser, right->first - 1);
        if (left->is_noise != right->is_noise) {
            drop_noise(parser, left->is_noise ? right->first - 1 : count - 1);
            return true;
        }
        node.first = left->first;
        node.proximity = parser->options->proximity;
        left->is_merged = left->kind == kind && !left->is_closed;
        right->is_merged = right->kind == kind && !right->is_closed;
    }
    if (kind == SEARCH_OPTIONAL) search_score_tags(parser);
    return add_node(parser, node);
}

void search_score_tags(struct search_parser *parser)
{
    const uint32_t count = search_node_count(parser);
    const uint32_t first = search_last_node(parser)->first;
    if (parser->options->is_legacy) return;
    for (uint32_t at = first; at < count; at++) {
        struct search_node *node = search_node_at(parser, at);
        /* The leaf that matches nothing has neither terms nor a field. */
        node->is_scored_tag = node->kind < SEARCH_ALL && node->term_count > 0 &&
                              parser->schema->fields[node->field].kind == SCHEMA_TAG;
        parser->query->has_text |= node->is_scored_tag;
    }
    document_charge(parser->context, (count - first) / 64);
}

void search_keep_term(const struct search_parser *parser)
{
    const struct slice term = arena_copy(parser->context->arena, buf_slice(parser->scratch));
    buf_append(parser->terms, &term, sizeof term);
    document_charge(parser->context, 1 + term.size / 256);
}

bool search_add_terms(struct search_parser *parser, struct search_node node, uint64_t begin)
{
    const struct slice terms = arena_copy(
        parser->context->arena, slice_of(parser->terms->data + begin, parser->terms->size - begin));
    parser->terms->size = begin;
    node.terms = (const void *)terms.data;
    node.term_count = (uint32_t)(terms.size / sizeof terms);
    return search_add_leaf(parser, node);
}
