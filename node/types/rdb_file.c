/* rdb_file.c - iterates over the keys of an RDB file. Values have no length prefix, so each is skipped by its layout
 * (rdb_inner.h). */
#include "node/types/rdb_inner.h"

#define HEAD_SIZE 9u
#define VERSION_CHECKSUM 5u /* the first that has one */
#define EOF_MARK_SIZE 40u
#define DEPTH_MAX 3u /* of the parentheses of a layout */

/* What may stand in the place of a value's code. */
enum note {
    NOTE_EXTRA = 243, /* Redis: what modules keep with a key. Valkey: slots on their way. */
    NOTE_SLOT,
    NOTE_FUNCTION,
    NOTE_MODULE = 247,
    NOTE_IDLE,
    NOTE_FREQUENCY,
    NOTE_PROPERTY,
    NOTE_SIZES,
    NOTE_EXPIRY_MS,
    NOTE_EXPIRY_S,
    NOTE_DATABASE,
    NOTE_END,
};

static void pass_simple(struct reader *in, char part)
{
    if (strchr("snv", part) != NULL) {
        (void)rdb_string_take(in);
    } else if (part == 'l' || part == 'r') {
        (void)rdb_length(in);
    } else if (part == 't') {
        const uint8_t size = reader_u8(in);
        if (size < RDB_SCORE_NAN) (void)reader_bytes(in, size);
    } else {
        (void)reader_bytes(in, part == 'e' || part == 'f' ? 8 : (uint64_t)(part - '0'));
    }
}

/* The one of @parts that the input chose by @tag. */
static void pass_tagged(struct reader *in, uint64_t tag, const char *parts)
{
    if (tag < strlen(parts)) {
        pass_simple(in, parts[tag]);
    } else {
        in->bad = true;
    }
}

static void pass_module(struct reader *in)
{
    for (uint64_t tag = rdb_length(in); tag != 0 && !in->bad; tag = rdb_length(in)) {
        pass_tagged(in, tag - 1, "ll48s");
    }
}

/* A count; whether a cursor follows; for each element its index, a tag and the value. */
static void pass_array(struct reader *in)
{
    uint64_t left = rdb_length(in);
    if (rdb_length(in) != 0) (void)rdb_length(in);
    for (; left > 0 && !in->bad; left--) {
        (void)rdb_length(in);
        pass_tagged(in, rdb_length(in), "s88s");
    }
}

static void pass_part(struct reader *in, char part, const struct rdb_room *room)
{
    const uint8_t *begin = in->at;
    if (part == 'm') {
        pass_module(in);
    } else if (part == 'a') {
        pass_array(in);
    } else {
        pass_simple(in, part);
    }
    rdb_work(room, (uint64_t)(in->at - begin));
}

static void pass(struct reader *in, const char *layout, const struct rdb_room *room)
{
    struct loop {
        const char *begin;
        uint64_t left; /* rounds, this one included; 0: its parts are not there */
    } loops[1 + DEPTH_MAX] = {{.left = 1}};
    struct loop *loop = loops;
    for (const char *at = layout; *at != 0 && !in->bad; at++) {
        if (*at == '(') {
            CHECK(loop < loops + DEPTH_MAX);
            loop[1] = (struct loop){.begin = at, .left = loop->left > 0 ? rdb_length(in) : 0};
            loop++;
        } else if (*at != ')') {
            if (loop->left > 0) pass_part(in, *at, room);
        } else if (loop->left > 1) {
            loop->left--;
            at = loop->begin;
        } else {
            CHECK(loop > loops);
            loop--;
        }
    }
}

/* The digits behind @magic; 0: there is something else. */
static uint16_t version_of(struct slice head, const char *magic)
{
    uint32_t version = 0;
    if (head.size != HEAD_SIZE || memcmp(head.data, magic, strlen(magic)) != 0) return 0;
    for (uint64_t i = strlen(magic); i < HEAD_SIZE; i++) {
        if (head.data[i] < '0' || head.data[i] > '9') return 0;
        version = version * 10 + head.data[i] - '0';
    }
    return (uint16_t)version;
}

static bool has_at(struct slice bytes, uint64_t offset, const char *text)
{
    const uint64_t size = strlen(text);
    return bytes.size >= offset + size && memcmp(bytes.data + offset, text, size) == 0;
}

/* An append-only file has commands in RESP, and annotations with times. */
static bool has_commands(struct slice bytes)
{
    if (has_at(bytes, 0, "#TS:")) return true;
    return bytes.size >= 2 && bytes.data[0] == '*' && bytes.data[1] >= '0' && bytes.data[1] <= '9';
}

static void refuse_aof(struct rdb_file *file, const char *wrong)
{
    file->wrong = wrong;
    file->is_aof = true;
}

#define COMPRESSED(tool, how)                                                                      \
    "it is compressed with " tool "; pipe it through " how " into kvctl import -"

/* Names what it is instead of an RDB file. */
static void refuse_head(struct rdb_file *file, struct slice bytes)
{
    static const struct {
        uint64_t offset;
        const char *magic, *wrong;
    } formats[] = {
        {0, "\x1f\x8b", COMPRESSED("gzip", "gzip -dc")},
        {0, "\x28\xb5\x2f\xfd", COMPRESSED("zstd", "zstd -dc")},
        {0, "\3757zXZ", COMPRESSED("xz", "xz -dc")},
        {0, "BZh", COMPRESSED("bzip2", "bzip2 -dc")},
        {0, "\x04\x22\x4d\x18", COMPRESSED("lz4", "lz4 -dc")},
        {0, "PK\x03\x04", "it is a zip archive; extract the RDB file from it"},
        {257, "ustar", "it is a tar archive; extract the RDB file from it"},
    };
    file->wrong = "it has no RDB file header";
    for (size_t i = 0; i < sizeof formats / sizeof formats[0]; i++) {
        if (has_at(bytes, formats[i].offset, formats[i].magic)) file->wrong = formats[i].wrong;
    }
    if (has_commands(bytes)) refuse_aof(file, "it is an append-only file");
    if (has_at(bytes, 0, "file ")) refuse_aof(file, "it is the manifest of an append-only file");
}

