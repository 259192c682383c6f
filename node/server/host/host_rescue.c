#include "node/server/host/host_rescue.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "node/metadata/bootstrap/rescue.h"
#include "node/server/host/host_disk.h"
#include "node/server/host/host_process.h"
#include "node/server/host/host_rescue_shards.h"
#include "storage/base/check.h"

#define WORDS_SIZE (NAME_SIZE_MAX + 96u)

static const char usage[] =
    "usage: kvnode recover --force --data DIR [--shard ID | --lost-shard ID...]\n"
    "                      [--encryption-key-file FILE]\n"
    "\n"
    "For a stopped node of a cluster that has permanently lost its quorum. The node becomes a\n"
    "single-node cluster with a new id and keeps all its data. Acknowledged writes that did not\n"
    "reach it are lost. The command shows the node's state and asks for confirmation first.\n"
    "\n"
    "With --shard, only that shard has lost its quorum. This node's replica becomes its only one,\n"
    "and the rest of the cluster keeps running.\n"
    "\n"
    "--lost-shard gives up a shard of which no node has a replica: its slots become empty. Repeat\n"
    "the option for each such shard.\n";

bool host_rescue_wanted(int argc, char **argv)
{
    return argc > 1 && strcmp(argv[1], "recover") == 0;
}

/* ---- the command line -------------------------------------------------------------------------------------- */

struct wish {
    const char *data;
    const char *key_file;
    int64_t shard; /* 0: the whole cluster */
    uint64_t lost; /* A bit for each shard. */
    bool is_forced;
    bool is_help;
};

static bool read_shard(const char *text, struct wish *wish)
{
    if (slice_int64(slice_text(text), &wish->shard) && wish->shard > 0 && wish->shard < SHARDS_MAX)
        return true;
    fprintf(stderr,
            "kvnode: recover: --shard takes an id from 1 to %u; omit it if shard 0 has lost its "
            "quorum\n",
            SHARDS_MAX - 1);
    return false;
}

static bool read_lost(const char *text, struct wish *wish)
{
    int64_t id = 0;
    if (!slice_int64(slice_text(text), &id) || id <= 0 || id >= SHARDS_MAX) {
        fprintf(stderr, "kvnode: recover: --lost-shard takes an id from 1 to %u\n", SHARDS_MAX - 1);
        return false;
    }
    wish->lost |= UINT64_C(1) << id;
    return true;
}

/* Matches "NAME VALUE" or "NAME=VALUE" at *@at, which then is the index of the value. */
static bool read_option(char **argv, int *at, const char *name, const char **value)
{
    const size_t size = strlen(name);
    const char *word = argv[*at];
    if (strncmp(word, name, size) != 0) return false;
    if (word[size] != '=' && (word[size] != 0 || argv[*at + 1] == NULL)) return false;
    *value = word[size] == '=' ? word + size + 1 : argv[++*at];
    return true;
}

static bool read_wish(int argc, char **argv, struct wish *wish)
{
    for (int i = 2; i < argc; i++) {
        const char *value = NULL;
        if (strcmp(argv[i], "--force") == 0) {
            wish->is_forced = true;
        } else if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            wish->is_help = true;
        } else if (read_option(argv, &i, "--data", &value)) {
            wish->data = value;
        } else if (read_option(argv, &i, "--encryption-key-file", &value)) {
            wish->key_file = value;
        } else if (read_option(argv, &i, "--shard", &value)) {
            if (!read_shard(value, wish)) return false;
        } else if (read_option(argv, &i, "--lost-shard", &value)) {
            if (!read_lost(value, wish)) return false;
        } else {
            fprintf(stderr, "kvnode: recover: unknown argument %.100s\n%s", argv[i], usage);
            return false;
        }
    }
    if (wish->is_help) return true;
    if (wish->data == NULL || wish->data[0] == 0) {
        fprintf(stderr, "kvnode: recover needs --data DIR\n%s", usage);
        return false;
    }
    if (wish->shard != 0 && wish->lost != 0) {
        fprintf(stderr, "kvnode: recover: --shard excludes --lost-shard; if shard 0 has a quorum, "
                        "use kvctl shard remove --force\n");
        return false;
    }
    if (wish->is_forced) return true;
    fprintf(stderr,
            "kvnode: recover can lose acknowledged writes, so it requires --force and a "
            "confirmation\n%s",
            usage);
    return false;
}

