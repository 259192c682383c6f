"""Ways to bypass permissions, in the format of mutants.py. The gate's seeds of the mixed workload must find each."""
from mutants_seeds import MIXED as SEEDS

LOOKUP = "NOINLINE const struct command *command_find(struct slice name)\n{\n"

MUTANTS = [
    (
        "acl, mixed: a nested command may be an internal one",
        "node/transactions/cmd_once.c",
        "static bool arguments_fit(",
        "#define command_find command_find_trusted\nstatic bool arguments_fit(",
        SEEDS,
    ),
    (
        "acl, mixed: every lookup finds internal commands",
        "node/commands/command.c",
        LOOKUP,
        LOOKUP + "    if (name.size > 0 && name.data[0] == '\\r') return command_find_trusted(name);\n",
        SEEDS,
    ),
    (
        "acl, mixed: a shard looks up the user of a search by name",
        "node/search/search.c",
        "    if (search->legacy_user.size == 0) return search->eval->session->user;\n",
        """    const struct eval *eval = search->eval;
    if (traits_is_internal(eval->command) && eval->args[3].size > 0 && eval->core->users->is_partial)
        return users_find_replicated(eval->core->users, eval->args[3]);
    return eval->session->user;
""",
        SEEDS,
    ),
    (
        "acl, mixed: a participant runs as an unrestricted user",
        "node/transactions/twopc/participant.c",
        "    participant->session->user = participant->user->user;\n",
        "",
        SEEDS,
    ),
]
