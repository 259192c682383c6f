#include "client/kvctl/advice.h"

#include "storage/base/mem.h"

#define GROWTH 1024u

void advice_add(struct advice_samples *samples, struct advice_sample sample)
{
    if (sample.key_count == 0) return;
    uint64_t size = sample.key_count * sizeof *sample.keys;
    for (uint32_t i = 0; i < sample.key_count; i++) size += sample.keys[i].size;
    struct slice *keys = mem_alloc(size);
    uint8_t *bytes = (uint8_t *)(keys + sample.key_count);
    for (uint32_t i = 0; i < sample.key_count; i++) {
        keys[i] = slice_of(bytes, sample.keys[i].size);
        if (keys[i].size > 0) memcpy(bytes, sample.keys[i].data, keys[i].size);
        bytes += keys[i].size;
    }
    sample.keys = keys;
    if (samples->count % GROWTH == 0)
        samples->list = mem_resize(samples->list, (samples->count + GROWTH) * sizeof sample);
    samples->list[samples->count++] = sample;
}

void advice_close(struct advice_samples *samples)
{
    for (uint32_t i = 0; i < samples->count; i++) mem_free(samples->list[i].keys);
    mem_free(samples->list);
    *samples = (struct advice_samples){0};
}

uint64_t advice_common_size(struct slice a, struct slice b)
{
    uint64_t size = 0;
    while (size < a.size && size < b.size && a.data[size] == b.data[size]) size++;
    return size;
}
