/* binned_sum.h - a floating-point sum that does not depend on the order or the grouping of its terms.
 *
 * Each term is cut into 32-bit digits at fixed powers of two. Digits of one position are added as integers, without
 * carries, and only the highest positions are kept. That is exact to 128 bits below the largest term, for up to 2^31
 * terms. */
#ifndef KV_SEARCH_BINNED_SUM_H
#define KV_SEARCH_BINNED_SUM_H

#include "storage/base/bytes.h"

#define BINNED_SUM_BINS 5u

/* Zero-initialized. */
struct binned_sum {
    uint64_t bins[BINNED_SUM_BINS]; /* In two's complement, from the highest position down. */
    double infinite;                /* The sum of the terms that are not finite. */
    uint8_t top;                    /* The position of the first bin. */
};

void binned_sum_add(struct binned_sum *sum, double term);
/* Adds @a times @b without rounding. */
void binned_sum_add_product(struct binned_sum *sum, double a, double b);
double binned_sum_value(const struct binned_sum *sum);
/* What binned_sum_value() has rounded away. */
double binned_sum_remainder(const struct binned_sum *sum);

void binned_sum_encode(const struct binned_sum *sum, struct buf *out);
/* Adds an encoded sum. */
void binned_sum_merge(struct binned_sum *sum, struct reader *reader);

#endif
