/* mixed_search.c - the indexes of the mixed workload, and their oracle: a brute-force scan of the reference, which has
 * no index. It shares no code with node/search/, and reads the documents through JSON.GET and HGET. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/commands/command.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "tests/sim/mixed/mixed_inner.h"
#include "tests/sim/mixed/mixed_reference.h"

#define TEXT_SIZE 64u
#define NEIGHBORS 2u
#define LONG_MEMBER 3u /* Its name may be stored as a digest. */
#define PARAMETERS " PARAMS 4 q \3\4 w the"

/* The indexed values of a key. Absent ones are empty, or NaN. */
struct document {
    uint32_t key;
    struct slice name;
    char id[TEXT_SIZE], tag[TEXT_SIZE], text[TEXT_SIZE], at[TEXT_SIZE];
    double n, distance, score;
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
    /* These sometimes replace one of the above. */
    STEM,
    FUZZY,
    CIRCLE,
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
                                             "foxing",
                                             "%fax%",
                                             "@at:[0 0 150 km]",
                                             "(*)",
                                             "@first:{1|3|4|5}",
                                             "-ismissing(@long)",
                                             "ismissing(@first)"};

/* Recorded seeds depend on what is drawn from the shared generator, so variations do not use it. */
static uint32_t variation_below(const struct mixed *mixed, uint32_t end)
{
    const uint64_t state[] = {mixed->sim->now, mixed->generator.value_count, end};
    return (uint32_t)(hash64(state, sizeof state) % end);
}

const char *mixed_search_query(struct mixed *mixed, bool is_of_hashes)
{
    if (is_of_hashes) return queries[EVERY_HASH + mixed_below(mixed, QUERIES - EVERY_HASH)];
    const uint32_t drawn = mixed_below(mixed, STEM);
    const uint32_t other = variation_below(mixed, EVERY_HASH);
    return queries[other >= STEM ? other : drawn];
}

/* Each replaces one in six of the forms with its prefix. */
static const struct {
    const char *prefix, *words;
    enum mixed_check check;
} variants[] = {
    {"FT.SEARCH docs $z",
     "FT.SEARCH alias $z SORTBY n LIMIT 1 2 RETURN 1 $.id DIALECT 2" PARAMETERS, CHECK_SEARCH},
    {"FT.SEARCH docs $z",
     "FT.AGGREGATE docs $z GROUPBY 1 @tag REDUCE TOLIST 1 @__key DIALECT 2" PARAMETERS,
     CHECK_SEARCH},
    {"FT.AGGREGATE",
     "FT.AGGREGATE docs $z LOAD 2 __key $.id LIMIT 1 2 SORTBY 2 @n @__key DIALECT 2" PARAMETERS,
     CHECK_SEARCH},
    {"FT.AGGREGATE",
     "FT.AGGREGATE docs $z LOAD 2 __key $.id SORTBY 2 @n @__key WITHCURSOR DIALECT 2" PARAMETERS,
     CHECK_SEARCH},
    {"FT.INFO", "FT.AGGREGATE docs * WITHCURSOR COUNT 1 MAXIDLE 500", CHECK_SUCCEEDS},
    {"FT.INFO", "FT.CONFIG SET DEFAULT_DIALECT 1", CHECK_ANY},
    {"FT.INFO", "FT.CONFIG SET DEFAULT_DIALECT 2", CHECK_ANY},
    {"FT.CREATE", "FT.ALIASADD added hashes", CHECK_ANY},
    {"FT.CREATE", "FT.ALIASUPDATE alias docs", CHECK_ANY},
    {"FT.CREATE", "FT.ALTER docs SCHEMA ADD $.on TAG", CHECK_ANY},
    {"FT.DROPINDEX", "FT.ALIASDEL unused", CHECK_ANY},
    {"FT._LIST", "FT.CURSOR READ docs 4096", CHECK_ANY},
    {"FT._LIST", "FT.CURSOR HELP", CHECK_SUCCEEDS},
    {"FT._LIST", "FT.CONFIG GET DEFAULT_DIALECT", CHECK_SUCCEEDS},
    {"FT.SEARCH hashes", "FT.TAGVALS docs tag", CHECK_SEARCH},
    {"FT.SEARCH hashes",
     "FT.HYBRID docs SEARCH @tag:{a} VSIM @v $$q KNN 2 K 2 LOAD 2 @__key $.id LIMIT 1 "
     "9" PARAMETERS,
     CHECK_SEARCH}};

bool mixed_search_has_variant(const struct command *command)
{
    for (size_t i = 0; i < sizeof variants / sizeof variants[0]; i++) {
        if (command_find(slice_of(variants[i].words, strcspn(variants[i].words, " "))) == command)
            return true;
    }
    return false;
}

void mixed_search_vary(struct mixed *mixed, struct mixed_part *part, char *words, size_t size)
{
    uint32_t left = variation_below(mixed, 6);
    for (size_t i = 0; i < sizeof variants / sizeof variants[0]; i++) {
        if (!slice_has_prefix(slice_text(words), slice_text(variants[i].prefix)) || left-- > 0)
            continue;
        /* This draws the number of the query that is dropped. */
        if (strstr(words, "$h") != NULL) (void)mixed_search_query(mixed, true);
        (void)snprintf(words, size, "%s", variants[i].words);
        part->check = variants[i].check;
        return;
    }
}

