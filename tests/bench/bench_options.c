/* The command line of kvbench, and what is said when it makes no sense. */
#include <arpa/inet.h>
#include <errno.h>
#include <getopt.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "tests/bench/bench.h"

/* In parts, since C promises no longer strings than 4095 bytes. */
static const char *const usage[] = {
    "Usage: kvbench [OPTION...]\n"
    "Loads a server and prints throughput and latencies. Each connection sends the next requests\n"
    "when the ones before are answered, unless --rate is given. Only successful requests count.\n"
    "\n"
    "What is loaded\n"
    "  --protocol resp|etcd       Redis protocol (default), or etcd's v3 API\n"
    "  --address HOST:PORT[,...]  servers that the connections take in turn (default\n"
    "                             127.0.0.1:6379)\n"
    "  --allow-remote             other machines too; without it only this machine's loopback\n"
    "TLS and users, for the Redis protocol\n"
    "  --tls                      speak TLS; each of the next four says so, too\n"
    "  --cacert FILE              the authorities to trust (default: the system's)\n"
    "  --cert FILE                a client certificate\n"
    "  --key FILE                 its key\n"
    "  --sni NAME                 the name in the servers' certificates (default: their host)\n"
    "  --user NAME                log in as this user, before measuring\n"
    "  --pass-file FILE           a file that holds the password\n"
    "  --pass PASSWORD            the password; ps shows it until kvbench has started\n",

    "With what\n"
    "  --operation NAME           set (default), get, mix of both, scan, ping (Redis only);\n"
    "                             fill: sets every key once, which reads need first;\n"
    "                             ycsb-a: 50% reads, 50% updates; ycsb-b: 95% reads, 5% updates;\n"
    "                             ycsb-c: reads; ycsb-d: 95% reads of new keys, 5% inserts;\n"
    "                             ycsb-e: 95% scans, 5% inserts;\n"
    "                             ycsb-f: 50% reads, 50% read-modify-writes.\n"
    "                             Reads are linearizable where the server offers it\n"
    "  --read-percent N           gets among the requests of mix (default 90)\n"
    "  --keys N                   how many: key:000000000000 and so on (default 100000)\n"
    "  --first-key N              the number of the first of them (default 0)\n"
    "  --distribution NAME        how keys are chosen: uniform (default); zipfian: a few are hot\n"
    "                             (default of ycsb); latest: the highest are (default of ycsb-d)\n"
    "  --value-size BYTES         of the values set and expected (default 256, at most 8 MiB)\n"
    "  --random-percent N         of the bytes of a value, the others repeat: how well they\n"
    "                             compress (default 100)\n"
    "  --ttl TIME                 Redis: strings that are written expire after so long\n"
    "  --type NAME                Redis: what a key holds, and so what set, get and scan send:\n"
    "                             string (default): SET, GET, 1 to 100 keys in a row;\n"
    "                             hash: HSET, HGET, HGETALL; list: LPUSH, RPOP, LRANGE;\n"
    "                             set: SADD, SISMEMBER, SMEMBERS; zset: ZADD, ZSCORE, ZRANGE;\n"
    "                             stream: XADD, XREVRANGE, XRANGE. ycsb takes string or hash\n"
    "  --elements N               of each key that is no string (default 10)\n"
    "  --scan auto|range|mget     Redis: strings in a row are read by KV.RANGE or by MGET\n"
    "                             (default auto: KV.RANGE if the server has it)\n"
    "  --seed N                   for the choice of keys and values (default 1)\n",

    "How hard\n"
    "  --connections N            clients (default 50, at most 10000)\n"
    "  --threads N                that share the connections (default 1, at most 64)\n"
    "  --pipeline N               requests that a client has outstanding (default 1, at most "
    "4096);\n"
    "                             it sends so many, waits for all replies, sends again\n"
    "  --window                   send a next request for every reply instead\n"
    "  --rate N                   so many requests a second are due in all, answered or not. "
    "Their\n"
    "                             latency counts from then, also while all pipelines are full\n"
    "  --burst N                  with --rate: so many are due together (default 1)\n"
    "  --drop                     with --rate: what finds its pipeline full is dropped and "
    "counted\n"
    "  --channels N               etcd: HTTP/2 connections that the clients share at most "
    "(default\n"
    "                             8); their requests are independent, as with --window\n"
    "For how long\n"
    "  --requests N               so many (default 100000; for fill, all keys)\n"
    "  --seconds TIME             so long, instead of --requests or whichever ends first (at most "
    "1h)\n"
    "  --warmup TIME              load the server so long before measuring (default 0)\n"
    "  --timeout TIME             end the whole run after this time (default 120, or a minute "
    "more\n"
    "                             than --warmup and --seconds take; at most 2h)\n",

    "Output\n"
    "  --format text|csv|json     (default text)\n"
    "  --interval TIME            a timeline: rate, p50, p99 and the longest wait of each "
    "interval\n"
    "                             (10ms or more), printed at the end; in CSV instead of the "
    "totals\n"
    "  --no-header                CSV without the names of the columns\n"
    "  --label TEXT               given back in the output\n"
    "  --help, --version\n"
    "\n"
    "N may be 10k or 2m, by thousands. BYTES may be 16kb or 1MiB, by 1024. TIME is seconds, or\n"
    "100ms, 10m, 1h.\n"
    "\n"
    "Examples\n"
    "  kvbench --address 127.0.0.1:7001 --operation fill\n"
    "  kvbench --address 127.0.0.1:7001 --operation ycsb-a --rate 5k --seconds 10 --interval 1\n"
    "\n"
    "Exit codes: 0 every request succeeded, 1 some failed, 2 nothing could be measured.\n",
};

