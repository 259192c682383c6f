#include "node/types/geo.h"

#include <math.h>

#define DEPTH_MAX 26 /* A grid of depth d has 2^d cells along each axis. */
#define LONGITUDE_MAX 180.0
#define LATITUDE_MAX 85.05112878 /* where the Mercator map is a square */
#define POLE 90.0
#define EARTH_RADIUS 6372797.560856
#define HALF_EQUATOR 20037726.37
#define DEGREE (M_PI / 180.0)

/* ---- along one axis, from -max to max ------------------------------------------------------------------- */

/* The coordinate @max maps to the cell after the last. */
static uint64_t cell_of(double degrees, double max, int32_t depth)
{
    return (uint64_t)((degrees + max) / (2 * max) * (1 << depth));
}

static double start_of(uint64_t cell, double max, int32_t depth)
{
    return (double)cell / (1 << depth) * (2 * max) - max;
}

static double middle_of(uint64_t cell, double max)
{
    return fmin((start_of(cell, max, DEPTH_MAX) + start_of(cell + 1, max, DEPTH_MAX)) / 2, max);
}

/* ---- scores --------------------------------------------------------------------------------------------- */

/* Runs of 1, 2, 4 ... 32 ones, between as many zeros. */
static const uint64_t runs[] = {0x5555555555555555, 0x3333333333333333, 0x0F0F0F0F0F0F0F0F,
                                0x00FF00FF00FF00FF, 0x0000FFFF0000FFFF, 0x00000000FFFFFFFF};

static uint64_t to_even_bits(uint64_t bits)
{
    for (int32_t i = 4; i >= 0; i--) bits = (bits | bits << (1 << i)) & runs[i];
    return bits;
}

static uint64_t from_even_bits(uint64_t bits)
{
    bits &= runs[0];
    for (int32_t i = 0; i <= 4; i++) bits = (bits | bits >> (1 << i)) & runs[i + 1];
    return bits;
}

static uint64_t interleave(uint64_t column, uint64_t row)
{
    return to_even_bits(column) << 1 | to_even_bits(row);
}

static uint64_t bits_of(struct geo_point point, double latitude_max)
{
    return interleave(cell_of(point.longitude, LONGITUDE_MAX, DEPTH_MAX),
                      cell_of(point.latitude, latitude_max, DEPTH_MAX));
}

bool geo_is_on_map(struct geo_point point)
{
    return fabs(point.longitude) <= LONGITUDE_MAX && fabs(point.latitude) <= LATITUDE_MAX;
}

double geo_score(struct geo_point point)
{
    return (double)bits_of(point, LATITUDE_MAX);
}

struct geo_point geo_point_of(double score)
{
    const uint64_t bits = fabs(score) < 0x1p63 ? (uint64_t)(int64_t)score : 0;
    return (struct geo_point){.longitude = middle_of(from_even_bits(bits >> 1), LONGITUDE_MAX),
                              .latitude = middle_of(from_even_bits(bits), LATITUDE_MAX)};
}

void geo_hash(struct geo_point point, char text[GEO_HASH_SIZE])
{
    /* 52 bits fill ten letters. The eleventh is always 0. */
    uint64_t bits = bits_of(point, POLE) >> 2 << 5;
    for (uint32_t i = GEO_HASH_SIZE; i-- > 0; bits /= 32) {
        text[i] = "0123456789bcdefghjkmnpqrstuvwxyz"[bits % 32];
    }
}

/* ---- distances ------------------------------------------------------------------------------------------ */

static double along_meridian(struct geo_point from, struct geo_point to)
{
    return EARTH_RADIUS * fabs(to.latitude * DEGREE - from.latitude * DEGREE);
}

double geo_unit(struct slice name)
{
    if (slice_equal_fold(name, "m")) return 1;
    if (slice_equal_fold(name, "km")) return 1000;
    if (slice_equal_fold(name, "ft")) return 0.3048;
    if (slice_equal_fold(name, "mi")) return 1609.34;
    return 0;
}

