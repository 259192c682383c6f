"""catalog.py - every step that tests/run knows, by part. A new test_*.py or C unit test is found without an entry here."""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from plan import Kind, Step

PARTS = {
    "format": "C files are formatted according to .clang-format",
    "tidy": "the rules of docs/internals/conventions.md, generated pages, script syntax, the runner",
    "lint": "clang-tidy, shellcheck, ruff, mypy, go vet and actionlint",
    "analyzer": "clang's static analyzer",
    "build": "clang and the preset debug compile everything without warnings",
    "unit": "unit tests and simulator scenarios",
    "sim": "deterministic simulation with fixed seeds, and the planted bugs that they must find",
    "seeds": "the simulator with new random seeds",
    "mutants.core": "the tests find planted bugs in storage, Raft and commands",
    "mutants.shards": "the tests find planted bugs in sharding",
    "sanitize.unit": "unit tests, scenarios and the fuzz corpora under ASan and UBSan",
    "sanitize.cluster": "real processes under ASan and UBSan, above all kvctl's backup and export code",
    "sanitize.search": "searches, the import of indexes and the conflicts of copies under ASan and UBSan",
    "sanitize.server": "encryption, redis-server mode, CLIENT across nodes and streams under ASan and UBSan",
    "tsan": "libkvclient and sharded clusters under ThreadSanitizer",
    "arm64": "an arm64 build under QEMU: unit tests, the simulator, real processes",
    "fuzz": "each libFuzzer target, starting from its corpus",
    "client": "kvctl and libkvclient against a real cluster",
    "cluster.faults": "real processes: kill, pause, partition, full disk, corruption, overload",
    "cluster.tools": "real processes: backup, import, export, membership, sharding",
    "cluster.operations": "real processes: undo, resizing, standby and health while an application writes",
    "cluster.upgrades": "real processes: clusters and files of earlier releases",
    "cluster.redis": "real processes: redis-server mode, Redis' files, Bloom filters, the same replies on every shard",
    "cluster.copies": "real processes: imports and exports under conflicts, kills and errors",
    "cluster.features": "real processes: all other programs of tests/cluster/",
    "known-issues": "each defect of docs/reference/known-issues.md still has its symptom",
    "power": "power loss under the store and real nodes, on ext4 and xfs",
    "soak": "an upgrade and a rollback under load and faults, on cloud volumes: nothing is lost or leaks",
    "compat.redis": "replies compared with several releases of Redis",
    "compat.clients": "third-party clients and libraries, during failovers",
    "compat.queues": "job queues, with backlogs and outages",
    "compat.agents": "frameworks for AI agents, and search libraries",
    "compat.split.clients": "the clients and libraries of compat.clients on split databases",
    "compat.split.queues": "the job queues on split databases",
    "deploy.local": "deploy/up, the tutorial, documented defaults, the website, CMake projects, alerts",
    "deploy.packages": "Debian packages, the tarball, containers, the Helm chart",
    "kubernetes.upgrades": "the Helm chart on a real Kubernetes: life cycle and upgrades",
    "kubernetes.disasters": "the Helm chart on a real Kubernetes: lost volumes, recovery, restore",
    "jepsen": "consistency of a real cluster under faults",
    "jepsen-unit": "the Jepsen checkers detect planted anomalies and accept correct histories",
    "gray.plain": "clients recover from one sick node or link, and a uniformly slow cluster stays calm",
    "gray.shards": "the same with shards",
    "bench-smoke": "the benchmark scripts run; instruction counts and growth rates have not increased",
}