/* ---- what may be lost -------------------------------------------------------------------------------------- */

static void say_facts(const struct rescue *rescue, const char *data)
{
    const struct identity *identity = &rescue->identity;
    const time_t seconds = (time_t)(rescue->written_ms / 1000);
    struct tm moment;
    char stamp[40] = "unknown";
    if (rescue->written_ms > 0 && gmtime_r(&seconds, &moment) != NULL) {
        (void)strftime(stamp, sizeof stamp, "%Y-%m-%d %H:%M:%S UTC", &moment);
    }
    printf("%s: %s, one of %u members (%u voters) of cluster %016" PRIx64 "\n", data,
           identity->name, rescue->members, rescue->voters, identity->cluster_id);
    if (rescue->is_learner) {
        printf("It is a learner: any voter may have more. Recover a voter if there is one.\n");
    }
    if (rescue->is_changing) {
        printf("The newest change of members may not be committed; before it there were %u "
               "voters.\n",
               rescue->voters_before);
    }
    if (rescue->notice[0] != 0) printf("%s\n", rescue->notice);
    if (rescue->is_repeated) printf("An earlier recovery was interrupted; this one finishes it.\n");
    printf("\n"
           "It has the log up to index %" PRIu64 " (term %" PRIu64 "), revision %" PRIu64 ",\n"
           "written about %s.\n"
           "\n",
           rescue->last_index, rescue->last_term, rescue->last_index * 65536 + 65535, stamp);
}

static void print_consequences(bool is_one_shard)
{
    printf(
        "May be lost: every write that was acknowledged and is newer than that.\n"
        "May take effect: writes at the end of the log that were never acknowledged.\n"
        "%s"
        "Do this only when a quorum of the voters cannot come back.\n"
        "\n",
        is_one_shard
            ? "Afterwards: this is the shard's only replica, and the others are deleted. Never "
              "recover\n"
              "two replicas. If slots have moved to or from the shard since then, restore a backup "
              "instead.\n"
            : "Afterwards: a new cluster with a new id whose only member is this node. It rejects "
              "the other\n"
              "nodes of the old cluster: never start them again, and never recover two nodes.\n");
}

/* Asks for the exact words. */
static bool is_confirmed(const struct rescue *rescue)
{
    char words[WORDS_SIZE];
    char line[WORDS_SIZE + 2];
    (void)snprintf(words, sizeof words, "writes that %s does not have are lost",
                   rescue->identity.name);
    printf("To continue, type exactly: %s\n> ", words);
    (void)fflush(stdout);
    if (fgets(line, sizeof line, stdin) == NULL) line[0] = 0;
    const size_t size = strcspn(line, "\n");
    line[size] = 0;
    if (isatty(STDIN_FILENO) != 1) printf("\n");
    return strcmp(line, words) == 0;
}

/* ---- doing it ---------------------------------------------------------------------------------------------- */

static int complain(enum err err, const char *message)
{
    fprintf(stderr, "kvnode: %s\n", message[0] != 0 ? message : err_name(err));
    return err == ERR_IO ? EXIT_DISK : EXIT_BAD_DATA;
}

