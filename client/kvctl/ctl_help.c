#include "client/kvctl/ctl_help.h"

#include <stdio.h>
#include <strings.h>

#include "client/kvctl/ctl_util.h"
#include "storage/base/check.h"

#define HELP_INDENT 30
#define USAGE "usage: kvctl [--nodes HOST:PORT,...] [-o text|json] [--timeout TIME] COMMAND ..."

static const struct row {
    enum { ROW_GROUP, ROW_TOPIC, ROW_EXAMPLE } kind;
    const char *name, *second, *text;
} rows[] = {
#define GROUP(title, examples) {ROW_GROUP, title, NULL, examples},
#define TOPIC(name, description) {ROW_TOPIC, name, NULL, description},
#define EXAMPLE(name, second, examples) {ROW_EXAMPLE, name, second, examples},
#include "client/kvctl/help.def"
#undef GROUP
#undef TOPIC
#undef EXAMPLE
};
#define ROW_COUNT (sizeof rows / sizeof rows[0])

static bool is_same(const char *a, const char *b)
{
    return a == NULL || b == NULL ? a == b : strcasecmp(a, b) == 0;
}

static void put_examples(const char *lines, int indent)
{
    while (*lines != 0) {
        const size_t size = strcspn(lines, "\n");
        (void)printf("%*s$ kvctl %.*s\n", indent, "", (int)size, lines);
        lines += size + (lines[size] != 0);
    }
}

static void put_command(const struct ctl_command *command)
{
    char left[512];
    const int size = snprintf(left, sizeof left, "%s%s%s %s", command->name,
                              command->second != NULL ? " " : "",
                              command->second != NULL ? command->second : "", command->usage);
    CHECK(size < (int)sizeof left);
    if (size > HELP_INDENT - 4) {
        (void)fputs("  ", stdout);
        ctl_put_wrapped(left, 2, HELP_INDENT / 5);
        (void)printf("%*s", HELP_INDENT, "");
    } else {
        (void)printf("  %-*s", HELP_INDENT - 2, left);
    }
    ctl_put_wrapped(command->summary, HELP_INDENT, HELP_INDENT);
    for (const struct row *row = rows; row < rows + ROW_COUNT; row++)
        if (row->kind == ROW_EXAMPLE && streq(row->name, command->name) &&
            is_same(row->second, command->second))
            put_examples(row->text, 4);
}

/* A NULL @second selects all commands that begin with @name. Returns false if there is none. */
static bool put_commands(const char *name, const char *second)
{
    const struct ctl_command *command = NULL;
    bool has_any = false;
    for (size_t i = 0; (command = ctl_command_at(i)) != NULL; i++) {
        if (!is_same(command->name, name) || (second != NULL && !is_same(command->second, second)))
            continue;
        if (has_any) (void)fputc('\n', stdout);
        put_command(command);
        has_any = true;
    }
    return has_any;
}

static void put_options(void)
{
    (void)puts("Options:\n"
               "  --nodes HOST:PORT,...       any nodes of the cluster, one is enough; default:\n"
               "                              KVCTL_NODES, then 127.0.0.1:6379 and\n"
               "                              127.0.0.1:7001 to 7003\n"
               "  -n, --db N                  the database, 0 to 15; default 0\n"
               "  -o text|json                output format\n"
               "  --timeout TIME              time limit for a command, in ms or as 10s;\n"
               "                              default 5000; for a membership change 60s;\n"
               "                              for check 10m; none for moving data;\n"
               "                              for each step of an import 30s;\n"
               "                              per node 3s for doctor and 1.5s for top\n"
               "  --help, --version\n"
               "  --                          end of options\n"
               "\n"
               "If an option is repeated, the last value applies. Only a command's own options\n"
               "that name a set accumulate.\n"
               "\n"
               "The positions of columns in text output are stable: later releases add columns\n"
               "only at the end of a line, so count them from the left. Their widths, messages\n"
               "and the live view of top may change. JSON output only gains fields.\n"
               "\n"
               "TLS and users:\n"
               "  --tls                       use TLS; implied by the next four options\n"
               "  --cacert FILE               CAs to trust; default: the system's\n"
               "  --cert FILE                 client certificate\n"
               "  --key FILE                  private key of the client certificate\n"
               "  --sni NAME                  name to verify in the nodes' certificates;\n"
               "                              default: the host of each address\n"
               "  --user NAME                 authenticate as this user; default: default;\n"
               "                              a terminal prompts for a missing password\n"
               "  --pass-file FILE            read the password from a file\n"
               "  --pass PASSWORD             the password; ps shows it until kvctl has started\n"
               "\n"
               "Their defaults come from the environment: KVCTL_TLS (yes or no), KVCTL_CACERT,\n"
               "KVCTL_CERT, KVCTL_KEY, KVCTL_SNI, KVCTL_USER, KVCTL_PASS_FILE and KVCTL_PASS.\n"
               "\n"
               "Exit codes: 0 success, 1 rejected or not found, 2 usage, 3 no leader or no\n"
               "answer, 4 outcome unknown: a write that may have happened.");
}

static void put_overview(void)
{
    const struct row *group = rows;
    (void)puts(USAGE);
    for (const struct row *row = rows; row < rows + ROW_COUNT; row++) {
        if (row->kind == ROW_GROUP) group = row;
        if (row->kind == ROW_GROUP) (void)printf("\n%s:\n", row->name);
        if (row->kind == ROW_TOPIC) (void)printf("  %-11s %s\n", row->name, row->text);
        if (row + 1 == rows + ROW_COUNT || row[1].kind == ROW_GROUP) put_examples(group->text, 2);
    }
    (void)puts("\n`kvctl help COMMAND` has the arguments and examples, `kvctl help options` the\n"
               "options for TLS and users and the exit codes, and `kvctl help all` everything.");
}

static void put_all(void)
{
    (void)puts(USAGE "\n");
    for (const struct row *row = rows; row < rows + ROW_COUNT; row++) {
        if (row->kind == ROW_GROUP) (void)printf("%s:\n", row->name);
        if (row->kind == ROW_TOPIC && put_commands(row->name, NULL)) (void)fputc('\n', stdout);
    }
    put_options();
}

bool ctl_help(const char *name, const char *second)
{
    if (name == NULL) {
        put_overview();
    } else if (is_same(name, "all")) {
        put_all();
    } else if (is_same(name, "options")) {
        put_options();
    } else {
        return (second != NULL && put_commands(name, second)) || put_commands(name, NULL);
    }
    return true;
}