# The first pattern that matches a program's step gives its part. The step of tests/cluster/test_kill.py is cluster-kill.
PROGRAM_PARTS = {
    "cluster.faults": "cluster-(kill|pause|restart|partition|disk.*|damage|differ|copy|clock|catchup|resync|reopen|ship|network|input"
                      "|load|turns|memory.*|shard_memory|buffers|large|values|compaction|start|hosts|booted_copy|crashes|health)",
    "cluster.upgrades": "cluster-(upgrade.*|rollback|golden|released_procedures|moved_or_copied|archive.*|shard_backup|doctor|autopilot)",
    "cluster.operations": "cluster-(undo.*|kvctl_commands|plans|standby_status|doctor_protection|metrics|readiness|page_login)",
    "cluster.tools": "cluster-(backup|restore|recovery_points|s3|import.*|export|standby|members.*|migration"
                     "|shard_.*|placement_rules|json_tools|string_tools|top|page|kvbench|advice|administration|securing)",
    "cluster.redis": "cluster-(redis_.*|sync|bloom|compact_encodings|same_answers|script_messages)",
    "cluster.copies": "cluster-(copy_.*|stream_copy|mirror)",
    "cluster.features": "cluster-.*",
    "compat.redis": "compat-(.*like_redis|redis_tools|events|info)",
    "compat.queues": "compat-(bad_day.*|job_queues|cache_beside_queues|split_applications)",
    "compat.agents": "compat-(agents|agent_frameworks|search_libraries|examples)",
    "compat.clients": "compat-.*",
    "deploy.packages": "deploy-(package|tarball|containers|helm)",
    "deploy.local": "deploy-.*",
    "client": "client-.*",
    "known-issues": "known-.*",
    "power": "power-.*",
}

# The programs of tests/compat/ that run again with TEST_SPLIT=1. The other applications' own programs use shards.
SPLIT_PARTS = {
    "compat.split.clients": "clients glide lock_libraries rate_limiters redis_py redis_tools secured sessions_and_caches socketio",
    "compat.split.queues": "bad_day bad_day_sidekiq cache_beside_queues job_queues",
}

# Programs that are not of the kind BESIDE.
PROGRAM_KINDS = {
    Kind.BUSY: "power-.*|tsan-.*|arm64-.*|compat-(bad_day|clients|job_queues|like_redis|redis_py|split_applications)"
               "|deploy-(containers|helm|monitoring|package|projects|tarball)|known-capacity"
               "|cluster-(catchup|compaction|crashes|damage|input|large|memory_limit|page.*|query|redis_memory|search_limits|shard_memory|ship|values)",
    Kind.APART: "compat-bad_day_sidekiq|cluster-expiry",
    Kind.ALONE: "cluster-(turns|load|disk_volume)|soak",
}
# These compile, so they yield the CPU to the other tests' nodes, and get more time.
NICE = "deploy-(package|projects|tarball)"
# The earlier releases that a program runs. tests/steps.sh has their commits.
RELEASES = {"soak": "release-0.5", "upgrade": "release-before release-0.2", "upgrade_0_3": "release-0.3", "upgrade_0_4": "release-0.4 release-0.5",
            "rollback": "release-0.5", "upgrade_skipping": "release-0.4",
            "upgrade_capacity": "release-0.4 release-0.5",
            "archive": "release-0.2 release-0.3", "archive_s3": "release-0.3", "shard_backup": "release-0.2",
            "doctor": "release-before", "autopilot": "release-0.4", "doctor_protection": "release-0.4",
            "plans": "release-0.4", "import_search": "release-0.4", "standby_status": "release-0.4",
            "search_rules": "release-0.5",
            "stream_retries": "release-0.4", "upgrade_0_5": "release-0.5", "upgrade_expiry": "release-0.5",
            "operations": "release-0.5", "abandon_0_5": "release-0.5", "redis_upgrade": "release-0.5", "kvctl_commands": "release-0.5",
            "search_exports": "release-0.5"}

# The programs of tests/cluster/ that also run with another build. Most of kvctl's backup and export code runs only in
# tests with real processes, and shards have their own threads only there.
UNDER_ASAN = ("archive.*|authorization|blocks|corrupt_collections|cross_shard.*|export|handoff|import_backup|lease"
              "|long_names|migration|restore|router|s3|shard_backup|shard_global|shard_identity|split_ranges|standby"
              "|resync|retention|undo|undo_conflicts|undo_history|undo_repeat|bitmaps|string_.*|stored_results|validated_reads|snapshot_reads")
