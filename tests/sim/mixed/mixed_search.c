/* mixed_search.c - the indexes of the mixed workload, and their oracle: a brute-force scan of the reference, which has
 * no index. It shares no code with node/search/, and reads the documents through JSON.GET and HGET. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "storage/base/check.h"
#include "tests/sim/mixed/mixed_inner.h"
#include "tests/sim/mixed/mixed_reference.h"

#define TEXT_SIZE 64u
#define NEIGHBORS 2u
#define LONG_MEMBER 3u /* Its name may be stored as a digest. */

/* The indexed values of a key. Absent ones are empty, or NaN. */
struct document {
    uint32_t key;
    struct slice name;
    char id[TEXT_SIZE], tag[TEXT_SIZE], text[TEXT_SIZE];
    double n, distance;
    bool has_first, has_long, is_first_common; /* Of a hash. */
};

enum query {
    EVERY,
    TAG_A,
    TAG_AND_NUMBER,
    TAG_OR_NUMBER,
    NOT_TAG,
    WORD,
    PREFIX,
    PHRASE,
    QUOTED_STOP_WORD,
    STOP_WORD_PARAMETER,
    NO_NUMBER,
    NEAREST,
    NEAREST_WITH_TAG,
    RADIUS,
    /* Of hashes. */
    EVERY_HASH,
    FIRST_IS_COMMON,
    HAS_LONG,
    LACKS_FIRST,
    QUERIES,
};
static const char *const queries[QUERIES] = {"*",
                                             "@tag:{a}",
                                             "@tag:{a|b} @n:[(2 7]",
                                             "@tag:{c} | @n<3",
                                             "-@tag:{b}",
                                             "fox",
                                             "@text:(fo*) -red",
                                             "@text:\"red fox\"",
                                             "@text:\"the\" @n:[0 9]",
                                             "@tag:{a|b} @text:$w",
                                             "ismissing(@n)",
                                             "*=>[KNN 2 @v $q]",
                                             "(-@tag:{a})=>[KNN 2 @v $q]",
                                             "@v:[VECTOR_RANGE 16 $q]",
                                             "(*)",
                                             "@first:{1|3|4|5}",
                                             "-ismissing(@long)",
                                             "ismissing(@first)"};

const char *mixed_search_query(struct mixed *mixed, bool is_of_hashes)
{
    return queries[is_of_hashes ? EVERY_HASH + mixed_below(mixed, QUERIES - EVERY_HASH)
                                : mixed_below(mixed, EVERY_HASH)];
}

void mixed_search_definition(const struct mixed *mixed, bool is_of_hashes, struct buf *line)
{
    if (!is_of_hashes) {
        buf_text(line, "FT.CREATE docs ON JSON SCHEMA $.tag AS tag TAG $.n AS n NUMERIC $.text AS "
                       "text TEXT $.v AS v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2");
        return;
    }
    buf_text(line, "FT.CREATE hashes SCHEMA m0 AS first TAG ");
    mixed_form_member(mixed, LONG_MEMBER, line);
    buf_text(line, " AS long TEXT");
}

/* ---- the reference's keys -------------------------------------------------------------------- */

/* Sets @text to the bulk reply of @command on the key with @arg, and returns false if there is none. */
static bool ask(struct mixed *mixed, const struct document *document, const char *command,
                struct slice arg, char text[TEXT_SIZE])
{
    const struct resp_node *reply = mixed_reference_ask(
        mixed->reference, document->key / MIXED_NAMES, command, document->name, &arg);
    const bool is_found = reply->kind == RESP_BULK;
    (void)snprintf(text, TEXT_SIZE, "%.*s", is_found ? (int)reply->text.size : 0,
                   is_found ? (const char *)reply->text.data : "");
    return is_found;
}

static double ask_number(struct mixed *mixed, const struct document *document, const char *path)
{
    char text[TEXT_SIZE];
    const bool is_found = ask(mixed, document, "JSON.GET", slice_text(path), text);
    return is_found && strcmp(text, "null") != 0 ? strtod(text, NULL) : NAN;
}

