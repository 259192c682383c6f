/* stage.h - clients of one of three nodes (trio.h), their replies as lines, and what may befall them. */
#ifndef KV_TESTS_NODE_STAGE_H
#define KV_TESTS_NODE_STAGE_H

#include "tests/node/trio.h"

#define COUNT_OF(array) (sizeof(array) / sizeof(array)[0])

/* Three nodes, and clients that talk to one of them. */
struct stage {
    struct trio trio;
    int node;
    struct fixture_client clients[4];
    struct buf text;
};

static inline void stage_open(struct stage *stage, int node)
{
    *stage = (struct stage){.node = node};
    trio_open(&stage->trio);
    for (uint32_t i = 0; i < COUNT_OF(stage->clients); i++) {
        struct fixture_client *client = &stage->clients[i];
        struct core *core = stage->trio.members[node].core;
        client->take_max = UINT64_MAX;
        client->session = core_client_open(core, client, CLIENT_MODE_STANDALONE, "127.0.0.1:1");
        fixture_shorten_id(core, client->session);
        core->config->park_ms = 5000; /* Node 1 may take two seconds to stand. */
    }
}

static inline void stage_close(struct stage *stage)
{
    trio_close(&stage->trio);
    for (uint32_t i = 0; i < COUNT_OF(stage->clients); i++) buf_close(&stage->clients[i].out);
    buf_close(&stage->text);
}

static inline struct core *core_of(struct stage *stage, int node)
{
    return stage->trio.members[node].core;
}

static inline void put(struct stage *stage, int client, const char *text)
{
    core_client_bytes(core_of(stage, stage->node), stage->clients[client].session,
                      (const uint8_t *)text, strlen(text));
}

/* What it was answered since the last time, in one line and without the sizes of strings. */
static inline const char *got(struct stage *stage, int client)
{
    struct buf *out = &stage->clients[client].out;
    char *rest = NULL;
    stage->text.size = 0;
    buf_u8(out, 0);
    for (char *line = strtok_r((char *)out->data, "\r\n", &rest); line != NULL;
         line = strtok_r(NULL, "\r\n", &rest)) {
        if (line[0] == '$' && line[1] != '-') continue;
        if (stage->text.size > 0) buf_u8(&stage->text, ' ');
        buf_text(&stage->text, line);
    }
    out->size = 0;
    buf_u8(&stage->text, 0);
    return (const char *)stage->text.data;
}

/* Several lines are a pipeline. */
static inline const char *ask(struct stage *stage, int client, const char *lines)
{
    put(stage, client, lines);
    put(stage, client, "\n");
    trio_run(&stage->trio, 80);
    return got(stage, client);
}

/* Time passes until the client has an answer. */
static inline const char *await(struct stage *stage, int client)
{
    for (int i = 0; i < 10000 && stage->clients[client].out.size == 0; i++)
        trio_run(&stage->trio, 1);
    return got(stage, client);
}

struct step {
    int client;        /* Its id is one more. */
    const char *lines; /* NULL: it only listens. */
    const char *replies;
};

/* At the leader, then through a follower. */
static inline void play(const struct step *steps, uint64_t count)
{
    for (int node = 0; node < 2; node++) {
        struct stage stage;
        stage_open(&stage, node);
        for (const struct step *step = steps; step < steps + count; step++) {
            const char *replies = step->lines != NULL ? ask(&stage, step->client, step->lines)
                                                      : got(&stage, step->client);
            if (strcmp(replies, step->replies) != 0)
                print_error("node %d, step %td\n", node, step - steps);
            EXPECT_TEXT(replies, step->replies);
        }
        stage_close(&stage);
    }
}

static inline void hand_over(struct trio *trio)
{
    shard_want_transfer(trio->members[0].core->shard, trio->members[1].core->identity->node_id,
                        trio->now_ms);
}

static inline void break_connection(struct trio *trio)
{
    trio_lose_answers(trio, 0);
}

static const struct failure {
    int node; /* of the clients */
    void (*happen)(struct trio *trio);
} failures[] = {{1, trio_stop_first}, {2, trio_stop_first}, {1, break_connection},
                {0, hand_over},       {1, hand_over},       {2, hand_over}};

#endif