SEARCH_UNDER_ASAN = "search|search_rules|search_aggregate|search_cursors|search_exports|slow_searches|index_admission|import_search|copy_.*"
SERVER_UNDER_ASAN = ("encryption|encryption_guards|redis_server|one_server|stream_retries|stream_copy|import_file"
                     "|booted_copy|moved_or_copied|data_layout|plan_limits|rollback|wait_events|caching|crashes|health"
                     "|redis_files|redis_users|redis_parameters|sync|bloom|compact_encodings")
UNDER_TSAN = ("shard_threads|handoff|cross_shard|migration|router|router_clients|pipeline_order|shard_global"
              "|shard_identity|shard_control|split_ranges|slot_share|script_messages|search|placement_rules|metrics"
              "|search_cursors|encryption|encryption_guards|one_server|health")
UNDER_QEMU = "golden|json|search|scripts|cross_shard|transactions"

# The gate's seeds. Only a range of 50 seeds or more checks that every kind of fault has occurred.
SEEDS = {
    "plain": "--seed 1 --seeds 50",
    "members": "--seed 1 --seeds 56 --members",
    "shards": "--seed 1 --seeds 68 --shards",
    "shards-members": "--seed 1 --seeds 20 --shards --members",
    "mixed": "--seed 1 --seeds 120 --mixed",
    "races": "--seed 1 --seeds 29 --races",
    "twice": "--seed 1 --seeds 5 --twice",
    "mixed-twice": "--seed 611 --seeds 10 --mixed --twice",
}
# For the part `seeds`: the options, and the number of seeds without and with --long.
RANDOM_SEEDS = {"plain": ("", 214, 17000), "members": ("--members", 56, 3000), "mixed": ("--mixed", 280, 15000),
                "shards": ("--shards", 68, 3000), "shards-members": ("--shards --members", 26, 300),
                "races": ("--races", 100, 8000)}

# The time limit of a step at idle priority. It includes the wait for all other steps.
IDLE_SECONDS = 36000
STEPS = "tests/steps.sh"


@dataclass(frozen=True)
class Options:
    preset: str = "release"  # The build for tests with real processes.
    is_long: bool = False
    seed: int = 1  # The first seed of the part `seeds`.
    is_random: bool = False  # Jepsen and the Python tests take `seed`, too, instead of their fixed ones.
    asan: str = "asan"  # Or asan-sample, which builds only what the gate runs. Both write to build/asan.


def step(kind: Kind, name: str, seconds: int, builds: str, *command: str) -> Step:
    return Step(name, kind, seconds, tuple(f"build-{build}" for build in builds.split()), command)


def spare(name: str, builds: str, *command: str) -> Step:
    return step(Kind.SPARE, name, IDLE_SECONDS, builds, *command)


def build(name: str, options: Options) -> Step:
    """Most steps wait for the first builds. The others use the CPU time that tests with real processes leave idle."""
    kind = Kind.FIRST if name in ("release", options.preset) else Kind.SPARE
    optimized = ("env", "KV_CLANG_TYPE=RelWithDebInfo", "KV_FUZZ_OPTIMISE=2") if options.is_long else ()
    return step(kind, f"build-{name}", IDLE_SECONDS, "", *optimized, STEPS, "configure_and_build", name)


def program(name: str, path: Path, builds: str, folder: str, options: Options, *arguments: str) -> Step:
    kind = next((kind for kind, pattern in PROGRAM_KINDS.items() if re.fullmatch(pattern, name)), Kind.BESIDE)
    prefix, seconds = (["nice"], 2700) if re.fullmatch(NICE, name) else ([], 900)
    if options.is_random:
        prefix += ["env", f"SEED={options.seed}", f"UNDO_SEED={options.seed}"]
    releases = RELEASES.get(path.stem.removeprefix("test_"), "")
    return step(kind, name, 14400 if options.is_long else seconds, f"{builds} {releases}", *prefix, sys.executable, str(path),
                "--bin", folder, *(["--long"] if options.is_long else []), *arguments)