static void read_json(struct mixed *mixed, struct document *document)
{
    (void)ask(mixed, document, "JSON.GET", slice_text(".id"), document->id);
    (void)ask(mixed, document, "JSON.GET", slice_text(".tag"), document->tag);
    (void)ask(mixed, document, "JSON.GET", slice_text(".text"), document->text);
    for (char *quote; (quote = strchr(document->text, '"')) != NULL;) *quote = ' ';
    document->n = ask_number(mixed, document, ".n");
    const double x = ask_number(mixed, document, ".v[0]") - 3;
    const double y = ask_number(mixed, document, ".v[1]") - 4;
    document->distance = x * x + y * y;
}

static void read_hash(struct mixed *mixed, struct document *document)
{
    char text[TEXT_SIZE];
    struct buf field = {0};
    document->has_first = ask(mixed, document, "HGET", slice_text("m0"), text);
    document->is_first_common = strlen(text) == 1 && strchr("1345", text[0]) != NULL;
    mixed_form_member(mixed, LONG_MEMBER, &field);
    document->has_long = ask(mixed, document, "HGET", buf_slice(&field), text);
    buf_close(&field);
}

static bool passes(enum query query, const struct document *document)
{
    const char tag = document->tag[0] != 0 ? document->tag[1] : (char)0;
    switch (query) {
    case TAG_A: return tag == 'a';
    case TAG_AND_NUMBER: return (tag == 'a' || tag == 'b') && document->n > 2 && document->n <= 7;
    case TAG_OR_NUMBER: return tag == 'c' || document->n < 3;
    case NOT_TAG: return tag != 'b';
    case WORD: return strstr(document->text, " fox ") != NULL;
    case PREFIX: return strstr(document->text, " fo") != NULL && !strstr(document->text, " red ");
    case PHRASE: return strstr(document->text, " red fox ") != NULL;
    case QUOTED_STOP_WORD:
    case STOP_WORD_PARAMETER: return false;
    case NO_NUMBER: return isnan(document->n);
    case NEAREST: return !isnan(document->distance);
    case NEAREST_WITH_TAG: return !isnan(document->distance) && tag != 'a';
    case RADIUS: return document->distance <= 16;
    case FIRST_IS_COMMON: return document->is_first_common;
    case HAS_LONG: return document->has_long;
    case LACKS_FIRST: return !document->has_first;
    default: return true;
    }
}

/* Returns the number of @documents in @database that pass the filter of @query. */
static uint32_t scan(struct mixed *mixed, uint32_t database, enum query query,
                     struct document *documents)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < MIXED_NAMES; i++) {
        struct document *document = &documents[count];
        *document = (struct document){.key = database * MIXED_NAMES + i,
                                      .name = slice_text(mixed->generator.names[i])};
        if (mixed_reference_find(mixed->reference, database, document->name).revision == 0)
            continue;
        const struct slice type =
            mixed_reference_ask(mixed->reference, database, "TYPE", document->name, NULL)->text;
        if (!slice_equal(type, slice_text(query >= EVERY_HASH ? "hash" : "ReJSON-RL"))) continue;
        (query >= EVERY_HASH ? read_hash : read_json)(mixed, document);
        count += passes(query, document);
    }
    return count;
}

/* ---- the expected reply ---------------------------------------------------------------------- */

enum order { BY_KEY, BY_DISTANCE, BY_NUMBER, BY_NUMBER_DESCENDING };

struct request {
    enum query query;
    enum order order;
    uint32_t offset, limit;
    bool returns_id;
};

static int compare(const void *a, const void *b, void *context)
{
    const struct document *left = a;
    const struct document *right = b;
    const enum order order = *(const enum order *)context;
    const double x = order == BY_DISTANCE ? left->distance : left->n;
    const double y = order == BY_DISTANCE ? right->distance : right->n;
    if (order != BY_KEY && !isnan(x) != !isnan(y)) return isnan(x) ? 1 : -1;
    if (order != BY_KEY && (x < y || x > y))
        return (x < y) != (order == BY_NUMBER_DESCENDING) ? -1 : 1;
    return slice_compare(left->name, right->name);
}

