#include "node/types/hll.h"

#include <math.h>

#define INDEX_BITS 14u
#define RANK_MAX (64u - INDEX_BITS + 1u)
#define REGISTER_BITS 6u
#define REGISTER_MASK 63u
#define GROUP_REGISTERS 8u /* Eight registers fill whole bytes. */

#define MAGIC "HYLL"
#define SPARSE_OFFSET 4u
#define COUNT_OFFSET 8u
#define COUNT_STALE (UINT64_C(1) << 63)

#define RUN_LONG_ZEROS 0x40u
#define RUN_VALUES 0x80u
#define RUN_ZEROS_MAX 64u
#define RUN_VALUES_MAX 4u
#define RUN_RANK_MAX 32u

/* Returns the eight registers starting at @at, the first in the lowest bits. */
static uint64_t group_at(const struct hll *hll, uint32_t at)
{
    const uint32_t bit = at * REGISTER_BITS;
    const uint64_t mask = (UINT64_C(1) << GROUP_REGISTERS * REGISTER_BITS) - 1;
    return get_u64(hll->registers + bit / 8) >> bit % 8 & mask;
}

static uint32_t rank_at(const struct hll *hll, uint32_t at)
{
    return group_at(hll, at) & REGISTER_MASK;
}

/* Returns the first nonzero register from @at on, or HLL_REGISTERS. */
static uint32_t skip_zeros(const struct hll *hll, uint32_t at)
{
    for (; at < HLL_REGISTERS; at += GROUP_REGISTERS) {
        const uint64_t group = group_at(hll, at);
        if (group != 0) return at + (uint32_t)__builtin_ctzll(group) / REGISTER_BITS;
    }
    return HLL_REGISTERS;
}

static bool raise_to(struct hll *hll, uint32_t at, uint32_t rank)
{
    const uint32_t bit = at * REGISTER_BITS;
    const uint32_t old = rank_at(hll, at);
    uint8_t *bytes = hll->registers + bit / 8;
    if (rank <= old) return false;
    put_u16(bytes, (uint16_t)(get_u16(bytes) ^ (old ^ rank) << bit % 8));
    return true;
}

/* ---- bytes ---------------------------------------------------------------------------------------------- */

bool hll_is_valid(struct slice value)
{
    if (value.size < HLL_HEADER_SIZE || memcmp(value.data, MAGIC, strlen(MAGIC)) != 0) return false;
    if (value.data[SPARSE_OFFSET] == 0) return value.size == HLL_HEADER_SIZE + HLL_REGISTERS_SIZE;
    return value.data[SPARSE_OFFSET] == 1;
}

bool hll_stored_count(struct slice value, int64_t *count)
{
    const uint64_t stored = get_u64(value.data + COUNT_OFFSET);
    *count = (int64_t)(stored & ~COUNT_STALE);
    return (stored & COUNT_STALE) == 0;
}

static bool decode_runs(struct reader reader, struct hll *hll)
{
    uint32_t at = 0;
    while (reader.at < reader.end) {
        const uint32_t code = reader_u8(&reader);
        uint32_t rank = 0;
        uint32_t count = code + 1;
        if (code >= RUN_VALUES) {
            rank = (code - RUN_VALUES) / RUN_VALUES_MAX + 1;
            count = code % RUN_VALUES_MAX + 1;
        } else if (code >= RUN_LONG_ZEROS) {
            count = ((code - RUN_LONG_ZEROS) << 8 | reader_u8(&reader)) + 1;
        }
        if (reader.bad || count > HLL_REGISTERS - at) return false;
        for (uint32_t i = 0; rank > 0 && i < count; i++) (void)raise_to(hll, at + i, rank);
        at += count;
    }
    return at == HLL_REGISTERS;
}

bool hll_decode(struct slice value, struct hll *hll)
{
    const struct slice body = slice_of(value.data + HLL_HEADER_SIZE, value.size - HLL_HEADER_SIZE);
    memset(hll, 0, sizeof *hll);
    hll->is_dense = value.data[SPARSE_OFFSET] == 0;
    if (!hll->is_dense) return decode_runs(reader_of(body), hll);
    memcpy(hll->registers, body.data, HLL_REGISTERS_SIZE);
    return true;
}

