/* Rebuilds the arguments of FT.CREATE from the auxiliary data of the module type ft_index0.
 *
 *   data    when it was saved, count, indexes
 *   index   name, flags, count, fields, rule, [stop words], [synonyms], timeout, count, aliases
 *   field   name, [path], type, options, sort position, the parameters of its type */
#include "client/kvctl/copy/index_list.h"

#include <math.h>

#include "node/search/schema.h"
#include "node/types/score.h"

#define COUNT_OF(array) (sizeof(array) / sizeof(array)[0])

/* Encodings, named after the release that introduced them. */
enum {
    VERSION_2_0 = 17,
    VERSION_2_2,
    VERSION_2_4 = 20,
    VERSION_2_6,
    VERSION_2_8 = 23,
    VERSION_8_0,
    VERSION_8_2,
    VERSION_8_10 = 27,
};
enum { HAS_STOP_WORDS = 0x8, IS_WIDE = 0x80, HAS_SYNONYMS = 0x100, IS_TEMPORARY = 0x200 };
enum { TEXT = 0x1, NUMERIC = 0x2, GEO = 0x4, TAG = 0x8, VECTOR = 0x10, GEOSHAPE = 0x20 };
enum { FLAT, HNSW, TIERED, VAMANA };

struct flag {
    uint64_t mask;
    const char *word;
};

static void put_flags(struct buf *out, uint64_t bits, const struct flag *flags, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if ((bits & flags[i].mask) != 0) index_list_put_word(out, flags[i].word);
    }
}

/* Most strings include their terminator. */
static struct slice read_text(struct rdb_module *in)
{
    struct slice text = rdb_module_string(in);
    if (text.size > 0 && text.data[text.size - 1] == 0) text.size--;
    return text;
}

static struct slice read_optional_text(struct rdb_module *in)
{
    return rdb_module_number(in) != 0 ? read_text(in) : slice_text("");
}

static struct slice read_name(struct rdb_module *in, const char *const *names, size_t count)
{
    const uint64_t number = rdb_module_number(in);
    return slice_text(number < count ? names[number] : "unknown");
}

static void skip_numbers(struct rdb_module *in, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) (void)rdb_module_number(in);
}

static uint64_t copy_number(struct rdb_module *in, struct buf *out, const char *option)
{
    const uint64_t number = rdb_module_number(in);
    index_list_put_word(out, option);
    index_list_put_count(out, number);
    return number;
}

/* The default is 1. */
static void copy_factor(struct rdb_module *in, struct buf *out, const char *option)
{
    char text[SCORE_TEXT_SIZE];
    const double factor = rdb_module_double(in);
    if (factor == 1) return;
    index_list_put_option(
        out, option, isnan(factor) ? slice_text("nan") : slice_of(text, score_text(factor, text)));
}

static void copy_texts(struct rdb_module *in, struct buf *out, uint64_t count)
{
    for (uint64_t i = 0; i < count && !in->reader.bad; i++) buf_sized(out, read_text(in));
}

/* ---- fields ---------------------------------------------------------------------------------- */

static void read_tuning(struct rdb_module *in, struct buf *out, uint64_t algorithm)
{
    /* The initial capacity, and the block size. */
    if (in->version < VERSION_8_2) skip_numbers(in, algorithm == FLAT ? 2 : 1);
    if (algorithm == FLAT) return;
    if (algorithm == HNSW) {
        (void)copy_number(in, out, "M");
        (void)copy_number(in, out, "EF_CONSTRUCTION");
        (void)copy_number(in, out, "EF_RUNTIME");
    } else {
        in->reader.bad |= algorithm != VAMANA;
        skip_numbers(in, 5);
    }
    if (in->version >= VERSION_8_2) (void)rdb_module_double(in);               /* EPSILON */
    if (in->version >= VERSION_8_10 && algorithm == HNSW) skip_numbers(in, 1); /* RERANK */
}

/* Any graph algorithm becomes HNSW. */
static void read_vector(struct rdb_module *in, struct buf *out)
{
    static const char *const types[] = {"FLOAT32", "FLOAT64", "BFLOAT16",
                                        "FLOAT16", "INT8",    "UINT8"};
    static const char *const metrics[] = {"L2", "IP", "COSINE"};
    if (in->version >= VERSION_2_4) skip_numbers(in, 1); /* The size of a vector. */
    uint64_t algorithm = rdb_module_number(in);
    if (algorithm == TIERED) {
        algorithm = rdb_module_number(in);
        skip_numbers(in, 1); /* A threshold for background work. */
    }

    index_list_put_word(out, algorithm == FLAT ? "FLAT" : "HNSW");
    index_list_put_count(out, algorithm == HNSW ? 12 : 6);
    index_list_put_option(out, "TYPE", read_name(in, types, COUNT_OF(types)));
    (void)copy_number(in, out, "DIM");
    index_list_put_option(out, "DISTANCE_METRIC", read_name(in, metrics, COUNT_OF(metrics)));
    if (in->version >= VERSION_2_6) skip_numbers(in, 1); /* Whether the path has several matches. */
    read_tuning(in, out, algorithm);
}

static void read_parameters(struct rdb_module *in, struct buf *out, uint64_t type)
{
    switch (type) {
    case TEXT:
        skip_numbers(in, 1); /* Its number among the text fields. */
        copy_factor(in, out, "WEIGHT");
        break;
    case TAG:
        if ((rdb_module_number(in) & 1) != 0) index_list_put_word(out, "CASESENSITIVE");
        index_list_put_option(out, "SEPARATOR", read_text(in));
        break;
    case VECTOR: read_vector(in, out); break;
    case GEOSHAPE:
        if (in->version < VERSION_2_8 || rdb_module_number(in) == 0)
            index_list_put_word(out, "FLAT");
        break;
    default: in->reader.bad |= type != NUMERIC && type != GEO;
    }
}

