/* member_admission.h - the leader's reply to a node that may join (node/metadata/bootstrap/admission.h). */
#ifndef KV_REPLICATION_MEMBERSHIP_MEMBER_ADMISSION_H
#define KV_REPLICATION_MEMBERSHIP_MEMBER_ADMISSION_H

#include <stdint.h>

struct eval;

/* Replies with the cluster's ids, the joining node's @id and the roster. */
void member_admission_reply(struct eval *eval, uint64_t id);

#endif
