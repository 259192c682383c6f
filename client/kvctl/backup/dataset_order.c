#include "client/kvctl/backup/dataset_order.h"

#include "storage/format/insertion_order.h"

static uint64_t count_of(const struct dataset *dataset)
{
    return dataset->sorted.size / sizeof(struct element);
}

bool dataset_order_exists(const struct dataset_collection *collection)
{
    const uint8_t flags = METADATA_SUBKEYS | METADATA_SMALL;
    return (collection->type == KEY_HASH || collection->type == KEY_SET) &&
           (collection->metadata.flags & flags) == flags &&
           collection->metadata.count <= INSERTION_ORDER_COUNT_MAX;
}

void dataset_order_begin(struct dataset *dataset)
{
    dataset->sorted.size = dataset->sorted_bytes.size = 0;
}

void dataset_order_add(struct dataset *dataset, const struct element *element)
{
    if (!dataset_require(dataset, count_of(dataset) < INSERTION_ORDER_COUNT_MAX,
                         "a collection's size differs from its metadata"))
        return;
    buf_append(&dataset->sorted, element, sizeof *element);
    buf_sized(&dataset->sorted_bytes, element->name);
    buf_sized(&dataset->sorted_bytes, element->value);
}

void dataset_order_sort(const struct dataset_collection *collection)
{
    struct dataset *dataset = collection->dataset;
    const uint32_t count = (uint32_t)count_of(dataset);
    if (count == 0) return;

    struct element elements[INSERTION_ORDER_COUNT_MAX];
    struct reader bytes = reader_of(buf_slice(&dataset->sorted_bytes));
    memcpy(elements, dataset->sorted.data, dataset->sorted.size);
    for (uint32_t i = 0; i < count; i++) {
        elements[i].name = reader_sized(&bytes);
        elements[i].value = reader_sized(&bytes);
    }

    struct dataset_cursor cursor = dataset_subkeys(collection, ELEMENT_NOTES, NULL);
    struct dataset_item item;
    struct insertion_order order;
    uint16_t ranks[INSERTION_ORDER_COUNT_MAX];
    insertion_order_decode(&order, dataset_next(&cursor, &item) ? dataset_value(dataset, &item)
                                                                : (struct slice){0});
    insertion_order_sort(&order, collection->type, elements, count,
                         count == collection->metadata.count, ranks);
    dataset->sorted.size = 0;
    for (uint32_t i = 0; i < count; i++)
        buf_append(&dataset->sorted, &elements[ranks[i]], sizeof *elements);
}

bool dataset_order_at(const struct dataset *dataset, uint32_t rank, struct element *element)
{
    if (dataset->error != NULL || rank >= count_of(dataset)) return false;
    memcpy(element, dataset->sorted.data + rank * sizeof *element, sizeof *element);
    return true;
}
