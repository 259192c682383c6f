/* kvctl export: the command line, and the export to an RDB file. See docs/using/exporting.md. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/copy/index_aux.h"
#include "client/kvctl/copy/mirror.h"
#include "client/kvctl/ctl_encryption.h"
#include "client/kvctl/ctl_util.h"

#define PAYLOAD_TRAILER_SIZE 10u

enum { OPCODE_SELECT = 254, OPCODE_END };

/* ---- the RDB file ---------------------------------------------------------------------------- */

/* The option --format: the versions for data that servers encode differently. */
static const struct format {
    const char *name;
    uint16_t field_ttl_version;
    uint16_t ambiguous_version; /* See encoder.is_ambiguous. */
    const char *ambiguous_readers;
} formats[] = {
    {"redis", RDB_VERSION_7_4, RDB_VERSION_REDIS, "Redis 8.8 or newer"},
    {"redis7", RDB_VERSION_7_4, RDB_VERSION_7_0, "Redis 7"},
    {"valkey", RDB_VERSION_VALKEY, RDB_VERSION_VALKEY, "Valkey 9.1 or newer"},
};

/* For a stream with encoder.is_extended. */
static uint16_t version_of_extended(const struct mirror_walk *walk, const struct format *format)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    struct ctl_import *import = walk->mirror->import;
    if (format == NULL) {
        ctl_import_fail(import, CTL_REFUSED, "format",
                        "the stream \"%s\" uses XNACK or IDMP; give --format redis (8.8 or newer) "
                        "to keep their state, or --format redis7 or valkey to export without it",
                        ctl_import_key_text(walk->item.key, text));
    } else if (format->ambiguous_version == RDB_VERSION_REDIS) {
        return RDB_VERSION_REDIS;
    } else {
        target_note_downgrade(import, walk->item.key);
    }
    return RDB_VERSION_7_0;
}

/* @format is NULL without the option. */
static uint16_t version_of_key(const struct mirror_walk *walk, const struct format *format)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    struct ctl_import *import = walk->mirror->import;
    uint16_t version = encoder_version_of(&walk->mirror->encoder, walk->stored, &walk->item);
    if (walk->mirror->encoder.is_extended) version = version_of_extended(walk, format);
    if (version == RDB_VERSION_7_4) {
        if (format != NULL) return format->field_ttl_version;
        ctl_import_fail(
            import, CTL_REFUSED, "format",
            "the hash \"%s\" has fields with a TTL, which Redis and Valkey encode differently; "
            "give --format redis (7.4 or newer) or --format valkey (9 or newer)",
            ctl_import_key_text(walk->item.key, text));
    }
    if (!walk->mirror->encoder.is_ambiguous) return version;
    (void)ctl_import_key_text(walk->item.key, text);
    if (format == NULL) {
        ctl_import_fail(import, CTL_REFUSED, "format",
                        "the stream \"%s\" has a string of 16378 or 2097146 bytes, which releases "
                        "encode differently; give --format redis7, redis (8.8 or newer) or valkey "
                        "(9.1 or newer), or export to the running server",
                        text);
        return version;
    }
    ctl_note(import->ctl, &import->progress,
             "load this file only in %s: the stream \"%s\" can crash other releases",
             format->ambiguous_readers, text);
    return format->ambiguous_version;
}

/* A node's own files must restore all of its data. */
static bool has_indexes(const struct mirror *mirror)
{
    return mirror->import->ctl->is_helper && mirror->indexes.size > 0;
}

static uint16_t lowest_version(struct mirror *mirror, const struct format *format)
{
    uint16_t version = has_indexes(mirror) ? RDB_VERSION_4_0 : RDB_VERSION_2_6;
    if (mirror->import->library_count > 0) version = RDB_VERSION_7_0;
    for (struct mirror_walk walk = {.mirror = mirror, .activity = "inspecting"};
         mirror_next(&walk);) {
        const uint16_t needed = version_of_key(&walk, format);
        if (needed > version) version = needed;
    }
    return version;
}

static void write_keys(struct mirror *mirror)
{
    struct ctl_import *import = mirror->import;
    struct encoder *encoder = &mirror->encoder;
    uint32_t selected = SPACE_DATABASES;
    for (struct mirror_walk walk = {.mirror = mirror, .activity = "exporting"};
         mirror_next(&walk);) {
        if (walk.database != selected) {
            buf_u8(&encoder->out, OPCODE_SELECT);
            buf_u8(&encoder->out, (uint8_t)ctl_import_target(import, walk.database));
            selected = walk.database;
        }
        const enum encoder_result result = encoder_append(encoder, walk.stored, &walk.item);
        CHECK(result != ENCODER_FIELD_TTLS);
        import->copied_count += result == ENCODER_OK;
        import->expired_count += result == ENCODER_EXPIRED;
        if (import->ctl->on_key != NULL) import->ctl->on_key(import->copied_count);
    }
}