void rdb_file_begin(struct rdb_file *file, struct slice bytes)
{
    *file = (struct rdb_file){.in = reader_of(bytes)};
    const struct slice head = reader_bytes(&file->in, HEAD_SIZE);
    file->version = version_of(head, "REDIS") | version_of(head, "VALKEY");
    if (file->version == 0) refuse_head(file, bytes);
}

/* Redis 7 sets aof-base, Redis 4 to 6 aof-preamble. The value is the text or the number 0 in an RDB file. */
static void take_property(struct rdb_file *file, const struct rdb_room *room)
{
    const struct rdb_string name = rdb_string_take(&file->in);
    const struct rdb_string value = rdb_string_take(&file->in);
    rdb_work(room, name.bytes.size + value.bytes.size);
    const char one = value.first == RDB_STRING_INT ? 1 : '1';
    if (file->in.bad || !slice_equal(value.bytes, slice_of(&one, 1))) return;
    if (slice_equal_fold(name.bytes, "aof-base") || slice_equal_fold(name.bytes, "aof-preamble"))
        refuse_aof(file, "it is the base or the RDB preamble of an append-only file");
}

static void take_function(struct rdb_file *file, const struct rdb_room *room)
{
    const uint8_t *begin = file->in.at;
    pass(&file->in, "s", room);
    if (file->functions == NULL || file->in.bad) return;
    buf_u8(file->functions, NOTE_FUNCTION);
    buf_append(file->functions, begin, (uint64_t)(file->in.at - begin));
}

static void check_trailer(struct rdb_file *file)
{
    const struct slice rest = slice_of(file->in.at, (uint64_t)(file->in.end - file->in.at));
    bool is_mark = rest.size == EOF_MARK_SIZE;
    for (uint64_t i = 0; is_mark && i < rest.size; i++)
        is_mark = rest.data[i] != 0 && strchr("0123456789abcdef", rest.data[i]) != NULL;
    if (rest.size == 0 || is_mark) return;
    file->wrong = "unknown data follows its end; make a new copy of the file";
    if (has_commands(rest)) refuse_aof(file, "it is an append-only file with an RDB preamble");
}

/* 0 and what is below are in the past, too. */
static uint64_t expiry_of(int64_t unix_ms)
{
    return unix_ms > 0 ? (uint64_t)unix_ms : 1;
}

/* False: @code is no note. */
static bool take_note(struct rdb_file *file, uint8_t code, const struct rdb_room *room,
                      struct rdb_entry *entry)
{
    struct reader *in = &file->in;
    switch (code) {
    case NOTE_EXTRA: pass(in, file->version >= RDB_VERSION_VALKEY ? "s(ll)" : "(4m)", room); break;
    case NOTE_SLOT: pass(in, "lll", room); break;
    case NOTE_FUNCTION: take_function(file, room); break;
    case NOTE_MODULE: pass(in, "lm", room); break;
    case NOTE_IDLE: pass(in, "l", room); break;
    case NOTE_FREQUENCY: pass(in, "1", room); break;
    case NOTE_PROPERTY: take_property(file, room); break;
    case NOTE_SIZES: pass(in, "ll", room); break;
    case NOTE_EXPIRY_MS: entry->expiry_ms = expiry_of((int64_t)reader_u64(in)); break;
    case NOTE_EXPIRY_S: entry->expiry_ms = expiry_of((int64_t)reader_u32(in) * 1000); break;
    case NOTE_DATABASE: file->database = rdb_length(in); break;
    default: return false;
    }
    return true;
}

static void take_key(struct rdb_file *file, const struct rdb_room *room, struct rdb_entry *entry)
{
    const char *layout = rdb_format_of(&entry->value)->body;
    if (layout == NULL) {
        file->wrong = "a value has an unknown encoding: it is corrupt, or from a newer server";
        return;
    }
    struct rdb_string key = rdb_string_take(&file->in);
    if (rdb_string_unpack(&key, room, room->name, file->digits) != RDB_OK) file->in.bad = true;
    const uint8_t *begin = file->in.at;
    pass(&file->in, layout, room);
    entry->key = key.bytes;
    entry->value.body = slice_of(begin, (uint64_t)(file->in.at - begin));
}

bool rdb_file_next(struct rdb_file *file, const struct rdb_room *room, struct rdb_entry *entry)
{
    *entry = (struct rdb_entry){.value.version = file->version};
    if (file->wrong != NULL) return false;
    do {
        entry->value.code = reader_u8(&file->in);
    } while (!file->in.bad && take_note(file, entry->value.code, room, entry));
    if (file->is_aof) return false;
    if (entry->value.code != NOTE_END) {
        take_key(file, room, entry);
    } else if (file->version >= VERSION_CHECKSUM) {
        file->checksum = reader_u64(&file->in);
    }
    if (file->in.bad) file->wrong = "it is truncated or corrupt";
    if (file->wrong == NULL && entry->value.code == NOTE_END) check_trailer(file);
    return file->wrong == NULL && entry->value.code != NOTE_END;
}
