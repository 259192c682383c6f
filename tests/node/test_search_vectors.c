/* Quantized scans, compared with the distances of all vectors. */
#include <math.h>

#include "node/search/vector_table.h"
#include "storage/base/mem.h"
#include "storage/base/prng.h"
#include "tests/node/search_fixture.h"

#define DIMENSIONS 256u
#define COUNT 2400u
#define NEIGHBORS 10u

static float vectors[COUNT + 1][DIMENSIONS]; /* The last one is the query. */
static bool is_eligible[COUNT];
static struct prng prng;

static float noise(void)
{
    return (float)prng_below(&prng, 2000001) / 1e6f - 1;
}

/* ---- kernels --------------------------------------------------------------------------------- */

static bool is_beyond(const struct vector_format *format, const struct quantized *query,
                      const struct quantized *row, double limit)
{
    return quantize_count_beyond(format, query, &row, 1, limit) == 1;
}

/* Returns true if the bound excludes a limit that is clearly too low. */
static bool check_bound(const struct vector_format *format, const float *a, const float *b)
{
    struct quantized *x = mem_alloc(quantize_size(format->dimensions));
    struct quantized *y = mem_alloc(quantize_size(format->dimensions));
    quantize_scalar(a, format->dimensions, x);
    quantize_scalar(b, format->dimensions, y);
    const double distance = vector_distance(format, a, b, 0);
    EXPECT_FALSE(is_beyond(format, x, y, distance));
    const bool is_tight = is_beyond(format, x, y, distance - 0.05 * x->length * y->length - 1e-3);
    mem_free(x);
    mem_free(y);
    return is_tight;
}

TEST(search_vectors, the_bound_never_exceeds_the_distance)
{
    static const float scales[] = {1, 0, 1e-38f, 1e-20f, 2e-12f, 1e-3f, 255, 9e14f, 1e19f, 3e38f};
    prng = prng_seed(1);
    for (uint32_t round = 0; round < 30000; round++) {
        const struct vector_format format = {VECTOR_FLOAT32, round / 100 % VECTOR_METRICS,
                                             1 + (uint32_t)prng_below(&prng, DIMENSIONS)};
        const uint64_t shape = prng_below(&prng, 3);
        for (uint32_t i = 0; i < format.dimensions; i++) {
            /* Equal signs have no quantization error, which leaves only that of the floats. */
            const float element = shape == 0 ? copysignf(0.7f, noise()) : noise();
            vectors[0][i] = element * scales[round % 10];
            vectors[1][i] = (shape == 2 ? noise() : element) * scales[round / 10 % 10];
        }
        EXPECT_TRUE(vector_prepare(&format, vectors[0]) && vector_prepare(&format, vectors[1]));
        EXPECT_TRUE(check_bound(&format, vectors[0], vectors[1]) || round % 100 != 0);
    }
}

/* The query is equally far from the mean in all dimensions, so each has the weight 1. */
TEST(search_vectors, a_binary_distance_counts_opposite_sides_of_the_mean)
{
    float *mean = vectors[1];
    float *query = vectors[2];
    for (uint32_t dimensions = 1; dimensions <= DIMENSIONS; dimensions++) {
        uint8_t block[DIMENSIONS / 8 * BINARY_CODES_ROWS];
        struct binary_codes_lookup lookups[DIMENSIONS / 8];
        uint16_t distances[BINARY_CODES_ROWS];
        uint16_t expected[BINARY_CODES_ROWS] = {0};
        for (uint32_t i = 0; i < dimensions; i++) mean[i] = noise();
        for (uint32_t i = 0; i < dimensions; i++) query[i] = mean[i] + copysignf(1, noise());
        for (uint32_t row = 0; row < BINARY_CODES_ROWS; row++) {
            for (uint32_t i = 0; i < dimensions; i++) {
                vectors[0][i] = noise();
                if ((vectors[0][i] > mean[i]) != (query[i] > mean[i])) expected[row]++;
            }
            binary_codes_encode(vectors[0], mean, dimensions, block, row);
        }
        binary_codes_prepare(query, mean, dimensions, lookups);
        binary_codes_measure(lookups, binary_codes_size(dimensions), block, distances, block);
        EXPECT_BYTES(distances, expected, sizeof expected);
    }
}

/* ---- searches -------------------------------------------------------------------------------- */

