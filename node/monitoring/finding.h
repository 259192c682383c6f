/* finding.h - something that is wrong, in words for an operator, and lists of that. doctor.h makes them; kvctl merges
 * those of all members with the same functions.
 *
 * Between nodes a list is a u8 count, then for each finding:
 *
 *   0 u8 severity   1 u64 since_ms   9 code, member, what, advice: each a u32 size and its bytes
 *
 * Texts are printable ASCII. They may hold quotes, backslashes and brackets: JSON and HTML must escape them. */
#ifndef KV_MONITORING_FINDING_H
#define KV_MONITORING_FINDING_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"

#define FINDING_CODE_SIZE 32u
#define FINDING_TEXT_SIZE 640u
#define FINDINGS_MAX 64u /* of a list: beyond that the mildest give way */

enum finding_severity {
    FINDING_NOTE,     /* Good to know; nothing needs to be done now. */
    FINDING_WARNING,  /* Clients are served, but not for sure or not well. */
    FINDING_CRITICAL, /* Clients are refused, or a member cannot do its work. */
    FINDING_SEVERITIES,
};

/* Code and member say which finding it is: a list has one of each. */
struct finding {
    char code
        [FINDING_CODE_SIZE]; /* a stable word of docs/operating/troubleshooting.md; newer members may know more */
    enum finding_severity severity;
    char member[NAME_SIZE_MAX + 1]; /* whom it is about; empty: the cluster */
    uint64_t since_ms;              /* wall clock; 0: not known */
    char what[FINDING_TEXT_SIZE];   /* sentences, to be shown beside the member's name */
    char advice[FINDING_TEXT_SIZE];
};

/* All zero is an empty list. */
struct findings {
    struct finding *list;
    uint32_t count, capacity;
};

const char *finding_severity_name(enum finding_severity severity); /* note, warning, critical */
/* Copies what fits of @text into @size bytes at @to, with '?' for all that is not printable ASCII. */
void finding_copy(char *to, uint64_t size, struct slice text);
/* For texts: "1.5 MiB"; "40 s", "12 min". They give @text. */
#define FINDING_SIZE_TEXT 32u
const char *finding_size_text(uint64_t size, char text[FINDING_SIZE_TEXT]);
const char *finding_time_text(uint64_t ms, char text[FINDING_SIZE_TEXT]);

/* What both a node and kvctl say. */
extern const char finding_advice_crowded[], finding_advice_disk_full[], finding_advice_lost[];
const char *finding_even_text(uint32_t voters, char text[FINDING_TEXT_SIZE]);
/* For the member @name, of which @refusal is the health. */
const char *finding_refusal_advice(const char *name, const char *refusal,
                                   char text[FINDING_TEXT_SIZE]);

void findings_close(struct findings *findings);
/* NULL: there is none. Valid until the list changes. */
struct finding *findings_find(const struct findings *findings, const char *code,
                              const char *member);
/* Copies it. Of two with one code and member the worse one stays, else the first, with the earlier time. */
void findings_add(struct findings *findings, const struct finding *finding);
void findings_remove(struct findings *findings, uint32_t at);
/* Drops those that only follow from another one, and sorts: the worst first, then the oldest. */
void findings_settle(struct findings *findings);
uint32_t findings_count(const struct findings *findings, enum finding_severity severity);

void findings_encode(const struct findings *findings, struct buf *out);
/* Replaces what @findings had. ERR_CORRUPT: it is no list; @findings is empty then. */
enum err findings_decode(struct findings *findings, struct reader *reader);

#endif