const char *const bench_protocol_names[] = {"resp", "etcd", NULL};
const char *const bench_operation_names[] = {"set",    "get",    "mix",    "fill",   "ping",
                                             "scan",   "ycsb-a", "ycsb-b", "ycsb-c", "ycsb-d",
                                             "ycsb-e", "ycsb-f", NULL};
const char *const bench_distribution_names[] = {"uniform", "zipfian", "latest", NULL};
const char *const bench_type_names[] = {"string", "hash", "list", "set", "zset", "stream", NULL};
const char *const bench_scan_names[] = {"auto", "range", "mget", NULL};

void bench_die(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    flockfile(stderr); /* Of several threads that fail, one says why. */
    fputs("kvbench: ", stderr);
    vfprintf(stderr, format, arguments);
    fputc('\n', stderr);
    va_end(arguments);
    _exit(2); /* exit() would take OpenSSL apart under the other threads. */
}

uint32_t bench_options_sockets(const struct bench_options *options)
{
    const bool shares = options->protocol == BENCH_ETCD && options->channels < options->connections;
    return shares ? options->channels : options->connections;
}

bool bench_options_scans_strings(const struct bench_options *options)
{
    return options->type == BENCH_STRINGS &&
           (options->operation == BENCH_SCAN || options->operation == BENCH_YCSB_E);
}

static _Noreturn void bad(const char *option, const char *value, const char *allowed)
{
    bench_die("--%s %s: must be %s", option, value, allowed);
}

struct unit {
    const char *name; /* NULL ends a list */
    double factor;
};

static const struct unit no_units[] = {{"", 1}, {NULL, 0}};
static const struct unit count_units[] = {{"", 1}, {"k", 1e3}, {"m", 1e6}, {NULL, 0}};
static const struct unit size_units[] = {
    {"", 1},         {"b", 1},      {"bytes", 1},   {"k", 0x1p10},   {"kb", 0x1p10},
    {"kib", 0x1p10}, {"m", 0x1p20}, {"mb", 0x1p20}, {"mib", 0x1p20}, {NULL, 0}};
static const struct unit time_units[] = {{"", 1},     {"ms", 1e-3}, {"s", 1},
                                         {"sec", 1},  {"m", 60},    {"min", 60},
                                         {"h", 3600}, {"d", 86400}, {NULL, 0}};

