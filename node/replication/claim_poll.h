/* claim_poll.h - asks the other members whether a process at an unlisted address may be admitted (claim.h).
 *
 * A member that admits a process refuses its predecessor from then on. If a quorum of the other voters does so, the
 * predecessor cannot be part of any quorum. Only fresh answers count, because a connection outlasts a partition. */
#ifndef KV_REPLICATION_CLAIM_POLL_H
#define KV_REPLICATION_CLAIM_POLL_H

#include <stdbool.h>
#include <stdint.h>

struct core;
struct peer;

/* These values are part of the wire format (ping.h). */
enum claim_opinion {
    CLAIM_ABSTAIN,
    CLAIM_AGREE, /* The sender has admitted the process, or awaits only its own poll. */
    CLAIM_VETO,  /* The sender talks to another process as that member. */
};

struct claim_poll {
    uint64_t process; /* The claimant; 0 while this node itself objects to it. */
    uint64_t number;  /* Of the PINGs of the current round; 0: there was none. */
    uint64_t sent_ms;
    uint32_t awaited, agreed; /* Bit n stands for slot n of struct peers. */
    bool has_veto;
};

/* Advances the poll about @process, which claims to be @peer. Returns false while a round is under way. Otherwise sets
 * @objection, to NULL if the process may be admitted. */
bool claim_poll_decide(struct core *core, struct claim_poll *poll, const struct peer *peer,
                       uint64_t process, const char **objection);
/* Returns this node's answer to another member's poll. */
enum claim_opinion claim_poll_opinion(const struct core *core, uint64_t node_id, uint64_t process);
/* Call for each PONG. */
void claim_poll_answered(struct core *core, const struct peer *from, uint64_t number,
                         enum claim_opinion opinion);

#endif
