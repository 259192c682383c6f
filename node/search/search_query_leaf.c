/* search_query_leaf.c - see search_query_inner.h. */
#include <math.h>

#include "node/search/search_query_inner.h"
#include "node/search/stop_words.h"
#include "node/types/score.h"

/* A word or tag, in the form that its terms have. */
struct pattern {
    struct slice text;
    bool is_open_start, is_open_end; /* It has a * there. */
};

static bool is_next(const struct search_parser *parser, uint8_t byte)
{
    return parser->at < parser->text.size && parser->text.data[parser->at] == byte;
}

static bool take(struct search_parser *parser, uint8_t byte)
{
    const bool is_there = is_next(parser, byte);
    parser->at += is_there;
    return is_there;
}

static struct slice normalize(const struct search_parser *parser, struct slice text, uint32_t flags)
{
    parser->scratch->size = 0;
    words_append(parser->context, parser->scratch, text, flags);
    return arena_copy(parser->context->arena, buf_slice(parser->scratch));
}

/* ---- terms ----------------------------------------------------------------------------------- */

/* Adds parser.scratch to the terms of the current leaf. */
static void keep_term(const struct search_parser *parser)
{
    const struct slice term = arena_copy(parser->context->arena, buf_slice(parser->scratch));
    buf_append(parser->terms, &term, sizeof term);
    document_charge(parser->context, 1 + term.size / 256);
}

static void add_term(const struct search_parser *parser, uint32_t field, struct slice text)
{
    parser->scratch->size = 0;
    (void)search_term_begin(parser->scratch, field);
    buf_append(parser->scratch, text.data, text.size);
    search_term_end(parser->scratch, 0);
    keep_term(parser);
}

/* Adds the first term after all those that begin with parser.scratch. */
static void add_successor(const struct search_parser *parser)
{
    struct buf *term = parser->scratch;
    uint64_t size = term->size;
    while (size > 0 && term->data[size - 1] == 0xFF) size--;
    if (size > 0) {
        term->data[size - 1]++;
        term->size = size;
    } else {
        memset(buf_extend(term, SEARCH_TERM_SIZE_MAX + 16), 0xFF, SEARCH_TERM_SIZE_MAX + 16);
    }
    keep_term(parser);
}

/* Makes a leaf of the terms from the byte offset @begin of parser.terms on, and removes them. */
static bool add_terms(struct search_parser *parser, struct search_node node, uint64_t begin)
{
    const struct slice terms = arena_copy(
        parser->context->arena, slice_of(parser->terms->data + begin, parser->terms->size - begin));
    parser->terms->size = begin;
    node.terms = (const void *)terms.data;
    node.term_count = (uint32_t)(terms.size / sizeof terms);
    return search_add_leaf(parser, node);
}

static bool add_leaf(struct search_parser *parser, enum search_node_kind kind, uint32_t field,
                     uint64_t begin)
{
    return add_terms(parser, (struct search_node){.kind = kind, .field = field}, begin);
}

static bool add_pattern(struct search_parser *parser, uint32_t field, struct pattern pattern)
{
    const uint64_t begin = parser->terms->size;
    const bool is_exact = !pattern.is_open_start && !pattern.is_open_end;
    if (!is_exact && pattern.text.size >= SEARCH_TERM_SIZE_MAX)
        return search_unsupported(parser, "a * next to 1,024 bytes or more");
    add_term(parser, field, pattern.is_open_start ? slice_text("") : pattern.text);
    if (is_exact) return add_leaf(parser, SEARCH_TERMS, field, begin);
    add_successor(parser);
    if (!pattern.is_open_start || pattern.text.size == 0)
        return add_leaf(parser, SEARCH_RANGE, field, begin);
    buf_append(parser->terms, &pattern.text, sizeof pattern.text);
    return add_leaf(parser, pattern.is_open_end ? SEARCH_INFIX : SEARCH_SUFFIX, field, begin);
}

/* ---- text ------------------------------------------------------------------------------------ */

/* After the opening @quote. @text keeps its backslashes. */
static bool read_quoted(struct search_parser *parser, uint8_t quote, struct slice *text)
{
    const uint64_t begin = parser->at;
    while (parser->at < parser->text.size && !is_next(parser, quote))
        parser->at += is_next(parser, '\\') && parser->at + 1 < parser->text.size ? 2 : 1;
    *text = slice_of(parser->text.data + begin, parser->at - begin);
    return take(parser, quote) || search_syntax_error(parser, "a closing quote");
}

/* Adds @word to parser.stop_words if it is one. @position counts the other words before it. */
static bool take_stop_word(const struct search_parser *parser, struct slice word, uint64_t position)
{
    uint32_t number = 0;
    if (!schema_find_stop_word(parser->schema, word, &number)) return false;
    /* No document has a longer phrase. */
    if (position <= SEARCH_OCCURRENCES_MAX)
        stop_words_append(parser->stop_words, (uint32_t)position, number);
    return true;
}