static bool encode(struct mirror *mirror, FILE *file, struct slice libraries)
{
    struct encoder *encoder = &mirror->encoder;
    encoder->file = file;
    encoder->flushed_size = encoder->checksum = 0;
    buf_printf(&encoder->out, encoder->version >= RDB_VERSION_VALKEY ? "VALKEY%03u" : "REDIS%04u",
               encoder->version);
    if (has_indexes(mirror)) index_aux_write(&encoder->out, buf_slice(&mirror->indexes));
    buf_append(&encoder->out, libraries.data, libraries.size);
    write_keys(mirror);
    if (!mirror_is_ok(mirror)) return false;
    buf_u8(&encoder->out, OPCODE_END);
    encoder_flush(encoder);
    buf_u64(&encoder->out, encoder->checksum);
    encoder_flush(encoder);
    return mirror_is_ok(mirror);
}

static ssize_t discard(void *cookie, const char *data, size_t size)
{
    (void)cookie;
    (void)data;
    return (ssize_t)size;
}

/* The data and its time are fixed, so a second pass gives the same bytes. That needs no plaintext on disk. */
static bool write_size(struct mirror *mirror, FILE *file, struct slice libraries)
{
    FILE *sink = fopencookie(NULL, "w", (cookie_io_functions_t){.write = discard});
    const bool ok = sink != NULL && encode(mirror, sink, libraries);
    if (sink != NULL) (void)fclose(sink);
    if (ok && fprintf(file, "$%" PRIu64 "\r\n", mirror->encoder.flushed_size) > 0) return true;
    ctl_import_fail(mirror->import, CTL_REFUSED, "file", "cannot write the file's size");
    return false;
}

static bool write_rdb(struct mirror *mirror, FILE *file, const struct format *format)
{
    struct ctl_import *import = mirror->import;
    struct buf libraries = {0};
    if (import->ctl->pass_size > 0)
        mirror->passes = mirror_passes_create(import->ctl->index_size, import->ctl->pass_size);
    if (!mirror_load(mirror) || !mirror_find_corrupt(mirror)) return false;
    if (ctl_import_selects_all(import))
        import->library_count = dataset_libraries(&mirror->shards[0]->dataset, &libraries);
    if (import->ctl->is_helper) {
        mirror_assume_indexes(mirror);
    } else {
        mirror_copy_indexes(mirror, false);
    }
    mirror->encoder.file = file;
    mirror->encoder.version = lowest_version(mirror, format);

    const bool ok = (!import->ctl->writes_size ||
                     write_size(mirror, file, buf_slice(&libraries))) &&
                    encode(mirror, file, buf_slice(&libraries));
    buf_close(&libraries);
    if (!ok) return false;

    import->copied_size = mirror->encoder.flushed_size;
    import->revision = replay_revision(mirror->shards[0]->replay);
    import->time_ms = mirror_checkpoint(mirror).time_ms;
    return true;
}