static int continue_alone(struct host_rescue_shards *shards, uint8_t id)
{
    char message[ERR_MESSAGE_SIZE] = "";
    enum err err = host_rescue_shards_lock(shards, 0, message);
    if (err == OK) err = host_rescue_shards_open(shards, id, message);
    if (err != OK) return complain(err, message);
    struct rescue *rescue = &shards->replicas[id]->rescue;
    if (rescue->members == 1 && !rescue->is_changing && !rescue->is_repeated) {
        fprintf(stderr,
                "kvnode: %s is the only member of its %s, so there is nothing to recover: "
                "start it; nothing was changed\n",
                rescue->identity.name, id != 0 ? "shard" : "cluster");
        return EXIT_BAD_CONFIG;
    }
    if (id == 0) err = host_rescue_shards_plan(shards, message);
    if (err != OK) return complain(err, message);
    for (uint32_t at = id; at < SHARDS_MAX; at++) {
        const struct host_rescue_replica *replica = shards->replicas[at];
        if (replica != NULL) say_facts(&replica->rescue, at != 0 ? replica->path : shards->data);
        if ((shards->lost >> at & 1) != 0) printf("All keys of shard %u are lost.\n\n", at);
    }
    if (id != 0 || shards->map != NULL)
        printf(
            "May be incomplete: recent transactions across shards. Those in a backup are whole.\n");
    print_consequences(id != 0);
    if (!is_confirmed(rescue)) {
        fprintf(stderr, "kvnode: the confirmation does not match: nothing was changed\n");
        return EXIT_BAD_CONFIG;
    }
    err = host_rescue_shards_confirm(shards, id, message);
    if (err == OK && shards->map != NULL) err = host_rescue_shards_run(shards, message);
    if (err == OK) err = rescue_run(rescue, host_process_random(), message);
    if (err != OK) return complain(err, message);
    if (id != 0) {
        printf("done: %s has the only replica of shard %u; start it, remove any lost members, and "
               "run kvctl rebalance\n",
               rescue->identity.name, id);
    } else {
        printf("done: %s is the new cluster %016" PRIx64 "; start it as before, without others\n",
               rescue->identity.name, rescue->identity.cluster_id);
    }
    return 0;
}

/* Returns true, and prints the right command, if @data is DIR/shards/ID of a node. */
static bool rejects_replica_directory(const char *data)
{
    char path[PATH_MAX];
    char identity[PATH_MAX + 16];
    char *id = realpath(data, path) != NULL ? strrchr(path, '/') : NULL;
    if (id == NULL) return false;
    *id++ = 0;
    char *parent = strrchr(path, '/');
    if (parent == NULL || strcmp(parent, "/shards") != 0) return false;
    *parent = 0;
    (void)snprintf(identity, sizeof identity, "%s/identity", path);
    if (access(identity, F_OK) != 0) return false;
    fprintf(stderr,
            "kvnode: recover: that is the directory of one replica, so nothing was changed: use "
            "--data %s --shard %s\n",
            path, id);
    return true;
}

int host_rescue_run(int argc, char **argv)
{
    const char *key_file = getenv("KVNODE_ENCRYPTION_KEY_FILE");
    struct wish wish = {.key_file = key_file != NULL ? key_file : ""};
    struct stat status;
    uv_loop_t loop;
    if (!read_wish(argc, argv, &wish)) return EXIT_BAD_CONFIG;
    if (wish.is_help) {
        fputs(usage, stdout);
        return 0;
    }
    if (stat(wish.data, &status) != 0) {
        fprintf(stderr, "kvnode: data: %.400s: %s\n", wish.data, strerror(errno));
        return EXIT_BAD_CONFIG;
    }
    if (rejects_replica_directory(wish.data)) return EXIT_BAD_CONFIG;
    CHECK(uv_loop_init(&loop) == 0);
    struct host_rescue_shards shards = {
        .loop = &loop, .data = wish.data, .key_file = wish.key_file, .lost = wish.lost};
    const int code = continue_alone(&shards, (uint8_t)wish.shard);
    host_rescue_shards_close(&shards);
    (void)uv_loop_close(&loop);
    return code;
}