/* Splits @text as a document's text is split, and returns the number of @words that are not stop words. */
static uint32_t split(const struct search_parser *parser, struct slice text, struct slice **words)
{
    struct buf *list = parser->words;
    struct slice word = text;
    list->size = 0;
    if (text.size == 0) buf_append(list, &word, sizeof word);
    while (words_next(parser->context, &text, &word)) {
        word = normalize(parser, word, WORDS_UNESCAPE | parser->schema->folding);
        if (!take_stop_word(parser, word, list->size / sizeof word))
            buf_append(list, &word, sizeof word);
        document_charge(parser->context, 1);
    }
    *words = (void *)list->data;
    return (uint32_t)(list->size / sizeof word);
}

/* Reads text such as covid-19, 3.5 or don't, which a document has as several words. */
static struct slice read_compound(struct search_parser *parser)
{
    const uint64_t begin = parser->at;
    while (search_read_word(parser).size > 0 && parser->at + 1 < parser->text.size &&
           !words_is_separator(parser->text.data[parser->at + 1]) &&
           (take(parser, '-') || take(parser, '.') || take(parser, '\'')))
        document_charge(parser->context, 1);
    return slice_of(parser->text.data + begin, parser->at - begin);
}

/* Sets @words and @count as split(), unless the text is a parameter or has a *. It is then in @pattern. */
static bool read_unquoted(struct search_parser *parser, struct pattern *pattern,
                          struct slice **words, uint32_t *count)
{
    if (is_next(parser, '%')) return search_unsupported(parser, "fuzzy matching (%word%)");
    if (search_accept(parser, "w'")) return search_unsupported(parser, "a wildcard (w'pattern')");
    pattern->is_open_start = take(parser, '*');
    const bool is_parameter = is_next(parser, '$');
    struct slice text = read_compound(parser);
    if (is_parameter && !search_read_value(parser, &text)) return false;
    if (!is_parameter && text.size == 0 && !pattern->is_open_start)
        return search_syntax_error(parser, "a word");
    pattern->is_open_end = take(parser, '*');
    const bool is_exact = !pattern->is_open_start && !pattern->is_open_end;
    if (is_parameter) {
        pattern->text = normalize(parser, text, parser->schema->folding);
        *count = !is_exact || !take_stop_word(parser, pattern->text, 0);
    } else if (is_exact) {
        *count = split(parser, text, words);
    } else {
        struct slice word = text;
        if (words_next(parser->context, &text, &word) && text.size > 0)
            return search_unsupported(parser, "a * next to text with punctuation");
        pattern->text = normalize(parser, word, WORDS_UNESCAPE | parser->schema->folding);
    }
    return true;
}

static bool add_phrase(struct search_parser *parser, struct search_node node,
                       const struct slice *words, uint32_t count)
{
    node.kind = count > 0 ? SEARCH_PHRASE : SEARCH_STOP_WORDS;
    if (count == 0) return search_add_leaf(parser, node);
    for (uint32_t i = 0; i < count; i++) add_term(parser, node.field, words[i]);
    return add_terms(parser, node, 0);
}

bool search_parse_text(struct search_parser *parser, const struct search_fields *fields)
{
    const uint8_t first = search_peek(parser);
    const bool is_quoted = take(parser, '"') || take(parser, '\'');
    struct pattern pattern = {0};
    struct slice *words = &pattern.text;
    uint32_t count = 1;
    parser->stop_words->size = 0;
    if (is_quoted) {
        if (!read_quoted(parser, first, &pattern.text)) return false;
        count = split(parser, pattern.text, &words);
    } else if (!read_unquoted(parser, &pattern, &words, &count)) {
        return false;
    }

    struct search_node node = {.kind = SEARCH_TERMS,
                               .is_noise = count == 0 && !is_quoted && first != '$'};
    if (parser->stop_words->size > 0)
        node.stop_words = arena_copy(parser->context->arena, buf_slice(parser->stop_words));
    const bool is_word = count == 1 && node.stop_words.size == 0;
    if (is_word) pattern.text = words[0];
    if (count > 0) parser->query->has_text = true;

    uint32_t field_count = 0;
    for (uint32_t field = 0; field < parser->schema->field_count; field++) {
        if ((fields->bits[field / 64] >> field % 64 & 1) == 0) continue;
        node.field = field;
        if (!(is_word ? add_pattern(parser, field, pattern)
                      : add_phrase(parser, node, words, count)))
            return false;
        if (field_count++ > 0 && !search_add_operator(parser, SEARCH_OR)) return false;
    }
    /* Without a text field, nothing matches. */
    return field_count > 0 || search_add_leaf(parser, node);
}

/* ---- tags ------------------------------------------------------------------------------------ */

/* Unlike in Redis, only the bytes that would end a tag need a backslash. */
static struct slice read_bare_tag(struct search_parser *parser, bool *is_open_end)
{
    const uint64_t begin = parser->at;
    uint64_t end = begin;
    while (parser->at < parser->text.size && !is_next(parser, '|') && !is_next(parser, '}')) {
        const bool is_escaped = is_next(parser, '\\') && parser->at + 1 < parser->text.size;
        const bool is_space = is_next(parser, ' ');
        if (!is_space) *is_open_end = is_next(parser, '*');
        parser->at += is_escaped ? 2 : 1;
        if (!is_space) end = parser->at - *is_open_end;
    }
    return slice_of(parser->text.data + begin, end - begin);
}

