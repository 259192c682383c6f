#include "node/search/location.h"

#include "node/search/words.h"
#include "node/types/score.h"

#define TEXT_SIZE_MAX 128u

bool location_parse(struct slice text, struct geo_point *point)
{
    uint64_t size = 0;
    if (text.size > TEXT_SIZE_MAX) return false;
    while (size < text.size && text.data[size] != ',' && text.data[size] != ' ') size++;
    if (size == text.size) return false;

    const struct slice latitude = words_trim(slice_of(text.data + size + 1, text.size - size - 1));
    return score_parse(slice_of(text.data, size), &point->longitude) &&
           score_parse(latitude, &point->latitude) && geo_is_on_map(*point);
}
