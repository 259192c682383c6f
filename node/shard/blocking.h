/* blocking.h - clients that wait for an element of a list, a sorted set or a stream: BLPOP and its like.
 *
 * The command stays at the head of its session's input, and is evaluated anew when it is woken. So it is judged by the
 * rights, the keys and the leader of that moment. The leader keeps a line for each key, in its memory alone. When a key
 * gets elements its line is served from the front, one client at a time, before any other command runs. Those further
 * back cost nothing. A node that does not lead asks on its client's behalf (node/cluster/relay.h).
 *
 * An entry of a stream is for all who wait, but for one of each group. So every change of a stream begins a round
 * through its line, which passes over the readers of a group once one of them has found nothing. */
#ifndef KV_SHARD_BLOCKING_H
#define KV_SHARD_BLOCKING_H

#include "storage/base/bytes.h"
#include "storage/base/list.h"
#include "storage/space.h"

#define BLOCKING_KEYS_MAX 4096u      /* of one command */
#define BLOCKING_PLACES_MAX 1048576u /* of all */

struct command;
struct core;
struct eval;
struct session;
struct shard;

struct blocking {
    struct blocking_line **table; /* Chains by database and key; NULL: nobody has waited yet. */
    struct list quiet;            /* Lines: all but those */
    struct list signalled;        /* whose key may have elements. */
    struct list lined_up;         /* struct blocked with places, in the order of their arrival */
    uint64_t place_count;
    uint64_t key_count, grouped_count; /* Lines of keys; those in which a group waits. */
};

/* Why it is to wait no longer, before its time is over: CLIENT UNBLOCK, or too much input (node/backlog.h). */
enum blocking_cancel {
    BLOCKING_GOES_ON,
    BLOCKING_AS_TIMEOUT,
    BLOCKING_AS_ERROR,
    BLOCKING_AS_OVERFLOW
};

/* Names a command among those of all nodes and all their starts. */
struct blocking_ticket {
    uint64_t run, session, command;
};

/* What the leader is told with the command of another node's client. */
struct blocking_order {
    struct blocking_ticket ticket;
    uint64_t term;
    uint64_t waited_ms;
};

enum blocking_fate {
    BLOCKING_UNDONE,   /* No other node has carried it out, or will. */
    BLOCKING_OPEN,     /* One may. */
    BLOCKING_HAPPENED, /* The log has its receipt. */
    BLOCKING_ANSWERED, /* The client has the reply. */
};

/* What the client's node knows of the last time that it asked a leader. */
struct blocking_away {
    enum blocking_fate fate;
    uint64_t gap_count;     /* of struct relay, then */
    uint64_t settled_index; /* No receipt lies behind it; UINT64_MAX: not known. */
    uint64_t lost_ms;       /* Since when no answer will come; 0: not. */
    uint64_t again_ms;      /* Nobody is asked before. */
};

/* What a command has found when it began to wait, and goes by from then on: the ids that $ stands for. A leader may
 * be deposed without knowing it, and lose what is in flight. So they hold for another one only once they are sure. */
struct blocking_marks {
    struct buf bytes; /* Empty: there are none. */
    bool is_sure;
    uint64_t term, batch, read; /* They are when, in this term, both are through. */
};

/* A command from when it first waits until it is over, through any change of leader. */
struct blocked {
    struct core *core;
    struct session *session;
    uint64_t since_ms;
    enum blocking_cancel cancel;
    bool has_waited; /* Until then nothing cancels it. */
    bool is_read;    /* It changes nothing, wherever it runs. */
    struct blocking_marks marks;
    /* While it is in the lines of this node. */
    bool is_asleep;
    struct list lined_up;
    struct blocking_place *places;
    uint32_t place_count;
    uint64_t timeout_ms; /* 0: none */
    /* Between nodes. */
    bool is_relayed; /* It came here with an order. */
    struct blocking_order order;
    struct blocking_away away;
    struct list asked;
    struct buf reply; /* of the receipt */
};

/* What becomes of a head command that is looked at again. */
enum blocking_step {
    BLOCKING_RUNS, /* as if it had just come */
    BLOCKING_WAITS,
    BLOCKING_DONE,
    BLOCKING_RETURNS, /* to the node that sent it, not carried out */
};

void blocking_init(struct blocking *blocking);
void blocking_close(struct blocking *blocking); /* after all sessions */

/* ---- for commands ----------------------------------------------------------------------------------------- */

/* NULL is allowed. */
bool blocking_is_pop(const struct command *command);
/* It is no part of a transaction. */
bool blocking_is_allowed(const struct eval *eval);

struct blocking_wish {
    enum key_type type;
    const struct slice *keys;
    uint32_t key_count;
    uint64_t timeout_ms; /* 0: none */
    const struct slice
        *group;         /* For which it reads streams; NULL: none. It is woken when they go, too. */
    struct slice marks; /* Are kept, unless it has some. */
};
/* None of the keys has anything for it: ends the task (task.h) until one may. Returns if the command may not wait, or
 * has done so for long enough. */
void blocking_wait(struct eval *eval, const struct blocking_wish *wish);
/* It has waited here, and is looked at again. */
bool blocking_is_lined_up(const struct eval *eval);
/* Those that it has left; empty: none, or they do not hold any more. */
struct slice blocking_marks(const struct eval *eval);
/* @key of the stored @database may have got elements; a stream may have changed in any way. */
void blocking_signal(struct shard *shard, uint32_t database, struct slice key);
/* Any key may have. */
void blocking_signal_all(struct shard *shard);
/* False: @session waits for no element. */
bool blocking_cancel(struct session *session, enum blocking_cancel how);
/* It waits for an element, a lock or followers, at whichever node. */
bool blocking_holds(const struct session *session);

/* ---- for the turn ----------------------------------------------------------------------------------------- */

/* That of the head command, which is made if it has none. */
struct blocked *blocking_begin(struct core *core, struct session *session);
/* Also when its client has hung up. */
bool blocking_is_cancelled(const struct blocked *blocked);
/* Of a client of this node, whose command no other node has. */
enum blocking_step blocking_resume(struct blocked *blocked);
/* There is no use in running it before it is marked as ready. */
bool blocking_sleeps(const struct session *session);
/* Lines are signalled, and writes are taken. */
bool blocking_is_due(const struct core *core);
/* Wakes the first client for whom there is an element: it is to run now. NULL: nobody, or not in this turn. */
struct session *blocking_next(struct core *core);
/* It cannot run now: those behind it go first. */
void blocking_leave_lines(struct blocked *blocked);
/* Before sessions run: without leadership there are no lines. */
void blocking_turn(struct core *core);
/* Wakes those whose time is over. */
void blocking_tick(struct core *core);
/* The command is answered, or the session gone. */
void blocking_end(struct blocked *blocked);

#endif