/* NAN when @text is no number with one of these units. */
static double amount(const char *text, const struct unit *units)
{
    char *end;
    errno = 0;
    const double value = strtod(text, &end);
    if (end == text || errno != 0) return NAN;
    end += strspn(end, " ");
    for (; units->name != NULL; units++) {
        if (strcasecmp(units->name, end) == 0) return value * units->factor;
    }
    return NAN;
}

static double time_s(const char *option, const char *text, double min, double max,
                     const char *range)
{
    const double value = amount(text, time_units);
    if (value >= min && value <= max) return value;
    bench_die("--%s %s: must be %s, as seconds or with one of ms, s, m, h", option, text, range);
}

static uint32_t whole_of(const char *option, const char *text, const struct unit *units,
                         uint32_t min, uint32_t max)
{
    const double value = amount(text, units);
    /* 1.1k is a hair more than 1100 in binary. */
    const double nearest = round(value);
    if (nearest >= min && nearest <= max && fabs(value - nearest) < 1e-6) return (uint32_t)nearest;
    const char *like = units == size_units ? " bytes, written like 256, 16kb or 1MiB"
                       : max >= 10000 && units == count_units ? ", written like 2500 or 10k"
                                                              : "";
    bench_die("--%s %s: must be a whole number, %u to %u%s", option, text, min, max, like);
}

static uint32_t whole(const char *option, const char *text, uint32_t min, uint32_t max)
{
    return whole_of(option, text, count_units, min, max);
}

static uint32_t choice(const char *option, const char *text, const char *const *names)
{
    char allowed[160] = "";
    for (uint32_t i = 0; names[i] != NULL; i++) {
        if (strcasecmp(names[i], text) == 0) return i;
        const size_t size = strlen(allowed);
        const char *between = i == 0 ? "" : names[i + 1] == NULL ? " or " : ", ";
        snprintf(allowed + size, sizeof allowed - size, "%s%s", between, names[i]);
    }
    bad(option, text, allowed);
}

static void parse_target(struct bench_options *options, const char *text, size_t size)
{
    char copy[300];
    static const char allowed[] = "HOST:PORT, or up to 16 of them with commas between";
    if (size == 0 || size >= sizeof copy) bad("address", text, allowed);
    memcpy(copy, text, size);
    copy[size] = '\0';
    char *colon = strrchr(copy, ':');
    if (colon == NULL || options->target_count == BENCH_TARGETS_MAX) bad("address", text, allowed);
    *colon = '\0';
    char *host = copy;
    if (host[0] == '[' && colon > copy && colon[-1] == ']') {
        colon[-1] = '\0';
        host++;
    }
    struct bench_target *target = &options->targets[options->target_count++];
    if (host[0] == '\0' || strlen(host) >= sizeof target->host) bad("address", text, allowed);
    const uint32_t port = whole_of("address", colon + 1, no_units, 1, 65535);
    memcpy(target->host, host, strlen(host) + 1);
    snprintf(target->port, sizeof target->port, "%u", port);
}

static void parse_targets(struct bench_options *options, const char *text)
{
    options->target_count = 0;
    for (const char *at = text;;) {
        const size_t size = strcspn(at, ",");
        parse_target(options, at, size);
        at += size;
        if (*at == '\0') return;
        at++;
    }
}

static bool is_loopback(const char *host)
{
    struct in_addr v4;
    if (inet_pton(AF_INET, host, &v4) == 1) return ntohl(v4.s_addr) >> 24 == 127;
    return strcmp(host, "::1") == 0 || strcmp(host, "localhost") == 0;
}

