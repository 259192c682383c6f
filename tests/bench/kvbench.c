/* kvbench - benchmarks FlashKV, Redis and etcd; see --help and docs/reference/kvbench.md.
 *
 * Exit codes: 0 every request succeeded, 1 some did not, 2 nothing could be measured. */
#include "tests/bench/bench.h"

static struct bench_run run;

int main(int argc, char **argv)
{
    bench_options_parse(&run.options, argc, argv);
    bench_run_open(&run);
    bench_run_measure(&run);
    bench_report(&run);
    bench_run_close(&run);
    return run.tally.total.counts.errors > 0 ? 1 : 0;
}
