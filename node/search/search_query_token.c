#include "node/search/search_query_token.h"

#include "node/search/words.h"

#define SYMBOLS "|(){}[]:;-~*%"
#define SPACES " \t\n\v\f\r"
#define CHARGE_SIZE 1024u
#define CHARGE_UNITS 64u

/* ---- bytes ----------------------------------------------------------------------------------- */

/* The byte at @offset from the current position, or 0 after the end. */
static uint8_t byte_at(const struct search_tokenizer *input, uint64_t offset)
{
    return input->at + offset < input->text.size ? input->text.data[input->at + offset] : 0;
}

static bool is_at_end(const struct search_tokenizer *input)
{
    return input->at == input->text.size;
}

static bool is_at(const struct search_tokenizer *input, const char *bytes)
{
    return byte_at(input, 0) != 0 && strchr(bytes, byte_at(input, 0)) != NULL;
}

static bool has_word_at(const struct search_tokenizer *input, uint64_t offset)
{
    return !words_is_separator(byte_at(input, offset));
}

static bool is_at_arrow(const struct search_tokenizer *input)
{
    return byte_at(input, 0) == '=' && byte_at(input, 1) == '>';
}

static void skip_byte(struct search_tokenizer *input)
{
    if (++input->at % CHARGE_SIZE == 0) document_charge(input->context, CHARGE_UNITS);
}

static bool take(struct search_tokenizer *input, uint8_t byte)
{
    if (byte_at(input, 0) != byte) return false;
    skip_byte(input);
    return true;
}

/* Skips one byte, and the backslash before it. */
static void skip_escaped(struct search_tokenizer *input)
{
    if (!take(input, '\\') || !is_at_end(input)) skip_byte(input);
}

static void skip_all(struct search_tokenizer *input, const char *bytes)
{
    while (is_at(input, bytes)) skip_byte(input);
}

static bool take_after_spaces(struct search_tokenizer *input, uint8_t byte)
{
    skip_all(input, SPACES);
    return take(input, byte);
}

static struct slice since(const struct search_tokenizer *input, uint64_t begin)
{
    return slice_of(input->text.data + begin, input->at - begin);
}

static struct slice read_word(struct search_tokenizer *input)
{
    const uint64_t begin = input->at;
    while (has_word_at(input, 0)) skip_escaped(input);
    return since(input, begin);
}

/* ---- tokens: a function that returns false has consumed nothing ------------------------------ */

static void read_symbol(struct search_tokenizer *input, uint64_t size, struct search_token *token)
{
    token->kind = SEARCH_TOKEN_SYMBOL;
    token->text = slice_of(input->text.data + input->at, size);
    for (uint64_t i = 0; i < size; i++) skip_byte(input);
}

static bool read_name(struct search_tokenizer *input, uint8_t sigil, struct search_token *token)
{
    if (!has_word_at(input, 1) || !take(input, sigil)) return false;
    token->kind = sigil == '@' ? SEARCH_TOKEN_FIELD : SEARCH_TOKEN_PARAMETER;
    token->text = read_word(input);
    return true;
}

static bool read_quoted(struct search_tokenizer *input, uint8_t quote, struct search_token *token)
{
    struct search_tokenizer ahead = *input;
    if (!take(&ahead, quote)) return false;
    while (!is_at_end(&ahead) && byte_at(&ahead, 0) != quote) skip_escaped(&ahead);
    const struct slice text = since(&ahead, input->at + 1);
    const bool is_closed = take(&ahead, quote);
    if (!is_closed && quote == '\'') return false; /* It is an apostrophe. */
    token->kind = is_closed ? SEARCH_TOKEN_QUOTED : SEARCH_TOKEN_UNCLOSED;
    token->text = text;
    token->quote = quote;
    *input = ahead;
    return true;
}

static bool read_wildcard(struct search_tokenizer *input, struct search_token *token)
{
    struct search_tokenizer ahead = *input;
    if (!take(&ahead, 'w') || !read_quoted(&ahead, '\'', token)) return false;
    token->kind = SEARCH_TOKEN_WILDCARD;
    *input = ahead;
    return true;
}

static bool read_missing(struct search_tokenizer *input, struct search_token *token)
{
    struct search_tokenizer ahead = *input;
    if (!is_at(input, "iI") || !slice_equal_fold(read_word(&ahead), "ismissing") ||
        !take_after_spaces(&ahead, '(') || !take_after_spaces(&ahead, '@'))
        return false;
    const struct slice name = read_word(&ahead);
    if (!take_after_spaces(&ahead, ')')) return false;
    token->kind = SEARCH_TOKEN_MISSING;
    token->text = name;
    *input = ahead;
    return true;
}

/* ---- expressions ----------------------------------------------------------------------------- */

static bool read_compound(struct search_tokenizer *input, struct search_token *token)
{
    const uint64_t begin = input->at;
    if (!has_word_at(input, 0)) return false;
    while (read_word(input).size > 0 && is_at(input, "-.'") && has_word_at(input, 1))
        skip_byte(input);
    token->kind = SEARCH_TOKEN_WORD;
    token->text = since(input, begin);
    return true;
}

/* In Redis' dialect 1, single quotes are punctuation. */
static bool ignores_single_quotes(const struct search_tokenizer *input)
{
    return input->dialect == 1 && input->version >= SCHEMA_VERSION_2;
}

