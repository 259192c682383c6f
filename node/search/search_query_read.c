/* search_query_read.c - see search_query_inner.h. */
#include <inttypes.h>

#include "node/search/search_query_inner.h"

bool search_syntax_error(const struct search_parser *parser, const char *expected)
{
    const struct slice text = parser->input.text;
    const uint64_t at = search_peek(parser, SEARCH_MODE_COMPARISON).begin; /* After white space. */
    const struct slice rest = slice_of(text.data + at, text.size - at);
    return arguments_fail(parser->error,
                          "Syntax error at offset %" PRIu64 " near '%.*s': expected %s. Put text "
                          "with punctuation in quotes, and see docs/reference/search-queries.md",
                          at, ARGUMENTS_SHOW(rest), expected);
}

bool search_unsupported(const struct search_parser *parser, const char *feature)
{
    return arguments_fail(
        parser->error,
        "the query uses %s, which is not supported: see docs/reference/search-queries.md", feature);
}

struct search_token search_peek(const struct search_parser *parser, enum search_mode mode)
{
    struct search_tokenizer ahead = parser->input;
    return search_token_next(&ahead, mode);
}

bool search_accept_in(struct search_parser *parser, enum search_mode mode, const char *text)
{
    const struct search_token token = search_peek(parser, mode);
    if (!search_token_is(&token, text)) return false;
    parser->input.at = token.end;
    return true;
}

bool search_accept(struct search_parser *parser, const char *text)
{
    return search_accept_in(parser, SEARCH_MODE_EXPRESSION, text);
}

bool search_expect(struct search_parser *parser, const char *text)
{
    return search_accept(parser, text) || search_syntax_error(parser, text);
}

bool search_read_name(struct search_parser *parser, enum search_token_kind kind,
                      const char *expected, struct slice *name)
{
    const struct search_token token = search_peek(parser, SEARCH_MODE_EXPRESSION);
    *name = token.text;
    if (token.kind != kind || search_token_is_open(&token))
        return search_syntax_error(parser, expected);
    parser->input.at = token.end;
    return true;
}

bool search_find_field(const struct search_parser *parser, struct slice name, uint32_t *field)
{
    document_charge(parser->context, parser->schema->field_count / 64);
    *field = schema_find(parser->schema, name);
    return *field != SCHEMA_NO_FIELD ||
           arguments_fail(parser->error, "Unknown field '%.*s': FT.INFO lists the fields",
                          ARGUMENTS_SHOW(name));
}

bool search_read_field(struct search_parser *parser, enum search_token_kind kind, uint32_t *field)
{
    struct slice name;
    if (!search_read_name(parser, kind, "the name of a field", &name)) return false;
    parser->scratch->size = 0;
    words_append(parser->context, parser->scratch, name, WORDS_UNESCAPE);
    return search_find_field(parser, buf_slice(parser->scratch), field);
}

static bool find_parameter(const struct search_parser *parser, struct slice name,
                           struct slice *value)
{
    const struct arguments *parameters = &parser->options->parameters;
    document_charge(parser->context, parameters->left / 32);
    for (uint32_t i = 0; i + 1 < parameters->left; i += 2) {
        *value = parameters->at[i + 1];
        if (slice_equal(parameters->at[i], name)) return true;
    }
    return arguments_fail(parser->error, "No such parameter '%.*s': pass it with PARAMS",
                          ARGUMENTS_SHOW(name));
}

bool search_read_text(struct search_parser *parser, enum search_mode mode, const char *expected,
                      struct search_token *token)
{
    *token = search_peek(parser, mode);
    if (token->kind == SEARCH_TOKEN_UNCLOSED) return search_syntax_error(parser, "a closing quote");
    if (token->kind < SEARCH_TOKEN_WORD) return search_syntax_error(parser, expected);
    parser->input.at = token->end;

    const struct slice text = token->text;
    if (token->kind == SEARCH_TOKEN_WILDCARD && slice_has_prefix(text, slice_text("$")))
        return find_parameter(parser, slice_of(text.data + 1, text.size - 1), &token->text);
    return token->kind != SEARCH_TOKEN_PARAMETER || find_parameter(parser, text, &token->text);
}

bool search_read_value(struct search_parser *parser, struct slice *value)
{
    struct search_token token;
    const bool is_read = search_read_text(parser, SEARCH_MODE_VALUE, "a value", &token);
    *value = token.text;
    return is_read;
}
