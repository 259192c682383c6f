/* search_query_leaf.c - see search_query_inner.h. */
#include "node/search/search_query_inner.h"
#include "node/search/stop_words.h"

/* A leaf before it has a field. */
struct leaf {
    struct search_node node;
    /* The word or tag, or the prefix of a range, in the form that terms have. A phrase is in parser.words. */
    struct slice text;
    struct slice stem;
};

static struct slice normalize(const struct search_parser *parser, struct slice text, uint32_t flags)
{
    parser->scratch->size = 0;
    words_append(parser->context, parser->scratch, text, flags);
    return arena_copy(parser->context->arena, buf_slice(parser->scratch));
}

/* How a parameter or a quoted tag loses its backslashes. */
static uint32_t literal_escapes(const struct search_parser *parser,
                                const struct search_token *token)
{
    if (parser->schema->version >= SCHEMA_VERSION_2) return WORDS_UNESCAPE_PUNCTUATION;
    return token->kind == SEARCH_TOKEN_PARAMETER ? 0 : WORDS_UNESCAPE;
}

/* ---- terms ----------------------------------------------------------------------------------- */

static void add_term(const struct search_parser *parser, uint32_t field, struct slice text)
{
    parser->scratch->size = 0;
    (void)search_term_begin(parser->scratch, field);
    buf_append(parser->scratch, text.data, text.size);
    search_term_end(parser->scratch, 0);
    search_keep_term(parser);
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
    search_keep_term(parser);
}

static uint64_t word_count(const struct search_parser *parser)
{
    return parser->words->size / sizeof(struct slice);
}

static struct slice word_at(const struct search_parser *parser, uint64_t at)
{
    return ((const struct slice *)(const void *)parser->words->data)[at];
}

static bool add_in_field(struct search_parser *parser, const struct leaf *leaf, uint32_t field)
{
    const uint64_t begin = parser->terms->size;
    struct search_node node = leaf->node;
    node.field = field;
    if (node.kind == SEARCH_STOP_WORDS) return search_add_leaf(parser, node);
    if (node.kind == SEARCH_WORD && !parser->schema->fields[field].is_stemmed)
        node.kind = SEARCH_TERMS;

    if (node.kind == SEARCH_PHRASE) {
        for (uint64_t i = 0; i < word_count(parser); i++)
            add_term(parser, field, word_at(parser, i));
    } else {
        add_term(parser, field, leaf->text);
    }
    if (node.kind == SEARCH_WORD) add_term(parser, field, leaf->stem);
    if (node.kind >= SEARCH_FUZZY) add_successor(parser);
    return search_add_terms(parser, node, begin);
}

/* Makes the @leaf for a wildcard or a @token with a *. @text is normalized. */
static bool make_pattern(const struct search_parser *parser, const struct search_token *token,
                         struct slice text, struct leaf *leaf)
{
    *leaf = (struct leaf){.node = {.kind = SEARCH_RANGE, .pattern = text}, .text = text};
    if (text.size >= SEARCH_TERM_SIZE_MAX)
        return search_unsupported(parser, "a * next to 1,024 bytes or more");
    if (token->kind == SEARCH_TOKEN_WILDCARD) {
        leaf->node.kind = SEARCH_WILDCARD;
        leaf->text = pattern_wildcard_prefix(text);
    } else if (token->is_open_start && text.size > 0) {
        leaf->node.kind = token->is_open_end ? SEARCH_INFIX : SEARCH_SUFFIX;
        leaf->text.size = 0;
    }
    return true;
}

static bool is_pattern(const struct search_token *token)
{
    return token->kind == SEARCH_TOKEN_WILDCARD || search_token_is_open(token);
}

/* ---- text ------------------------------------------------------------------------------------ */

