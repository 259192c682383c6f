#include "tests/test.h"

#include "storage/base/json.h"

static void expect_output(struct buf *out, const char *expected)
{
    EXPECT_TRUE(slice_equal(buf_slice(out), slice_text(expected)));
    buf_close(out);
}

static void expect_quoted(struct json json, const char *text, const char *expected)
{
    struct buf out = {0};
    json.out = &out;
    json_text(&json, NULL, text);
    expect_output(&out, expected);
}

TEST(json, each_style_escapes_controls_and_invalid_bytes_differently)
{
    const char *text = "\"\n\x7f<\xc2\x9b\xff\xf0\x9f\x98\x80";
    expect_quoted((struct json){.style = JSON_STYLE_WEB}, text,
                  "\"\\\"\\u000a\\u007f\\u003c\\u009b\\ufffd\xf0\x9f\x98\x80\"");
    expect_quoted((struct json){.style = JSON_STYLE_LOG}, text,
                  "\"\\\"\\u000a\\u007f<\\\\xc2\\\\x9b\\\\xff\xf0\x9f\x98\x80\"");
    expect_quoted((struct json){.style = JSON_STYLE_ASCII}, text,
                  "\"\\\"\\u000a\\u007f<\\u009b\\\\xff\\ud83d\\ude00\"");
    expect_quoted((struct json){.style = JSON_STYLE_CLI}, text,
                  "\"\\\"\\n\\u007f<\xc2\x9b\xff\xf0\x9f\x98\x80\"");
}

TEST(json, malformed_sequences_are_invalid_byte_by_byte)
{
    /* An overlong form, a surrogate, a code point above U+10FFFF and a truncated sequence. */
    expect_quoted(
        (struct json){.style = JSON_STYLE_LOG}, "\xe0\x9f\xbf\xed\xa0\x80\xf4\x90\x80\x80\xe2\x82",
        "\"\\\\xe0\\\\x9f\\\\xbf\\\\xed\\\\xa0\\\\x80\\\\xf4\\\\x90\\\\x80\\\\x80\\\\xe2\\\\x82\"");
}

TEST(json, long_string_is_cut_after_a_whole_character)
{
    expect_quoted((struct json){.string_size_max = 2}, "ab", "\"ab\"");
    expect_quoted((struct json){.string_size_max = 2}, "a\xc3\xa4z", "\"a\xc3\xa4...\"");
}

TEST(json, same_calls_write_json_or_resp)
{
    static const char *const expected[] = {
        [JSON_AS_TEXT] = "{\"a\":[7,null,true]}\n",
        [JSON_AS_RESP2] = "*2\r\n$1\r\na\r\n*3\r\n:7\r\n$-1\r\n:1\r\n",
        [JSON_AS_RESP3] = "%1\r\n$1\r\na\r\n*3\r\n:7\r\n_\r\n#t\r\n"};
    for (enum json_form form = JSON_AS_TEXT; form <= JSON_AS_RESP3; form++) {
        struct buf out = {0};
        struct json json = {.out = &out, .form = form};
        json_map(&json, NULL);
        json_list(&json, "a");
        json_number(&json, NULL, 7);
        json_number(&json, NULL, UINT64_MAX);
        json_bool(&json, NULL, true);
        json_end(&json);
        json_end(&json);
        expect_output(&out, expected[form]);
    }
}
