/* fuzz_hll.c - any bytes as a HyperLogLog. What is decoded can be counted, and is the same when it was encoded.
 * Chance rarely gives exactly 16,384 registers, so the input is also made into whole values of both kinds. */
#include "node/types/hll.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void expect_registers(struct slice value, const struct hll *wanted)
{
    struct hll hll = {0};
    CHECK(hll_is_valid(value.data, value.size));
    CHECK(hll_merge(&hll, value));
    CHECK(memcmp(hll.registers, wanted->registers, sizeof hll.registers) == 0);
}

static enum hll_splice add_in_place(struct buf *value, struct hll_register target)
{
    if (!hll_is_dense(value->data)) return hll_sparse_add(value, target);
    return hll_dense_add(value->data + hll_dense_offset(target.index), target) ? HLL_SPLICED
                                                                               : HLL_UNCHANGED;
}

static bool try_value(struct slice value)
{
    struct hll hll = {0};
    struct buf bytes = {0};
    if (!hll_is_valid(value.data, value.size)) return false;
    const struct hll_register target = hll_hash(value);
    buf_append(&bytes, value.data, value.size);
    const enum hll_splice splice = add_in_place(&bytes, target);
    const bool is_valid = hll_merge(&hll, value);
    if (is_valid) {
        CHECK(hll_count(&hll) >= 0);
        CHECK(hll_add(&hll, target) == (splice != HLL_UNCHANGED));
        if (splice != HLL_NOT_SPLICED) expect_registers(buf_slice(&bytes), &hll);
        expect_registers(hll_encode(&hll, &bytes), &hll);
        CHECK(!hll_add(&hll, target));
    } else {
        CHECK(splice != HLL_SPLICED);
    }
    buf_close(&bytes);
    return is_valid;
}

static void try_sparse(struct buf *value, const uint8_t *data, size_t size)
{
    uint64_t count = 0;
    size_t at = 0;
    for (; at < size; at++) {
        const uint8_t code = data[at];
        if (code >> 6 != 1) {
            count += 1u + (code >= 0x80 ? code & 3u : code);
        } else if (++at < size) {
            count += 1u + (code & 63u) * 256u + data[at];
        }
    }
    buf_append(value, data, size);
    CHECK(try_value(buf_slice(value)) == (at == size && count == HLL_REGISTERS));
    if (at != size || count >= HLL_REGISTERS) return;
    buf_u16(value, __builtin_bswap16((uint16_t)(0x4000u + HLL_REGISTERS - count - 1)));
    CHECK(try_value(buf_slice(value)));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf value = {0};
    if (size == 0) return 0;
    (void)try_value(slice_of(data, size));
    const bool is_sparse = data[0] % 8 != 0;
    buf_text(&value, "HYLL");
    buf_u32(&value, is_sparse);
    buf_u64(&value, 0);
    if (is_sparse) {
        try_sparse(&value, data + 1, size - 1);
    } else {
        while (value.size < HLL_HEADER_SIZE + HLL_REGISTERS_SIZE) buf_append(&value, data, size);
        CHECK(try_value(slice_of(value.data, HLL_HEADER_SIZE + HLL_REGISTERS_SIZE)));
    }
    buf_close(&value);
    return 0;
}