/* Sends @words with the vector @number as the last argument. */
static const char *ask_with_vector(const char *words, uint32_t number)
{
    struct buf line = {0};
    buf_printf(&line, "%s \"", words);
    for (uint32_t i = 0; i < sizeof vectors[0]; i++) {
        const uint8_t byte = ((const uint8_t *)vectors[number])[i];
        buf_append(
            &line,
            (char[]){'\\', 'x', "0123456789abcdef"[byte >> 4], "0123456789abcdef"[byte & 15]}, 4);
    }
    buf_append(&line, "\"", 2);
    send_as(0, (const char *)line.data);
    buf_close(&line);
    return reply_of(0);
}

/* All elements are positive, so binary codes are useless without the mean. */
static void generate(uint32_t number)
{
    for (uint32_t i = 0; i < DIMENSIONS; i++) vectors[number][i] = 2 + noise();
}

static void put(uint32_t number)
{
    char words[64];
    generate(number);
    (void)snprintf(words, sizeof words, "HSET %u n %u v", number, number);
    EXPECT_EQ(strlen(ask_with_vector(words, number)), 1);
    is_eligible[number] = true;
}

static void open_with_vectors(const char *algorithm, enum vector_metric metric, uint32_t count)
{
    prng = prng_seed(2);
    memset(is_eligible, 0, sizeof is_eligible);
    fixture_open_sized(&node, MIB);
    EXPECT_TEXT(
        ask("FT.CREATE i SCHEMA n NUMERIC v VECTOR %s 6 TYPE FLOAT32 DIM %u DISTANCE_METRIC %s",
            algorithm, DIMENSIONS, vector_metric_names[metric]),
        "OK");
    for (uint32_t i = 0; i < count; i++) put(i);
    for (uint32_t i = 0; i < count / 10; i++) {
        put(10 * i);
        ask(i % 2 == 0 ? "DEL %u" : "PEXPIRE %u 1", 10 * i + 1);
        is_eligible[10 * i + 1] = false;
    }
    fixture_run(&node, 2);
}

static float distance_of(enum vector_metric metric, uint32_t number)
{
    const struct vector_format format = {VECTOR_FLOAT32, metric, DIMENSIONS};
    float pair[2][DIMENSIONS];
    EXPECT_TRUE(vector_prepare(&format, memcpy(pair[0], vectors[COUNT], sizeof pair[0])));
    EXPECT_TRUE(vector_prepare(&format, memcpy(pair[1], vectors[number], sizeof pair[1])));
    return vector_distance(&format, pair[0], pair[1], 0);
}

/* Returns how many of 200 results are among the true neighbors. */
static uint32_t count_hits(enum vector_metric metric, const char *filter, const char *options)
{
    static float distances[COUNT];
    char words[160];
    uint32_t hits = 0;
    (void)snprintf(words, sizeof words,
                   "FT.SEARCH i '%s=>[KNN 10 @v $q %s]' NOCONTENT DIALECT 2 PARAMS 2 q", filter,
                   options);
    for (uint32_t round = 0; round < 20; round++) {
        char *rest = NULL;
        generate(COUNT);
        for (uint32_t i = 0; i < COUNT; i++)
            distances[i] = is_eligible[i] ? distance_of(metric, i) : INFINITY;
        EXPECT_EQ(strtoul(ask_with_vector(words, COUNT), &rest, 10), NEIGHBORS);
        for (uint32_t rank = 0; rank < NEIGHBORS; rank++) {
            const uint64_t found = strtoul(rest, &rest, 10);
            uint32_t nearer_count = 0;
            EXPECT_TRUE(is_eligible[found]);
            for (uint32_t i = 0; i < COUNT; i++) nearer_count += distances[i] < distances[found];
            hits += nearer_count < NEIGHBORS;
        }
    }
    return hits;
}

TEST(search_vectors, the_default_is_exact_for_every_metric)
{
    for (enum vector_metric metric = 0; metric < VECTOR_METRICS; metric++) {
        open_with_vectors("HNSW", metric, 300);
        EXPECT_EQ(count_hits(metric, "*", ""), 200);
        memset(is_eligible, 0, 150);
        EXPECT_EQ(count_hits(metric, "@n:[150 inf]", ""), 200);
        fixture_close(&node);
    }
}

TEST(search_vectors, a_range_includes_its_boundary)
{
    char words[160];
    open_with_vectors("FLAT", VECTOR_L2, 300);
    for (uint32_t edge = 2; edge < 10; edge++) {
        generate(COUNT);
        const float radius = distance_of(VECTOR_L2, edge);
        uint32_t count = 0;
        for (uint32_t i = 0; i < 200; i++)
            count += is_eligible[i] && distance_of(VECTOR_L2, i) <= radius;
        (void)snprintf(
            words, sizeof words,
            "FT.SEARCH i '@v:[VECTOR_RANGE %.17g $q] @n<200' LIMIT 0 0 DIALECT 2 PARAMS 2 q",
            (double)radius);
        EXPECT_EQ(strtoul(ask_with_vector(words, COUNT), NULL, 10), count);
    }
    fixture_close(&node);
}

