#include "client/kvctl/ctl_foreign.h"

#include <strings.h>

/* What etcdctl, redis-cli and shells call it, and what it is here: docs/using/migrating.md has more. */
static const char *const foreign[][2] = {
    {"put", "set"},
    {"delete", "del"},
    {"remove", "del"},
    {"rm", "del"},
    {"keys", "scan"},
    {"list", "scan"},
    {"ls", "scan"},
    {"range", "scan"},
    {"subscribe", "watch"},
    {"endpoint", "status"},
    {"health", "status"},
    {"info", "status"},
    {"ping", "status"},
    {"move-leader", "leader transfer"},
    {"snapshot", "backup"},
    {"compaction", "compact"},
    {"defrag", "compact"},
    {"hgetall", "get"},
    {"lrange", "get"},
    {"smembers", "get"},
    {"zrange", "get"},
    {"migrate", "import"},
    {"select", "--db"},
    {"--database", "--db"},
    {"--endpoints", "--nodes"},
    {"--host", "--nodes"},
    {"--port", "--nodes"},
    {"-p", "--nodes"},
    {"--write-out", "-o"},
    {"-w", "-o"},
    {"--lease", "--ttl"},
    {"acl", "user"},
    {"role", "user rules"},
    {"auth", "--user"},
    {"-a", "--pass"},
    {"--password", "--pass"},
    {"--askpass", "--user"},
};

void ctl_foreign_guess(struct input_guess *guess, const char *name)
{
    for (size_t i = 0; i < sizeof foreign / sizeof foreign[0]; i++) {
        if (strcasecmp(foreign[i][0], name) == 0) guess->word = foreign[i][1];
    }
}