static bool add_in_fields(struct search_parser *parser, const struct leaf *leaf,
                          const struct search_fields *fields)
{
    uint32_t count = 0;
    parser->query->has_text |= leaf->node.kind != SEARCH_STOP_WORDS;
    for (uint32_t field = 0; field < parser->schema->field_count; field++) {
        if ((fields->bits[field / 64] >> field % 64 & 1) == 0) continue;
        if (!add_in_field(parser, leaf, field)) return false;
        if (count++ == 0) continue;
        if (!search_add_operator(parser, SEARCH_OR)) return false;
        search_last_node(parser)->joins_fields = true;
        search_last_node(parser)->is_closed = true;
    }
    /* Without a text field, nothing matches. */
    const struct search_node nothing = {.kind = SEARCH_TERMS, .is_noise = leaf->node.is_noise};
    return count > 0 || search_add_leaf(parser, nothing);
}

static struct slice normalize_word(const struct search_parser *parser,
                                   const struct search_token *token, struct slice word)
{
    uint32_t escapes = token->kind == SEARCH_TOKEN_WILDCARD ? 0 : WORDS_UNESCAPE;
    if (token->kind == SEARCH_TOKEN_PARAMETER) escapes = literal_escapes(parser, token);
    return normalize(parser, word, escapes | parser->schema->folding);
}

/* Adds @word to parser.words or parser.stop_words. */
static void add_word(const struct search_parser *parser, struct slice word)
{
    uint32_t number = 0;
    document_charge(parser->context, 1);
    if (!schema_find_stop_word(parser->schema, word, &number)) {
        buf_append(parser->words, &word, sizeof word);
    } else if (word_count(parser) <= SEARCH_OCCURRENCES_MAX) { /* No document has more. */
        stop_words_append(parser->stop_words, (uint32_t)word_count(parser), number);
    }
}

/* As in Redis, ASCII punctuation is part of the word in a parameter, a wildcard and a quoted pattern. They can thus
 * find what a document has escaped. */
static bool next_word(const struct search_parser *parser, const struct search_token *token,
                      struct slice *text, struct slice *word)
{
    const bool splits_ascii = token->kind == SEARCH_TOKEN_WORD ||
                              (token->kind == SEARCH_TOKEN_QUOTED && !is_pattern(token));
    return (splits_ascii ? words_next : words_next_unicode)(parser->context, text, word);
}

/* Splits @token as a document's text is split, unless it @is_one_word. */
static void split(const struct search_parser *parser, const struct search_token *token,
                  bool is_one_word)
{
    struct slice text = token->text;
    parser->words->size = parser->stop_words->size = 0;
    if (is_one_word) {
        add_word(parser, normalize_word(parser, token, text));
    } else if (text.size == 0) {
        buf_append(parser->words, &text, sizeof text);
    } else {
        for (struct slice word; next_word(parser, token, &text, &word);)
            add_word(parser, normalize_word(parser, token, word));
    }
}

static void add_stem(const struct search_parser *parser, struct leaf *leaf)
{
    const struct search_query_options *options = parser->options;
    if (options->is_verbatim || parser->schema->version == SCHEMA_VERSION_1) return;
    document_charge(parser->context, (uint64_t)2 * STEMMER_UNITS);
    struct sb_stemmer *stemmer = stemmer_create(
        options->language != NULL ? options->language : parser->schema->language);
    leaf->stem = arena_copy(parser->context->arena, stemmer_stem(stemmer, leaf->text));
    stemmer_destroy(stemmer);
    leaf->node.kind = SEARCH_WORD;
    parser->query->has_stems = true;
}

/* A word or a phrase. */
static bool add_words(struct search_parser *parser, const struct search_token *token,
                      bool is_one_word, const struct search_fields *fields)
{
    struct leaf leaf = {.node.kind = SEARCH_PHRASE};
    split(parser, token, is_one_word);
    if (parser->stop_words->size > 0)
        leaf.node.stop_words = arena_copy(parser->context->arena, buf_slice(parser->stop_words));

    if (word_count(parser) == 0) {
        leaf.node.kind = SEARCH_STOP_WORDS;
        leaf.node.is_noise = token->kind == SEARCH_TOKEN_WORD && token->quote == 0 &&
                             !(parser->options->keeps_stop_words && parser->stop_words->size > 0);
    } else if (word_count(parser) == 1 && parser->stop_words->size == 0) {
        leaf.node.kind = SEARCH_TERMS;
        leaf.text = word_at(parser, 0);
        if (token->kind != SEARCH_TOKEN_QUOTED && leaf.text.size <= STEMMER_WORD_SIZE_MAX)
            add_stem(parser, &leaf);
    }
    return add_in_fields(parser, &leaf, fields);
}

