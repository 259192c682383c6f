#include "tests/sim/mixed/mixed_reread.h"

static const char *const reads[] = {
    "GET $S",     "MGET $S ($S|)",  "MGET $S ($P|)", "GETRANGE $S $x -2", "BITCOUNT $S $n -2",
    "PFCOUNT $P", "LRANGE $L 0 -1", "LINDEX $L $i",
};

static const char *const writes[] = {
    "SET $S $W (PX $t||)", "APPEND $S $v", "APPEND $S ($u|$W)", "SETRANGE $S $x $v",
    "COPY $S $S REPLACE",  "PFADD $P $M",  "RPUSH $L $V",       "LSET $L $i $v",
};

bool mixed_reread_is_chosen(const struct mixed *mixed)
{
    return !mixed->sim->options.races && mixed->sim->options.seed % 14 == 6;
}

void mixed_reread_choose_features(struct mixed *mixed)
{
    mixed->features.families |= 1u << FAMILY_STRING | 1u << FAMILY_BITS | 1u << FAMILY_LIST;
}

const char *mixed_reread_form(struct mixed *mixed)
{
    if (!mixed_reread_is_chosen(mixed) || mixed_one_in(mixed, 6)) return NULL;
    return mixed_one_in(mixed, 8) ? writes[mixed_below(mixed, sizeof writes / sizeof *writes)]
                                  : reads[mixed_below(mixed, sizeof reads / sizeof *reads)];
}