/* Renames without replacing, and syncs the directory. Some network file systems support only link(). */
static bool publish(const char *temporary, const char *path)
{
    char directory[PATH_MAX];
    if (renameat2(AT_FDCWD, temporary, AT_FDCWD, path, RENAME_NOREPLACE) != 0 &&
        (errno != EINVAL || link(temporary, path) != 0))
        return false;
    (void)snprintf(directory, sizeof directory, "%s", path);
    const int fd = open(dirname(directory), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const bool is_synced = fd >= 0 && fsync(fd) == 0;
    if (fd >= 0) (void)close(fd);
    return is_synced;
}

static void write_file(struct mirror *mirror, const char *path, const struct format *format)
{
    char temporary[PATH_MAX + 16];
    struct stat status;
    if (lstat(path, &status) == 0) {
        ctl_import_fail(
            mirror->import, CTL_REFUSED, "file",
            "%s already exists; remove it, choose another name, or give - for standard output",
            path);
        return;
    }
    (void)snprintf(temporary, sizeof temporary, "%s.tmp-XXXXXX", path);
    const int fd = mkostemp(temporary, O_CLOEXEC);
    FILE *file = fd >= 0 ? fdopen(fd, "w") : NULL;
    if (file == NULL || !write_rdb(mirror, file, format) || fsync(fd) != 0 ||
        !publish(temporary, path))
        ctl_import_fail(mirror->import, CTL_REFUSED, "file", "cannot write %s: %s", path,
                        strerror(errno));
    if (file != NULL) (void)fclose(file); /* It is synced, or discarded. */
    if (fd >= 0) (void)unlink(temporary);
}

/* ---- the command line ------------------------------------------------------------------------ */

static void export_file(struct mirror *mirror, const struct ctl_args *args)
{
    static const enum ctl_option server_options[] = {
        CTL_OVERWRITE,   CTL_FOLLOW,     CTL_PRUNE,   CTL_TARGET_CACERT,
        CTL_TARGET_CERT, CTL_TARGET_KEY, CTL_DRY_RUN, CTL_FORCE};
    struct ctl_import *import = mirror->import;
    const char *path = args->words[0].data;
    const char *port = strrchr(path, ':');
    const char *name = args->options[CTL_FORMAT].data;
    const struct format *format = NULL;
    int64_t number = 0;
    for (size_t i = 0; name != NULL && i < sizeof formats / sizeof formats[0]; i++) {
        if (slice_equal_fold(slice_text(name), formats[i].name)) format = &formats[i];
    }
    if (name != NULL && format == NULL)
        ctl_import_fail(import, CTL_USAGE, "usage", "--format takes redis7, redis or valkey");
    if (path[0] == 0 || (port != NULL && strchr(path, '/') == NULL &&
                         ctl_number(kv_text(port + 1), 1024, UINT16_MAX, &number)))
        ctl_import_fail(import, CTL_USAGE, "usage",
                        "give a server as redis://HOST:PORT, or a file as ./NAME");
    for (size_t i = 0; i < sizeof server_options / sizeof server_options[0]; i++) {
        if (!ctl_is_given(args, server_options[i])) continue;
        ctl_import_fail(import, CTL_USAGE, "usage", "%s is for redis://HOST:PORT, not for a file",
                        ctl_option_name(server_options[i]));
    }
    import->is_quiet = streq(path, "-");
    if (import->is_quiet && (import->ctl->json || isatty(STDOUT_FILENO) == 1))
        ctl_import_fail(import, CTL_USAGE, "usage",
                        "- writes binary data: redirect standard output, and omit -o json");
    if (!ctl_import_connect(import)) return;
    if (import->is_quiet) {
        (void)write_rdb(mirror, stdout, format); /* A failure is sticky. */
    } else {
        write_file(mirror, path, format);
    }
}

static void export_server(struct mirror *mirror, const struct ctl_args *args)
{
    struct ctl_import *import = mirror->import;
    struct ctl_redis_url *url = &mirror->target.url;
    const char *error = ctl_redis_url_from_args(args, true, url);
    if (error == NULL && url->database >= 0 && import->target_database >= 0)
        error = "it names a database, and so does --db";
    if (error != NULL) ctl_import_fail(import, CTL_USAGE, "usage", "the target's URL: %s", error);
    if (ctl_is_given(args, CTL_FORMAT))
        ctl_import_fail(import, CTL_USAGE, "usage",
                        "--format is for a file; a server's format is detected");
    /* Many URLs end in /0 by habit. That is harmless unless --prune could delete keys in other databases. */
    const bool is_default = url->database == 0 && import->only_database < 0 && !import->prunes;
    if (url->database >= 0 && !is_default) import->target_database = url->database;
    mirror_run(mirror);
}

static void run(struct ctl_import *import, const struct ctl_args *args)
{
    struct mirror mirror;
    const bool is_server = strstr(args->words[0].data, "://") != NULL;
    import->is_export = true;
    ctl_encryption_prepare_warning(
        import->ctl, args,
        is_server ? "the target stores plaintext, unless it has encryption of its own"
                  : "an RDB file is plaintext: pipe `kvctl export -` into a tool such as age");
    mirror_init(&mirror, import, args);
    (is_server ? export_server : export_file)(&mirror, args);
    if (import->exit == CTL_DONE && !import->ctl->is_helper) {
        ctl_note(import->ctl, &import->progress,
                 "not exported: users, cached scripts, quotas and lock fencing tokens%s",
                 ctl_import_selects_all(import)
                     ? ""
                     : "; with --source-db or --prefix, also function libraries");
    }
    mirror_close(&mirror);
}

enum ctl_exit ctl_export(struct ctl *ctl, const struct ctl_args *args)
{
    return ctl_import_run(ctl, args, run);
}

/* The payload of FUNCTION DUMP is the body of such a file, followed by a version and a checksum. */
enum ctl_exit ctl_export_functions(struct ctl *ctl)
{
    const struct kv_reply *reply = NULL;
    struct buf file = {0};
    const enum ctl_exit exit = ctl_connect(ctl);
    if (exit != CTL_DONE) return exit;
    const enum kv_err err = ctl_query(ctl->kv, "FUNCTION", "DUMP", &reply);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (reply->type != KV_STRING || reply->size < PAYLOAD_TRAILER_SIZE)
        return ctl_complain(ctl, CTL_REFUSED, "failed", "unexpected reply to FUNCTION DUMP");

    buf_printf(&file, "REDIS%04u", RDB_VERSION_7_0);
    buf_append(&file, reply->data, reply->size - PAYLOAD_TRAILER_SIZE);
    buf_u8(&file, OPCODE_END);
    buf_u64(&file, rdb_checksum_update(0, buf_slice(&file)));
    if (ctl->writes_size) (void)printf("$%" PRIu64 "\r\n", file.size);
    (void)fwrite(file.data, 1, file.size, stdout); /* ctl_flush() reports a failure. */
    buf_close(&file);
    return CTL_DONE;
}
