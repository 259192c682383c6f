/* ctl_doctor.h - kvctl doctor queries all members in parallel (ctl_doctor_ask.c), merges their replies and failures
 * into one list of findings (ctl_doctor_judge.c), and prints the list (ctl_doctor.c). */
#ifndef KV_KVCTL_CTL_DOCTOR_H
#define KV_KVCTL_CTL_DOCTOR_H

#include "client/kvctl/ctl.h"
#include "node/monitoring/doctor_zones.h"
#include "node/monitoring/events.h"
#include "node/monitoring/finding.h"
#include "node/monitoring/flush_list.h"
#include "node/monitoring/undo_status.h"
#include "storage/master_key.h"

#define CTL_DOCTOR_MEMBERS_MAX (PEERS_MAX + 1u)
#define CTL_DOCTOR_GIVEN_MAX 64u
#define CTL_DOCTOR_ADDRESS_SIZE 264u
#define CTL_DOCTOR_NAME_SIZE (NAME_SIZE_MAX + 1u)

enum ctl_doctor_outcome {
    CTL_DOCTOR_UNREACHABLE,  /* The connection failed, or the server is not a FlashKV node. */
    CTL_DOCTOR_UNRESPONSIVE, /* The kernel accepted the connection, but no reply arrived. */
    CTL_DOCTOR_LOADING,      /* The node is repairing its log. */
    CTL_DOCTOR_CLIENT_LIMIT, /* The node has reached its client limit. */
    CTL_DOCTOR_DENIED,       /* TLS verification or authentication failed. */
    CTL_DOCTOR_INVALID,      /* The address or an option is invalid. */
    CTL_DOCTOR_ANSWERED,
};

/* A row of KV.MEMBERS. */
struct ctl_doctor_row {
    char name[CTL_DOCTOR_NAME_SIZE], client[CTL_DOCTOR_ADDRESS_SIZE];
    bool is_voter, is_connected;
};

/* The fields of KV.DOCTOR that help to recover data. */
struct ctl_doctor_backups {
    bool is_reported; /* False for nodes before version 0.3. */
    bool is_current;  /* The node has a leader, so it knows of every backup. */
    bool is_complete; /* So do all shards, so it also knows of all keys and flushes. */
    bool is_missing;  /* The cluster has keys and no backup. */
    int64_t age_ms;   /* of the last backup; negative: none */
    struct flush_report flushes[EVENTS_MAX]; /* newest first */
    size_t flush_count;
    uint64_t undo_since_ms; /* 0: unknown */
};

/* The result of querying one address. All strings are printable ASCII. */
struct ctl_doctor_probe {
    char address[CTL_DOCTOR_ADDRESS_SIZE];
    struct kv_options options;
    struct kv *kv;
    enum ctl_doctor_outcome outcome;
    char why[400]; /* why the query failed */
    char name[CTL_DOCTOR_NAME_SIZE], cluster[CTL_DOCTOR_NAME_SIZE], leader[CTL_DOCTOR_NAME_SIZE];
    char role[16], version[32], health[400];
    char warning[512];               /* the first warning that is not about --insecure */
    char key_id[MASTER_KEY_ID_SIZE]; /* Empty: the node is not encrypted. */
    uint64_t term;
    struct ctl_doctor_row rows[CTL_DOCTOR_MEMBERS_MAX];
    uint32_t row_count;
    bool has_findings;        /* The node answered KV.DOCTOR. */
    bool is_forbidden;        /* The user may not run KV.DOCTOR. */
    struct findings findings; /* with times converted to kvctl's clock */
    struct ctl_doctor_backups backups;
    bool has_zones; /* False for nodes up to release 0.4. */
    struct zone_verdict zones;
    struct json_t *overrides; /* A list; NULL for nodes up to release 0.5. */
    bool has_shards;
    int64_t fault_tolerance; /* With shards: how many nodes may fail, whichever they are. */
};

struct ctl_doctor_member {
    struct ctl_doctor_row row;
    const struct ctl_doctor_probe *answer; /* the member's own reply, or NULL */
    /* Without a reply: the result of querying the member's address, or NULL if it has no address. */
    const struct ctl_doctor_probe *attempt;
};

struct ctl_doctor {
    struct ctl_doctor_probe visits[CTL_DOCTOR_GIVEN_MAX + CTL_DOCTOR_MEMBERS_MAX];
    uint32_t probe_count;
    struct ctl_doctor_member members[CTL_DOCTOR_MEMBERS_MAX];
    uint32_t member_count;        /* 0: no node answered */
    const char *cluster, *leader; /* "": none */
    /* The responding node is refused by members that kvctl cannot query and that may have a leader. */
    bool is_outside;
    /* No member reports a leader, but those that could not be asked may have one. */
    bool is_leader_unknown;
    /* The steps that restore the quorum, if it is lost and a voter is refused; otherwise empty. */
    char recovery[FINDING_TEXT_SIZE];
    struct findings findings;
};

enum ctl_exit ctl_doctor(struct ctl *ctl, const struct ctl_args *args);

/* Fills visits, members and cluster of a zeroed @doctor. Prints any usage error. */
enum ctl_exit ctl_doctor_ask(const struct ctl *ctl, struct ctl_doctor *doctor);
void ctl_doctor_query_again(struct ctl_doctor *doctor); /* queries the nodes that answered */
void ctl_doctor_close(struct ctl_doctor *doctor);

/* ctl_doctor_protection.c: the backups as the leader reports them, or else another member. Never NULL. */
const struct ctl_doctor_backups *ctl_doctor_backups(const struct ctl_doctor *doctor);
/* Prints and empties @line. */
void ctl_doctor_put_line(struct buf *line, size_t width);
/* These print the backup, the flushes, the reach of an undo and the zone tolerance. */
void ctl_doctor_put_protection(const struct ctl_doctor *doctor, size_t width);
void ctl_doctor_json_protection(const struct ctl_doctor *doctor);

/* ctl_doctor_flushes.c: print the recent flushes, each with the points and the command that undo it. */
void ctl_doctor_put_flushes(const struct ctl_doctor_backups *backups, size_t width);
void ctl_doctor_json_flushes(const struct ctl_doctor_backups *backups);

/* ctl_doctor_overrides.c: read and print the options that CONFIG SET has changed. */
void ctl_doctor_read_overrides(struct ctl_doctor_probe *probe, const struct kv_reply *reply);
void ctl_doctor_put_overrides(const struct ctl_doctor *doctor, size_t width);
void ctl_doctor_json_overrides(const struct ctl_doctor *doctor);

/* Returns the fault tolerance of a sharded cluster, preferably as its leader reports it; negative: unknown. */
int64_t ctl_doctor_fault_tolerance(const struct ctl_doctor *doctor);
/* Fills leader and findings. Returns false if an election may be in progress, so that a later query could find more. */
bool ctl_doctor_judge(struct ctl_doctor *doctor);
/* Adds the findings that need sampled commands, unless there is a more urgent problem. They name keys, so no node
 * creates them: its findings are logged and served over HTTP. */
void ctl_doctor_advise(const struct ctl *ctl, struct ctl_doctor *doctor);

#endif
