#include "node/search/location.h"

#include <math.h>

#include "node/search/words.h"
#include "node/types/score.h"

#define TEXT_SIZE_MAX 128u
/* Beyond these, nine neighboring cells may not cover a circle. */
#define COVERED_RADIUS_MAX 500000
#define COVERED_LATITUDE_MAX 75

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

uint32_t location_cover(const struct geo_shape *circle, struct geo_range ranges[GEO_RANGES_MAX])
{
    const struct geo_bounds bounds = geo_bounds_of(circle);
    /* The scores of the northern and eastern edges of the map are outside of its grid. */
    const bool reaches_edge = bounds.high >= UINT64_C(1) << 52;
    if (reaches_edge || circle->half_width > COVERED_RADIUS_MAX ||
        fabs(circle->centre.latitude) > COVERED_LATITUDE_MAX) {
        ranges[0] = (struct geo_range){(double)bounds.low,
                                       reaches_edge ? HUGE_VAL : (double)(bounds.high + 1)};
        return 1;
    }

    const uint32_t cell_count = geo_cover(circle, ranges);
    uint32_t count = 0;
    for (uint32_t i = 0; i < cell_count; i++) {
        if (geo_bounds_clip(bounds, &ranges[i])) ranges[count++] = ranges[i];
    }
    return count;
}
