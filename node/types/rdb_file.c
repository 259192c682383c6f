/* rdb_file.c - iterates over the keys of an RDB file. Values have no length prefix, so each is skipped by its layout
 * (rdb_inner.h). */
#include "node/types/rdb_inner.h"

#define HEADER_SIZE 9u
#define VERSION_CHECKSUM 5u /* The first version with a checksum. */
#define EOF_MARK_SIZE 40u
#define DEPTH_MAX 3u /* Nesting depth of parentheses in a layout. */

/* Opcodes that can appear in place of a value's type code. */
enum opcode {
    OPCODE_EXTRA = 243, /* Redis: module metadata of a key. Valkey: slots being migrated. */
    OPCODE_SLOT_INFO,
    OPCODE_FUNCTION,
    OPCODE_MODULE_AUX = 247,
    OPCODE_IDLE,
    OPCODE_FREQ,
    OPCODE_AUX,
    OPCODE_RESIZEDB,
    OPCODE_EXPIRETIME_MS,
    OPCODE_EXPIRETIME,
    OPCODE_SELECTDB,
    OPCODE_EOF,
};

static void skip_simple(struct rdb_input *in, char part)
{
    if (strchr("snv", part) != NULL) {
        (void)rdb_string_read(in);
    } else if (part == 'l' || part == 'r') {
        (void)rdb_length(in);
    } else if (part == 't') {
        const uint8_t size = rdb_input_u8(in);
        if (size < RDB_SCORE_NAN) (void)rdb_input_skip(in, size);
    } else {
        (void)rdb_input_skip(in, part == 'e' || part == 'f' ? 8 : (uint64_t)(part - '0'));
    }
}

/* Skips the one of @parts that @tag selects. */
static void skip_tagged(struct rdb_input *in, uint64_t tag, const char *parts)
{
    if (tag < strlen(parts)) {
        skip_simple(in, parts[tag]);
    } else {
        in->bad = true;
    }
}

static void skip_module(struct rdb_input *in)
{
    for (uint64_t tag = rdb_length(in); tag != RDB_MODULE_EOF && !in->bad; tag = rdb_length(in)) {
        skip_tagged(in, tag - 1, "ll48s");
    }
}

/* Layout: a count, a flag for an optional cursor, then each element's index, tag and value. */
static void skip_array(struct rdb_input *in)
{
    uint64_t left = rdb_length(in);
    if (rdb_length(in) != 0) (void)rdb_length(in);
    for (; left > 0 && !in->bad; left--) {
        (void)rdb_length(in);
        skip_tagged(in, rdb_length(in), "s88s");
    }
}

static void skip_part(struct rdb_input *in, char part, const struct rdb_scratch *room)
{
    const uint8_t *begin = in->at;
    if (part == 'm') {
        skip_module(in);
    } else if (part == 'a') {
        skip_array(in);
    } else {
        skip_simple(in, part);
    }
    rdb_work(room, (uint64_t)(in->at - begin));
}

static void skip(struct rdb_input *in, const char *layout, const struct rdb_scratch *room)
{
    struct loop {
        const char *begin;
        uint64_t left; /* Iterations left, including this one; 0: the parts are absent. */
    } loops[1 + DEPTH_MAX] = {{.left = 1}};
    struct loop *loop = loops;
    for (const char *at = layout; *at != 0 && !in->bad; at++) {
        if (*at == '(') {
            CHECK(loop < loops + DEPTH_MAX);
            loop[1] = (struct loop){.begin = at, .left = loop->left > 0 ? rdb_length(in) : 0};
            loop++;
        } else if (*at != ')') {
            if (loop->left > 0) skip_part(in, *at, room);
        } else if (loop->left > 1) {
            loop->left--;
            at = loop->begin;
        } else {
            CHECK(loop > loops);
            loop--;
        }
    }
}