static struct request request_of(const struct slice *args, uint32_t count)
{
    struct request request = {.limit = MIXED_NAMES};
    while (!slice_equal(args[2], slice_text(queries[request.query])))
        CHECK(++request.query < QUERIES);
    if (request.query == NEAREST || request.query == NEAREST_WITH_TAG) request.order = BY_DISTANCE;
    for (uint32_t i = 3; i < count; i++) {
        if (slice_equal_fold(args[i], "SORTBY")) request.order = BY_NUMBER;
        if (slice_equal_fold(args[i], "DESC")) request.order = BY_NUMBER_DESCENDING;
        request.returns_id |= slice_equal_fold(args[i], "$.id");
        if (!slice_equal_fold(args[i], "LIMIT")) continue;
        request.offset = args[i + 1].data[0] - (uint32_t)'0';
        request.limit = args[i + 2].data[0] - (uint32_t)'0';
    }
    return request;
}

/* Appends the total, and then the key and the id of each row, without the keys @gone. */
static void describe_expected(struct request request, const struct document *matches,
                              uint32_t count, uint64_t gone, struct buf *out)
{
    struct document rows[MIXED_NAMES];
    enum order nearest = BY_DISTANCE;
    uint32_t total = 0;
    for (uint32_t i = 0; i < count; i++) {
        if ((gone >> matches[i].key & 1) == 0) rows[total++] = matches[i];
    }
    if (request.query == NEAREST || request.query == NEAREST_WITH_TAG) {
        qsort_r(rows, total, sizeof *rows, compare, &nearest);
        if (total > NEIGHBORS) total = NEIGHBORS;
    }
    qsort_r(rows, total, sizeof *rows, compare, &request.order);
    buf_printf(out, "%u", total);
    for (uint32_t i = request.offset; i < total && i < request.offset + request.limit; i++) {
        buf_printf(out, " %s", (const char *)rows[i].name.data);
        if (request.returns_id && rows[i].id[0] != 0) buf_printf(out, " %s", rows[i].id);
    }
}

/* The same of a reply of either command, in either protocol. */
static void describe_actual(const struct mixed *mixed, const struct resp_node *reply,
                            struct buf *out)
{
    for (const struct resp_node *at = reply; at < reply + reply->span; at++) {
        if (at->kind == RESP_INT) buf_printf(out, "%u", (uint32_t)at->integer);
        if (at->kind == RESP_BULK &&
            (mixed_form_key(mixed, 0, at->text) < MIXED_KEYS ||
             (at[-1].kind == RESP_BULK && slice_equal_fold(at[-1].text, "$.id"))))
            buf_printf(out, " %.*s", (int)at->text.size, (const char *)at->text.data);
    }
}

bool mixed_search_is_right(struct mixed *mixed, const struct mixed_user *user,
                           const struct mixed_part *part, const struct slice *args,
                           const struct resp_node *reply, uint64_t end_ms, uint64_t *hidden)
{
    struct document matches[MIXED_NAMES];
    struct buf actual = {0};
    struct buf expected = {0};
    const struct request request = request_of(args, part->arg_count);
    const uint32_t count = scan(mixed, part->database, request.query, matches);
    uint64_t keys = 0;
    uint64_t gone = 0;
    bool is_right = false;
    for (uint32_t i = 0; i < count; i++) keys |= UINT64_C(1) << matches[i].key;
    const uint64_t forbidden = keys & ~mixed_access_visible(user, part->database);
    const uint64_t due = mixed_compare_due_keys(mixed, keys & ~forbidden, end_ms);
    describe_actual(mixed, reply, &actual);
    do {
        expected.size = 0;
        describe_expected(request, matches, count, gone | forbidden, &expected);
        is_right = slice_equal(buf_slice(&actual), buf_slice(&expected));
        if (is_right) *hidden |= gone;
        gone = (gone - due) & due;
    } while (!is_right && gone != 0);
    sim_note(mixed->sim, "oracle: the search gives %.*s", (int)expected.size,
             (const char *)expected.data);
    mixed->sim->counts.mixed_matches += is_right ? count : 0;
    mixed->sim->counts.mixed_filtered += is_right && forbidden != 0;
    buf_close(&actual);
    buf_close(&expected);
    return is_right;
}
