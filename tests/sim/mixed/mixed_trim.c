#include "tests/sim/mixed/mixed_trim.h"

static const char *const reads[] = {
    "ZRANGE $Z (0 -1|$n $x REV|$f +inf BYSCORE) WITHSCORES",
    "ZRANK $Z $m",
    "ZMSCORE $Z $M",
    "ZCOUNT $Z $f $f",
    "ZUNION 2 $Z $Z",
};

static const char *const writes[] = {
    "ZADD $Z $s $s $s",
    "ZADD $Z $s $s",
    "ZADD $Z $s",
    "ZREMRANGEBYRANK $Z ($n 7|-9 -2|5 20)",
    "ZREMRANGEBYSCORE $Z (2 2|4 5|7 7)",
    "ZREMRANGEBYRANK $Z ($n 7|-9 -2|5 20)",
    "ZRANGESTORE $Z $Z $n -1",
};

bool mixed_trim_is_chosen(const struct mixed *mixed)
{
    return !mixed->sim->options.races && mixed->sim->options.seed % 21 == 8;
}

void mixed_trim_choose_features(struct mixed *mixed)
{
    mixed->features.families |= 1u << FAMILY_ZSET;
    mixed->features.member_count = 60;
    mixed->features.padding = 150; /* A few such members exceed what can be embedded. */
    mixed->features.think_ms = 10;
}

const char *mixed_trim_form(struct mixed *mixed, enum mixed_check *check)
{
    if (!mixed_trim_is_chosen(mixed) || mixed_one_in(mixed, 6)) return NULL;
    if (mixed_one_in(mixed, 4)) return writes[mixed_below(mixed, sizeof writes / sizeof *writes)];
    if (!mixed_one_in(mixed, 4)) return reads[mixed_below(mixed, sizeof reads / sizeof *reads)];

    /* The cursor omits only names with the hash 0, and prevents a reply in the order of scores. */
    *check = CHECK_SCAN_PAIRS;
    return "ZSCAN $Z 1 COUNT 1000";
}
