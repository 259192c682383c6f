/* fuzz_insertion_order.c - any bytes as an order record, followed by names that are added and removed. Sorting must
 * return each element once. */
#include "storage/base/check.h"
#include "storage/format/insertion_order.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_sort(const struct insertion_order *order, enum key_type type,
                       const struct element *elements, uint32_t count)
{
    uint16_t ranks[INSERTION_ORDER_COUNT_MAX];
    bool is_seen[INSERTION_ORDER_COUNT_MAX] = {0};
    insertion_order_sort(order, type, elements, count, count % 2 == 0, ranks);
    for (uint32_t i = 0; i < count; i++) {
        CHECK(ranks[i] < count);
        CHECK(!is_seen[ranks[i]]);
        is_seen[ranks[i]] = true;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct element elements[INSERTION_ORDER_COUNT_MAX];
    struct insertion_order order;
    uint32_t count = 0;
    if (size == 0) return 0;
    size_t at = 1 + (size - 1) * data[0] / UINT8_MAX;
    insertion_order_decode(&order, slice_of(data + 1, at - 1));

    /* Each name follows a byte with its size and what to do. */
    while (at < size && count < INSERTION_ORDER_COUNT_MAX) {
        const uint8_t kind = data[at++];
        const struct slice name = slice_of(data + at,
                                           kind % 4u < size - at ? kind % 4u : size - at);
        at += name.size;
        if ((kind & 4) != 0) (void)insertion_order_remove(&order, name); /* It may be missing. */
        if ((kind & 8) == 0) (void)insertion_order_append(&order, name); /* It may be full. */
        elements[count++].name = name;
    }
    CHECK(order.size <= INSERTION_ORDER_SIZE_MAX);
    check_sort(&order, KEY_HASH, elements, count);
    check_sort(&order, KEY_SET, elements, count);
    return 0;
}