enum flag {
    PROTOCOL,
    ADDRESS,
    ALLOW_REMOTE,
    OPERATION,
    READ_PERCENT,
    CONNECTIONS,
    PIPELINE,
    WINDOW,
    RATE,
    CHANNELS,
    VALUE_SIZE,
    RANDOM_PERCENT,
    KEYS,
    FIRST_KEY,
    DISTRIBUTION,
    TYPE,
    ELEMENTS,
    SCAN,
    TTL,
    THREADS,
    BURST,
    DROP,
    SEED,
    REQUESTS,
    SECONDS,
    WARMUP,
    TIMEOUT,
    INTERVAL,
    FORMAT,
    NO_HEADER,
    LABEL,
    HELP,
    VERSION,
    TLS,
    CACERT,
    CERT,
    KEY,
    SNI,
    USER,
    PASS,
    PASS_FILE,
};

/* In the order of enum flag. */
static const struct flag_row {
    const char *name;
    bool has_value;
} flag_rows[] = {
    {"protocol", true},  {"address", true},      {"allow-remote", false},
    {"operation", true}, {"read-percent", true}, {"connections", true},
    {"pipeline", true},  {"window", false},      {"rate", true},
    {"channels", true},  {"value-size", true},   {"random-percent", true},
    {"keys", true},      {"first-key", true},    {"distribution", true},
    {"type", true},      {"elements", true},     {"scan", true},
    {"ttl", true},       {"threads", true},      {"burst", true},
    {"drop", false},     {"seed", true},         {"requests", true},
    {"seconds", true},   {"warmup", true},       {"timeout", true},
    {"interval", true},  {"format", true},       {"no-header", false},
    {"label", true},     {"help", false},        {"version", false},
    {"tls", false},      {"cacert", true},       {"cert", true},
    {"key", true},       {"sni", true},          {"user", true},
    {"pass", true},      {"pass-file", true},
};
#define FLAG_COUNT (sizeof flag_rows / sizeof flag_rows[0])
_Static_assert(FLAG_COUNT == PASS_FILE + 1, "a row for each flag");

static void set_load(struct bench_options *options, enum flag flag, const char *value)
{
    const char *name = flag_rows[flag].name;
    switch (flag) {
    case PROTOCOL:
        options->protocol = (enum bench_protocol)choice(name, value, bench_protocol_names);
        break;
    case ADDRESS: parse_targets(options, value); break;
    case ALLOW_REMOTE: options->allow_remote = true; break;
    case OPERATION:
        options->operation = (enum bench_operation)choice(name, value, bench_operation_names);
        break;
    case READ_PERCENT: options->read_percent = whole(name, value, 0, 100); break;
    case CONNECTIONS: options->connections = whole(name, value, 1, BENCH_CONNECTIONS_MAX); break;
    case PIPELINE: options->pipeline = whole(name, value, 1, BENCH_PIPELINE_MAX); break;
    case WINDOW: options->window = true; break;
    case RATE: options->rate = whole(name, value, 1, BENCH_KEYS_MAX); break;
    case CHANNELS: options->channels = whole(name, value, 1, BENCH_CONNECTIONS_MAX); break;
    case RANDOM_PERCENT: options->random_percent = whole(name, value, 0, 100); break;
    case VALUE_SIZE:
        options->value_size = whole_of(name, value, size_units, 0, BENCH_VALUE_SIZE_MAX);
        break;
    case KEYS: options->keys = whole(name, value, 1, BENCH_KEYS_MAX); break;
    case FIRST_KEY: options->first_key = whole(name, value, 0, BENCH_KEYS_MAX); break;
    case DISTRIBUTION:
        options->distribution = (enum bench_distribution)choice(name, value,
                                                                bench_distribution_names);
        break;
    case TYPE: options->type = (enum bench_type)choice(name, value, bench_type_names); break;
    case ELEMENTS: options->elements = whole(name, value, 1, BENCH_ELEMENTS_MAX); break;
    case SCAN: options->scan = (enum bench_scan)choice(name, value, bench_scan_names); break;
    case TTL:
        options->ttl_ms = (uint64_t)llround(
            1e3 * time_s(name, value, 1e-3, 365 * 86400.0, "1ms to 365d"));
        break;
    case THREADS: options->threads = whole(name, value, 1, BENCH_THREADS_MAX); break;
    case BURST: options->burst = whole(name, value, 1, BENCH_PIPELINE_MAX); break;
    case DROP: options->drop = true; break;
    default: options->seed = whole(name, value, 0, UINT32_MAX); break;
    }
}

