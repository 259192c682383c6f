/* rdb.h - values as Redis and Valkey serialize them: in the payloads of DUMP and RESTORE, and in RDB files.
 *
 *   payload   u8 code of the encoding, body, u16 version, u64 CRC-64 of all before
 *   file      "REDIS0011" or "VALKEY080"; notes and keys (u8 code, key, body); 0xFF, u64 CRC-64 of all before;
 *             if it came by diskless replication, possibly the EOF mark of 40 hexadecimal digits
 *
 * Every encoding of the six types is read; streams are in rdb_stream.h. The oldest that can hold a value is written,
 * since a server takes only versions up to its own. Nothing here allocates but in the caller's bufs, so a task may end
 * within rdb_room.work. */
#ifndef KV_TYPES_RDB_H
#define KV_TYPES_RDB_H

#include "node/types/rdb_pack.h"
#include "storage/element.h"

#define RDB_VERSION_REDIS 14u  /* The newest that is known: of Redis 8.8, */
#define RDB_VERSION_VALKEY 80u /* and of Valkey 9, which counts on from here. */
#define RDB_FRAME_SIZE 11u     /* of a payload beside its body */

struct rdb_value {
    uint8_t code;
    uint16_t version;
    struct slice body; /* Borrows. */
};

/* What the caller lends. */
struct rdb_room {
    struct buf *name, *value; /* For strings that are compressed, */
    uint64_t size_max;        /* up to this size. */
    /* Is told between steps of long work how many bytes they took; may be NULL. */
    void (*work)(void *context, uint64_t size);
    void *context;
};

/* ---- payloads (rdb.c) ----------------------------------------------------------------------------------- */

uint64_t rdb_checksum(struct slice bytes, const struct rdb_room *room);
/* False: it is too short, or its checksum is wrong. */
bool rdb_payload_open(struct slice payload, const struct rdb_room *room, struct rdb_value *value);
bool rdb_version_is_known(uint16_t version);
/* Makes a payload of the code and the body in @out. */
void rdb_payload_seal(struct buf *out, uint16_t version, const struct rdb_room *room);

/* Expiries of elements are Unix times here. */
struct rdb_writer {
    struct buf *out;
    const struct rdb_room *room;
    enum key_type type;
    uint64_t due_ms; /* When the first field expires; 0: none does. */
};
/* A payload of @count elements in the empty writer.out. A string is one element with a value. */
void rdb_write_begin(const struct rdb_writer *writer, uint64_t count);
void rdb_write(const struct rdb_writer *writer, const struct element *element);
void rdb_write_end(const struct rdb_writer *writer);

/* ---- elements (rdb_read.c) ------------------------------------------------------------------------------ */

enum rdb_status {
    RDB_OK,
    RDB_BAD,
    RDB_TOO_LONG, /* A string is beyond rdb_room.size_max. */
    RDB_FOREIGN,  /* Of another type: rdb_foreign_name(). */
};

struct rdb_reader {
    enum rdb_status status;
    enum key_type type;
    uint64_t count; /* of elements so far */
    const struct rdb_room *room;
    const struct rdb_format *format;
    struct reader in;
    struct rdb_pack pack;
    uint64_t left;    /* elements or packs that were not begun */
    uint64_t base_ms; /* from which expiries count */
    char digits[3][RDB_DIGITS_SIZE];
};

/* Keeps @room and the body of @value. */
void rdb_read_begin(struct rdb_reader *reader, const struct rdb_value *value,
                    const struct rdb_room *room);
/* False at the end, or see reader.status. @element is borrowed until the next call. Names may repeat. Not of a
 * stream. */
bool rdb_read(struct rdb_reader *reader, struct element *element);
const char *rdb_foreign_name(const struct rdb_reader *reader); /* "an array" */

/* ---- files (rdb_file.c) --------------------------------------------------------------------------------- */

struct rdb_file {
    struct reader in;
    const char *wrong; /* Why it cannot be read on; NULL: it can. */
    bool is_aof;       /* The reason is that it is an append-only file, or a part of one. */
    uint16_t version;
    uint64_t database; /* of the last key */
    uint64_t checksum; /* At the end: of all bytes before it; 0: none was written. */
    /* If the caller sets it: collects the function libraries, as the body of a payload of rdb_function.h. */
    struct buf *functions;
    char digits[RDB_DIGITS_SIZE];
};

struct rdb_entry {
    struct slice key;   /* Borrowed until the next one; may lie in rdb_room.name. */
    uint64_t expiry_ms; /* Unix time; 0: never. */
    struct rdb_value value;
};

#define RDB_FILE_HEAD_SIZE 512u /* rdb_file_begin() looks at no more. */

/* Keeps @bytes. */
void rdb_file_begin(struct rdb_file *file, struct slice bytes);
/* False at the end, where file.in stands behind the checksum, or see file.wrong. Of a value only the extent is
 * verified. */
bool rdb_file_next(struct rdb_file *file, const struct rdb_room *room, struct rdb_entry *entry);

#endif
