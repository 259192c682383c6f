#include "tests/test.h"

#include "storage/base/histogram.h"

static void expect_bounds(const struct histogram_layout *layout)
{
    EXPECT_EQ(histogram_bucket(layout, 0), 0);
    for (uint32_t i = 0; i + 1 < layout->count; i++) {
        EXPECT_EQ(histogram_bucket(layout, layout->bounds[i]), i);
        EXPECT_EQ(histogram_bucket(layout, layout->bounds[i] + 1), i + 1);
    }
    EXPECT_EQ(histogram_bucket(layout, UINT64_MAX), layout->count - 1);
}

TEST(histogram, bounds_are_inclusive_and_the_last_bucket_counts_the_rest)
{
    expect_bounds(&histogram_coarse);
    expect_bounds(&histogram_fine);
}

TEST(histogram, quantile_is_in_the_first_bucket_that_reaches_its_rank)
{
    uint64_t counts[HISTOGRAM_FINE_BUCKETS] = {[3] = 999, [127] = 1};
    EXPECT_EQ(histogram_quantile(&histogram_fine, counts, 999, 1000, NULL), 3);
    counts[3]--;
    EXPECT_EQ(histogram_quantile(&histogram_fine, counts, 999, 1000, NULL), 127);
}

TEST(histogram, percentile_is_interpolated_and_capped)
{
    struct histogram histogram = {.counts = {0}};
    EXPECT_EQ(histogram_percentile_us(&histogram, 50), UINT64_MAX);
    histogram.counts[histogram_bucket(&histogram_coarse, 200)] = 2;
    histogram.counts[HISTOGRAM_BUCKETS - 1] = 2;
    EXPECT_EQ(histogram_percentile_us(&histogram, 25), 175);
    EXPECT_EQ(histogram_percentile_us(&histogram, 99), 5000000);
}