static void set_rest(struct bench_options *options, enum flag flag, const char *value)
{
    static const char *const formats[] = {"text", "csv", "json", NULL};
    const char *name = flag_rows[flag].name;
    switch (flag) {
    case REQUESTS: options->requests = whole(name, value, 1, BENCH_KEYS_MAX); break;
    case SECONDS: options->seconds = time_s(name, value, 0.01, 3600, "10ms to 1h"); break;
    case WARMUP: options->warmup_s = time_s(name, value, 0, 600, "0 to 10m"); break;
    case TIMEOUT: options->timeout_s = time_s(name, value, 0.1, 7200, "100ms to 2h"); break;
    case INTERVAL: options->interval_s = time_s(name, value, 0.01, 3600, "10ms to 1h"); break;
    case FORMAT: options->format = (enum bench_format)choice(name, value, formats); break;
    case NO_HEADER: options->header = false; break;
    case LABEL: options->label = value; break;
    case HELP:
        for (size_t i = 0; i < sizeof usage / sizeof usage[0]; i++) fputs(usage[i], stdout);
        exit(0);
    default: puts("kvbench " KV_VERSION); exit(0);
    }
}

static void set_secure(struct bench_options *options, enum flag flag, char *value)
{
    options->has_tls = options->has_tls || flag < USER;
    options->has_login = options->has_login || flag >= USER;
    switch (flag) {
    case CACERT: options->ca_file = value; break;
    case CERT: options->cert_file = value; break;
    case KEY: options->key_file = value; break;
    case SNI: options->server_name = value; break;
    case USER: options->user = value; break;
    case PASS_FILE: options->password_file = value; break;
    case PASS:
        if (strlen(value) >= sizeof options->password) bench_die("--pass is too long");
        memcpy(options->password, value, strlen(value) + 1);
        explicit_bzero(value, strlen(value)); /* Other processes can read it there. */
        break;
    default: break;
    }
}

/* Options that would be without effect are refused: a result must not seem to be what it is not. */
static void finish_work(struct bench_options *options, const bool *given)
{
    const bool is_ycsb = options->operation >= BENCH_YCSB_A;
    const bool is_etcd = options->protocol == BENCH_ETCD;
    if (is_etcd && options->type != BENCH_STRINGS) bench_die("etcd has strings only: no --type");
    if (is_etcd && given[TTL]) bench_die("--ttl is for --protocol resp");
    if (is_etcd && options->scan == BENCH_SCAN_MGET)
        bench_die("etcd has no MGET: it scans by range");
    if (is_ycsb && options->type > BENCH_HASHES)
        bench_die("the records of ycsb are of --type string or hash");
    if (is_ycsb && given[READ_PERCENT])
        bench_die("--read-percent is for mix: ycsb has its own shares");
    if (options->type != BENCH_STRINGS && given[TTL]) bench_die("--ttl is for --type string");
    if (options->type == BENCH_STRINGS && given[ELEMENTS]) {
        bench_die("--elements needs a --type other than string");
    }
    if (given[SCAN] && !bench_options_scans_strings(options)) {
        bench_die("--scan is for --operation scan or ycsb-e, with --type string");
    }
    if (options->operation == BENCH_FILL && given[DISTRIBUTION]) {
        bench_die("fill sets every key once: --distribution does not go with it");
    }
    if (options->rate == 0 && (given[BURST] || given[DROP]))
        bench_die("--burst and --drop need --rate");
    if (options->operation == BENCH_FILL && options->drop) {
        bench_die("fill sets every key once: --drop does not go with it");
    }
    if (options->threads > bench_options_sockets(options)) {
        bench_die("--threads %u: each needs one of the --connections%s", options->threads,
                  is_etcd ? ", and one of the --channels" : "");
    }
    if (options->type == BENCH_STRINGS) options->elements = 1;
    if (is_ycsb && !given[DISTRIBUTION]) {
        options->distribution = options->operation == BENCH_YCSB_D ? BENCH_LATEST : BENCH_ZIPFIAN;
    }
}

