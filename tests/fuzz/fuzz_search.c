/* fuzz_search.c - arbitrary arguments of FT.CREATE, FT.SEARCH and FT.AGGREGATE, one on each line after a byte that
 * picks the command, with '1' a search of an index of version 1, or with '5' one by the rules of release 0.5. A filter
 * that is accepted must be well-formed postfix, and a schema must take any value. */
#include "node/search/aggregate_inner.h"
#include "node/search/extract.h"
#include "node/search/search_request.h"
#include "storage/base/check.h"

#define ARGS_MAX 64u
#define DEFINITION                                                                                 \
    "ON\nJSON\nSCHEMA\n$.t\nAS\nt\nTEXT\n$.u\nAS\nu\nTEXT\n$.g\nAS\ng\nTAG\n$.n\nAS\nn\nNUMERIC\n" \
    "$.v\nAS\nv\nVECTOR\nFLAT\n6\nTYPE\nINT8\nDIM\n2\nDISTANCE_METRIC\nCOSINE"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint32_t split(struct slice text, struct slice *args)
{
    for (uint32_t count = 0;; count++) {
        const uint8_t *end = count + 1 < ARGS_MAX ? memchr(text.data, '\n', text.size) : NULL;
        args[count] = slice_of(text.data, end != NULL ? (uint64_t)(end - text.data) : text.size);
        if (end == NULL) return count + 1;
        text = slice_of(end + 1, text.size - args[count].size - 1);
    }
}

static struct slice define(struct arena *arena, enum schema_version version, struct slice lines)
{
    struct slice args[ARGS_MAX];
    struct buf *stored = arena_buf(arena);
    schema_encode(version, args, split(lines, args), 1, stored);
    return buf_slice(stored);
}

/* Indexes @value twice, and removes it again. */
static void check_schema(const struct document_context *context, const struct schema *schema,
                         struct slice value)
{
    struct search_index index = {.schema = *schema};
    struct search_draft draft = {0};
    struct extract extract = {.context = context, .schema = schema, .draft = &draft};
    extract_begin(&extract, 0);
    for (uint32_t i = 0; i < schema->field_count && extract.failure == NULL; i++)
        extract_hash_field(&extract, i, value, 0);
    for (uint32_t i = 0; i < 3 && extract.failure == NULL; i++) {
        search_index_queue(&index, slice_text("key"));
        search_index_put(context, &index, search_index_take(&index), i < 2 ? &draft : NULL, false);
        search_index_check(&index, false);
    }
    CHECK(index.size == 0);
    CHECK(index.posting_count == 0);
    while (index.history.count > 0) search_index_drop_change(&index);
    CHECK(search_index_free_some(&index, 1));
    keydir_destroy(index.terms);
    search_draft_close(&draft);
}

static struct slice last_line(struct slice lines)
{
    uint64_t begin = lines.size;
    while (begin > 0 && lines.data[begin - 1] != '\n') begin--;
    return slice_of(lines.data + begin, lines.size - begin);
}

/* The shortcuts through the dictionary must not skip a @word that matches. */
static void check_pattern(const struct search_node *node, struct slice word)
{
    uint64_t steps = 0;
    uint64_t dead_size = 0;
    if (node->kind == SEARCH_WILDCARD && pattern_wildcard_matches(node->pattern, word, &steps))
        CHECK(slice_has_prefix(word, pattern_wildcard_prefix(node->pattern)));
    if (node->kind != SEARCH_FUZZY ||
        pattern_fuzzy_matches(node->fuzzy, word, &dead_size, &steps) || dead_size == 0)
        return;
    CHECK(dead_size <= word.size);
    CHECK(word.data[dead_size - 1] < UINT8_MAX);
    CHECK(!pattern_fuzzy_matches(node->fuzzy, slice_of(word.data, dead_size), &dead_size, &steps));
}

static void check_filter(const struct search_query *query, struct slice word)
{
    uint32_t depth = 0;
    for (uint32_t at = 0; at < query->node_count; at++) {
        const struct search_node *node = &query->nodes[at];
        const uint32_t operands = (uint32_t)(node->kind >= SEARCH_NOT) + (node->kind >= SEARCH_AND);
        uint32_t first = at;
        CHECK(depth >= operands);
        for (uint32_t i = 0; i < operands; i++) first = query->nodes[first - 1].first;
        CHECK(node->first == first);
        if (node->kind >= SEARCH_FUZZY && node->kind < SEARCH_ALL) CHECK(node->term_count % 2 == 0);
        check_pattern(node, word);
        depth += 1 - operands;
    }
    CHECK(depth == 1);
}

static void check_expressions(const struct aggregate *aggregate)
{
    static struct cell row[AGGREGATE_PROPERTIES_MAX];
    for (uint32_t i = 0; i < aggregate->property_count; i++)
        row[i] = i % 2 == 0 ? cell_number(i) : cell_text(aggregate->properties[i].name);
    for (uint32_t i = 0; i < aggregate->step_count; i++) {
        if (aggregate->steps[i].expression.count == 0) continue;
        const struct cell result = expression_evaluate(aggregate->context,
                                                       &aggregate->steps[i].expression, row);
        CHECK(cell_compare(aggregate->context, &result, &result, false) == 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char error[ARGUMENTS_ERROR_SIZE] = "";
    struct arena arena = {0};
    struct arena_block *to_free = NULL;
    const struct document_context context = {.arena = &arena};
    struct slice args[ARGS_MAX];
    struct search_request request;
    if (size == 0) return 0;
    const struct slice lines = slice_of(data + 1, size - 1);
    bool is_valid = false;
    if (data[0] == 'c') {
        is_valid = schema_parse(&context, define(&arena, SCHEMA_VERSION_2, lines), &request.schema,
                                error);
        if (is_valid) check_schema(&context, &request.schema, lines);
        if (is_valid) check_schema(&context, &request.schema, request.schema.prefixes[0]);
    } else {
        const struct slice definition = data[0] == '1'
                                            ? define(&arena, SCHEMA_VERSION_1,
                                                     slice_text(DEFINITION))
                                            : define(&arena, SCHEMA_VERSION_2,
                                                     slice_text(DEFINITION "\n$.p\nAS\np\nGEO"));
        const struct search_rules rules = {.dialect = 1, .is_legacy = data[0] == '5'};
        is_valid = search_request_parse(&context, definition, rules, data[0] == 'a', args,
                                        split(lines, args), &request, error);
        if (is_valid) check_filter(&request.query, last_line(lines));
        if (is_valid && request.aggregate != NULL) check_expressions(request.aggregate);
    }
    CHECK(is_valid == (error[0] == 0));
    arena_close(&arena, &to_free);
    while (to_free != NULL) arena_free_some(&to_free);
    return 0;
}
