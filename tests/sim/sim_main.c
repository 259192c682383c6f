/* sim - random runs of whole clusters in virtual time, one per seed.
 *
 *   sim --seed N --seeds COUNT [--time MS] [--nodes N] [--clients N] [--members] [--types] [--jobs] [--large]
 *       [--shards] [--mixed] [--races] [--encrypted] [--twice] [-v]
 *
 * With --mixed the workload is that of mixed/mixed.h, and each seed chooses its own features.
 * With --races it concentrates on reads that race with writes, and on demanding clients.
 * With --encrypted each run has encrypted nodes, not only two of thirteen.
 * With --shards slots and replicas move in each run.
 * With --members nodes join and leave in each run. With --types each run has collections, not only two of seven.
 * With --jobs each run checks sliced work, not only one of seven. With --large each run has large transactions, not
 * only one of five.
 * Each seed runs in a process of its own, so that a failed CHECK is one failed seed and not the end. Prints each
 * failure with the command that repeats it, then a line of figures, then "N passed, N failed". */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include "storage/base/check.h"
#include "tests/sim/mixed/mixed.h"
#include "tests/sim/sim_run.h"

#define DEFAULT_TIME_MS 12000u
#define SEED_SECONDS_MAX 120u
#define TWICE_SEEDS                                                                                \
    5u /* of such long runs the first ones are done twice, to see that they do not differ */
#define FIGURES_SEEDS_MIN                                                                          \
    50u /* from so many seeds on, everything must have happened at least once */

/* What the process of one seed leaves for the one that started it. */
struct outcome {
    uint64_t now;
    uint64_t trace;
    struct sim_counts counts;
    char failure[512];
};

struct arguments {
    uint64_t seed;
    uint64_t seeds;
    struct sim_options options;
    bool twice;
};

static bool number_of(const char *text, uint64_t *number)
{
    char *end = NULL;
    *number = strtoull(text, &end, 10);
    return end != text && *end == 0;
}

/* Returns NULL if @name is not a flag. */
static bool *flag_of(struct arguments *arguments, const char *name)
{
    struct sim_options *options = &arguments->options;
    const struct {
        const char *name;
        bool *value;
    } flags[] = {{"--members", &options->members},     {"--shards", &options->shards},
                 {"--types", &options->types},         {"--jobs", &options->jobs},
                 {"--large", &options->large},         {"--leases", &options->leases},
                 {"--mixed", &options->mixed},         {"--races", &options->races},
                 {"--encrypted", &options->encrypted}, {"--twice", &arguments->twice}};
    for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++) {
        if (strcmp(name, flags[i].name) == 0) return flags[i].value;
    }
    return NULL;
}

static bool arguments_read(int argc, char **argv, struct arguments *arguments)
{
    *arguments = (struct arguments){.seed = 1, .seeds = 1, .options = {.time_ms = DEFAULT_TIME_MS}};
    for (int i = 1; i < argc; i++) {
        uint64_t number = 0;
        if (strcmp(argv[i], "-v") == 0) {
            arguments->options.verbose = 1;
            continue;
        }
        bool *flag = flag_of(arguments, argv[i]);
        if (flag != NULL) {
            *flag = true;
            continue;
        }
        if (i + 1 == argc || !number_of(argv[i + 1], &number)) return false;
        if (strcmp(argv[i], "--seed") == 0) {
            arguments->seed = number;
        } else if (strcmp(argv[i], "--seeds") == 0) {
            arguments->seeds = number;
        } else if (strcmp(argv[i], "--time") == 0) {
            arguments->options.time_ms = number;
        } else if (strcmp(argv[i], "--nodes") == 0 && number <= SIM_NODES_MAX) {
            arguments->options.nodes = (uint32_t)number;
        } else if (strcmp(argv[i], "--clients") == 0 && number <= SIM_CLIENT_LIMIT) {
            arguments->options.clients = (uint32_t)number;
        } else {
            return false;
        }
        i++;
    }
    arguments->options.mixed |= arguments->options.races;
    return true;
}

static void run_once(const struct arguments *arguments, uint64_t seed, struct outcome *outcome)
{
    struct sim_options options = arguments->options;
    options.seed = seed;
    options.is_preparsed = seed % 3 == 1;
    if (seed % 11 < 3) options.leases = true;
    if (seed % 13 == 5 || seed % 13 == 11) options.encrypted = true;
    if (options.mixed) mixed_choose_cluster(&options);
    struct sim *sim = sim_create(&options);
    (void)(options.mixed ? mixed_run(sim) : sim_run(sim));
    outcome->now = sim->now;
    outcome->trace = sim->trace;
    outcome->counts = sim->counts;
    memcpy(outcome->failure, sim->failure, sizeof outcome->failure);
    sim_destroy(sim);
}

