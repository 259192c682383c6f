/* rdb_inner.h - internals shared by the source files of rdb.h: the encodings, and their length and string
 * primitives.
 *
 *   length   00 and 6 bits | 01 and 14 bits | 0x80, u32 | 0x81, u64; big-endian
 *   string   length, bytes | 0xC0, i8 | 0xC1, i16 | 0xC2, i32 | 0xC3, length, uncompressed length, bytes in LZF
 *
 * A layout string describes the data that follows, with one character per part:
 *
 *   s n v    a string: any, the name, the value       l        a length
 *   t        a score: u8 size, text                   f        a score: f64
 *   r        an expiry as a length: 0, or from 1      e        an expiry: i64
 *   1 4 8    that many bytes                          ( )      a length, then the contents that many times
 *   m        the data of a module                     a        an array
 *   j        the module id and data of a JSON document
 *
 * Within a pack (rdb_pack.h) each part is one entry. */
#ifndef KV_TYPES_RDB_INNER_H
#define KV_TYPES_RDB_INNER_H

#include "node/types/rdb.h"
#include "storage/base/limits.h"

enum { RDB_LENGTH_14 = 0x40, RDB_LENGTH_32 = 0x80, RDB_LENGTH_64 };
enum { RDB_STRING_INT = 0xC0, RDB_STRING_LZF = 0xC3 };
/* These values replace a score's size. */
enum { RDB_SCORE_NAN = 253, RDB_SCORE_HIGHEST, RDB_SCORE_LOWEST };

/* The data of a module is a sequence of parts, each after a length that gives its kind. */
enum { RDB_MODULE_EOF, RDB_MODULE_UNSIGNED = 2, RDB_MODULE_DOUBLE = 4, RDB_MODULE_STRING };
/* A module id has nine letters of 6 bits, here "ReJSON-RL", and 10 bits for the version of the encoding. */
#define RDB_JSON_ID_V2 UINT64_C(0x45E25238DF912C02)
#define RDB_JSON_ID_V3 UINT64_C(0x45E25238DF912C03)
#define RDB_JSON_ID_V4 UINT64_C(0x45E25238DF912C04)
#define RDB_BLOOM_ID UINT64_C(0x3016E5A289BEF804) /* "MBbloom--", version 4 */
#define RDB_MODULE_VERSIONS 1024u

/* Stream encodings, named after the Redis release that introduced them. */
enum { RDB_STREAM_5_0 = 1, RDB_STREAM_7_0, RDB_STREAM_7_2, RDB_STREAM_8_6, RDB_STREAM_8_8 };

struct rdb_format {
    const char *body;    /* Layout of the whole body. */
    const char *element; /* Layout of one element; NULL: unsupported type. */
    enum key_type type;
    enum rdb_pack_kind pack; /* Format of the strings in the body. */
    const char *foreign;
    uint32_t stream_encoding;
};
/* Returns a format without a body if the code is unknown. */
const struct rdb_format *rdb_format_of(const struct rdb_value *value);

static inline void rdb_work(const struct rdb_scratch *room, uint64_t size)
{
    if (room->work != NULL) room->work(room->context, size);
}

uint64_t rdb_length(struct rdb_input *in);
/* Consumes the kind of the next part of a module's data. Any other than @kind makes @in bad. */
void rdb_expect_part(struct rdb_input *in, uint64_t kind);
/* These consume a whole part. */
uint64_t rdb_part_number(struct rdb_input *in);
double rdb_part_double(struct rdb_input *in);

struct rdb_string {
    uint8_t first;      /* The string's first byte in the input. */
    struct slice bytes; /* A range of the source, until it is decoded. */
    struct rdb_source *source;
    uint64_t size; /* Uncompressed size. */
};

static inline bool rdb_string_is_number(const struct rdb_string *string)
{
    return string->first >= RDB_STRING_INT && string->first < RDB_STRING_LZF;
}

struct rdb_string rdb_string_read(struct rdb_input *in);
/* Appends one LZF run to @out, which has the capacity: literal bytes, or a back-reference that may overlap itself.
 * False if the run is malformed, or if @out would exceed @size. */
bool rdb_lzf_run(struct reader *in, struct buf *out, uint64_t size);
/* Decodes string.bytes to its text, using @buf or @digits if needed. */
enum rdb_status rdb_string_decode(struct rdb_string *string, const struct rdb_scratch *room,
                                  struct buf *buf, char digits[RDB_DIGITS_SIZE]);
/* Reads and decodes a string. Errors are reported in reader.status. */
struct slice rdb_read_string(struct rdb_reader *reader, struct buf *buf, char *digits);
/* Sets reader.status if any input so far was malformed. */
bool rdb_is_ok(struct rdb_reader *reader);

/* Overwrites rdb_scratch.value with the JSON text for @cbor. Strings are not validated. */
enum rdb_status rdb_cbor_to_json(struct slice cbor, const struct rdb_scratch *room);

void rdb_put_code(const struct rdb_writer *writer, uint8_t code);
void rdb_put_length(struct buf *out, uint64_t length);
void rdb_put_string(const struct rdb_writer *writer, struct slice text);

#endif