static bool add_fuzzy(struct search_parser *parser, const struct search_token *token,
                      const struct search_fields *fields)
{
    struct pattern_fuzzy *fuzzy = arena_alloc(parser->context->arena, sizeof *fuzzy);
    if (!pattern_fuzzy_init(fuzzy, normalize_word(parser, token, token->text), token->distance))
        return search_unsupported(parser, "a fuzzy word of more than 128 characters");
    const struct leaf leaf = {.node = {.kind = SEARCH_FUZZY, .fuzzy = fuzzy},
                              .text = slice_text("")};
    return add_in_fields(parser, &leaf, fields);
}

/* A parameter, a pattern and a fuzzy word count as one word here. */
static bool add_token(struct search_parser *parser, const struct search_token *token,
                      const struct search_fields *fields)
{
    struct leaf leaf;
    if (token->distance > 0) return add_fuzzy(parser, token, fields);
    if (!is_pattern(token))
        return add_words(parser, token, token->kind == SEARCH_TOKEN_PARAMETER, fields);
    return make_pattern(parser, token, normalize_word(parser, token, token->text), &leaf) &&
           add_in_fields(parser, &leaf, fields);
}

/* A compound with a *, such as covid-1*, needs all of its words. */
static bool add_open_compound(struct search_parser *parser, const struct search_token *token,
                              const struct search_fields *fields)
{
    struct slice rest = token->text;
    struct slice next;
    if (!words_next(parser->context, &rest, &next)) return add_token(parser, token, fields);
    for (bool is_first = true, is_last = false; !is_last; is_first = false) {
        struct search_token part = {.kind = SEARCH_TOKEN_WORD, .text = next};
        is_last = !words_next(parser->context, &rest, &next);
        part.is_open_start = is_first && token->is_open_start;
        part.is_open_end = is_last && token->is_open_end;
        if (!add_token(parser, &part, fields)) return false;
        search_last_node(parser)->is_noise = false;
        if (!is_first && !search_add_operator(parser, SEARCH_AND)) return false;
    }
    return true;
}

/* ---- text with punctuation outside ASCII ----------------------------------------------------- */

/* True if add_token() would look for one word where a document with the same text has other words. */
static bool needs_splitting(const struct search_parser *parser, const struct search_token *token)
{
    struct slice rest = token->text;
    struct slice word;
    return !parser->options->is_legacy &&
           (token->kind == SEARCH_TOKEN_PARAMETER || token->distance > 0 || is_pattern(token)) &&
           words_next_unicode(parser->context, &rest, &word) && word.size < token->text.size;
}

/* One word of a pattern or a fuzzy word. It is not stemmed. No pattern finds a stop word, so that is an alternative. */
static bool add_part(struct search_parser *parser, const struct search_token *part,
                     const struct search_fields *fields)
{
    const bool is_exact = part->distance == 0 && !is_pattern(part);
    if (!is_exact && !add_token(parser, part, fields)) return false;
    split(parser, part, true);
    if (!is_exact && word_count(parser) > 0) return true;

    struct leaf leaf = {.node.kind = SEARCH_TERMS};
    if (word_count(parser) > 0) {
        leaf.text = word_at(parser, 0);
    } else {
        leaf.node.kind = SEARCH_STOP_WORDS;
        leaf.node.stop_words = arena_copy(parser->context->arena, buf_slice(parser->stop_words));
    }
    return add_in_fields(parser, &leaf, fields) &&
           (is_exact || search_add_operator(parser, SEARCH_OR));
}