double geo_distance(struct geo_point from, struct geo_point to)
{
    const double east = sin((to.longitude * DEGREE - from.longitude * DEGREE) / 2);
    if (east == 0) return along_meridian(from, to);
    const double north = sin((to.latitude * DEGREE - from.latitude * DEGREE) / 2);
    const double narrowing = cos(from.latitude * DEGREE) * cos(to.latitude * DEGREE);
    const double haversine = north * north + narrowing * east * east;
    /* For antipodal points, rounding may push the value above 1. */
    return 2 * EARTH_RADIUS * asin(sqrt(fmin(haversine, 1)));
}

bool geo_contains(const struct geo_shape *shape, struct geo_point point, double *distance)
{
    if (shape->is_box) {
        const struct geo_point same_latitude = {shape->centre.longitude, point.latitude};
        if (along_meridian(point, shape->centre) > shape->half_height) return false;
        if (geo_distance(point, same_latitude) > shape->half_width) return false;
    }
    *distance = geo_distance(shape->centre, point);
    return shape->is_box || *distance <= shape->half_width;
}

/* ---- bounding rectangles: along one axis, masked scores compare like cells --------------------------------- */

#define ROW_BITS UINT64_C(0x5555555555555555)
#define COLUMN_BITS (ROW_BITS << 1)
#define MARGIN_DEGREES 1e-5 /* About a metre, which exceeds all rounding errors. */

/* All cells after the last one decode to @max. */
static uint64_t clamped_cell(double degrees, double max)
{
    return degrees < max ? cell_of(fmax(degrees, -max), max, DEPTH_MAX) : UINT32_MAX;
}

struct geo_bounds geo_bounds_of(const struct geo_shape *shape)
{
    const struct geo_point centre = shape->centre;
    const double north = shape->half_height / EARTH_RADIUS / DEGREE + MARGIN_DEGREES;
    /* The haversine formula, solved for the longitude at the latitude where meridians are closest. */
    const double narrowest = cos(fmin(fabs(centre.latitude) + north, LATITUDE_MAX) * DEGREE);
    const double sine = shape->half_width / EARTH_RADIUS / 2 / narrowest;
    double east = 2 * asin(fmin(sine, 1)) / DEGREE + MARGIN_DEGREES;
    if (fabs(centre.longitude) + east >= LONGITUDE_MAX) east = HUGE_VAL; /* It wraps around. */
    return (struct geo_bounds){
        .low = interleave(clamped_cell(centre.longitude - east, LONGITUDE_MAX),
                          clamped_cell(centre.latitude - north, LATITUDE_MAX)),
        .high = interleave(clamped_cell(centre.longitude + east, LONGITUDE_MAX),
                           clamped_cell(centre.latitude + north, LATITUDE_MAX))};
}

/* Returns the bits of the axes along which @a is below @b. */
static uint64_t axes_below(uint64_t a, uint64_t b)
{
    return ((a & ROW_BITS) < (b & ROW_BITS) ? ROW_BITS : 0) |
           ((a & COLUMN_BITS) < (b & COLUMN_BITS) ? COLUMN_BITS : 0);
}

bool geo_bounds_clip(struct geo_bounds bounds, struct geo_range *range)
{
    /* Only longitude 180 has such scores. They are rounded, so the range is not exactly a rectangle. */
    if (range->end >= 0x1p53) return true;
    const uint64_t first = (uint64_t)range->first;
    const uint64_t last = (uint64_t)range->end - 1;
    const uint64_t raised = axes_below(first, bounds.low);
    const uint64_t lowered = axes_below(bounds.high, last);
    const uint64_t low = (first & ~raised) | (bounds.low & raised);
    const uint64_t high = (last & ~lowered) | (bounds.high & lowered);
    *range = (struct geo_range){(double)low, (double)(high + 1)};
    return axes_below(high, low) == 0;
}

