/* cmd_geo.c - geospatial commands. A position is stored as the score of a sorted set member (node/types/geo.h). */
#include <math.h>
#include <stdio.h>

#include "node/commands/data/cmd_zset.h"
#include "node/engine/jobs/write_set.h"
#include "node/types/geo.h"
#include "node/types/score.h"
#include "node/types/zrange.h"

#define POINT_WORK 4u /* The task_work() cost of formatting one point. */

/* ---- arguments and replies ------------------------------------------------------------------------------ */

static struct geo_point read_point(struct eval *eval, uint32_t at)
{
    struct geo_point point;
    point.longitude = cmd_zset_number(eval, at, ZSET_NO_FLOAT);
    point.latitude = cmd_zset_number(eval, at + 1, ZSET_NO_FLOAT);
    if (geo_is_on_map(point)) return point;
    eval_errorf(eval, "ERR invalid longitude,latitude pair %f,%f", point.longitude, point.latitude);
    task_abort(eval);
}

/* Returns the unit's length in metres. */
static double read_unit(struct eval *eval, uint32_t at)
{
    const double unit = geo_unit(eval->args[at]);
    if (unit > 0) return unit;
    task_fail(eval, "ERR unsupported unit provided. please use M, KM, FT, MI");
}

static bool locate(struct collection *zset, struct slice name, struct geo_point *point)
{
    struct element member;
    if (!collection_has(zset, name, &member)) return false;
    *point = geo_point_of(member.score);
    return true;
}

static void reply_distance(struct eval *eval, double distance)
{
    char text[SCORE_TEXT_SIZE];
    const long long parts = llrint(distance * 10000);
    (void)snprintf(text, sizeof text, "%lld.%04lld", parts / 10000, parts % 10000);
    resp_put_text(eval->out, text);
}

static void reply_degrees(struct eval *eval, double degrees)
{
    char text[SCORE_TEXT_SIZE];
    uint64_t size = (uint64_t)snprintf(text, sizeof text, "%.17f", degrees);
    while (text[size - 1] == '0') size--;
    if (text[size - 1] == '.') size--;
    score_reply_text(eval->out, slice_of(text, size), eval->protocol);
}

static void reply_point(struct eval *eval, struct geo_point point)
{
    task_work(eval, POINT_WORK);
    resp_put_array(eval->out, 2);
    reply_degrees(eval, point.longitude);
    reply_degrees(eval, point.latitude);
}

static void reply_hash(struct eval *eval, struct geo_point point)
{
    char text[GEO_HASH_SIZE];
    geo_hash(point, text);
    resp_put_bulk(eval->out, slice_of(text, sizeof text));
}

/* ---- single members -------------------------------------------------------------------------------------- */

void cmd_geoadd(struct eval *eval)
{
    uint32_t at = 0;
    const uint32_t flags = cmd_zset_flags(eval, ZADD_NX | ZADD_XX | ZADD_CH, &at);
    const uint32_t count = (eval->count - at) / 3;
    const bool contradicts = (flags & ZADD_NX) != 0 && (flags & ZADD_XX) != 0;
    if (count == 0 || at + 3 * count != eval->count || contradicts) {
        task_fail(eval, "ERR syntax error");
    }
    struct zset_member *members = task_alloc(eval, count * sizeof *members);
    for (uint32_t i = 0; i < count; i++, at += 3) {
        members[i].score = geo_score(read_point(eval, at));
        members[i].name = eval->args[at + 2];
    }
    cmd_zset_add(eval, flags, members, count);
}

static void reply_each(struct eval *eval, void (*found)(struct eval *, struct geo_point),
                       void (*missing)(struct buf *, int))
{
    struct collection *zset = collection_open(eval, eval->args[1], KEY_ZSET);
    resp_put_array(eval->out, eval->count - 2);
    for (uint32_t at = 2; at < eval->count; at++) {
        struct geo_point point;
        if (locate(zset, eval->args[at], &point)) {
            found(eval, point);
        } else {
            missing(eval->out, eval->protocol);
        }
    }
}

void cmd_geopos(struct eval *eval)
{
    reply_each(eval, reply_point, resp_put_null_array);
}

void cmd_geohash(struct eval *eval)
{
    reply_each(eval, reply_hash, resp_put_null);
}

