/* ctl_doctor.h - kvctl doctor asks all members at the same time (ctl_doctor_ask.c), makes one list of findings of what
 * they answer and of who does not (ctl_doctor_judge.c), and prints it (ctl_doctor.c). */
#ifndef KV_KVCTL_CTL_DOCTOR_H
#define KV_KVCTL_CTL_DOCTOR_H

#include "client/kvctl/ctl.h"
#include "node/monitoring/finding.h"

#define CTL_DOCTOR_MEMBERS_MAX (PEERS_MAX + 1u)
#define CTL_DOCTOR_GIVEN_MAX 64u
#define CTL_DOCTOR_ADDRESS_SIZE 264u
#define CTL_DOCTOR_NAME_SIZE (NAME_SIZE_MAX + 1u)

enum ctl_doctor_outcome {
    CTL_DOCTOR_ABSENT,  /* No connection came about, or what answers is no node. */
    CTL_DOCTOR_SILENT,  /* The system took the connection, and nothing came. */
    CTL_DOCTOR_LOADING, /* It repairs its log. */
    CTL_DOCTOR_CROWDED, /* It takes no more clients. */
    CTL_DOCTOR_DENIED,  /* One side does not trust the other. */
    CTL_DOCTOR_INVALID, /* The address or an option is of no use. */
    CTL_DOCTOR_ANSWERED,
};

/* A row of KV.MEMBERS. */
struct ctl_doctor_row {
    char name[CTL_DOCTOR_NAME_SIZE], client[CTL_DOCTOR_ADDRESS_SIZE];
    bool is_voter, is_connected;
};

/* What came of asking at one address. All texts are printable ASCII. */
struct ctl_doctor_visit {
    char address[CTL_DOCTOR_ADDRESS_SIZE];
    struct kv_options options;
    struct kv *kv;
    enum ctl_doctor_outcome outcome;
    char why[400]; /* it has not answered */
    char name[CTL_DOCTOR_NAME_SIZE], cluster[CTL_DOCTOR_NAME_SIZE], leader[CTL_DOCTOR_NAME_SIZE];
    char role[16], version[32], health[400];
    char warning[512]; /* the first one that is not about --insecure */
    uint64_t term;
    struct ctl_doctor_row rows[CTL_DOCTOR_MEMBERS_MAX];
    uint32_t row_count;
    bool has_findings;        /* It has answered KV.DOCTOR, */
    bool is_forbidden;        /* or would, to another user. */
    struct findings findings; /* times by our clock */
};

struct ctl_doctor_member {
    struct ctl_doctor_row row;
    const struct ctl_doctor_visit *answer;  /* its own; NULL: there is none, */
    const struct ctl_doctor_visit *attempt; /* and this came of its address; NULL: it has none */
};

struct ctl_doctor {
    struct ctl_doctor_visit visits[CTL_DOCTOR_GIVEN_MAX + CTL_DOCTOR_MEMBERS_MAX];
    uint32_t visit_count;
    struct ctl_doctor_member members[CTL_DOCTOR_MEMBERS_MAX];
    uint32_t member_count;        /* 0: nobody answers */
    const char *cluster, *leader; /* "": none */
    bool
        is_outside; /* Who answers is refused by members that cannot be asked: they may have a leader. */
    char recovery
        [FINDING_TEXT_SIZE]; /* the steps to a quorum, if it is lost and a voter is refused; else empty */
    struct findings findings;
};

enum ctl_exit ctl_doctor(struct ctl *ctl, const struct ctl_args *args);

/* Fills visits, members and cluster of a @doctor that is all zero. Complains of a wrong command line. */
enum ctl_exit ctl_doctor_ask(const struct ctl *ctl, struct ctl_doctor *doctor);
void ctl_doctor_ask_again(struct ctl_doctor *doctor); /* those that have answered */
void ctl_doctor_close(struct ctl_doctor *doctor);

/* Fills leader and findings. False: an election may be under way, and a later look would know more. */
bool ctl_doctor_judge(struct ctl_doctor *doctor);

#endif