bool geo_bounds_contain(struct geo_bounds bounds, double score)
{
    const uint64_t bits = (uint64_t)score;
    return (axes_below(bits, bounds.low) | axes_below(bounds.high, bits)) == 0;
}

/* ---- searches: the centre's cell and its neighbours, in a grid coarse enough to cover the shape ------------ */

/* A shape along one axis, in degrees. */
struct extent {
    double centre, reach, max;
};

/* Returns the centre's cell (@side 0) or its neighbour (-1 or 1), wrapping around the map. */
static uint64_t neighbour_cell(const struct extent *extent, int32_t side, int32_t depth)
{
    const uint64_t cell = cell_of(extent->centre, extent->max, depth);
    return side == 0 ? cell : (cell + (uint64_t)side) % (UINT64_C(1) << depth);
}

/* Returns how far the shape extends beyond @cell on @side. */
static double overhang(const struct extent *extent, uint64_t cell, int32_t side, int32_t depth)
{
    const double border = start_of(cell + (side > 0), extent->max, depth);
    return side * (extent->centre + side * extent->reach - border);
}

static bool exceeds_neighbours(const struct extent *extent, int32_t depth)
{
    return overhang(extent, neighbour_cell(extent, -1, depth), -1, depth) > 0 ||
           overhang(extent, neighbour_cell(extent, 1, depth), 1, depth) > 0;
}

static bool stops_before(const struct extent *extent, int32_t side, int32_t depth)
{
    return depth > 1 && overhang(extent, neighbour_cell(extent, 0, depth), side, depth) < 0;
}

static int32_t estimate_depth(const struct geo_shape *shape)
{
    const double radius = shape->is_box ? hypot(shape->half_width, shape->half_height)
                                        : shape->half_width;
    /* Cells are narrower towards the poles. */
    const double latitude = fabs(shape->centre.latitude);
    const int32_t margin = 1 + (latitude > 66) + (latitude > 80);
    int32_t depth = 1;
    while (depth < DEPTH_MAX && ldexp(radius, depth + margin) < HALF_EQUATOR) depth++;
    return depth;
}

/* In the coarsest grid, neighbours on both sides are the same. Returns the new @count. */
static uint32_t add_once(struct geo_range *ranges, uint32_t count, uint64_t bits, int32_t depth)
{
    const int32_t shift = 2 * (DEPTH_MAX - depth);
    const struct geo_range range = {(double)(bits << shift), (double)((bits + 1) << shift)};
    for (uint32_t i = 0; i < count; i++) {
        if (ranges[i].first == range.first) return count;
    }
    ranges[count] = range;
    return count + 1;
}

uint32_t geo_cover(const struct geo_shape *shape, struct geo_range ranges[GEO_RANGES_MAX])
{
    static const struct {
        int32_t east, north;
    } sides[GEO_RANGES_MAX] = {{0, 0}, {0, 1},  {0, -1}, {1, 0},  {-1, 0},
                               {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
    const struct extent rows = {.centre = shape->centre.latitude,
                                .reach = shape->half_height / EARTH_RADIUS / DEGREE,
                                .max = LATITUDE_MAX};
    const double narrowest = cos((fabs(rows.centre) + rows.reach) * DEGREE);
    const struct extent columns = {.centre = shape->centre.longitude,
                                   .reach = shape->half_width / EARTH_RADIUS / narrowest / DEGREE,
                                   .max = LONGITUDE_MAX};
    int32_t depth = estimate_depth(shape);
    if (depth > 1 && (exceeds_neighbours(&rows, depth) || exceeds_neighbours(&columns, depth)))
        depth--;

    uint32_t count = 0;
    for (uint32_t i = 0; i < GEO_RANGES_MAX; i++) {
        if (stops_before(&columns, sides[i].east, depth)) continue;
        if (stops_before(&rows, sides[i].north, depth)) continue;
        const uint64_t bits = interleave(neighbour_cell(&columns, sides[i].east, depth),
                                         neighbour_cell(&rows, sides[i].north, depth));
        count = add_once(ranges, count, bits, depth);
    }
    return count;
}
