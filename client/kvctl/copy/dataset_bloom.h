/* dataset_bloom.h - reads a Bloom filter (node/types/bloom.h) in a dataset. Errors are those of the dataset. */
#ifndef KV_KVCTL_COPY_DATASET_BLOOM_H
#define KV_KVCTL_COPY_DATASET_BLOOM_H

#include "client/kvctl/backup/dataset.h"
#include "node/types/bloom.h"

/* Decodes the parameters of @filter. False if they are corrupt, which this makes no error. */
bool dataset_bloom_parameters(const struct dataset_collection *filter, struct bloom *bloom);
/* Copies the @size bytes at @offset of its stored form. Returns false if they are all in holes. */
bool dataset_bloom_read(const struct dataset_collection *filter, uint64_t offset, uint8_t *out,
                        uint64_t size);

#endif
