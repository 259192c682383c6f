/* validated_search.h - one shard's part of a search of a split database (node/sharding/router/router_search.h). Any
 * replica may execute it, and it takes no locks.
 *
 *   request   VALIDATED_SEARCH_COMMAND   floor (floor.h)   step   plan   the client's command...
 *   step      u8 enum validated_search_step, and from WIRE_LEVEL_FINALIZE on, u64 milliseconds that it has taken
 *   plan      sized header   u64 for each of the statistics (node/search/search_match.h)
 *   header    rules (node/search/search_rules.h)   definition of the index
 *   body      a string: u64 nanoseconds of work, and then a plan, a result (node/search/search_result.h) or fields
 *   timer     u64 timeout   u64 milliseconds of it that this part has used   u8 1 if the client has given it
 *
 * If the step has a time, the top bit of the work is set, and the timer follows the work.
 *
 * The first two steps ignore the floor and the plan, and return this shard's plan. The others get the sum of the plans,
 * and follow its rules. For a fetch, a request (node/search/search_page.h) replaces the statistics.
 * With SEARCH_EXPORT_STEP_FLAG in the step, an export has keys and batches instead (node/search/search_export.h).
 * A plan without a definition means that there is no such index. */
#ifndef KV_TRANSACTIONS_VALIDATION_VALIDATED_SEARCH_H
#define KV_TRANSACTIONS_VALIDATION_VALIDATED_SEARCH_H

#include "storage/base/bytes.h"

struct search;

enum validated_search_step {
    VALIDATED_SEARCH_PLAN = 'p',
    /* The same on the leader, which then retains a snapshot at each cut for a while. */
    VALIDATED_SEARCH_PLAN_CUT = 'P',
    /* Returns rows, unless a matching document has changed since the floor. */
    VALIDATED_SEARCH_SELECT = 's',
    /* Returns the rows of the snapshot at the floor's revision, unless the leader has none. */
    VALIDATED_SEARCH_SELECT_CUT = 'S',
    /* Returns the fields of some rows, unless one of their keys has changed since the floor. */
    VALIDATED_SEARCH_FETCH = 'f',
    /* The same, but from the snapshot at the floor's revision if the leader still has it. */
    VALIDATED_SEARCH_FETCH_CUT = 'F',
    /* Returns a later batch of an export, whatever the floor. The plan is that of search_cursor_put_plan(). */
    VALIDATED_SEARCH_LOAD = 'l',
};

/* All zero: the shard has reported none. */
struct validated_search_timer {
    uint64_t timeout_ms; /* 0: none. */
    uint64_t used_ms;
    bool is_explicit; /* It includes the wait for a build of the index. */
};

struct validated_search_timer validated_search_timer_of(struct slice body);
/* False if @body is malformed. @data borrows from it. */
bool validated_search_decode(struct slice body, uint64_t *work_ns, struct slice *data);
/* Adds @plan to @sum, which is empty at first. False if it is malformed, or has another header. */
bool validated_search_add_plan(struct buf *sum, struct slice plan);
struct slice validated_search_definition(struct slice plan);
/* Appends the sized header of a parsed @search. */
void validated_search_begin_plan(const struct search *search, struct buf *plan);
/* Gives @search the rules and the definition of @plan, from which it then borrows. */
void validated_search_adopt_plan(struct search *search, struct slice plan);

#endif
