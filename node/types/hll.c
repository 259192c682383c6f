#include "node/types/hll.h"

#include <math.h>

#include "node/types/murmur.h"
#include "node/types/simd.h"

#define HASH_SEED 0xADC83B19u /* Part of the format. */
#define INDEX_BITS 14u
#define RANK_MAX (64u - INDEX_BITS + 1u)
#define REGISTER_BITS 6u
#define REGISTER_MASK 63u

#define MAGIC "HYLL"
#define SPARSE_OFFSET 4u
#define COUNT_OFFSET 8u
#define COUNT_STALE (UINT64_C(1) << 63)

#define RUN_LONG_ZEROS 0x40u
#define RUN_VALUES 0x80u
#define RUN_ZEROS_MAX 64u
#define RUN_VALUES_MAX 4u
#define RUN_RANK_MAX 32u
#define SPLICE_RUNS 5u /* A run is split in three, and may merge with both of its neighbors. */

/* ---- the header ------------------------------------------------------------------------------- */

bool hll_is_valid(const uint8_t *header, uint64_t size)
{
    if (size < HLL_HEADER_SIZE || memcmp(header, MAGIC, strlen(MAGIC)) != 0) return false;
    if (hll_is_dense(header)) return size == HLL_HEADER_SIZE + HLL_REGISTERS_SIZE;
    return header[SPARSE_OFFSET] == 1;
}

bool hll_is_dense(const uint8_t *header)
{
    return header[SPARSE_OFFSET] == 0;
}

bool hll_stored_count(const uint8_t *header, int64_t *count)
{
    const uint64_t stored = get_u64(header + COUNT_OFFSET);
    *count = (int64_t)(stored & ~COUNT_STALE);
    return (stored & COUNT_STALE) == 0;
}

void hll_forget_count(uint8_t *header)
{
    put_u64(header + COUNT_OFFSET, COUNT_STALE);
}

static void put_header(struct buf *out, bool is_sparse)
{
    out->size = 0;
    buf_text(out, MAGIC);
    buf_u32(out, is_sparse);
    buf_u64(out, COUNT_STALE);
}

/* ---- the dense encoding ----------------------------------------------------------------------- */

uint64_t hll_dense_offset(uint32_t index)
{
    return HLL_HEADER_SIZE + index * REGISTER_BITS / 8 - (index == HLL_REGISTERS - 1);
}

bool hll_dense_add(uint8_t bytes[2], struct hll_register target)
{
    const uint64_t first_bit = 8 * (hll_dense_offset(target.index) - HLL_HEADER_SIZE);
    const uint64_t shift = (uint64_t)target.index * REGISTER_BITS - first_bit;
    const uint32_t old = (uint32_t)get_u16(bytes) >> shift & REGISTER_MASK;
    if (target.rank <= old) return false;
    put_u16(bytes, (uint16_t)(get_u16(bytes) ^ (old ^ target.rank) << shift));
    return true;
}

static void encode_dense(const struct hll *hll, struct buf *out)
{
    put_header(out, false);
    uint8_t *bytes = buf_extend(out, HLL_REGISTERS_SIZE);
    /* Each step moves every second field next to the one below it. */
    for (uint32_t at = 0; at < HLL_REGISTERS; at += 8, bytes += REGISTER_BITS) {
        uint64_t word = get_u64(hll->registers + at);
        word = (word & 0x003F003F003F003Fu) | (word & 0x3F003F003F003F00u) >> 2;
        word = (word & 0x00000FFF00000FFFu) | (word & 0x0FFF00000FFF0000u) >> 4;
        word = (word & 0xFFFFFFu) | word >> 32 << 24;
        memcpy(bytes, &word, REGISTER_BITS);
    }
}

/* ---- the sparse encoding ---------------------------------------------------------------------- */

struct run {
    uint32_t rank, count;
};

/* Decodes the run at *@offset, and advances that. False at the end of @value, or if the run is truncated. */
static inline bool read_run(struct slice value, uint64_t *offset, struct run *run)
{
    if (*offset == value.size) return false;
    const uint32_t code = value.data[*offset];
    if ((code & (RUN_VALUES | RUN_LONG_ZEROS)) == RUN_LONG_ZEROS) {
        if (*offset + 1 == value.size) return false;
        *run = (struct run){.count = ((code - RUN_LONG_ZEROS) << 8 | value.data[++*offset]) + 1};
    } else {
        /* The two kinds alternate irregularly, so a branch would often be mispredicted. */
        const uint32_t has_values = code / RUN_VALUES;
        run->rank = has_values * (code % RUN_VALUES / RUN_VALUES_MAX + 1);
        run->count = (code & (RUN_ZEROS_MAX - 1) >> 4 * has_values) + 1;
    }
    ++*offset;
    return true;
}

/* Returns the size of the encoding, which is at most 2. */
static uint32_t write_run(uint8_t *out, struct run run)
{
    if (run.rank > 0) {
        out[0] = (uint8_t)(RUN_VALUES + (run.rank - 1) * RUN_VALUES_MAX + run.count - 1);
        return 1;
    }
    const bool is_long = run.count > RUN_ZEROS_MAX;
    out[0] = (uint8_t)(RUN_LONG_ZEROS + ((run.count - 1) >> 8));
    out[is_long] = (uint8_t)(run.count - 1);
    return 1u + is_long;
}

static void append_run(struct buf *out, struct run run)
{
    const uint32_t size = write_run(buf_reserve(out, 2), run);
    out->size += size;
}

struct slice hll_empty(struct buf *out)
{
    put_header(out, true);
    append_run(out, (struct run){.count = HLL_REGISTERS});
    return buf_slice(out);
}