TEST(search_vectors, only_the_option_makes_hnsw_approximate)
{
    open_with_vectors("HNSW", VECTOR_COSINE, COUNT);
    EXPECT_EQ(count_hits(VECTOR_COSINE, "*", ""), 200);
    EXPECT_HAS(ask("CONFIG SET hnsw fast"), "exact, approximate");
    EXPECT_TEXT(ask("CONFIG SET hnsw approximate"), "OK");
    fixture_restart(&node);
    EXPECT_TEXT(ask("CONFIG GET hnsw"), "hnsw approximate");
    uint32_t hits = 0;
    for (uint32_t i = 0; i < 3; i++) hits += count_hits(VECTOR_COSINE, "*", "");
    EXPECT_TRUE(hits >= 550 && hits < 600);
    EXPECT_EQ(count_hits(VECTOR_COSINE, "*", "EF_RUNTIME 100"), 200);

    /* The only match has the greatest possible binary distance. */
    for (uint32_t i = 0; i < DIMENSIONS; i++) vectors[COUNT][i] = 4 - vectors[0][i];
    EXPECT_TEXT(ask_with_vector(
                    "FT.SEARCH i '(-@n>0)=>[KNN 1 @v $q]' NOCONTENT DIALECT 2 PARAMS 2 q", COUNT),
                "1 0");

    /* Documents that the filter or the permissions exclude do not use up the candidates. */
    memset(is_eligible, 0, 2300);
    EXPECT_EQ(count_hits(VECTOR_COSINE, "(-@n<2300)", ""), 200);
    ask("ACL SETUSER reader on >secret ~23?? +@all db=0");
    EXPECT_TEXT(ask("AUTH reader secret"), "OK");
    EXPECT_HAS(ask("CONFIG SET hnsw exact"), "NOPERM");
    EXPECT_EQ(count_hits(VECTOR_COSINE, "*", ""), 200);
    fixture_close(&node);
}

TEST(search_vectors, flat_fields_and_unnormalized_vectors_stay_exact)
{
    for (uint32_t is_flat = 0; is_flat < 2; is_flat++) {
        const enum vector_metric metric = is_flat ? VECTOR_COSINE : VECTOR_IP;
        open_with_vectors(is_flat ? "FLAT" : "HNSW", metric, COUNT);
        EXPECT_TEXT(ask("CONFIG SET hnsw approximate"), "OK");
        for (uint32_t i = 0; i < 3; i++) EXPECT_EQ(count_hits(metric, "*", ""), 200);
        fixture_close(&node);
    }
}

TEST(search_vectors, a_document_is_as_near_as_its_nearest_vector)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i ON JSON SCHEMA $[*] AS v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2");
    ask("JSON.MSET a $ [[9,9],[0,1],[1,0]] b $ [[2,0]] c $ [[8,8],[3,0]] d $ [[5,5]] e $ []");
    EXPECT_TEXT(ask("FT.SEARCH i * LIMIT 0 0"), "5");
    EXPECT_TEXT(ask("FT.SEARCH i '*=>[KNN 2 @v $q AS d]' RETURN 1 d " ORIGIN), "2 a d 1 b d 4");
    EXPECT_TEXT(ask("FT.SEARCH i '@v:[VECTOR_RANGE 9 $q]' NOCONTENT " ORIGIN), "3 a b c");
    ask("JSON.ARRTRIM a $ 0 0");
    EXPECT_TEXT(ask("FT.SEARCH i '*=>[KNN 2 @v $q AS d]' RETURN 1 d " ORIGIN), "2 b d 4 c d 9");
    fixture_close(&node);
}

TEST(search_vectors, doubles_are_rounded_to_floats)
{
    const struct vector_format format = {VECTOR_FLOAT64, VECTOR_L2, 2};
    EXPECT_TRUE(vector_decode(&format, slice_of((double[]){0.1, -3}, 16), vectors[0]));
    EXPECT_TRUE(vectors[0][0] == 0.1f && vectors[0][1] == -3);
    EXPECT_FALSE(vector_decode(&format, slice_of((double[]){1e300, 0}, 16), vectors[0]));
}