static bool read_tag(struct search_parser *parser, uint32_t field, struct pattern *pattern)
{
    uint32_t flags = schema_has(&parser->schema->fields[field], SCHEMA_CASESENSITIVE)
                         ? 0
                         : parser->schema->folding;
    const uint8_t quote = search_peek(parser);
    if (search_accept(parser, "w'")) return search_unsupported(parser, "a wildcard (w'pattern')");
    pattern->is_open_start = take(parser, '*');
    if (is_next(parser, '$')) {
        if (!search_read_value(parser, &pattern->text)) return false;
        pattern->is_open_end = take(parser, '*');
    } else if (!pattern->is_open_start && (take(parser, '"') || take(parser, '\''))) {
        if (!read_quoted(parser, quote, &pattern->text)) return false;
        pattern->is_open_end = take(parser, '*');
        flags |= WORDS_UNESCAPE;
    } else {
        pattern->text = read_bare_tag(parser, &pattern->is_open_end);
        if (pattern->text.size == 0 && !pattern->is_open_start)
            return search_syntax_error(parser, "a tag");
        flags |= WORDS_UNESCAPE;
    }
    pattern->text = normalize(parser, pattern->text, flags);
    /* The tags of documents are trimmed too. */
    if (!pattern->is_open_start && !pattern->is_open_end) pattern->text = words_trim(pattern->text);
    return true;
}

/* All exact tags share one leaf, so that a long list costs a binary search for each candidate. */
bool search_parse_tags(struct search_parser *parser, uint32_t field)
{
    uint32_t leaf_count = 0;
    do {
        struct pattern pattern = {0};
        if (!read_tag(parser, field, &pattern)) return false;
        if (!pattern.is_open_start && !pattern.is_open_end) {
            add_term(parser, field, pattern.text);
        } else if (!add_pattern(parser, field, pattern) ||
                   (leaf_count++ > 0 && !search_add_operator(parser, SEARCH_OR))) {
            return false;
        }
    } while (search_accept(parser, "|"));
    if (!search_expect(parser, "}")) return false;
    if (parser->terms->size == 0) return true;
    return add_leaf(parser, SEARCH_TERMS, field, 0) &&
           (leaf_count == 0 || search_add_operator(parser, SEARCH_OR));
}

/* ---- numbers --------------------------------------------------------------------------------- */

struct bound {
    double number;
    bool is_exclusive;
};

static bool read_bound(struct search_parser *parser, struct bound *bound)
{
    struct slice text;
    bound->is_exclusive = search_accept(parser, "(");
    const bool is_negated = search_accept(parser, "-$");
    parser->at -= is_negated;
    const uint64_t begin = parser->at;
    if (!search_read_value(parser, &text)) return false;
    if (!score_parse(text, &bound->number)) {
        parser->at = begin;
        return search_syntax_error(parser, "a number");
    }
    if (is_negated) bound->number = -bound->number;
    return true;
}

static bool add_range(struct search_parser *parser, uint32_t field, struct bound low,
                      struct bound high)
{
    for (uint32_t i = 0; i < 2; i++) {
        parser->scratch->size = 0;
        search_term_number(parser->scratch, field, (i == 0 ? low : high).number);
        /* A longer term follows the number itself. */
        if (i == 0 ? low.is_exclusive : !high.is_exclusive) buf_u8(parser->scratch, 0);
        keep_term(parser);
    }
    return add_leaf(parser, SEARCH_RANGE, field, 0);
}

bool search_parse_range(struct search_parser *parser, uint32_t field)
{
    struct bound low = {0};
    if (!read_bound(parser, &low)) return false;
    struct bound high = low;
    (void)search_accept(parser, ","); /* It is optional. */
    return (search_peek(parser) == ']' || read_bound(parser, &high)) &&
           search_expect(parser, "]") && add_range(parser, field, low, high);
}

bool search_parse_comparison(struct search_parser *parser, uint32_t field)
{
    const uint8_t sign = search_peek(parser);
    struct bound bound = {0};
    if (sign == 0 || strchr("=!<>", sign) == NULL)
        return search_syntax_error(parser, ":[min max] or a comparison");
    parser->at++;
    const bool has_equal = take(parser, '=');
    if (!has_equal && (sign == '=' || sign == '!')) return search_syntax_error(parser, "=");
    if (!read_bound(parser, &bound)) return false;
    bound.is_exclusive = !has_equal;
    return add_range(parser, field, sign == '<' ? (struct bound){.number = -INFINITY} : bound,
                     sign == '>' ? (struct bound){.number = INFINITY} : bound) &&
           (sign != '!' || search_add_operator(parser, SEARCH_NOT));
}
