/* mixed_race.c - the variant --races: reads across shards and long reads, and the writes that change their results.
 *
 * Among all commands, these would rarely meet. Only this variant draws random numbers for its features, so they do not
 * change what a seed of --mixed does. */
#include <inttypes.h>
#include <stdio.h>

#include "node/commands/command.h"
#include "tests/sim/mixed/mixed_inner.h"

#define WEIGHT_MAX 8u
#define PARAMETERS " PARAMS 4 q \3\4 w the DIALECT 2"
#define STRINGS (1u << FAMILY_STRING)
#define DOCUMENTS (1u << FAMILY_JSON | 1u << FAMILY_SEARCH)
#define COLLECTIONS (1u << FAMILY_HASH | 1u << FAMILY_ZSET | 1u << FAMILY_SET | 1u << FAMILY_LIST)

enum role { READ, WRITE, TTL };

/* mixed_forms.def describes the texts. */
static const struct form {
    enum mixed_family family;
    enum role role;
    uint32_t weight;
    enum mixed_check check;
    const char *text;
} forms[] = {
    {FAMILY_STRING, READ, 4, CHECK_EXACT, "MGET $S $S $N ($S $S|)"},
    {FAMILY_STRING, READ, 6, CHECK_EXACT, "MGET $S ($S|$N)"},
    {FAMILY_STRING, READ, 4, CHECK_EXACT, "GET ($S|$S|$N)"},
    {FAMILY_STRING, READ, 1, CHECK_EXACT, "EXISTS $S $S $K"},
    {FAMILY_STRING, WRITE, 8, CHECK_EXACT, "SET ($S|$S|$N) $v"},
    {FAMILY_STRING, WRITE, 3, CHECK_EXACT, "MSET $S $v ($S|$N) $v"},
    {FAMILY_STRING, WRITE, 2, CHECK_EXACT, "DEL $S ($N|)"},
    {FAMILY_STRING, TTL, 8, CHECK_EXACT, "PSETEX ($S|$S|$N) $o $v"},

    {FAMILY_SEARCH, READ, 8, CHECK_SEARCH,
     "FT.SEARCH docs ($z|$z|*|@tag:{a}) SORTBY n LIMIT 0 9 RETURN 1 $.id" PARAMETERS},
    {FAMILY_SEARCH, READ, 2, CHECK_SEARCH,
     "FT.AGGREGATE docs $z LOAD 1 __key SORTBY 2 @n @__key" PARAMETERS},
    {FAMILY_JSON, READ, 2, CHECK_EXACT, "JSON.MGET $J $J $J $J .id"},
    {FAMILY_JSON, READ, 1, CHECK_EXACT, "JSON.GET $J .id"},
    {FAMILY_JSON, WRITE, 8, CHECK_EXACT, "JSON.SET $J $ $j"},
    {FAMILY_JSON, WRITE, 2, CHECK_EXACT, "JSON.MSET $J $ $j $J $ $j"},
    {FAMILY_JSON, WRITE, 2, CHECK_EXACT, "DEL $J ($J|)"},
    {FAMILY_JSON, TTL, 8, CHECK_EXACT, "PEXPIRE $J $o"},

    {FAMILY_HASH, READ, 2, CHECK_SEARCH,
     "FT.SEARCH hashes $h LIMIT 0 9 (NOCONTENT|RETURN 1 first) DIALECT 2"},
    {FAMILY_HASH, READ, 3, CHECK_PAIRS, "HGETALL $H"},
    {FAMILY_HASH, WRITE, 5, CHECK_EXACT, "HSET $H $p (m0 $u|)"},
    {FAMILY_HASH, WRITE, 2, CHECK_EXACT, "HDEL $H $m (m0|)"},
    {FAMILY_HASH, TTL, 3, CHECK_EXACT, "HPEXPIRE $H $o $F"},
    {FAMILY_HASH, TTL, 1, CHECK_EXACT, "PEXPIRE ($H|$Z|$E|$L) $o"},
    {FAMILY_ZSET, READ, 3, CHECK_EXACT, "ZRANGE $Z (0 -1|$n -2 REV|$f +inf BYSCORE) WITHSCORES"},
    {FAMILY_ZSET, WRITE, 5, CHECK_EXACT, "ZADD $Z $s"},
    {FAMILY_ZSET, WRITE, 1, CHECK_EXACT, "ZREMRANGEBYRANK $Z $n ($n|$x)"},
    {FAMILY_SET, READ, 2, CHECK_UNORDERED, "SMEMBERS $E"},
    {FAMILY_SET, READ, 1, CHECK_UNORDERED, "SUNION $E $E"},
    {FAMILY_SET, WRITE, 4, CHECK_EXACT, "SADD $E $M"},
    {FAMILY_SET, WRITE, 2, CHECK_EXACT, "SMOVE $E $E $m"},
    {FAMILY_LIST, READ, 2, CHECK_EXACT, "LRANGE $L 0 -1"},
    {FAMILY_LIST, WRITE, 3, CHECK_EXACT, "RPUSH $L $V"},
    {FAMILY_LIST, WRITE, 2, CHECK_EXACT, "LTRIM $L $n $x"},
};