/* The words of a pattern or a fuzzy word, one directly after the other. A * next to punctuation has no effect. */
static bool add_parts(struct search_parser *parser, const struct search_token *token,
                      const struct search_fields *fields)
{
    struct slice rest = token->text;
    struct search_token part = *token;
    uint32_t count = 0;
    while (next_word(parser, token, &rest, &part.text)) {
        part.is_open_start = token->is_open_start && part.text.data == token->text.data;
        part.is_open_end = token->is_open_end && rest.size == 0;
        if (!add_part(parser, &part, fields)) return false;
        if (count++ == 0) continue;
        if (!search_add_operator(parser, SEARCH_AND)) return false;
        search_last_node(parser)->proximity = (struct search_proximity){.has_slop = true,
                                                                        .is_in_order = true};
    }
    /* A compound of nothing but punctuation has no words. */
    return count > 0 || search_add_leaf(parser, (struct search_node){.kind = SEARCH_TERMS});
}

/* The whole text is an alternative, because a document may have escaped its punctuation. */
static bool add_split(struct search_parser *parser, const struct search_token *token,
                      const struct search_fields *fields)
{
    const bool is_phrase = token->distance == 0 && !is_pattern(token);
    if (!add_token(parser, token, fields) ||
        !(is_phrase ? add_words(parser, token, false, fields) : add_parts(parser, token, fields)) ||
        !search_add_operator(parser, SEARCH_OR))
        return false;
    search_last_node(parser)->is_closed = true;
    return true;
}

/* ---- operands -------------------------------------------------------------------------------- */

/* After the first %. */
static bool read_fuzzy(struct search_parser *parser, struct search_token *token)
{
    uint8_t distance = 1;
    while (distance < PATTERN_DISTANCE_MAX && search_accept(parser, "%")) distance++;
    if (!search_read_text(parser, SEARCH_MODE_TEXT, "a word within one to three %", token))
        return false;
    if (is_pattern(token)) return search_unsupported(parser, "a * in a fuzzy word");
    for (uint32_t i = 0; i < distance; i++) {
        if (!search_expect(parser, "%")) return false;
    }
    token->distance = distance;
    return true;
}

bool search_parse_text(struct search_parser *parser, const struct search_fields *fields)
{
    struct search_token token;
    if (!(search_accept(parser, "%")
              ? read_fuzzy(parser, &token)
              : search_read_text(parser, SEARCH_MODE_TEXT, "a word", &token)))
        return false;
    if (needs_splitting(parser, &token)) return add_split(parser, &token, fields);
    if (token.kind == SEARCH_TOKEN_WORD && search_token_is_open(&token))
        return add_open_compound(parser, &token, fields);
    return add_token(parser, &token, fields);
}

/* ---- tags ------------------------------------------------------------------------------------ */

static struct slice normalize_tag(const struct search_parser *parser,
                                  const struct schema_field *field,
                                  const struct search_token *token)
{
    uint32_t flags = schema_has(field, SCHEMA_CASESENSITIVE) ? 0 : field->folding;
    if (token->kind != SEARCH_TOKEN_WILDCARD)
        flags |= token->kind == SEARCH_TOKEN_WORD ? WORDS_UNESCAPE : literal_escapes(parser, token);
    return normalize(parser, token->text, flags);
}

/* All exact tags share one leaf, so that a long list costs a binary search for each candidate. */
bool search_parse_tags(struct search_parser *parser, uint32_t field)
{
    uint32_t leaf_count = 0;
    do {
        struct search_token token;
        struct leaf leaf;
        if (!search_read_text(parser, SEARCH_MODE_TAG, "a tag", &token)) return false;
        const struct slice tag = normalize_tag(parser, &parser->schema->fields[field], &token);
        if (!is_pattern(&token)) {
            add_term(parser, field, words_trim(tag)); /* The tags of documents are trimmed too. */
        } else if (!make_pattern(parser, &token, tag, &leaf) ||
                   !add_in_field(parser, &leaf, field) ||
                   (leaf_count++ > 0 && !search_add_operator(parser, SEARCH_OR))) {
            return false;
        }
    } while (search_accept(parser, "|"));
    if (!search_expect(parser, "}")) return false;
    if (parser->terms->size == 0) return true;
    return search_add_terms(parser, (struct search_node){.kind = SEARCH_TERMS, .field = field},
                            0) &&
           (leaf_count == 0 || search_add_operator(parser, SEARCH_OR));
}
