#include "tests/bench/bench_cluster.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REPLY_SIZE_MAX (16u * 1024u * 1024u)
#define NO_MASTER UINT8_MAX

/* The leading nodes of a row of CLUSTER SLOTS: [first, last, [host, port, ...], replicas...] */
enum row_node { ROW, ROW_FIRST, ROW_LAST, ROW_MASTER, ROW_HOST, ROW_PORT, ROW_NODES };

static bool is_number(const struct resp_node *node, int64_t min, int64_t max)
{
    return node->kind == RESP_INT && node->integer >= min && node->integer <= max;
}

static bool read_master(const struct resp_node *row, struct bench_target *master)
{
    const struct slice host = row[ROW_HOST].text;
    if (row[ROW_MASTER].kind != RESP_ARRAY || !is_number(&row[ROW_PORT], 1, UINT16_MAX))
        return false;
    snprintf(master->port, sizeof master->port, "%u", (uint16_t)row[ROW_PORT].integer);
    /* An unknown host stands for the one that was asked. */
    if (row[ROW_HOST].kind != RESP_BULK || host.size == 0) return true;
    if (host.size >= sizeof master->host) return false;
    for (uint64_t i = 0; i < host.size; i++) {
        if (host.data[i] <= ' ' || host.data[i] > '~') return false;
    }
    snprintf(master->host, sizeof master->host, "%.*s", (int)host.size, (const char *)host.data);
    return true;
}

static uint32_t position_of(const struct bench_options *options, const struct bench_target *master)
{
    uint32_t at = 0;
    while (at < options->target_count && (strcmp(options->targets[at].host, master->host) != 0 ||
                                          strcmp(options->targets[at].port, master->port) != 0))
        at++;
    return at;
}

const char *bench_cluster_parse(const struct resp_reply *reply, struct bench_options *options,
                                uint8_t masters[SLOT_COUNT])
{
    const struct bench_target seed = options->targets[0];
    if (reply->nodes[0].kind != RESP_ARRAY)
        return "CLUSTER SLOTS failed: use a Cluster port (option cluster-client), and a password "
               "if the server needs one";
    options->target_count = 0;
    memset(masters, NO_MASTER, SLOT_COUNT);
    for (uint32_t i = 1; i < reply->count; i += reply->nodes[i].span) {
        const struct resp_node *row = &reply->nodes[i];
        struct bench_target master = seed;
        if (row->span < ROW_NODES || !is_number(&row[ROW_FIRST], 0, SLOT_COUNT - 1) ||
            !is_number(&row[ROW_LAST], row[ROW_FIRST].integer, SLOT_COUNT - 1) ||
            !read_master(row, &master))
            return "the reply to CLUSTER SLOTS is malformed";
        const uint32_t at = position_of(options, &master);
        if (at == BENCH_TARGETS_MAX) return "at most 16 masters are supported";
        if (at == options->target_count) options->targets[options->target_count++] = master;
        memset(masters + row[ROW_FIRST].integer, (int)at,
               (size_t)(row[ROW_LAST].integer - row[ROW_FIRST].integer) + 1);
    }
    return memchr(masters, NO_MASTER, SLOT_COUNT) != NULL
               ? "some slots have no master: retry when the cluster is healthy"
               : NULL;
}

void bench_cluster_discover(struct bench_run *run, struct bench_conn *seed)
{
    static const char request[] = "*2\r\n$7\r\nCLUSTER\r\n$5\r\nSLOTS\r\n";
    const struct bench_target target = run->options.targets[0];
    struct bench_bytes input = {0};
    struct resp_reply reply = {0};
    enum resp_status status = RESP_MORE;
    ssize_t size = bench_secure_send(seed, request, strlen(request));
    while (size > 0 && status == RESP_MORE && input.size < REPLY_SIZE_MAX) {
        size = bench_secure_receive(seed, bench_bytes_reserve(&input, BENCH_INPUT_SIZE),
                                    BENCH_INPUT_SIZE);
        if (size > 0) input.size += (size_t)size;
        status = resp_read(&reply, slice_of(input.data, input.size));
    }
    const char *error = status == RESP_OK
                            ? bench_cluster_parse(&reply, &run->options, run->masters)
                            : "no valid reply to CLUSTER SLOTS: check --address and --tls";
    resp_reply_close(&reply);
    free(input.data);
    if (error != NULL) bench_die("--cluster: %s:%s: %s", target.host, target.port, error);
    bench_options_check_targets(&run->options);
}