void mixed_search_definition(const struct mixed *mixed, bool is_of_hashes, struct buf *line)
{
    if (!is_of_hashes) {
        buf_text(line, "FT.CREATE docs ON JSON SCHEMA $.tag AS tag TAG $.n AS n NUMERIC $.text AS "
                       "text TEXT $.v AS v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2 "
                       "$.at AS at GEO");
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
    (void)ask(mixed, document, "JSON.GET", slice_text(".at"), document->at);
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
    case WORD:
    case STEM: return strstr(document->text, " fox ") || strstr(document->text, " foxes ");
    case CIRCLE: return document->at[1] == '0' || document->at[1] == '1';
    case FUZZY: return strstr(document->text, " fox ") != NULL;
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

enum order { BY_KEY, BY_DISTANCE, BY_NUMBER, BY_NUMBER_DESCENDING, BY_TAG, BY_SCORE };

struct request {
    enum query query;
    enum order order;
    uint32_t offset, limit;
    bool returns_id, lists_tags, has_cursor;
};

static int compare(const void *a, const void *b, void *context)
{
    const struct document *left = a;
    const struct document *right = b;
    const enum order order = *(const enum order *)context;
    if (order == BY_TAG && left->tag[1] != right->tag[1]) /* A missing tag comes last. */
        return (uint8_t)(left->tag[1] - 1) - (uint8_t)(right->tag[1] - 1);
    if (order == BY_SCORE && left->score != right->score)
        return left->score > right->score ? -1 : 1;
    if (order >= BY_TAG) return slice_compare(left->name, right->name);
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
    if (slice_equal_fold(args[0], "FT.TAGVALS"))
        return (struct request){.order = BY_TAG, .lists_tags = true};
    if (slice_equal_fold(args[0], "FT.HYBRID")) request.order = BY_SCORE;
    while (request.order != BY_SCORE && !slice_equal(args[2], slice_text(queries[request.query])))
        CHECK(++request.query < QUERIES);
    if (request.query == NEAREST || request.query == NEAREST_WITH_TAG) request.order = BY_DISTANCE;
    for (uint32_t i = 3; i < count; i++) {
        if (slice_equal_fold(args[i], "SORTBY")) request.order = BY_NUMBER;
        if (slice_equal_fold(args[i], "GROUPBY")) request.order = BY_TAG;
        if (slice_equal_fold(args[i], "DESC")) request.order = BY_NUMBER_DESCENDING;
        request.has_cursor |= slice_equal_fold(args[i], "WITHCURSOR");
        request.returns_id |= slice_equal_fold(args[i], "$.id");
        if (!slice_equal_fold(args[i], "LIMIT")) continue;
        request.offset = args[i + 1].data[0] - (uint32_t)'0';
        request.limit = args[i + 2].data[0] - (uint32_t)'0';
    }
    return request;
}

/* Reciprocal rank fusion of the documents with tag a, whose scores are equal, and the nearest ones. Returns how many
 * of the @rows have a score. */
static uint32_t fuse(struct document *rows, uint32_t count)
{
    uint32_t scored_count = 0;
    qsort_r(rows, count, sizeof *rows, compare, &(enum order){BY_KEY});
    for (uint32_t i = 0, rank = 0; i < count; i++) {
        if (passes(TAG_A, &rows[i])) rows[i].score = 1.0 / (60 + ++rank);
    }
    qsort_r(rows, count, sizeof *rows, compare, &(enum order){BY_DISTANCE});
    for (uint32_t i = 0; i < count; i++) {
        if (i < NEIGHBORS && !isnan(rows[i].distance)) rows[i].score += 1.0 / (61 + i);
        if (rows[i].score > 0) rows[scored_count++] = rows[i];
    }
    return scored_count;
}

/* The @rows are sorted by tag. */
static void describe_groups(const struct document *rows, uint32_t count, bool lists_tags,
                            struct buf *out)
{
    uint32_t group_count = count > 0;
    for (uint32_t i = 1; i < count; i++) group_count += rows[i].tag[1] != rows[i - 1].tag[1];
    if (!lists_tags) buf_printf(out, "%u", group_count);
    for (uint32_t i = 0; i < count; i++) {
        const char tag = rows[i].tag[1];
        if (tag != 0 && (i == 0 || tag != rows[i - 1].tag[1])) buf_printf(out, " %c", tag);
        if (!lists_tags) buf_printf(out, " %s", (const char *)rows[i].name.data);
    }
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
    if (request.order == BY_SCORE) total = fuse(rows, total);
    qsort_r(rows, total, sizeof *rows, compare, &request.order);
    if (request.order == BY_TAG) {
        describe_groups(rows, total, request.lists_tags, out);
        return;
    }
    buf_printf(out, "%u", total);
    for (uint32_t i = request.offset; i < total && i < request.offset + request.limit; i++) {
        buf_printf(out, " %s", (const char *)rows[i].name.data);
        if (request.returns_id && rows[i].id[0] != 0) buf_printf(out, " %s", rows[i].id);
    }
    if (request.has_cursor) buf_text(out, "0"); /* One batch has all rows. */
}

/* The same of a reply of any command, in either protocol. */
static void describe_actual(const struct mixed *mixed, bool has_tags, const struct resp_node *reply,
                            struct buf *out)
{
    for (const struct resp_node *at = reply; at < reply + reply->span; at++) {
        if (at->kind == RESP_ERROR) buf_text(out, "error");
        if (at->kind == RESP_INT) buf_printf(out, "%u", (uint32_t)at->integer);
        if (at->kind == RESP_BULK &&
            (mixed_form_key(mixed, 0, at->text) < MIXED_KEYS || (has_tags && at->text.size == 1) ||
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
    describe_actual(mixed, request.order == BY_TAG, reply, &actual);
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