static bool runs_twice(const struct arguments *arguments, uint64_t seed)
{
    return arguments->twice ||
           (arguments->seeds >= FIGURES_SEEDS_MIN && seed - arguments->seed < TWICE_SEEDS);
}

static void run_seed(const struct arguments *arguments, uint64_t seed, struct outcome *outcome)
{
    run_once(arguments, seed, outcome);
    if (!runs_twice(arguments, seed) || outcome->failure[0] != 0) return;
    const uint64_t trace = outcome->trace;
    run_once(arguments, seed, outcome);
    if (outcome->trace == trace) return;
    (void)snprintf(outcome->failure, sizeof outcome->failure,
                   "two runs of one seed differ: %016" PRIx64 " and %016" PRIx64, trace,
                   outcome->trace);
}

static void add_counts(struct sim_counts *sum, const struct sim_counts *counts)
{
    uint64_t *to = (uint64_t *)sum;
    const uint64_t *from = (const uint64_t *)counts;
    for (size_t i = 0; i < sizeof *sum / sizeof *to; i++) to[i] += from[i];
}

/* Prints @seed with the options that repeat its run. */
static void print_seed(const struct arguments *arguments, uint64_t seed)
{
    const struct sim_options *options = &arguments->options;
    printf("%" PRIu64, seed);
    if (options->time_ms != DEFAULT_TIME_MS) printf(" --time %" PRIu64, options->time_ms);
    if (options->nodes > 0) printf(" --nodes %u", options->nodes);
    if (options->clients > 0) printf(" --clients %u", options->clients);
    if (options->members) printf(" --members");
    if (options->shards) printf(" --shards");
    if (options->types) printf(" --types");
    if (options->jobs) printf(" --jobs");
    if (options->large) printf(" --large");
    if (options->encrypted) printf(" --encrypted");
    if (options->leases) printf(" --leases");
    if (options->mixed) printf(options->races ? " --races" : " --mixed");
    if (runs_twice(arguments, seed)) printf(" --twice");
}

/* True when the seed passed. */
static bool try_seed(const struct arguments *arguments, uint64_t seed, struct outcome *outcome,
                     struct sim_counts *sum)
{
    int status = 0;
    memset(outcome, 0, sizeof *outcome);
    fflush(stdout);
    const pid_t child = fork();
    if (child < 0) {
        perror("fork");
        exit(2);
    }
    if (child == 0) {
        /* A turn that never ends would otherwise stop everything. Processor time, since the machine may be busy. */
        const struct itimerval limit = {.it_value.tv_sec = SEED_SECONDS_MAX};
        (void)setitimer(ITIMER_PROF, &limit, NULL);
        run_seed(arguments, seed, outcome);
        exit(outcome->failure[0] != 0);
    }
    if (waitpid(child, &status, 0) != child) return false;
    add_counts(sum, &outcome->counts);
    if (WIFEXITED(status) && WEXITSTATUS(status) == 0 && outcome->failure[0] == 0) return true;
    if (outcome->failure[0] == 0) {
        (void)snprintf(outcome->failure, sizeof outcome->failure, "the process ended with %s %d",
                       WIFSIGNALED(status) ? "signal" : "code",
                       WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status));
    }
    printf("seed %" PRIu64 " failed at %" PRIu64 " ms: %s\n", seed, outcome->now / SIM_MS,
           outcome->failure);
    printf("  repeat it: sim --seed ");
    print_seed(arguments, seed);
    printf(" -v\n  once it is fixed, add to tests/sim/seeds.txt: ");
    print_seed(arguments, seed);
    printf(" | the mutant that removes the fix\n");
    return false;
}

