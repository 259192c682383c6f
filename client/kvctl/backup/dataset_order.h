/* dataset_order.h - puts elements of a hash or set that has subkeys into the order that clients see
 * (storage/format/insertion_order.h), so that a copy has it too. A dataset sorts one collection at a time. */
#ifndef KV_CLIENT_KVCTL_BACKUP_DATASET_ORDER_H
#define KV_CLIENT_KVCTL_BACKUP_DATASET_ORDER_H

#include "client/kvctl/backup/dataset.h"

/* False if the stored order is the one that clients see. */
bool dataset_order_exists(const struct dataset_collection *collection);
void dataset_order_begin(struct dataset *dataset);
/* Copies @element. */
void dataset_order_add(struct dataset *dataset, const struct element *element);
/* Sorts the added elements, which may be any part of @collection. */
void dataset_order_sort(const struct dataset_collection *collection);
/* False after the last one. @element is borrowed until the next dataset_order_begin(). */
bool dataset_order_at(const struct dataset *dataset, uint32_t rank, struct element *element);

#endif