/* Omits empty runs, and joins adjacent ones where that saves a byte. Returns the size. */
static uint32_t write_runs(uint8_t *out, const struct run runs[SPLICE_RUNS])
{
    struct run last = {0};
    uint32_t size = 0;
    for (uint32_t i = 0; i < SPLICE_RUNS; i++) {
        if (runs[i].count == 0) continue;
        if (runs[i].rank == last.rank && last.count + runs[i].count <= RUN_VALUES_MAX) {
            last.count += runs[i].count;
            continue;
        }
        if (last.count > 0) size += write_run(out + size, last);
        last = runs[i];
    }
    return size + write_run(out + size, last);
}

static bool covers_rest(struct slice value, uint64_t offset, uint64_t count)
{
    for (struct run run; read_run(value, &offset, &run);) count += run.count;
    return offset == value.size && count == HLL_REGISTERS;
}

enum hll_splice hll_sparse_add(struct buf *value, struct hll_register target)
{
    const struct slice old = buf_slice(value);
    struct run run = {0};
    uint64_t begin = HLL_HEADER_SIZE, run_begin = begin, end = begin;
    uint32_t covered = 0;
    for (; covered <= target.index; covered += run.count) {
        begin = run_begin;
        run_begin = end;
        if (!read_run(old, &end, &run)) return HLL_NOT_SPLICED;
    }
    if (target.rank <= run.rank) return HLL_UNCHANGED;
    if (target.rank > RUN_RANK_MAX || !covers_rest(old, end, covered)) return HLL_NOT_SPLICED;

    /* The bytes in [begin, end) are replaced. A neighbor that does not exist stays empty. */
    struct run runs[SPLICE_RUNS] = {[1] = {run.rank, target.index - (covered - run.count)},
                                    [2] = {target.rank, 1},
                                    [3] = {run.rank, covered - target.index - 1}};
    if (begin < run_begin) (void)read_run(old, &(uint64_t){begin}, &runs[0]);
    (void)read_run(old, &end, &runs[4]);
    uint8_t bytes[2 * SPLICE_RUNS];
    const uint32_t size = write_runs(bytes, runs);
    if (begin + size + old.size - end > HLL_SPARSE_SIZE_MAX) return HLL_NOT_SPLICED;

    (void)buf_reserve(value, size);
    memmove(value->data + begin + size, value->data + end, old.size - end);
    memcpy(value->data + begin, bytes, size);
    value->size = begin + size + old.size - end;
    hll_forget_count(value->data);
    return HLL_SPLICED;
}

static bool merge_runs(struct hll *hll, struct slice value)
{
    uint64_t offset = HLL_HEADER_SIZE;
    uint32_t at = 0;
    for (struct run run; read_run(value, &offset, &run); at += run.count) {
        if (run.count > HLL_REGISTERS - at) return false;
        for (uint32_t i = 0; run.rank > 0 && i < run.count; i++)
            (void)hll_add(hll, (struct hll_register){at + i, run.rank});
    }
    return offset == value.size && at == HLL_REGISTERS;
}

/* Returns false if the registers need the dense encoding. */
static bool encode_runs(const struct hll *hll, struct buf *out)
{
    put_header(out, true);
    for (uint32_t at = 0, end = 0; at < HLL_REGISTERS; at = end) {
        const uint32_t rank = hll->registers[at];
        if (rank > RUN_RANK_MAX) return false;
        while (end + 8 <= HLL_REGISTERS && get_u64(hll->registers + end) == 0) end += 8;
        while (end < HLL_REGISTERS && hll->registers[end] == rank &&
               (rank == 0 || end - at < RUN_VALUES_MAX))
            end++;
        append_run(out, (struct run){rank, end - at});
        if (out->size > HLL_SPARSE_SIZE_MAX) return false;
    }
    return true;
}

struct slice hll_encode(const struct hll *hll, struct buf *out)
{
    if (hll->is_dense || !encode_runs(hll, out)) encode_dense(hll, out);
    return buf_slice(out);
}

/* ---- adding --------------------------------------------------------------------------------------------- */

struct hll_register hll_hash(struct slice element)
{
    const uint64_t hash = murmur_hash(element, HASH_SEED);
    const uint64_t rest = hash >> INDEX_BITS;
    return (struct hll_register){.index = hash % HLL_REGISTERS,
                                 .rank = rest != 0 ? (uint32_t)__builtin_ctzll(rest) + 1
                                                   : RANK_MAX};
}

bool hll_add(struct hll *hll, struct hll_register target)
{
    if (target.rank <= hll->registers[target.index]) return false;
    hll->registers[target.index] = (uint8_t)target.rank;
    return true;
}

bool hll_merge(struct hll *hll, struct slice value)
{
    if (!hll_is_dense(value.data)) return merge_runs(hll, value);
    hll->is_dense = true;
    simd_merge_registers(simd_level(), hll->registers, value.data + HLL_HEADER_SIZE, HLL_REGISTERS);
    return true;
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
    simd_count_registers(simd_level(), hll->registers, HLL_REGISTERS, counts);
    if (counts[0] == HLL_REGISTERS) return 0;
    double sum = all * tau(1 - counts[RANK_MAX] / all);
    for (uint32_t rank = RANK_MAX - 1; rank > 0; rank--) sum = (sum + counts[rank]) / 2;
    sum += all * sigma(counts[0] / all);
    /* Only forged registers give an estimate that overflows an int64. */
    const double estimate = sum > 0 ? M_LOG2E / 2 * all * all / sum : HUGE_VAL;
    return estimate < 0x1p63 ? llround(estimate) : INT64_MAX;
}