def programs(options: Options) -> Iterator[tuple[str, Step]]:
    # tests/compat/clients.py prepares an environment when it is first used. This step does them all beforehand.
    prepare = step(Kind.FIRST, "compat-prepare", 1200, "", sys.executable, "tests/compat/clients.py", "prepare")
    yield from ((part, prepare) for part in ("compat.clients", "compat.queues", *SPLIT_PARTS))

    folder = f"build/{options.preset}/bin"
    for directory in ("client", "cluster", "compat", "deploy", "known", "power"):
        for path in sorted(Path("tests", directory).glob("test_*.py")):
            name = f"{directory}-{path.stem.removeprefix('test_')}"
            part = next(part for part, pattern in PROGRAM_PARTS.items() if re.fullmatch(pattern, name))
            builds = f"release {options.preset}" if directory == "deploy" else options.preset
            yield part, program(name, path, builds, folder, options)

    for part, names in SPLIT_PARTS.items():
        for name in names.split():
            whole = program(f"compat-{name}", Path(f"tests/compat/test_{name}.py"), options.preset, folder, options)
            yield part, replace(whole, name=f"compat-{name}-split", command=("env", "TEST_SPLIT=1", *whole.command))

    # The standard in shard 0, and one split database, for the gate.
    yield "cluster.redis", program("cluster-same_answers-split", Path("tests/cluster/test_same_answers.py"), options.preset,
                                   folder, options, "has_a_case", "forms_agree", "follower_of_both_shards")

    soak = program("soak", Path("tests/soak/test_soak.py"), options.preset, folder, options)
    yield "soak", replace(soak, limit_seconds=2 * soak.limit_seconds)

    # The tests that compare with Debian's Redis, and therefore download nothing.
    yield "compat.redis", program("compat-debian_redis", Path("tests/compat/test_like_redis.py"), options.preset, folder,
                                  options, "test_strings_and_keys", "the_redis_of_this_machine", ".Monitoring.")

    for part, pattern, name, folder in (("sanitize.cluster", UNDER_ASAN, "asan", "build/asan/bin"),
                                        ("sanitize.search", SEARCH_UNDER_ASAN, "asan", "build/asan/bin"),
                                        ("sanitize.server", SERVER_UNDER_ASAN, "asan", "build/asan/bin"),
                                        ("tsan", UNDER_TSAN, tsan_build(options), "build/tsan/bin"),
                                        ("arm64", UNDER_QEMU, "arm64", "build/arm64/emulated")):
        for path in sorted(Path("tests/cluster").glob("test_*.py")):
            if re.fullmatch(pattern, stem := path.stem.removeprefix("test_")):
                yield part, program(f"{part.partition('.')[0]}-{stem}", path, name, folder, options)

    yield "arm64", program("arm64-tarball", Path("tests/deploy/test_tarball.py"), "arm64", "build/arm64/emulated", options)

    for part, tests in (("upgrades", ["chart_of_release"]), ("disasters", ["test_disasters", "test_six_pods"])):
        yield f"kubernetes.{part}", step(Kind.APART, f"kubernetes-{part}", 3000, "release", sys.executable,
                                         "tests/kubernetes/test_chart.py", *tests)


def tsan_build(options: Options) -> str:
    """Two builds must not write to build/tsan at the same time."""
    return "tsan" if options.is_long or options.preset == "tsan" else "tsan-client"