static bool read_phrase(struct search_tokenizer *input, struct search_token *token)
{
    if (read_quoted(input, '"', token)) return true;
    const bool is_empty = byte_at(input, 1) == '\'' && !has_word_at(input, 2);
    return (is_empty || !ignores_single_quotes(input)) && read_quoted(input, '\'', token);
}

/* Text with an optional * at either end. In version 1, a * next to a quote is a token of its own, and so is one before
 * a parameter unless it follows a field. */
static bool read_text(struct search_tokenizer *input, enum search_mode mode,
                      struct search_token *token)
{
    const bool is_version_1 = input->version == SCHEMA_VERSION_1;
    if (is_version_1 && read_phrase(input, token)) return true;

    struct search_tokenizer ahead = *input;
    const bool has_star = take(&ahead, '*');
    if (has_star && is_version_1 && mode != SEARCH_MODE_TEXT && !has_word_at(&ahead, 0))
        return false;
    if (!read_compound(&ahead, token) && !read_name(&ahead, '$', token) &&
        (is_version_1 || !read_phrase(&ahead, token))) {
        if (!has_star || mode != SEARCH_MODE_TEXT) return false;
        token->kind = SEARCH_TOKEN_WORD;
    }
    token->is_open_start = has_star;
    token->is_open_end = take(&ahead, '*');
    if (ignores_single_quotes(input) && input->at > 0 && input->text.data[input->at - 1] == '\'' &&
        byte_at(&ahead, 0) == '\'')
        token->quote = '\'';
    *input = ahead;
    return true;
}

static bool read_in_expression(struct search_tokenizer *input, enum search_mode mode,
                               struct search_token *token)
{
    if (read_name(input, '@', token) || read_missing(input, token) ||
        (input->dialect >= 2 && read_wildcard(input, token)) || read_text(input, mode, token))
        return true;
    if (!is_at_arrow(input) && !is_at(input, SYMBOLS)) return false;
    read_symbol(input, is_at_arrow(input) ? 2 : 1, token);
    return true;
}

/* ---- tags and values ------------------------------------------------------------------------- */

/* Unlike in Redis, only the bytes that would end a tag need a backslash. */
static void read_bare_tag(struct search_tokenizer *input, struct search_token *token)
{
    const uint64_t begin = input->at;
    token->kind = SEARCH_TOKEN_WORD;
    while (!is_at_end(input) && !is_at(input, "|}")) {
        const uint8_t byte = byte_at(input, 0);
        skip_escaped(input);
        if (byte == ' ') continue;
        token->is_open_end = byte == '*';
        token->text = slice_of(input->text.data + begin, input->at - begin - token->is_open_end);
    }
}

static void read_tag(struct search_tokenizer *input, struct search_token *token)
{
    if (is_at(input, "|}")) {
        read_symbol(input, 1, token);
        return;
    }
    if (read_wildcard(input, token)) return;
    token->is_open_start = take(input, '*');
    /* In version 1, the quotes after a * are part of the tag. */
    const bool may_be_quoted = !token->is_open_start || input->version >= SCHEMA_VERSION_2;
    if (read_name(input, '$', token) ||
        (may_be_quoted && (read_quoted(input, '"', token) || read_quoted(input, '\'', token)))) {
        token->is_open_end = take(input, '*');
    } else {
        read_bare_tag(input, token);
    }
}

static bool is_in_value(const struct search_tokenizer *input)
{
    return byte_at(input, 0) > ' ' && !is_at(input, "[](){}|,;") && !is_at_arrow(input);
}

static void read_value(struct search_tokenizer *input, struct search_token *token)
{
    if (!is_in_value(input) || (is_at(input, "+-") && byte_at(input, 1) == '$')) {
        read_symbol(input, 1, token);
    } else if (!read_name(input, '$', token)) {
        while (is_in_value(input)) skip_byte(input);
        token->kind = SEARCH_TOKEN_WORD;
        token->text = since(input, token->begin);
    }
}

static bool read_token(struct search_tokenizer *input, enum search_mode mode,
                       struct search_token *token)
{
    if (is_at(input, mode == SEARCH_MODE_VALUE ? SPACES "," : SPACES)) return false;
    switch (mode) {
    case SEARCH_MODE_EXPRESSION:
    case SEARCH_MODE_TEXT: return read_in_expression(input, mode, token);
    case SEARCH_MODE_TAG: read_tag(input, token); break;
    case SEARCH_MODE_VALUE: read_value(input, token); break;
    case SEARCH_MODE_COMPARISON: read_symbol(input, byte_at(input, 1) == '=' ? 2 : 1, token); break;
    }
    return true;
}

struct search_token search_token_next(struct search_tokenizer *tokenizer, enum search_mode mode)
{
    struct search_token token = {
        .kind = SEARCH_TOKEN_END, .text = slice_text(""), .begin = tokenizer->at};
    while (!is_at_end(tokenizer) && !read_token(tokenizer, mode, &token)) {
        skip_byte(tokenizer);
        token.begin = tokenizer->at;
    }
    token.end = tokenizer->at;
    return token;
}

bool search_token_is(const struct search_token *token, const char *text)
{
    return (token->kind == SEARCH_TOKEN_SYMBOL || token->kind == SEARCH_TOKEN_WORD) &&
           !search_token_is_open(token) && slice_equal_fold(token->text, text);
}