/* Returns false if the registers need the dense encoding. */
static bool encode_runs(const struct hll *hll, struct buf *out)
{
    uint32_t count = 0;
    for (uint32_t at = 0; at < HLL_REGISTERS; at += count) {
        const uint32_t rank = rank_at(hll, at);
        if (rank == 0) {
            count = skip_zeros(hll, at) - at;
            if (count > RUN_ZEROS_MAX) buf_u8(out, (uint8_t)(RUN_LONG_ZEROS + ((count - 1) >> 8)));
            buf_u8(out, (uint8_t)(count - 1));
        } else {
            count = 1;
            while (count < RUN_VALUES_MAX && rank_at(hll, at + count) == rank) count++;
            buf_u8(out, (uint8_t)(RUN_VALUES + (rank - 1) * RUN_VALUES_MAX + count - 1));
        }
        if (rank > RUN_RANK_MAX || out->size > HLL_SPARSE_SIZE_MAX) return false;
    }
    return true;
}

struct slice hll_encode(const struct hll *hll, struct buf *out)
{
    out->size = 0;
    buf_text(out, MAGIC);
    buf_u32(out, 0);
    buf_u64(out, COUNT_STALE);
    if (!hll->is_dense && encode_runs(hll, out)) {
        out->data[SPARSE_OFFSET] = 1;
    } else {
        out->size = HLL_HEADER_SIZE;
        buf_append(out, hll->registers, HLL_REGISTERS_SIZE);
    }
    return buf_slice(out);
}

/* ---- adding --------------------------------------------------------------------------------------------- */

/* Austin Appleby's MurmurHash64A. It is part of the format, and so is the seed. */
static uint64_t murmur(struct slice bytes)
{
    const uint64_t factor = 0xC6A4A7935BD1E995u;
    uint64_t hash = 0xADC83B19u ^ bytes.size * factor;
    uint64_t at = 0;
    for (; at + 8 <= bytes.size; at += 8) {
        const uint64_t word = get_u64(bytes.data + at) * factor;
        hash = (hash ^ (word ^ word >> 47) * factor) * factor;
    }
    if (at < bytes.size) {
        uint64_t rest = 0;
        memcpy(&rest, bytes.data + at, bytes.size - at);
        hash = (hash ^ rest) * factor;
    }
    hash = (hash ^ hash >> 47) * factor;
    return hash ^ hash >> 47;
}

bool hll_add(struct hll *hll, struct slice element)
{
    const uint64_t hash = murmur(element);
    const uint64_t rest = hash >> INDEX_BITS;
    return raise_to(hll, hash % HLL_REGISTERS,
                    rest != 0 ? (uint32_t)__builtin_ctzll(rest) + 1 : RANK_MAX);
}

bool hll_merge(struct hll *hll, const struct hll *other)
{
    bool is_changed = other->is_dense && !hll->is_dense;
    hll->is_dense |= other->is_dense;
    for (uint32_t at = 0; at < HLL_REGISTERS; at++)
        is_changed |= raise_to(hll, at, rank_at(other, at));
    return is_changed;
}

/* ---- counting: Otmar Ertl's improved estimator; both series run to double precision ---------- */

/* Corrects for empty registers; @x is their fraction, below 1. */
static double sigma(double x)
{
    double sum = x;
    double before = -1;
    for (int k = 0; sum != before; k++) {
        before = sum;
        x *= x;
        sum += ldexp(x, k);
    }
    return sum;
}

/* Corrects for saturated registers; @x is the fraction that is not saturated. */
static double tau(double x)
{
    double sum = 1 - x;
    double before = -1;
    for (int k = 1; sum != before; k++) {
        before = sum;
        x = sqrt(x);
        sum -= ldexp((1 - x) * (1 - x), -k);
    }
    return sum / 3;
}

int64_t hll_count(const struct hll *hll)
{
    const double all = HLL_REGISTERS;
    uint32_t counts[REGISTER_MASK + 1] = {0};
    for (uint32_t at = 0; at < HLL_REGISTERS; at += GROUP_REGISTERS) {
        uint64_t group = group_at(hll, at);
        uint32_t left = GROUP_REGISTERS;
        for (; group != 0; group >>= REGISTER_BITS, left--) counts[group & REGISTER_MASK]++;
        counts[0] += left;
    }
    if (counts[0] == HLL_REGISTERS) return 0;
    double sum = all * tau(1 - counts[RANK_MAX] / all);
    for (uint32_t rank = RANK_MAX - 1; rank > 0; rank--) sum = (sum + counts[rank]) / 2;
    sum += all * sigma(counts[0] / all);
    /* Only forged registers give an estimate that overflows an int64. */
    const double estimate = sum > 0 ? M_LOG2E / 2 * all * all / sum : HUGE_VAL;
    return estimate < 0x1p63 ? llround(estimate) : INT64_MAX;
}
