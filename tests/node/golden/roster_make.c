/* roster_make.c - makes the golden directory of a node whose members are others than the first ones.
 *
 *   build/release/bin/roster_make tests/node/golden/vN
 *
 * Run it once, when a version of the file `members` is new, and never over an existing directory: every later program
 * must start on what lies there (tests/node/test_roster.c). `joined.pack` came with version 4 of `identity`. */
#include <unistd.h>

#include "tests/node/comers.h"
#include "tests/storage/golden_pack.h"

static struct trio trio;

static int write_disk(struct sim_disk *disk, const char *folder, const char *name)
{
    struct buf pack = {0};
    char path[512];
    (void)snprintf(path, sizeof path, "%s/%s.pack", folder, name);
    if (access(path, F_OK) == 0) {
        fprintf(stderr, "roster_make: %s exists already\n", path);
        return 1;
    }
    sim_disk_settle(disk);
    (void)sim_disk_drop(disk, "shard-0000/reserve"); /* Zeros; a start makes it. */
    golden_pack(disk, &pack);
    const bool is_written = golden_write(path, buf_slice(&pack));
    buf_close(&pack);
    return is_written ? 0 : 1;
}

/* a and b began; c has joined as a learner, and b has just heard that it is to vote, when b is killed. */
static int make_changing(const char *folder)
{
    open_first(&trio, 2);
    change_for_good(&trio, 0, 2, GUARD_STANDBY);
    expect_set(&trio, 0);
    freeze(&trio, 2); /* Or it is committed before b has it. */
    CHECK(change(&trio, 0, 2, GUARD_VOTER) == OK);
    const struct roster *roster = core_at(&trio, 1)->roster;
    for (int i = 0; i < 100 && roster->newest.index == roster->committed.index; i++) {
        trio_run(&trio, 1);
    }
    return write_disk(&trio.members[1].disk, folder, "changing");
}

/* a began alone; b was let in, and is killed before it has any of the log. */
static int make_joined(const char *folder)
{
    open_first(&trio, 1);
    expect_set(&trio, 0);
    (void)trio_ask(&trio, 0, "KV.MEMBER ADD b 127.0.0.1:7102\r\n", 300);
    join_as_host(&trio, 0, 1);
    return write_disk(&trio.members[1].disk, folder, "joined");
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "Usage: roster_make DIR\n");
        return 1;
    }
    const int changing = make_changing(argv[1]);
    return make_joined(argv[1]) | changing;
}
