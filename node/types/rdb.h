/* rdb.h - the serialization format of Redis and Valkey, used in DUMP and RESTORE payloads and in RDB files.
 *
 *   payload   u8 code of the encoding, body, u16 version, u64 CRC-64 of all preceding bytes
 *   file      "REDIS0011" or "VALKEY080"; opcodes, keys (u8 code, key, body); 0xFF, u64 CRC-64 of all preceding bytes;
 *             if it came by diskless replication, possibly the EOF mark of 40 hexadecimal digits
 *
 * All encodings of Redis' six core types can be read; rdb_stream.h handles streams. A JSON document is a value of the
 * module type ReJSON-RL, and rdb_bloom.h handles Bloom filters. The writer uses the oldest encoding that can hold a
 * value, because a server accepts only versions up to its own. This module allocates only in the caller's buffers, so a
 * task may end inside rdb_scratch.work. */
#ifndef KV_TYPES_RDB_H
#define KV_TYPES_RDB_H

#include "node/types/rdb_input.h"
#include "node/types/rdb_pack.h"
#include "storage/format/element.h"

/* Formats, named after the Redis release that introduced them. */
enum {
    RDB_VERSION_2_6 = 6,
    RDB_VERSION_4_0 = 8,
    RDB_VERSION_7_0 = 10,
    RDB_VERSION_7_2,
    RDB_VERSION_7_4
};
#define RDB_VERSION_REDIS 14u /* Newest known Redis format: Redis 8.8. */
/* Newest known Valkey format: Valkey 9, whose numbering starts here. */
#define RDB_VERSION_VALKEY 80u
#define RDB_FRAME_SIZE 11u    /* Size of a payload without its body. */
#define RDB_LZF_RATIO_MAX 88u /* Three bytes expand to at most 264. */

struct rdb_value {
    uint8_t code;
    uint16_t version;
    struct slice body; /* A borrowed range of the source. */
    struct rdb_source *source;
};

/* Buffers and a callback supplied by the caller. */
struct rdb_scratch {
    struct buf *name, *value; /* Buffers for strings that are compressed or come from a source. */
    uint64_t size_max;        /* Largest decompressed string. */
    /* Called between steps of long work with the number of bytes processed. May be NULL. */
    void (*work)(void *context, uint64_t size);
    void *context;
};

/* ---- payloads (rdb.c) ----------------------------------------------------------------------------------- */

uint64_t rdb_checksum(struct slice bytes, const struct rdb_scratch *room);
uint64_t rdb_checksum_range(struct rdb_source *source, struct slice range,
                            const struct rdb_scratch *room);
uint64_t rdb_checksum_update(uint64_t sum, struct slice bytes);
/* False if the payload is too short or its checksum is wrong. */
bool rdb_payload_open(struct slice payload, const struct rdb_scratch *room,
                      struct rdb_value *value);
bool rdb_version_is_known(uint16_t version);
/* Completes the code and body in @out to a payload. */
void rdb_payload_seal(struct buf *out, uint16_t version, const struct rdb_scratch *room);

/* Expiries of elements are Unix times here. */
struct rdb_writer {
    struct buf *out;
    const struct rdb_scratch *room;
    enum key_type type;
    uint64_t due_ms;  /* When the first field expires; 0: none does. */
    bool is_valkey;   /* Field expiries use the encoding of Valkey 9. */
    struct slice key; /* In a file, the key follows the code. Empty for a payload. */
};
/* Starts a value of @count elements. For a payload, writer.out must be empty. A string or a JSON
 * document is one element with a value. */
void rdb_write_begin(const struct rdb_writer *writer, uint64_t count);
void rdb_write(const struct rdb_writer *writer, const struct element *element);
void rdb_write_end(const struct rdb_writer *writer);

/* ---- elements (rdb_read.c) ------------------------------------------------------------------------------ */

enum rdb_status {
    RDB_OK,
    RDB_BAD,
    RDB_TOO_LONG,    /* A string exceeds rdb_scratch.size_max. */
    RDB_UNSUPPORTED, /* An unsupported type; see rdb_unsupported_name(). */
};

struct rdb_reader {
    enum rdb_status status;
    enum key_type type;
    uint64_t count; /* Elements read so far. */
    const struct rdb_scratch *room;
    const struct rdb_format *format;
    struct rdb_input in;
    struct rdb_pack pack;
    uint64_t left;    /* Elements or packs not yet started. */
    uint64_t base_ms; /* Base of relative expiries. */
    char digits[3][RDB_DIGITS_SIZE];
};

/* Borrows @room and the body of @value. */
void rdb_read_begin(struct rdb_reader *reader, const struct rdb_value *value,
                    const struct rdb_scratch *room);
/* False at the end or on error; see reader.status. @element is borrowed until the next call. Names may repeat. Not
 * for streams or Bloom filters. The text of a JSON document is not validated. */
bool rdb_read(struct rdb_reader *reader, struct element *element);
#define RDB_NAME_SIZE 64u
/* Such as "an array". May borrow from @text. */
const char *rdb_unsupported_name(const struct rdb_reader *reader, char text[RDB_NAME_SIZE]);
/* True for a JSON document in a version of its encoding that cannot be read. */
bool rdb_is_unknown_json(const struct rdb_value *value);

/* ---- files (rdb_file.c) --------------------------------------------------------------------------------- */

struct rdb_file {
    struct rdb_input in;
    const char *wrong; /* Why reading cannot continue; NULL: no error. */
    bool is_aof;       /* The error is that the input is an append-only file, or part of one. */
    /* Set by the caller: it replays the rest of an append-only file, whose base or preamble this is. */
    bool is_aof_base;
    uint16_t version;
    uint64_t database; /* Database of the last key. */
    /* Set at the end: the checksum of all preceding bytes; 0: none was written. */
    uint64_t checksum;
    /* If set by the caller, collects the function libraries as a payload body (rdb_function.h). */
    struct buf *functions;
    /* Likewise for the auxiliary data of modules: a range of the input for each, from its module id on. */
    struct buf *module_data;
    char digits[RDB_DIGITS_SIZE];
};

struct rdb_entry {
    struct slice key;   /* Borrowed until the next entry; may point into rdb_scratch.name. */
    uint64_t expiry_ms; /* Unix time; 0: never. */
    struct rdb_value value;
};

#define RDB_FILE_HEAD_SIZE 512u /* Most bytes that rdb_file_begin() examines. */

/* Borrows @bytes. */
void rdb_file_begin(struct rdb_file *file, struct slice bytes);
void rdb_file_begin_range(struct rdb_file *file, struct rdb_source *source, struct slice range);
/* False on error (see file.wrong) or at the end, where file.in points after the checksum. Only the extent of a value
 * is verified. */
bool rdb_file_next(struct rdb_file *file, const struct rdb_scratch *room, struct rdb_entry *entry);

#endif
