/* Rebuilds the arguments of FT.CREATE from FT.INFO. An unknown field option is passed on, so that FT.CREATE rejects
 * it by name. */
#include "client/kvctl/copy/index_list.h"

#include "client/kvctl/ctl_redis.h"
#include "node/search/schema.h"

/* A name in FT.INFO, and the option that sets its value. */
struct option {
    const char *name, *option;
};

static void put_all(struct buf *out, const struct resp_node *array)
{
    for (uint32_t i = 1; i < array->span; i++) buf_sized(out, array[i].text);
}

static void put_list(struct buf *out, const char *option, const struct resp_node *array)
{
    if (array->kind != RESP_ARRAY) return;
    index_list_put_word(out, option);
    index_list_put_count(out, array->span - 1);
    put_all(out, array);
}

static void put_rule(struct buf *out, const struct resp_node *rule, bool is_2_0)
{
    static const struct option options[] = {{"key_type", "ON"},
                                            {"filter", "FILTER"},
                                            {"default_language", "LANGUAGE"},
                                            {"language_field", "LANGUAGE_FIELD"},
                                            {"score_field", "SCORE_FIELD"},
                                            {"payload_field", "PAYLOAD_FIELD"}};
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++) {
        const struct slice value = ctl_redis_field(rule, options[i].name)->text;
        if (!is_2_0 || !index_list_is_default_field(value))
            index_list_put_option(out, options[i].option, value);
    }
    put_list(out, "PREFIX", ctl_redis_field(rule, "prefixes"));
    /* A score of zero is not reported. */
    const struct slice score = ctl_redis_field(rule, "default_score")->text;
    index_list_put_option(out, "SCORE", score.size > 0 ? score : slice_text("0"));
}

/* Any graph algorithm becomes HNSW. False if @field lacks the format. */
static bool put_vector(struct buf *out, const struct resp_node *field)
{
    static const struct option options[] = {{"data_type", "TYPE"},
                                            {"dim", "DIM"},
                                            {"distance_metric", "DISTANCE_METRIC"},
                                            {"M", "M"},
                                            {"ef_construction", "EF_CONSTRUCTION"},
                                            {"ef_runtime", "EF_RUNTIME"}};
    const struct slice algorithm = ctl_redis_field(field, "algorithm")->text;
    if (algorithm.size == 0) return false;

    uint64_t count = 0;
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
        count += ctl_redis_field(field, options[i].name)->text.size > 0;
    index_list_put_word(out, slice_equal_fold(algorithm, "FLAT") ? "FLAT" : "HNSW");
    index_list_put_count(out, 2 * count);
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
        index_list_put_option(out, options[i].option,
                              ctl_redis_field(field, options[i].name)->text);
    if (slice_equal_fold(field[field->span - 1].text, "INDEXMISSING"))
        index_list_put_word(out, "INDEXMISSING");
    return true;
}

/* A field is: "identifier", path, "attribute", name, "type", type, options. In 2.0, it begins with the name. */
static bool put_field(struct buf *out, const struct resp_node *field, bool is_2_0)
{
    const uint32_t name_at = is_2_0 ? 0 : 3;
    const struct slice name = ctl_redis_item(field, name_at)->text;
    const struct slice path = is_2_0 ? name : ctl_redis_item(field, 1)->text;
    const struct slice type = ctl_redis_item(field, name_at + 2)->text;
    buf_sized(out, path);
    if (!slice_equal(path, name)) index_list_put_option(out, "AS", name);
    buf_sized(out, type);
    if (slice_equal_fold(type, "VECTOR")) return put_vector(out, field);

    for (uint32_t at = name_at + 4; at < field->span; at++) {
        if (slice_equal_fold(field[at].text, "SEPARATOR") && at + 1 < field->span) {
            index_list_put_option(out, "SEPARATOR", field[++at].text);
        } else if (!slice_equal_fold(field[at].text, "coord_system")) {
            buf_sized(out, field[at].text);
        }
    }
    return true;
}

bool index_list_read_info(const struct resp_node *info, struct buf *stored)
{
    const bool is_2_0 = ctl_redis_field(info, "attributes")->kind != RESP_ARRAY;
    const struct resp_node *fields = ctl_redis_field(info, is_2_0 ? "fields" : "attributes");
    schema_encode(SCHEMA_VERSION_2, NULL, 0, 0, stored);
    put_rule(stored, ctl_redis_field(info, "index_definition"), is_2_0);
    put_all(stored, ctl_redis_field(info, "index_options"));
    put_list(stored, "STOPWORDS", ctl_redis_field(info, "stopwords_list"));

    bool is_complete = true;
    index_list_put_word(stored, "SCHEMA");
    for (const struct resp_node *at = fields + 1; at < fields + fields->span; at += at->span)
        is_complete &= put_field(stored, at, is_2_0);
    return is_complete;
}
