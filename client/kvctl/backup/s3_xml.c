#include "client/kvctl/backup/s3_xml.h"

#include <expat.h>
#include <stdio.h>

#include "client/kvctl/backup/object_store.h"
#include "client/kvctl/backup/s3_profile.h"
#include "client/kvctl/timestamp.h"
#include "storage/base/check.h"
#include "storage/base/input.h"

#define PATH_SIZE_MAX 512u

struct parser {
    XML_Parser expat;
    struct buf path; /* Of the current element, as in "/Error/Code". */
    struct buf text; /* Since the last tag. */
    bool (*on_element)(
        const struct parser *parser); /* Called at each end tag. False stops the parser. */
    void *context;
};

static void on_start(void *context, const XML_Char *name, const XML_Char **attributes)
{
    struct parser *parser = context;
    (void)attributes;
    buf_printf(&parser->path, "/%s", name);
    parser->text.size = 0;
    if (parser->path.size > PATH_SIZE_MAX) XML_StopParser(parser->expat, XML_FALSE);
}

static void on_text(void *context, const XML_Char *text, int size)
{
    struct parser *parser = context;
    buf_append(&parser->text, text, (uint64_t)size);
}

static void on_end(void *context, const XML_Char *name)
{
    struct parser *parser = context;
    if (!parser->on_element(parser)) XML_StopParser(parser->expat, XML_FALSE);
    parser->path.size -= strlen(name) + 1;
    parser->text.size = 0;
}

static void on_doctype_end(void *context)
{
    XML_StopParser(((struct parser *)context)->expat, XML_FALSE);
}

static bool parse(struct slice document, bool (*on_element)(const struct parser *), void *context)
{
    if (document.size == 0 || document.size > INT32_MAX) return false;
    document = input_trim(document);
    struct parser parser = {
        .expat = XML_ParserCreate(NULL), .on_element = on_element, .context = context};
    CHECK(parser.expat != NULL);
    (void)buf_reserve(&parser.text, 1); /* So that empty text is not a null pointer. */
    XML_SetUserData(parser.expat, &parser);
    XML_SetElementHandler(parser.expat, on_start, on_end);
    XML_SetCharacterDataHandler(parser.expat, on_text);
    XML_SetEndDoctypeDeclHandler(parser.expat, on_doctype_end);
    const enum XML_Status status = XML_Parse(parser.expat, (const char *)document.data,
                                             (int)document.size, XML_TRUE);
    XML_ParserFree(parser.expat);
    buf_close(&parser.path);
    buf_close(&parser.text);
    return status == XML_STATUS_OK;
}

static bool is_at(const struct parser *parser, const char *suffix)
{
    const struct buf *path = &parser->path;
    const size_t size = strlen(suffix);
    return path->size >= size && memcmp(path->data + path->size - size, suffix, size) == 0;
}

struct search {
    const char *path;
    char *text;
    size_t size;
};

static bool on_search_element(const struct parser *parser)
{
    const struct search *search = parser->context;
    if (!is_at(parser, search->path)) return true;
    return s3_copy_value(input_trim(buf_slice(&parser->text)), search->text, search->size);
}

void s3_xml_text(struct slice document, const char *path, char *text, size_t size)
{
    struct search search = {.path = path, .text = text, .size = size};
    text[0] = 0;
    if (!parse(document, on_search_element, &search)) text[0] = 0;
}

struct page {
    const char *root;
    struct buf *infos;
    struct object_info
        info; /* The current entry. Its name is "" if the key is not under the root. */
    bool has_key;
    bool has_size;
    bool has_time;
    bool has_truncated_flag;
    bool is_truncated;
    char continuation[S3_CONTINUATION_SIZE];
};

static void read_key(struct page *page, struct slice key)
{
    const size_t size = strlen(page->root);
    page->has_key = true;
    if (key.size < size || memcmp(key.data, page->root, size) != 0) return;
    (void)s3_copy_value(slice_of(key.data + size, key.size - size), page->info.name,
                        OBJECT_NAME_SIZE);
}

static bool end_entry(struct page *page)
{
    if (!page->has_key) return false;
    if (object_store_is_name(page->info.name)) {
        if (!page->has_size || !page->has_time) return false;
        buf_append(page->infos, &page->info, sizeof page->info);
    }
    page->info = (struct object_info){0};
    page->has_key = page->has_size = page->has_time = false;
    return true;
}

static bool on_page_element(const struct parser *parser)
{
    struct page *page = parser->context;
    const struct slice text = buf_slice(&parser->text);
    if (is_at(parser, "/Contents")) return end_entry(page);
    if (is_at(parser, "/NextContinuationToken"))
        return s3_copy_value(text, page->continuation, sizeof page->continuation);
    if (is_at(parser, "/IsTruncated")) {
        page->has_truncated_flag = input_flag(text, &page->is_truncated);
    } else if (is_at(parser, "/Contents/Key")) {
        read_key(page, text);
    } else if (is_at(parser, "/Contents/Size")) {
        int64_t size = 0;
        page->has_size = slice_int64(text, &size) && size >= 0;
        page->info.size = (uint64_t)size;
    } else if (is_at(parser, "/Contents/LastModified")) {
        char time[64];
        uint64_t ms = 0;
        page->has_time = s3_copy_value(text, time, sizeof time) && timestamp_parse(time, 0, &ms);
        page->info.modified_ms = (int64_t)ms;
    }
    return true;
}

bool s3_xml_listing(struct slice document, const char *root, struct buf *infos,
                    char continuation[S3_CONTINUATION_SIZE])
{
    const uint64_t start = infos->size;
    struct page page = {.root = root, .infos = infos};
    if (!parse(document, on_page_element, &page) || !page.has_truncated_flag ||
        (page.is_truncated && page.continuation[0] == 0)) {
        infos->size = start;
        return false;
    }
    (void)snprintf(continuation, S3_CONTINUATION_SIZE, "%s",
                   page.is_truncated ? page.continuation : "");
    return true;
}