static void print_counts(const struct sim_counts *c)
{
    printf("%" PRIu64 " ok, %" PRIu64 " refused, %" PRIu64 " unknown operations on %" PRIu64
           " keys; %" PRIu64 " entries, %" PRIu64 " leaders, %" PRIu64 " faults: %" PRIu64
           " crashes (%" PRIu64 " without power), %" PRIu64 " stops, %" PRIu64 " freezes, %" PRIu64
           " partitions, %" PRIu64 " resets, %" PRIu64 " frames spoilt, %" PRIu64
           " full disks, %" PRIu64 " clock jumps, %" PRIu64 " bits rotten (%" PRIu64
           " refusals, %" PRIu64 " quarantines, %" PRIu64 " for good, %" PRIu64
           " groups lost, %" PRIu64 " wrong disks, %" PRIu64 " runs mended, %" PRIu64
           " logs repaired, %" PRIu64 " runs without a last copy, %" PRIu64
           " values unreadable), %" PRIu64 " fragments; %" PRIu64 " torn writes, %" PRIu64
           " sectors lost, %" PRIu64 " torn tails cut, %" PRIu64 " seals, %" PRIu64
           " compactions, %" PRIu64 " cuts, %" PRIu64 " installs (%" PRIu64 " given up); %" PRIu64
           " turns; %" PRIu64 " transfers, %" PRIu64 " not done, %" PRIu64
           " reads of all accounts; %" PRIu64 " ranges, %" PRIu64 " keys at a revision, %" PRIu64
           " histories, %" PRIu64 " not kept any more; %" PRIu64 " messages with %" PRIu64
           " changes to %" PRIu64 " feeds, %" PRIu64 " values before looked up, %" PRIu64
           " overtaken by retention; %" PRIu64 " sequences once, %" PRIu64 " repeats, %" PRIu64
           " given up, %" PRIu64 " locks taken, %" PRIu64 " flushes; %" PRIu64
           " keys seen to their end, %" PRIu64 " by the wall clock, %" PRIu64 " silences\n",
           c->ops_ok, c->ops_failed, c->ops_unknown, c->keys_checked, c->entries, c->elections,
           c->faults, c->crashes, c->power_cuts, c->stops, c->freezes, c->partitions, c->resets,
           c->frames_changed, c->disk_full, c->jumps, c->rots, c->refusals, c->quarantines,
           c->decays, c->losses, c->strangers, c->mended, c->repairs, c->last_copies, c->unreadable,
           c->fragments, c->torn_writes, c->lost_sectors, c->torn_tails, c->seals, c->compactions,
           c->cuts, c->installs, c->reopens - c->installs, c->turns, c->transfers, c->transfers_not,
           c->bank_reads, c->ranges, c->past_keys, c->histories, c->ranges_gone, c->feed_messages,
           c->feed_changes, c->feed_resumes, c->feed_previous, c->feeds_gone, c->once_sequences,
           c->once_repeats, c->once_unknown, c->locks, c->flushes, c->lives, c->lives_by_wall,
           c->quiets);
    printf("%" PRIu64 " turns ended with more applied than synced; the power went in %" PRIu64
           " such states\n",
           c->ahead_turns, c->ahead_cuts);
    printf("%" PRIu64 " users were refused after their rights had gone\n", c->revocations);
    printf("%" PRIu64 " ok, %" PRIu64 " unknown operations on collections; in the end %" PRIu64
           " were embedded, %" PRIu64 " spread\n",
           c->types_ok, c->types_unknown, c->embedded, c->subkeys);
    printf("%" PRIu64 " long scripts were checked\n", c->long_scripts);
    printf("%" PRIu64 " large transactions were committed, %" PRIu64 " aborted, %" PRIu64
           " finished by another leader\n",
           c->large_committed, c->large_aborted, c->large_inherited);
    printf("%" PRIu64 " event loop iterations ended with a lease held\n", c->lease_turns);
    if (c->joins == 0) return;
    printf("%" PRIu64 " nodes joined, %" PRIu64 " set their data aside; agreed: %" PRIu64
           " to come, %" PRIu64 " to come back, %" PRIu64 " to go, %" PRIu64 " to vote, %" PRIu64
           " replaced, %" PRIu64 " moved\n",
           c->joins, c->removals, c->changes[SIM_DEED_ADD], c->changes[SIM_DEED_RETURN],
           c->changes[SIM_DEED_REMOVE], c->changes[SIM_DEED_PROMOTE], c->changes[SIM_DEED_REPLACE],
           c->changes[SIM_DEED_MOVE]);
}

/* Long runs in which something never happened did not test it. */
static bool all_happened(const struct sim_counts *c)
{
    const uint64_t floors[] = {
        c->crashes,       c->power_cuts,      c->stops,          c->freezes,
        c->partitions,    c->resets,          c->disk_full,      c->jumps,
        c->torn_writes,   c->lost_sectors,    c->torn_tails,     c->seals,
        c->cuts,          c->installs,        c->frames_changed, c->ops_unknown,
        c->refusals,      c->compactions,     c->decays,         c->losses,
        c->strangers,     c->mended,          c->repairs,        c->last_copies,
        c->fragments,     c->transfers,       c->transfers_not,  c->bank_reads,
        c->ranges,        c->past_keys,       c->histories,      c->ranges_gone,
        c->feed_messages, c->feed_changes,    c->feed_resumes,   c->feeds_gone,
        c->feed_previous, c->once_sequences,  c->once_repeats,   c->once_unknown,
        c->locks,         c->flushes,         c->lives,          c->lives_by_wall,
        c->quiets,        c->revocations,     c->types_ok,       c->types_unknown,
        c->embedded,      c->subkeys,         c->ahead_turns,    c->ahead_cuts,
        c->long_scripts,  c->large_committed, c->large_aborted,  c->large_inherited,
        c->lease_turns};
    for (size_t i = 0; i < sizeof floors / sizeof floors[0]; i++) {
        if (floors[i] == 0) return false;
    }
    return true;
}

