/* long_name.h - the stored form of a field or member that is too long for the index.
 *
 * The subkeys (element.h) of such an element contain a reference instead of the name: 6 fixed bytes and the name's
 * BLAKE2b-160 digest. A name that looks like a reference is always stored this way too. The name itself is in a value:
 *
 *   type         subkey                       value
 *   hash, set    NAME, reference              a name record
 *   sorted set   NAME, reference              f64 score, label
 *                SCORE, label, u32 hash       a name record. The hash is that of the NAME subkey.
 *
 * A label is the name's first 4 bytes and a 96-bit number. The leader chooses it so that the SCORE subkeys sort like
 * the names (node/types/collection_label.c).
 *
 * A name record is u32 name size, u32 value size, name, value. It is padded with zeros so that the index does not
 * keep a copy. A delete effect has no value, but change feeds must report the name. The NAME subkey is therefore
 * overwritten with a removal record just before it is deleted: a name record with the value size 2^32 - 1. */
#ifndef KV_FORMAT_LONG_NAME_H
#define KV_FORMAT_LONG_NAME_H

#include "storage/format/element.h"

#define LONG_NAME_MAGIC "\xff\x00\xc1\xfe\x4c\x4e"
#define LONG_NAME_MAGIC_SIZE 6u
#define LONG_NAME_REFERENCE_SIZE 26u
#define LONG_NAME_PREFIX_SIZE 4u
#define LONG_NAME_LABEL_SIZE 16u
#define LONG_NAME_SORT_KEY_SIZE 20u /* label and hash */
#define LONG_NAME_LOCATOR_SIZE 24u  /* score and label */
#define LONG_NAME_HEADER_SIZE 8u
#define LONG_NAME_SUBKEY_SIZE (ELEMENT_PREFIX_SIZE + 4 + LONG_NAME_REFERENCE_SIZE)

static inline bool long_name_is_reference(struct slice name)
{
    return name.size == LONG_NAME_REFERENCE_SIZE &&
           memcmp(name.data, LONG_NAME_MAGIC, LONG_NAME_MAGIC_SIZE) == 0;
}

/* True if @key is a NAME subkey with a reference. */
static inline bool long_name_is_subkey(struct slice key)
{
    return key.size == LONG_NAME_SUBKEY_SIZE && key.data[ELEMENT_ID_SIZE] == ELEMENT_NAME &&
           long_name_is_reference(
               slice_of(key.data + ELEMENT_PREFIX_SIZE + 4, LONG_NAME_REFERENCE_SIZE));
}

/* Overwrites @record with a name record, or with a removal record if @value is NULL. */
struct slice long_name_encode(struct buf *record, struct slice name, const struct slice *value);
/* Sets the name and value of @element, which borrows from @record. False if malformed. */
bool long_name_decode(struct slice record, struct element *element);
/* True if @value, which is put at @key, is a removal record. */
bool long_name_is_removal(struct slice key, struct slice value);

/* Builds in @key the SCORE subkey of the member with the NAME subkey @subkey, whose value is @locator. Returns an
 * empty slice if @locator is malformed. */
struct slice long_name_score_key(struct buf *key, struct slice subkey, struct slice locator);

#endif
