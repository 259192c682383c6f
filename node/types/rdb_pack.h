/* rdb_pack.h - Redis' compact encodings of many small entries in one string. Numbers are little-endian.
 *
 *   intset     u32 size of a number, u32 count, numbers
 *   ziplist    u32 size, u32 offset of the last, u16 count; each: size of the one before, tag, data; 0xFF
 *   listpack   u32 size, u16 count; each: tag, data, size of both; 0xFF
 *   zipmap     u8 count; each: size, name, size, u8 unused bytes, value, those bytes; 0xFF */
#ifndef KV_TYPES_RDB_PACK_H
#define KV_TYPES_RDB_PACK_H

#include "storage/base/bytes.h"

#define RDB_DIGITS_SIZE 21u /* Text size of an i64. */

enum rdb_pack_kind { RDB_PACK_NONE, RDB_INTSET, RDB_ZIPLIST, RDB_LISTPACK, RDB_ZIPMAP };

/* All zero: an empty pack. */
struct rdb_pack {
    enum rdb_pack_kind kind;
    struct reader in; /* The remaining entries; in.bad is set if the pack is malformed. */
    uint64_t count;   /* Entries read so far. */
    uint64_t total;   /* Total entries; UINT64_MAX: the header does not give it. */
    uint32_t number_size;
};

/* Borrows @bytes. */
struct rdb_pack rdb_pack_of(enum rdb_pack_kind kind, struct slice bytes);
static inline bool rdb_pack_has_more(const struct rdb_pack *pack)
{
    return pack->in.at != pack->in.end;
}
/* The next entry as text. */
struct slice rdb_pack_next(struct rdb_pack *pack, char digits[RDB_DIGITS_SIZE]);
/* The text of a signed number of up to 8 @bytes. */
struct slice rdb_pack_number(struct slice bytes, char digits[RDB_DIGITS_SIZE]);

#endif