static bool members_changed(const struct sim_counts *c)
{
    for (uint32_t deed = SIM_DEED_NONE + 1; deed < SIM_DEED_COUNT; deed++) {
        if (c->changes[deed] == 0) return false;
    }
    return c->joins > 0 && c->removals > 0 && c->ahead_cuts > 0;
}

static void print_resharding(const struct sim_counts *c)
{
    const uint64_t *done = c->reshards;
    printf("%" PRIu64 " shards added, %" PRIu64 " removed; %" PRIu64 " moves, %" PRIu64
           " splits, %" PRIu64 " merges, %" PRIu64 " rebalances, %" PRIu64
           " changes of rules; %" PRIu64 " migrations, %" PRIu64 " aborted; %" PRIu64
           " replicas deleted; %" PRIu64 " scans, %" PRIu64 " pipelined commands, %" PRIu64
           " handoffs\n",
           done[SHARD_OPERATION_ADD], done[SHARD_OPERATION_REMOVE], done[SHARD_OPERATION_MOVE],
           done[SHARD_OPERATION_SPLIT], done[SHARD_OPERATION_MERGE],
           done[SHARD_OPERATION_REBALANCE],
           done[SHARD_OPERATION_GROUP] + done[SHARD_OPERATION_UNGROUP], c->migrations,
           c->migrations_aborted, c->replicas_deleted, c->scans, c->pipelined, c->handoffs);
    printf("%" PRIu64 " two-phase commits, with %" PRIu64 " large intents; %" PRIu64
           " intents rolled back; %" PRIu64 " changes in feeds with tokens\n",
           c->decisions, c->intents_large, c->intents_aborted, c->token_changes);
}

static bool has_resharded(const struct sim_counts *c)
{
    for (uint32_t kind = 0; kind <= SHARD_OPERATION_REBALANCE; kind++) {
        if (c->reshards[kind] == 0) return false;
    }
    return c->migrations_aborted > 0 && c->replicas_deleted > 0 && c->scans > 0 &&
           c->pipelined > 0 && c->handoffs > 0 && c->transfers > 0 && c->locks > 0 &&
           c->decisions > 0 && c->intents_large > 0 && c->intents_aborted > 0 &&
           c->token_changes > 0;
}

int main(int argc, char **argv)
{
    struct arguments arguments;
    struct sim_counts sum = {0};
    uint64_t failed = 0;
    if (!arguments_read(argc, argv, &arguments)) {
        fprintf(stderr, "usage: sim --seed N --seeds COUNT [--time MS] [--nodes N] [--clients N] "
                        "[--members] [--shards] [--types] [--jobs] [--large] [--leases] [--mixed] "
                        "[--races] [--twice] [-v]\n");
        return 2;
    }
    if (arguments.options.mixed && !mixed_has_all_commands()) return 1;
    struct outcome *outcome = mmap(NULL, sizeof *outcome, PROT_READ | PROT_WRITE,
                                   MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (outcome == MAP_FAILED) return 2;
    for (uint64_t i = 0; i < arguments.seeds; i++) {
        if (!try_seed(&arguments, arguments.seed + i, outcome, &sum)) failed++;
    }
    (arguments.options.mixed ? mixed_print_counts : print_counts)(&sum);
    if (arguments.options.races) mixed_race_print_counts(&sum);
    if (arguments.options.shards || arguments.options.mixed) print_resharding(&sum);
    const bool is_typical = arguments.options.nodes == 0 && !arguments.options.types &&
                            !arguments.options.jobs && !arguments.options.large &&
                            arguments.seeds >= FIGURES_SEEDS_MIN;
    const bool has_happened = arguments.options.races ? mixed_race_has_all_happened(&sum)
                              : arguments.options.mixed
                                  ? !is_typical || mixed_has_all_happened(&sum)
                              : arguments.options.shards  ? has_resharded(&sum)
                              : arguments.options.members ? members_changed(&sum)
                                                          : all_happened(&sum);
    if (is_typical && !has_happened) {
        printf("something never happened in all these runs: they do not count\n");
        failed = arguments.seeds;
    }
    printf("%" PRIu64 " passed, %" PRIu64 " failed\n", arguments.seeds - failed, failed);
    return failed > 0;
}