static void read_field(struct rdb_module *in, struct buf *out)
{
    static const struct flag types[] = {{TEXT, "TEXT"},     {NUMERIC, "NUMERIC"},
                                        {GEO, "GEO"},       {TAG, "TAG"},
                                        {VECTOR, "VECTOR"}, {GEOSHAPE, "GEOSHAPE"}};
    static const struct flag options[] = {
        {0x2, "NOSTEM"},          {0x8, "PHONETIC"},     {0x8, "dm:en"},
        {0x40, "WITHSUFFIXTRIE"}, {0x100, "INDEXEMPTY"}, {0x200, "INDEXMISSING"},
        {0x1, "SORTABLE"},        {0x20, "UNF"},         {0x4, "NOINDEX"}};
    const struct slice name = read_text(in);
    const struct slice path = in->version >= VERSION_2_2 ? read_optional_text(in) : slice_text("");
    buf_sized(out, path.size > 0 ? path : name);
    if (path.size > 0) index_list_put_option(out, "AS", name);

    const uint64_t type = rdb_module_number(in);
    const uint64_t bits = rdb_module_number(in);
    skip_numbers(in, 1);
    put_flags(out, type, types, COUNT_OF(types));
    read_parameters(in, out, type);
    put_flags(out, bits, options, COUNT_OF(options));
}

/* ---- indexes --------------------------------------------------------------------------------- */

static void read_rule(struct rdb_module *in, struct buf *out)
{
    static const char *const options[] = {"FILTER", "LANGUAGE_FIELD", "SCORE_FIELD",
                                          "PAYLOAD_FIELD"};
    /* The first is English, the default. */
    static const char *const languages[] = {
        "",           "arabic",  "basque",     "catalan", "chinese",   "danish",     "dutch",
        "finnish",    "french",  "german",     "greek",   "hindi",     "hungarian",  "italian",
        "indonesian", "irish",   "lithuanian", "nepali",  "norwegian", "portuguese", "romanian",
        "russian",    "spanish", "swedish",    "tamil",   "turkish",   "armenian",   "serbian",
        "yiddish",    "tagalog", "malay"};
    index_list_put_option(out, "ON", read_text(in));
    copy_texts(in, out, copy_number(in, out, "PREFIX"));
    for (size_t i = 0; i < COUNT_OF(options); i++) {
        const struct slice value = read_optional_text(in);
        if (in->version > VERSION_2_0 || !index_list_is_default_field(value))
            index_list_put_option(out, options[i], value);
    }
    copy_factor(in, out, "SCORE");
    index_list_put_option(out, "LANGUAGE", read_name(in, languages, COUNT_OF(languages)));
    if (in->version >= VERSION_8_0) skip_numbers(in, 1); /* INDEXALL, which changes no result. */
}

/* Each term has a list of groups. Returns true if there is any. */
static bool skip_synonyms(struct rdb_module *in)
{
    struct buf *ignored = arena_buf(&in->arena);
    const uint64_t count = rdb_module_number(in);
    for (uint64_t i = 0; i < count && !in->reader.bad; i++) {
        (void)read_text(in);
        copy_texts(in, ignored, rdb_module_number(in));
    }
    return count > 0;
}

static void read_index(struct rdb_module *in, struct buf *list)
{
    static const struct flag omissions[] = {
        {0x10, "NOFREQS"}, {0x2, "NOFIELDS"}, {0x1, "NOOFFSETS"}, {0x40, "NOHL"}};
    struct buf *fields = arena_buf(&in->arena);
    struct buf *out = arena_buf(&in->arena);
    struct buf *aliases = arena_buf(&in->arena);
    struct index_definition index = {.name = read_text(in)};
    const uint64_t flags = rdb_module_number(in);
    for (uint64_t left = rdb_module_number(in); left > 0 && !in->reader.bad; left--)
        read_field(in, fields);

    schema_encode(SCHEMA_VERSION_2, NULL, 0, 0, out);
    read_rule(in, out);
    put_flags(out, ~flags, omissions, COUNT_OF(omissions));
    if ((flags & IS_WIDE) != 0) index_list_put_word(out, "MAXTEXTFIELDS");
    if ((flags & HAS_STOP_WORDS) != 0) copy_texts(in, out, copy_number(in, out, "STOPWORDS"));
    index.has_synonyms = (flags & HAS_SYNONYMS) != 0 && skip_synonyms(in);
    const uint64_t timeout_ms = rdb_module_number(in);
    if ((flags & IS_TEMPORARY) != 0) {
        index_list_put_word(out, "TEMPORARY");
        index_list_put_count(out, timeout_ms / 1000);
    }
    index_list_put_word(out, "SCHEMA");
    buf_append(out, fields->data, fields->size);

    copy_texts(in, aliases, rdb_module_number(in));
    index.stored = buf_slice(out);
    index.aliases = buf_slice(aliases);
    if (!in->reader.bad) index_list_add(list, &index);
}

bool index_list_read_rdb(struct rdb_module *in, struct buf *list)
{
    skip_numbers(in, 1);
    uint64_t left = rdb_module_number(in);
    if (left > 0 && (in->version < VERSION_2_0 || in->version > VERSION_8_10)) return false;
    for (; left > 0 && !in->reader.bad; left--) read_index(in, list);
    return rdb_module_is_at_end(in);
}
