/* slot_rules.h - the placement rules of a database, which give keys that are used together the same hash slot.
 *
 * A pattern matches the beginning of a key. A `*` in it matches up to the next delimiter, which is the byte after the
 * `*`, or a colon if the pattern ends there. The key may end in place of a delimiter that ends the pattern. The prefix
 * of a pattern is the text before its first `*`.
 *
 * A key with a hash tag has its standard slot (slot.h). Otherwise the matching rule with the longest prefix applies,
 * and among those the one with the longest pattern. It hashes its name, or else the key up to the end of the last `*`,
 * or else its pattern.
 *
 *   rules   u8 count, then the rules in the order of precedence
 *   rule    u8 is_spread   u8 size, pattern   u8 size, name */
#ifndef KV_RESP_SLOT_RULES_H
#define KV_RESP_SLOT_RULES_H

#include "storage/base/bytes.h"

#define SLOT_COUNT 16384u
#define SLOT_RULES_MAX 32u
#define SLOT_RULES_PATTERN_SIZE_MAX 80u
#define SLOT_RULES_NAME_SIZE_MAX 32u
#define SLOT_RULES_PROBES 3u
#define SLOT_RULES_CLASSES 64u

struct slot_rule {
    char pattern[SLOT_RULES_PATTERN_SIZE_MAX + 1];
    char name[SLOT_RULES_NAME_SIZE_MAX + 1]; /* Empty: none. */
    uint8_t pattern_size, prefix_size;
    bool is_spread; /* Matching keys keep their standard slots. */
    bool is_fixed;  /* All matching keys have `slot`. */
    uint16_t slot;
};

/* All zero: no rules. */
struct slot_rules {
    uint32_t count;
    uint32_t hash; /* Of the encoding; 0 only if there are no rules. */
    /* A filter: for a few offsets in a key and each class of bytes, a bit for each rule that may match. */
    uint8_t offsets[SLOT_RULES_PROBES];
    uint32_t candidates[SLOT_RULES_PROBES][SLOT_RULES_CLASSES];
    struct slot_rule list[SLOT_RULES_MAX]; /* In the order of precedence. */
};

const struct slot_rules *slot_rules_none(void);

/* The slot that decides which shard has @key. */
uint32_t slot_rules_place(const struct slot_rules *rules, struct slice key);
/* The rule that applies to @key unless it has a hash tag, or NULL. */
const struct slot_rule *slot_rules_match(const struct slot_rules *rules, struct slice key);

/* Adds a rule, or replaces the one with this @pattern. @name may be empty. Returns why that is not possible, or
 * NULL. */
const char *slot_rules_add(struct slot_rules *rules, struct slice pattern, struct slice name,
                           bool is_spread);
/* Removes the rule with the pattern @text, or else all rules with that name. False: there is none. */
bool slot_rules_remove(struct slot_rules *rules, struct slice text);
bool slot_rules_equal(const struct slot_rules *a, const struct slot_rules *b);

void slot_rules_encode(const struct slot_rules *rules, struct buf *out);
/* Invalid input sets reader.bad, and gives no rules. */
void slot_rules_read(struct reader *reader, struct slot_rules *rules);
/* The same for exactly @bytes. Empty ones stand for no rules, as in messages of release 0.3. */
bool slot_rules_decode(struct slice bytes, struct slot_rules *rules);

#endif
