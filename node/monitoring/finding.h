/* finding.h - findings (problems described for an operator) and lists of findings. Nodes create findings (doctor.h);
 * kvctl merges the lists of all members with the same functions.
 *
 * Wire format of a list: a u8 count, then for each finding:
 *
 *   0 u8 severity   1 u64 since_ms   9 code, member, what, advice: each a u32 size and its bytes
 *
 * Texts are printable ASCII. They may contain quotes, backslashes and brackets, so JSON and HTML must escape them. */
#ifndef KV_MONITORING_FINDING_H
#define KV_MONITORING_FINDING_H

#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"

#define FINDING_CODE_SIZE 32u
#define FINDING_TEXT_SIZE 640u
#define FINDINGS_MAX 64u /* per list; beyond that the least severe are dropped */

enum finding_severity {
    FINDING_NOTE,     /* Informational; no action is needed now. */
    FINDING_WARNING,  /* Clients are served, but service is degraded or at risk. */
    FINDING_CRITICAL, /* Clients are rejected, or a member cannot operate. */
    FINDING_SEVERITIES,
};

/* The pair (code, member) identifies a finding and is unique within a list. */
struct finding {
    /* Stable identifier, listed in docs/reference/findings.md. Newer members may send unknown codes. */
    char code[FINDING_CODE_SIZE];
    enum finding_severity severity;
    char member[NAME_SIZE_MAX + 1]; /* the affected member; empty: the cluster */
    uint64_t since_ms;              /* wall clock; 0: not known */
    char what[FINDING_TEXT_SIZE];   /* description, shown next to the member's name */
    char advice[FINDING_TEXT_SIZE];
};

/* A zeroed struct is an empty list. */
struct findings {
    struct finding *list;
    uint32_t count, capacity;
};

const char *finding_severity_name(enum finding_severity severity); /* note, warning, critical */
/* Copies @text into the @size bytes at @to, truncating it and replacing non-printable bytes with '?'. */
void finding_copy(char *to, uint64_t size, struct slice text);
/* Format a size ("1.5 MiB") or a duration ("40 s", "12 min") into @text and return @text. */
#define FINDING_SIZE_TEXT 32u
const char *finding_size_text(uint64_t size, char text[FINDING_SIZE_TEXT]);
const char *finding_time_text(uint64_t ms, char text[FINDING_SIZE_TEXT]);

#define FINDING_ADVICE_COLOCATE                                                                    \
    "Give keys that are used together the same hash tag, as in {user:1}:name, or keep their "      \
    "database whole: `kvctl database merge DB SHARD`."

/* Texts shared by the node and kvctl. */
extern const char finding_advice_connection_limit[], finding_advice_disk_full[],
    finding_advice_held[], finding_advice_lost[], finding_no_backup[], finding_advice_no_backup[];
const char *finding_even_text(uint32_t voters, char text[FINDING_TEXT_SIZE]);
/* Returns advice for the refused member @name, given the reason text @refusal. */
const char *finding_refusal_advice(const char *name, const char *refusal,
                                   char text[FINDING_TEXT_SIZE]);

void findings_close(struct findings *findings);
/* Returns NULL if there is no such finding. The pointer is valid until the list changes. */
struct finding *findings_find(const struct findings *findings, const char *code,
                              const char *member);
/* Adds a copy of @finding. Of two with the same code and member, the list keeps the more severe one (on a tie, the
 * existing one) with the earlier start time. */
void findings_add(struct findings *findings, const struct finding *finding);
void findings_remove(struct findings *findings, uint32_t at);
/* Removes findings that result from another finding, and sorts the rest by severity, then oldest first. */
void findings_filter_and_sort(struct findings *findings);
uint32_t findings_count(const struct findings *findings, enum finding_severity severity);

void findings_encode(const struct findings *findings, struct buf *out);
/* Replaces the contents of @findings. Returns ERR_CORRUPT and leaves the list empty if the input is malformed. */
enum err findings_decode(struct findings *findings, struct reader *reader);

#endif