void cmd_geodist(struct eval *eval)
{
    if (eval->count > 5) task_fail(eval, "ERR syntax error");
    const double unit = eval->count == 5 ? read_unit(eval, 4) : 1;
    struct collection *zset = collection_open(eval, eval->args[1], KEY_ZSET);
    struct geo_point from;
    struct geo_point to;
    if (locate(zset, eval->args[2], &from) && locate(zset, eval->args[3], &to)) {
        reply_distance(eval, geo_distance(from, to) / unit);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
}

/* ---- search options -------------------------------------------------------------------------------------- */

enum option {
    WITHDIST = 1 << 0,
    WITHHASH = 1 << 1,
    WITHCOORD = 1 << 2,
    ASC = 1 << 3,
    DESC = 1 << 4,
    COUNT = 1 << 5,
    ANY = 1 << 6,
    FROMMEMBER = 1 << 7,
    FROMLONLAT = 1 << 8,
    BYRADIUS = 1 << 9,
    BYBOX = 1 << 10,
    STOREDIST = 1 << 11,
    STORE_KEY = 1 << 12,
    STOREDIST_KEY = 1 << 13,

    DETAILS = WITHDIST | WITHHASH | WITHCOORD,
    COMMON = DETAILS | ASC | DESC | COUNT | ANY,
    CENTRES = FROMMEMBER | FROMLONLAT,
    SHAPES = BYRADIUS | BYBOX,
};

struct search {
    struct eval *eval;
    struct collection *zset;
    uint32_t allowed, given; /* enum option */
    struct geo_shape shape;
    double unit;
    uint64_t limit;
    uint32_t destination_arg; /* 0: the result goes to the client. */
};

static bool has(const struct search *search, uint32_t any_of)
{
    return (search->given & any_of) != 0;
}

static void read_centre(struct search *search, uint32_t at)
{
    search->shape.centre = read_point(search->eval, at);
}

static void read_member(struct search *search, uint32_t at)
{
    if (collection_count(search->zset) == 0) return;
    if (!locate(search->zset, search->eval->args[at], &search->shape.centre)) {
        task_fail(search->eval, "ERR could not decode requested zset member");
    }
}

static void read_radius(struct search *search, uint32_t at)
{
    const double radius = cmd_zset_number(search->eval, at, "ERR need numeric radius");
    if (radius < 0) task_fail(search->eval, "ERR radius cannot be negative");
    search->unit = read_unit(search->eval, at + 1);
    search->shape.half_width = search->shape.half_height = radius * search->unit;
}

static void read_box(struct search *search, uint32_t at)
{
    const double width = cmd_zset_number(search->eval, at, "ERR need numeric width");
    const double height = cmd_zset_number(search->eval, at + 1, "ERR need numeric height");
    if (width < 0 || height < 0) task_fail(search->eval, "ERR height or width cannot be negative");
    search->unit = read_unit(search->eval, at + 2);
    search->shape.is_box = true;
    search->shape.half_width = width * search->unit / 2;
    search->shape.half_height = height * search->unit / 2;
}

static void read_limit(struct search *search, uint32_t at)
{
    int64_t limit = 0;
    if (!eval_int(search->eval, at, &limit)) task_abort(search->eval);
    if (limit <= 0) task_fail(search->eval, "ERR COUNT must be > 0");
    search->limit = (uint64_t)limit;
}

static void read_destination(struct search *search, uint32_t at)
{
    search->destination_arg = at;
}

static const struct keyword {
    const char *name;
    uint32_t option;
    uint32_t value_count;
    void (*read)(struct search *search, uint32_t at);
    uint32_t forbids;   /* Options that may not follow. */
    uint32_t overrides; /* Earlier options that this one cancels. */
} keywords[] = {
    {"withdist", .option = WITHDIST},
    {"withhash", .option = WITHHASH},
    {"withcoord", .option = WITHCOORD},
    {"asc", .option = ASC, .overrides = DESC},
    {"desc", .option = DESC, .overrides = ASC},
    {"count", .option = COUNT, 1, read_limit},
    {"any", .option = ANY},
    {"frommember", .option = FROMMEMBER, 1, read_member, .forbids = FROMLONLAT},
    {"fromlonlat", .option = FROMLONLAT, 2, read_centre, .forbids = FROMMEMBER},
    {"byradius", .option = BYRADIUS, 2, read_radius, .forbids = BYBOX},
    {"bybox", .option = BYBOX, 3, read_box, .forbids = BYRADIUS},
    {"storedist", .option = STOREDIST},
    {"store", .option = STORE_KEY, 1, read_destination, .overrides = STOREDIST_KEY},
    {"storedist", .option = STOREDIST_KEY, 1, read_destination, .overrides = STORE_KEY},
};

/* Returns the number of arguments consumed. */
static uint32_t read_option(struct search *search, uint32_t at)
{
    for (uint32_t i = 0; i < sizeof keywords / sizeof keywords[0]; i++) {
        const struct keyword *keyword = &keywords[i];
        if ((search->allowed & keyword->option) == 0) continue;
        if (!slice_equal_fold(search->eval->args[at], keyword->name)) continue;
        if (at + keyword->value_count >= search->eval->count) break;
        if (keyword->read != NULL) keyword->read(search, at + 1);
        search->allowed &= ~keyword->forbids;
        search->given = (search->given & ~keyword->overrides) | keyword->option;
        return 1 + keyword->value_count;
    }
    task_fail(search->eval, "ERR syntax error");
}

/* Requires one of @options if the command accepts them. */
static void require(const struct search *search, uint32_t options, const char *names)
{
    if ((search->allowed & options) == 0 || has(search, options)) return;
    const struct slice command = search->eval->args[0];
    eval_errorf(search->eval, "ERR exactly one of %s can be specified for %.*s", names,
                (int)command.size, command.data);
    task_abort(search->eval);
}

static void read_options(struct search *search, uint32_t at)
{
    struct eval *eval = search->eval;
    for (; at < eval->count; at += read_option(search, at)) task_work(eval, 1);
    if (search->destination_arg != 0 && has(search, DETAILS)) {
        eval_errorf(eval, "ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                    search->destination_arg == 1 ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
        task_abort(eval);
    }
    require(search, CENTRES, "FROMMEMBER or FROMLONLAT");
    require(search, SHAPES, "BYRADIUS and BYBOX");
    if (has(search, ANY) && !has(search, COUNT)) {
        task_fail(eval, "ERR the ANY argument requires COUNT argument");
    }
    if (has(search, COUNT) && !has(search, ANY | DESC)) search->given |= ASC;
}

/* ---- searching ------------------------------------------------------------------------------------------ */

struct hit {
    struct slice name;
    double score;
    double distance; /* metres */
};

static bool has_enough(const struct search *search, const struct buf *hits)
{
    return has(search, ANY) && hits->size / sizeof(struct hit) == search->limit;
}

static void find_in(const struct search *search, struct geo_bounds bounds, struct geo_range cell,
                    struct buf *hits)
{
    if (has_enough(search, hits) || !geo_bounds_clip(bounds, &cell)) return;
    const struct zrange range = {
        .by = ZRANGE_BY_SCORE, .min.score = cell.first, .max.score = cell.end};
    const struct zrange_ranks ranks = zrange_find(search->zset, &range);
    struct collection_walk *walk = collection_walk(search->zset, ranks.first, ranks.count, 0);
    for (struct element member; !has_enough(search, hits) && collection_next(walk, &member);) {
        struct hit hit = {.score = member.score};
        if (!geo_bounds_contain(bounds, member.score)) continue;
        if (!geo_contains(&search->shape, geo_point_of(member.score), &hit.distance)) continue;
        hit.name = task_copy(search->eval, member.name);
        task_append(search->eval, hits, slice_of(&hit, sizeof hit));
    }
}

static int by_distance(const void *a, const void *b, void *search)
{
    const double left = ((const struct hit *)a)->distance;
    const double right = ((const struct hit *)b)->distance;
    const int order = (left > right) - (left < right);
    return has(search, DESC) ? -order : order;
}

static const struct hit *find(struct search *search, uint64_t *count)
{
    struct buf *found = task_buf(search->eval);
    struct geo_range cells[GEO_RANGES_MAX];
    const uint32_t cell_count = geo_cover(&search->shape, cells);
    const struct geo_bounds bounds = geo_bounds_of(&search->shape);
    for (uint32_t i = 0; i < cell_count; i++) find_in(search, bounds, cells[i], found);
    struct hit *hits = (void *)found->data;
    *count = found->size / sizeof *hits;
    if (has(search, ASC | DESC)) {
        task_sort(search->eval, hits, *count, sizeof *hits, by_distance, search);
    }
    if (has(search, COUNT) && *count > search->limit) *count = search->limit;
    return hits;
}

static void reply_hits(const struct search *search, const struct hit *hits, uint64_t count)
{
    struct eval *eval = search->eval;
    const uint64_t detail_count = (uint64_t)__builtin_popcount(search->given & DETAILS);
    resp_put_array(eval->out, count);
    for (uint64_t i = 0; i < count; i++) {
        task_work(eval, 1 + hits[i].name.size / 256);
        if (detail_count > 0) resp_put_array(eval->out, 1 + detail_count);
        resp_put_bulk(eval->out, hits[i].name);
        if (has(search, WITHDIST)) reply_distance(eval, hits[i].distance / search->unit);
        if (has(search, WITHHASH)) resp_put_int(eval->out, (int64_t)hits[i].score);
        if (has(search, WITHCOORD)) reply_point(eval, geo_point_of(hits[i].score));
    }
}

/* If the destination is in another shard, its owner repeats the search on a copy of what is stored here. Any subset of
 * the source gives the same result if it has the hits and the members that the arguments name. */
static void store_hits(const struct search *search, const struct hit *hits, uint64_t count)
{
    struct eval *eval = search->eval;
    const bool is_radius = has(search, STORE_KEY | STOREDIST_KEY);
    const bool is_copied = eval->write_set != NULL && eval->write_set->is_copying;
    const bool stores_distance = !is_copied && has(search, STOREDIST | STOREDIST_KEY);
    struct collection *destination = cmd_zset_destination(eval, eval->args[search->destination_arg],
                                                          is_radius ? EVENT_GEORADIUSSTORE
                                                                    : EVENT_GEOSEARCHSTORE);
    for (uint64_t i = 0; i < count; i++) {
        const double score = stores_distance ? hits[i].distance / search->unit : hits[i].score;
        cmd_zset_put(destination, hits[i].name, score);
    }
    for (uint32_t at = 2; is_copied && at < eval->count; at++) {
        struct element member;
        if (collection_has(search->zset, eval->args[at], &member))
            cmd_zset_put(destination, eval->args[at], member.score);
    }
    resp_put_int(eval->out, (int64_t)count);
}

static struct search search_of(struct eval *eval, uint32_t key_arg, uint32_t own_options)
{
    return (struct search){.eval = eval,
                           .zset = collection_open_source(eval, eval->args[key_arg], KEY_ZSET),
                           .allowed = COMMON | own_options};
}

static void run_search(struct search *search, uint32_t first_option)
{
    read_options(search, first_option);
    uint64_t count = 0;
    const struct hit *hits = find(search, &count);
    (search->destination_arg == 0 ? reply_hits : store_hits)(search, hits, count);
}

/* The _RO variants of GEORADIUS and GEORADIUSBYMEMBER cannot store. */
static uint32_t radius_options(const struct eval *eval)
{
    return (eval->command->flags & CMD_WRITE) != 0 ? STORE_KEY | STOREDIST_KEY : 0;
}

void cmd_georadius(struct eval *eval)
{
    struct search search = search_of(eval, 1, radius_options(eval));
    read_centre(&search, 2);
    read_radius(&search, 4);
    run_search(&search, 6);
}

void cmd_georadiusbymember(struct eval *eval)
{
    struct search search = search_of(eval, 1, radius_options(eval));
    read_member(&search, 2);
    /* If the key is missing, Redis does not validate the radius and unit. */
    if (collection_count(search.zset) > 0) read_radius(&search, 3);
    run_search(&search, 5);
}

void cmd_geosearch(struct eval *eval)
{
    struct search search = search_of(eval, 1, CENTRES | SHAPES);
    run_search(&search, 2);
}

void cmd_geosearchstore(struct eval *eval)
{
    struct search search = search_of(eval, 2, CENTRES | SHAPES | STOREDIST);
    read_destination(&search, 1);
    run_search(&search, 3);
}
