/* fuzz_admission.c - any bytes as what a cluster answers to a node that joins. */
#include <stddef.h>
#include <stdint.h>

#include "node/metadata/bootstrap/admission.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define HEADER_SIZE 16u /* of sealed.h */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_admission(struct slice bytes)
{
    struct admission admission;
    struct buf out = {0};
    if (admission_decode(bytes, &admission) != OK) return;
    CHECK(admission.node_id != 0);
    /* What was accepted can be written, and is the same. */
    admission_encode(&admission, &out);
    CHECK(slice_equal(buf_slice(&out), bytes));
    buf_close(&out);
}

static void seal(struct buf *bytes, uint64_t start, uint64_t size)
{
    if (size < HEADER_SIZE + 8) return;
    put_u32(bytes->data + start + 12, (uint32_t)size);
    put_u64(bytes->data + start + size - 8, hash64(bytes->data + start, size - 8));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint64_t inner = HEADER_SIZE + 28; /* Where the file `members` begins. */
    struct buf copy = {0};
    check_admission(slice_of(data, size));
    if (size < inner + HEADER_SIZE + 16) return 0;
    /* Sizes and checksums of both made right, so that what is behind them is reached. */
    buf_append(&copy, data, size);
    put_u32(copy.data + inner - 4, (uint32_t)(size - inner - 8));
    seal(&copy, inner, size - inner - 8);
    seal(&copy, 0, size);
    check_admission(buf_slice(&copy));
    buf_close(&copy);
    return 0;
}