static enum role choose_role(struct mixed *mixed)
{
    if (mixed_below(mixed, 100) >= mixed->features.write_percent) return READ;
    return mixed_below(mixed, 100) < mixed->features.ttl_percent ? TTL : WRITE;
}

void mixed_race_choose(struct mixed *mixed, struct mixed_part *part,
                       bool (*fits)(const struct command *command, enum mixed_check check,
                                    const void *context),
                       const void *context)
{
    for (enum role role = choose_role(mixed);;) {
        const struct form *form = &forms[mixed_below(mixed, sizeof forms / sizeof forms[0])];
        if (form->role != role || (mixed->features.race_families >> form->family & 1) == 0 ||
            mixed_below(mixed, WEIGHT_MAX) >= form->weight)
            continue;
        if (fits(command_find(slice_of(form->text, strcspn(form->text, " "))), form->check,
                 context)) {
            part->check = form->check;
            mixed_form_expand(mixed, part, form->text, 0);
            return;
        }
        role = choose_role(mixed);
    }
}

static void choose_commands(struct mixed *mixed)
{
    static const uint32_t families[] = {STRINGS, DOCUMENTS, COLLECTIONS,
                                        STRINGS, DOCUMENTS, STRINGS | DOCUMENTS | COLLECTIONS};
    struct mixed_features *features = &mixed->features;
    features->race_percent = CHOOSE(mixed, 30, 80, 97, 97);
    features->write_percent = CHOOSE(mixed, 10, 25, 50);
    features->ttl_percent = CHOOSE(mixed, 0, 15, 50);
    features->transaction_percent = CHOOSE(mixed, 2, 5, 25);
    features->race_families =
        families[mixed->sim->options.seed % (sizeof families / sizeof *families)];
    features->families |= features->race_families;
    if ((features->race_families & COLLECTIONS) != 0) {
        features->families |= 1u << FAMILY_SEARCH;
        features->member_count = CHOOSE(mixed, 16, 60, 60, MIXED_MEMBERS_MAX);
    }
    /* Documents borrow the names of these. */
    if ((features->race_families & DOCUMENTS) != 0)
        features->families &= ~(1u << FAMILY_BITS | 1u << FAMILY_GEO | 1u << FAMILY_STREAM);
    if (mixed_one_in(mixed, 2)) features->families &= ~(1u << FAMILY_ACL);
    if (mixed_one_in(mixed, 2)) features->database_count = 1;
}

void mixed_race_choose_features(struct mixed *mixed)
{
    struct sim *sim = mixed->sim;
    struct mixed_features *features = &mixed->features;
    choose_commands(mixed);
    features->has_trackers = mixed_one_in(mixed, 2);
    features->has_impatience = mixed_one_in(mixed, 2);
    features->links = CHOOSE(mixed, LINKS_FAST, LINKS_DISTANT, LINKS_UNEVEN, LINKS_UNEVEN);
    mixed->long_pipelines_left = CHOOSE(mixed, 0, 2, 4);
    mixed->client_count = CHOOSE(mixed, 6, MIXED_CLIENTS_MAX);
    sim->net.reports_eof = !mixed_one_in(mixed, 4);

    /* By seed, so that each short range of seeds has them. */
    features->overloads = sim->options.seed % 10 == 3;
    features->sickens = sim->options.seed % 20 == 6;
    features->loses_shard = sim->options.seed % 5 == 2 && sim->node_count > 1;
    if (mixed_one_in(mixed, 2)) features->has_faults = false;
    if (features->overloads || features->sickens || features->loses_shard) {
        features->has_faults = features->loses_shard;
        features->migrates = false;
        mixed->client_count = MIXED_CLIENTS_MAX;
    }
    if (sim->options.seed % 15 == 4 || sim->options.seed % 15 == 9)
        mixed_deadline_choose_features(mixed);
    features->sweeps = false;
    features->publishes &= !features->has_faults;
    sim_note(sim,
             "races: %u%% of families %x, %u%% writes, %u%% TTLs; links %u, trackers %u, "
             "impatience %u, EOF %u",
             features->race_percent, features->race_families, features->write_percent,
             features->ttl_percent, features->links, features->has_trackers,
             features->has_impatience, sim->net.reports_eof);
}

void mixed_race_print_counts(const struct sim_counts *counts)
{
    printf("%" PRIu64 " long pipelines, %" PRIu64 " pipelines abandoned, %" PRIu64
           " invalidations, %" PRIu64 " documents found; %" PRIu64 " overloads, %" PRIu64
           " outages of one shard\n",
           counts->mixed_long_pipelines, counts->mixed_abandoned, counts->mixed_invalidations,
           counts->mixed_matches, counts->mixed_overloads, counts->mixed_shard_outages);
}

bool mixed_race_has_all_happened(const struct sim_counts *counts)
{
    return counts->mixed_long_pipelines > 0 && counts->mixed_abandoned > 0 &&
           counts->mixed_invalidations > 0 && counts->mixed_matches > 0 &&
           counts->mixed_overloads > 0 && counts->mixed_shard_outages > 0 &&
           counts->mixed_slow_links > 0 && counts->mixed_jobs > 0 && counts->mixed_expiries > 0 &&
           counts->migrations > 0 && counts->crashes > 0;
}