def checks(options: Options) -> Iterator[tuple[str, Step]]:
    def first(name: str, *command: str, builds: str = "") -> Step:
        return step(Kind.FIRST, name, 900, builds, *command)

    yield "format", first("format", STEPS, "check_format")
    yield "tidy", first("tidy", sys.executable, "tests/tidy.py")
    yield "tidy", first("tidy-self-test", sys.executable, "tests/tidy.py", "--self-test")
    yield "tidy", first("runner-self-test", sys.executable, "tests/runner/test_runner.py")
    yield "tidy", first("scripts", STEPS, "check_scripts")
    yield "tidy", first("sim-quotes", sys.executable, "tests/sim/mixed/check_quotes.py")
    yield "tidy", first("known-page", sys.executable, "tests/known/check.py")
    yield "tidy", first("known-self-test", sys.executable, "tests/known/self_test.py")
    yield "tidy", first("generated-pages", STEPS, "check_generated_pages", "build/release", builds="release")

    lint = (sys.executable, "tests/runner/lint.py", "build/clang")
    yield "lint", first("lint-shell", STEPS, "check_shell")
    yield "lint", first("lint-python", STEPS, "check_python")
    # It downloads modules, which would time out at idle priority.
    yield "lint", first("lint-go", STEPS, "check_go_and_workflows")
    yield "lint", spare("lint-c", "clang", *lint)
    # The analyzer follows each function for this many steps. The larger number is clang's default.
    yield "analyzer", spare("analyzer", "clang", *lint, "--analyze", "225000" if options.is_long else "50000")
    yield "build", spare("clang-warnings", "clang fuzz", STEPS, "check_clang_warnings")
    yield "build", spare("debug-sim", "debug", "build/debug/bin/sim", "--seed", "1")


def unit_tests(prefix: str, name: str, labels: str) -> Iterator[Step]:
    """One step for each of these labels of deploy/cmake/tests.cmake."""
    for label in labels.split():
        command = (STEPS, "count_ctest", f"build/{name.removesuffix('-sample')}", "--label-regex", f"^{label}$")
        if label == "timed":
            yield step(Kind.APART, f"{prefix}-timed", 900, name, *command)
        elif (label, name) == ("fast", "release"):
            yield step(Kind.FIRST, f"{prefix}-fast", 900, name, *command)
        else:
            yield spare(f"{prefix}-{label}", name, *command)


def unit_parts(options: Options) -> Iterator[tuple[str, Step]]:
    labels = "fast slow exhaustive scenarios timed"
    # The kept inputs of the fuzz targets are for the sanitizers.
    yield from (("unit", one) for one in unit_tests("unit", "release", labels + " fuzz" * options.is_long))
    yield from (("sanitize.unit", one) for one in unit_tests("unit-asan", options.asan, f"{labels} fuzz"))
    yield from (("arm64", one) for one in unit_tests("unit-arm64", "arm64", "fast"))
    yield "tsan", step(Kind.APART, "tsan-client", 900, tsan_build(options), STEPS, "count_ctest", "build/tsan", "-R",
                       "^client/test_(kv(_.*)?|abi)$")
    if options.is_long:
        yield from (("unit", one) for one in unit_tests("unit-clang", "clang", f"{labels} fuzz"))
        yield from (("tsan", one) for one in unit_tests("unit-tsan", "tsan", f"{labels} fuzz"))
        yield "unit", spare("unit-every-case", "release", STEPS, "every_case", "build/release")
    yield "fuzz", step(Kind.BUSY, "fuzz", IDLE_SECONDS, "fuzz", STEPS, "run_fuzz", "600" if options.is_long else "4")


def simulation(options: Options) -> Iterator[tuple[str, Step]]:
    sim, mutants = "build/release/bin/sim", (sys.executable, "tests/mutants.py")
    for name, words in SEEDS.items():
        yield "sim", spare(f"sim-{name}", "release", sim, *words.split())
    yield "sim", spare("mutants-regressions", "release", *mutants, "--regressions", "--no-build")
    yield "sim", spare("mutants-gate", "release", *mutants, "--ci")
    yield "sanitize.unit", spare("sim-mixed-asan", options.asan, "build/asan/bin/sim",
                                 *"--seed 601 --seeds 10 --mixed".split())
    yield "arm64", spare("sim-arm64", "arm64", "build/arm64/emulated/sim", *"--seed 1 --seeds 4 --mixed".split())

    for name, (words, count, count_long) in RANDOM_SEEDS.items():
        yield "seeds", spare(f"seeds-{name}", "release", sim, "--seed", str(options.seed), "--seeds",
                             str(count_long if options.is_long else count), *words.split())

    common = ["--no-build"] if options.is_long else ["--no-build", "--first"]
    yield "mutants.core", spare("mutants-core", "release", *mutants, *common, "--without", "shards, ")
    yield "mutants.shards", spare("mutants-shards", "release", *mutants, *common, "shards, ")