/* Returns the version number after @magic, or 0 if the header does not match. */
static uint16_t version_of(struct slice head, const char *magic)
{
    uint32_t version = 0;
    if (head.size != HEADER_SIZE || memcmp(head.data, magic, strlen(magic)) != 0) return 0;
    for (uint64_t i = strlen(magic); i < HEADER_SIZE; i++) {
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

static void reject_aof(struct rdb_file *file, const char *error)
{
    file->wrong = error;
    file->is_aof = true;
}

#define COMPRESSED(tool, how)                                                                      \
    "it is compressed with " tool "; pipe it through " how " into kvctl import -"

/* Reports the actual format of a file that has no RDB header. */
static void reject_header(struct rdb_file *file, struct slice bytes)
{
    static const struct {
        uint64_t offset;
        const char *magic, *error;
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
        if (has_at(bytes, formats[i].offset, formats[i].magic)) file->wrong = formats[i].error;
    }
    if (has_commands(bytes)) reject_aof(file, "it is an append-only file");
    if (has_at(bytes, 0, "file ")) reject_aof(file, "it is the manifest of an append-only file");
}

void rdb_file_begin_range(struct rdb_file *file, struct rdb_source *source, struct slice range)
{
    *file = (struct rdb_file){.in = rdb_input_of(source, range)};
    const struct slice head = rdb_input_bytes(&file->in, HEADER_SIZE);
    file->version = version_of(head, "REDIS") | version_of(head, "VALKEY");
    if (file->version == 0) reject_header(file, rdb_view_prefix(source, range, RDB_FILE_HEAD_SIZE));
}

void rdb_file_begin(struct rdb_file *file, struct slice bytes)
{
    rdb_file_begin_range(file, NULL, bytes);
}

/* Redis 7 sets aof-base, Redis 4 to 6 aof-preamble. The value is the text or the number 0 in an RDB file. */
static void read_aux_field(struct rdb_file *file, const struct rdb_scratch *room)
{
    const struct rdb_string name = rdb_string_read(&file->in);
    const struct rdb_string value = rdb_string_read(&file->in);
    rdb_work(room, name.bytes.size + value.bytes.size);
    const char one = value.first == RDB_STRING_INT ? 1 : '1';
    if (file->in.bad || file->is_aof_base ||
        !slice_equal(rdb_view_prefix(value.source, value.bytes, 2), slice_of(&one, 1)))
        return;
    const struct slice text = rdb_view_prefix(name.source, name.bytes, sizeof "aof-preamble");
    if (slice_equal_fold(text, "aof-base") || slice_equal_fold(text, "aof-preamble"))
        reject_aof(file, "it is the base or the RDB preamble of an append-only file");
}

static void read_function(struct rdb_file *file, const struct rdb_scratch *room)
{
    const uint8_t *begin = file->in.at;
    skip(&file->in, "s", room);
    if (file->functions == NULL || file->in.bad) return;
    buf_u8(file->functions, OPCODE_FUNCTION);
    rdb_append(file->functions, file->in.source, slice_of(begin, (uint64_t)(file->in.at - begin)));
}

static void read_module_data(struct rdb_file *file, const struct rdb_scratch *room)
{
    const uint8_t *begin = file->in.at;
    skip(&file->in, "lm", room);
    const struct slice data = slice_of(begin, (uint64_t)(file->in.at - begin));
    if (file->module_data != NULL && !file->in.bad)
        buf_append(file->module_data, &data, sizeof data);
}

static void check_trailer(struct rdb_file *file)
{
    const struct slice rest = rdb_view_prefix(file->in.source, rdb_input_rest(&file->in),
                                              EOF_MARK_SIZE + 1);
    bool is_mark = rest.size == EOF_MARK_SIZE;
    for (uint64_t i = 0; is_mark && i < rest.size; i++)
        is_mark = rest.data[i] != 0 && strchr("0123456789abcdef", rest.data[i]) != NULL;
    if (rest.size == 0 || is_mark || file->is_aof_base) return;
    file->wrong = "unknown data follows its end; make a new copy of the file";
    if (has_commands(rest)) reject_aof(file, "it is an append-only file with an RDB preamble");
}

/* Zero and negative times are in the past; they must not mean "never". */
static uint64_t expiry_of(int64_t unix_ms)
{
    return unix_ms > 0 ? (uint64_t)unix_ms : 1;
}

/* Returns false if @code is not an opcode, or is the EOF opcode. */
static bool read_opcode(struct rdb_file *file, uint8_t code, const struct rdb_scratch *room,
                        struct rdb_entry *entry)
{
    struct rdb_input *in = &file->in;
    switch (code) {
    case OPCODE_EXTRA:
        skip(in, file->version >= RDB_VERSION_VALKEY ? "s(ll)" : "(4m)", room);
        break;
    case OPCODE_SLOT_INFO: skip(in, "lll", room); break;
    case OPCODE_FUNCTION: read_function(file, room); break;
    case OPCODE_MODULE_AUX: read_module_data(file, room); break;
    case OPCODE_IDLE: skip(in, "l", room); break;
    case OPCODE_FREQ: skip(in, "1", room); break;
    case OPCODE_AUX: read_aux_field(file, room); break;
    case OPCODE_RESIZEDB: skip(in, "ll", room); break;
    case OPCODE_EXPIRETIME_MS: entry->expiry_ms = expiry_of((int64_t)rdb_input_u64(in)); break;
    case OPCODE_EXPIRETIME: entry->expiry_ms = expiry_of((int64_t)rdb_input_u32(in) * 1000); break;
    case OPCODE_SELECTDB: file->database = rdb_length(in); break;
    default: return false;
    }
    return true;
}

static void read_key(struct rdb_file *file, const struct rdb_scratch *room, struct rdb_entry *entry)
{
    const char *layout = rdb_format_of(&entry->value)->body;
    if (layout == NULL) {
        file->wrong = "a value has an unknown encoding: it is corrupt, or from a newer server";
        return;
    }
    struct rdb_string key = rdb_string_read(&file->in);
    /* A corrupt length must not load the rest of a source into memory. */
    const bool is_too_long = key.source != NULL && key.bytes.size > VALUE_SIZE_MAX;
    if (is_too_long || rdb_string_decode(&key, room, room->name, file->digits) != RDB_OK)
        file->in.bad = true;
    const uint8_t *begin = file->in.at;
    skip(&file->in, layout, room);
    entry->key = key.bytes;
    entry->value.body = slice_of(begin, (uint64_t)(file->in.at - begin));
}

bool rdb_file_next(struct rdb_file *file, const struct rdb_scratch *room, struct rdb_entry *entry)
{
    *entry = (struct rdb_entry){.value = {.version = file->version, .source = file->in.source}};
    if (file->wrong != NULL) return false;
    do {
        entry->value.code = rdb_input_u8(&file->in);
    } while (!file->in.bad && read_opcode(file, entry->value.code, room, entry));
    if (file->is_aof) return false;
    if (entry->value.code != OPCODE_EOF) {
        read_key(file, room, entry);
    } else if (file->version >= VERSION_CHECKSUM) {
        file->checksum = rdb_input_u64(&file->in);
    }
    if (file->in.bad) file->wrong = "it is truncated or corrupt";
    if (file->wrong == NULL && entry->value.code == OPCODE_EOF) check_trailer(file);
    return file->wrong == NULL && entry->value.code != OPCODE_EOF;
}
