/* ctl_connect.c - finds the cluster and connects kvctl to it. */
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/ctl_access.h"
#include "storage/base/input.h"

#define NODES_SIZE 4096u

/* Tried one by one, and only a FlashKV node is taken: something else may listen there. */
static const char *const default_nodes[] = {"127.0.0.1:6379", "127.0.0.1:7001", "127.0.0.1:7002",
                                            "127.0.0.1:7003"};

static enum kv_err connect_to(struct ctl *ctl, const char *nodes)
{
    kv_close(ctl->kv);
    return ctl_access_connect(ctl, nodes, &ctl->kv);
}

/* Nobody said where the cluster is: the first of the usual places where a FlashKV node answers. Complains. */
static enum ctl_exit connect_to_defaults(struct ctl *ctl)
{
    char refusal[512] = ""; /* of the last one that did not let us in */
    enum kv_err err = KV_ERR_REFUSED;
    for (size_t i = 0; i < sizeof default_nodes / sizeof default_nodes[0]; i++) {
        const char *name = NULL;
        const char *client = NULL;
        err = connect_to(ctl, default_nodes[i]);
        if (err == KV_ERR_INVALID) return ctl_failed(ctl, err);
        if (err == KV_ERR_FAILED)
            (void)snprintf(refusal, sizeof refusal, "%s", kv_message(ctl->kv));
        if (err != KV_OK) continue;
        err = kv_leader(ctl->kv, &name, &client);
        if (err == KV_OK || err == KV_ERR_NOT_FOUND) return CTL_DONE; /* It knows the question. */
    }
    if (refusal[0] != 0) {
        return ctl_complain(ctl, CTL_REFUSED, "failed", "%s%s", refusal, ctl_access_hint(refusal));
    }
    return ctl_complain(ctl, CTL_NO_ANSWER, kv_err_name(err),
                        "no FlashKV node answers on 127.0.0.1:6379 or 7001 to 7003; give an "
                        "address with --nodes HOST:PORT");
}

/* KVCTL_NODES; files of variables often have quotes around their values. */
static const char *nodes_of_environment(void)
{
    static char nodes[NODES_SIZE];
    struct slice value;
    const char *text = getenv("KVCTL_NODES");
    if (text == NULL || input_value(slice_text(text), &value) != NULL) return text;
    if (value.size == 0 || value.size >= sizeof nodes) return value.size == 0 ? NULL : text;
    memcpy(nodes, value.data, value.size);
    nodes[value.size] = 0;
    return nodes;
}

const char *ctl_nodes(const struct ctl *ctl)
{
    static char usual[128];
    const char *nodes = ctl->nodes != NULL ? ctl->nodes : nodes_of_environment();
    if (nodes != NULL) return nodes;
    usual[0] = 0;
    for (size_t i = 0; i < sizeof default_nodes / sizeof default_nodes[0]; i++) {
        const size_t size = strlen(usual);
        (void)snprintf(usual + size, sizeof usual - size, "%s%s", i > 0 ? "," : "",
                       default_nodes[i]);
    }
    return usual;
}

enum ctl_exit ctl_connect(struct ctl *ctl)
{
    const char *nodes = ctl->nodes;
    if (ctl->kv != NULL && ctl->kv_database == ctl->database) return CTL_DONE;
    ctl->kv_database = ctl->database;
    if (nodes == NULL) nodes = nodes_of_environment();
    enum ctl_exit exit = ctl_access_resolve(ctl, true);
    if (exit != CTL_DONE) return exit;
    if (nodes != NULL) {
        const enum kv_err err = connect_to(ctl, nodes);
        if (err != KV_OK) exit = ctl_failed(ctl, err);
    } else {
        exit = connect_to_defaults(ctl);
    }
    if (exit == CTL_DONE) return exit;
    kv_close(ctl->kv);
    ctl->kv = NULL;
    return exit;
}
