/* location.h - the values of GEO fields. */
#ifndef KV_SEARCH_LOCATION_H
#define KV_SEARCH_LOCATION_H

#include "node/types/geo.h"
#include "storage/base/bytes.h"

/* Parses a longitude and a latitude, separated by a comma or a space. False also if the point is not on the map. */
bool location_parse(struct slice text, struct geo_point *point);
/* As geo_cover(), but misses no point of the @circle, whatever its size and place. */
uint32_t location_cover(const struct geo_shape *circle, struct geo_range ranges[GEO_RANGES_MAX]);

#endif