static void finish(struct bench_options *options, const bool *given)
{
    const bool fill = options->operation == BENCH_FILL;
    if (options->protocol == BENCH_ETCD && !bench_etcd_available()) {
        bench_die("built without libnghttp2: --protocol etcd is not available");
    }
    if (options->protocol == BENCH_ETCD && options->operation == BENCH_PING) {
        bench_die("etcd has no ping");
    }
    if (fill && (options->requests > 0 || options->seconds > 0 || options->warmup_s > 0)) {
        bench_die("fill sets every key once: --requests, --seconds and --warmup do not go with it");
    }
    if ((options->has_tls || options->has_login) && options->protocol == BENCH_ETCD) {
        bench_die("TLS and users are for --protocol resp");
    }
    if (options->key_file != NULL && options->cert_file == NULL) bench_die("--key needs --cert");
    if (options->password[0] != 0 && options->password_file != NULL) {
        bench_die("--pass and --pass-file exclude each other");
    }
    if (fill) options->requests = (uint64_t)options->keys * options->elements;
    if (!given[TIMEOUT] && options->seconds > 0) {
        options->timeout_s = fmax(options->timeout_s, options->warmup_s + options->seconds + 60);
    }
    if (options->requests == 0 && options->seconds <= 0) options->requests = 100000;
    if (options->warmup_s >= options->timeout_s) bench_die("--warmup leaves no time of --timeout");
    for (uint32_t i = 0; i < options->target_count; i++) {
        if (!options->allow_remote && !is_loopback(options->targets[i].host)) {
            bench_die("%s is not this machine's loopback: --allow-remote permits it",
                      options->targets[i].host);
        }
    }
    const uint64_t inflight = (uint64_t)options->connections * options->pipeline *
                              (options->value_size + 64);
    const bool inserts = options->operation == BENCH_YCSB_D || options->operation == BENCH_YCSB_E;
    if (inserts && options->elements > 1 &&
        inflight > BENCH_INFLIGHT_SIZE_MAX / options->elements) {
        bench_die("--connections times --pipeline times --value-size times --elements must be at "
                  "most 1 GiB");
    }
    if (inflight > BENCH_INFLIGHT_SIZE_MAX) {
        bench_die("--connections times --pipeline times --value-size must be at most 1 GiB");
    }
}

void bench_options_parse(struct bench_options *options, int argc, char **argv)
{
    *options = (struct bench_options){
        .label = "",
        .connections = 50,
        .threads = 1,
        .pipeline = 1,
        .burst = 1,
        .elements = 10,
        .channels = 8,
        .value_size = 256,
        .random_percent = 100,
        .keys = 100000,
        .timeout_s = 120,
        .read_percent = 90,
        .seed = 1,
        .header = true,
    };
    parse_targets(options, "127.0.0.1:6379");

    bool given[FLAG_COUNT] = {0};
    struct option known[FLAG_COUNT + 1] = {0};
    for (uint32_t i = 0; i < FLAG_COUNT; i++) {
        known[i] = (struct option){
            .name = flag_rows[i].name,
            .has_arg = flag_rows[i].has_value ? required_argument : no_argument,
            .val = (int)i,
        };
    }
    for (;;) {
        const int found = getopt_long(argc, argv, "", known, NULL);
        if (found == -1) break;
        if (found == '?')
            bench_die("kvbench --help lists the options; the server is --address HOST:PORT");
        given[found] = true;
        if (found <= SEED) {
            set_load(options, (enum flag)found, optarg);
        } else if (found >= TLS) {
            set_secure(options, (enum flag)found, optarg);
        } else {
            set_rest(options, (enum flag)found, optarg);
        }
    }
    if (optind < argc) bench_die("unexpected '%s'; kvbench --help lists the options", argv[optind]);
    finish_work(options, given);
    finish(options, given);
}