def jepsen(options: Options) -> Iterator[tuple[str, Step]]:
    runs = {
        "": "",
        "-large": "--workload large,bank --nemesis kill,kill-all,transfer,partition --seconds 14",
        "-lease": "--leases --workload register,cas --nemesis transfer,pause,partition,kill,kill-all --seconds 20",
        "-reshard": "--workload cas,once,bank,append,queue,rpush,sadd,mget,search --nemesis reshard,kill,kill-all --seconds 12",
        "-attrition": "--nemesis attrition --nodes 5 --seconds 20 --workload cas,once,bank,append,sadd",
    }
    kind, seconds, builds = Kind.APART, 600, options.preset
    if options.is_long:
        runs = {"": "--long", "-large": "--workload large,bank --seconds 280", "-lease": "--leases --seconds 280",
                "-reshard": "--long --nemesis all-reshard", "-attrition": "--nemesis attrition --nodes 7 --seconds 280"}
        kind, seconds, builds = Kind.ALONE, 7200, f"{options.preset} release-before"
        yield "jepsen", step(kind, "jepsen-mutants", seconds, "release", "jepsen/mutants")

    for number, (suffix, words) in enumerate(runs.items()):
        # The seed names the run's directory, so each run has its own.
        seed = (options.seed if options.is_random else 1) + 100 * number
        yield "jepsen", step(kind, f"jepsen{suffix}", seconds, builds, STEPS, "run_jepsen", f"build/{options.preset}/bin",
                             "--seed", str(seed), *words.split())
    yield "jepsen-unit", step(Kind.BUSY, "jepsen-unit", 600, "", STEPS, "jepsen_unit")

    layouts: dict[str, list[str]] = {"plain": [], "shards": ["--shards"]}
    for number, (name, flags) in enumerate(layouts.items()):
        seed = (options.seed if options.is_random else 1) + 100 * number
        yield f"gray.{name}", step(Kind.ALONE, f"gray-{name}", 1800, options.preset, STEPS, "run_jepsen",
                                   f"build/{options.preset}/bin", "--seed", str(seed), "--nemesis", "gray", *flags)


def benchmarks() -> Iterator[tuple[str, Step]]:
    yield "bench-smoke", spare("instructions", "release", "tests/bench/instructions")
    yield "bench-smoke", spare("command-growth", "release", "tests/bench/commands", "growth")
    # They saturate the machine, and share build/bench-data.
    for name, words in {
        "bench": "run --smoke --systems flashkv,etcd,redis",
        "delay": "run --smoke --delay 1 --seconds 1 --points set:1,get:1",
        "queues": "queues --quick --systems flashkv,redis",
        "commands": "commands sizes --peer redis --scales 10 --rounds 1 --only ^(hash|old-list|json|claiming-group|idempotent-producers):|BITOP",
        "survey": "commands survey --peer redis --rounds 1 --only INCR|script --chart build/command-survey.svg",
        "shards": "shards --quick",
        "load": "load --quick",
        "startup": "startup --quick",
        "compaction": "compaction --quick",
        "collections": "collections --quick",
        "undo": "undo --keys 20000 --rounds 1 --no-goal",
        "encryption": "secure --at-rest --quick",
        "volume": "volume growth isolation batches hot-set fsync cold --memory 128 --ratio 2 --seconds 1 --peer redis",
        "longrun": "longrun --quick",
        # Other rows need cgroups, an earlier release, or PostgreSQL, which deploy/deps does not install.
        "search": "search --quick --rows knn,hnsw,text,restart,tag,json",
    }.items():
        python = [sys.executable] if name == "search" else []
        yield "bench-smoke", step(Kind.APART, f"{name}-smoke", 900, "release", *python, *f"tests/bench/{words}".split())


def steps(options: Options) -> list[tuple[str, Step]]:
    """Each step with its part. Builds belong to no part: a step's needs name them."""
    return [*checks(options), *unit_parts(options), *simulation(options), *programs(options), *jepsen(options), *benchmarks()]
