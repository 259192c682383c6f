#include "client/kvctl/backup/s3_profile.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/backup/small_file.h"
#include "storage/base/input.h"

struct slice s3_getenv(const char *name)
{
    const char *value = getenv(name);
    return input_trim(slice_text(value != NULL ? value : ""));
}

bool s3_copy_value(struct slice value, char *text, size_t size)
{
    text[0] = 0;
    if (value.size >= size) return false;
    for (uint64_t i = 0; i < value.size; i++) {
        if (value.data[i] < ' ' || value.data[i] == 0x7f) return false;
    }
    if (value.size > 0) memcpy(text, value.data, value.size);
    text[value.size] = 0;
    return true;
}

static void read_file(struct s3_profile *profile, enum s3_profile_file file, const char *variable,
                      const char *default_path)
{
    const struct slice configured = s3_getenv(variable);
    const struct slice home = s3_getenv("HOME");
    struct slice name = configured.size > 0 ? configured : slice_text(default_path);
    struct buf path = {0};
    if (name.size > 1 && memcmp(name.data, "~/", 2) == 0) {
        buf_append(&path, home.data, home.size);
        name = slice_of(name.data + 1, name.size - 1);
    }
    buf_append(&path, name.data, name.size);
    buf_u8(&path, 0);
    const int code = small_file_read_text((const char *)path.data, &profile->files[file]);
    if (code != 0 && (code != ENOENT || configured.size > 0) && profile->error[0] == 0) {
        (void)snprintf(profile->error, sizeof profile->error, "cannot read %s: %s",
                       (const char *)path.data, strerror(code));
    }
    buf_close(&path);
}

void s3_profile_open(struct s3_profile *profile)
{
    *profile = (struct s3_profile){.name = s3_getenv("AWS_PROFILE")};
    if (profile->name.size == 0) profile->name = s3_getenv("AWS_DEFAULT_PROFILE");
    profile->is_named = profile->name.size > 0;
    if (!profile->is_named) profile->name = slice_text("default");
    read_file(profile, S3_CREDENTIALS_FILE, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials");
    read_file(profile, S3_CONFIG_FILE, "AWS_CONFIG_FILE", "~/.aws/config");
}

void s3_profile_close(struct s3_profile *profile)
{
    for (int file = 0; file < S3_FILE_COUNT; file++) small_file_wipe(&profile->files[file]);
}

/* Splits @text at the first @separator, and trims both parts. */
static bool split(struct slice text, char separator, struct slice *before, struct slice *after)
{
    const uint8_t *at = text.size > 0 ? memchr(text.data, separator, text.size) : NULL;
    if (at == NULL) return false;
    const uint64_t size = (uint64_t)(at - text.data);
    *before = input_trim(slice_of(text.data, size));
    *after = input_trim(slice_of(at + 1, text.size - size - 1));
    return true;
}

/* Matches "[NAME]" and "[KIND NAME]". */
static bool is_section(struct slice line, const char *kind, struct slice wanted)
{
    struct slice name;
    struct slice first;
    struct slice rest;
    if (!split(slice_of(line.data + 1, line.size - 1), ']', &name, &rest)) return false;
    if (split(name, ' ', &first, &rest) && slice_equal_fold(first, kind)) name = rest;
    return input_value(name, &name) == NULL && slice_equal(name, wanted);
}

static struct slice find(struct slice text, const char *kind, struct slice section, const char *key)
{
    struct slice found = slice_text("");
    struct slice parent =
        found; /* A key without a value. Lines with a deeper indent are nested in it. */
    int64_t parent_indent = 0;
    bool is_inside = false;
    for (struct slice raw; input_line(&text, &raw);) {
        const struct slice line = input_trim(raw);
        struct slice name;
        struct slice value;
        if (line.size == 0 || line.data[0] == '#' || line.data[0] == ';') continue;
        if (line.data[0] == '[') is_inside = is_section(line, kind, section);
        if (line.data - raw.data <= parent_indent) parent.size = 0;
        if (!is_inside) continue;
        /* The first "=" or ":" ends the name. */
        const bool has_equals = split(line, '=', &name, &value);
        if (!has_equals || memchr(name.data, ':', name.size) != NULL) {
            if (!split(line, ':', &name, &value)) continue;
        }
        char path[64];
        (void)snprintf(path, sizeof path, "%.*s%s%.*s", (int)parent.size, (const char *)parent.data,
                       parent.size > 0 ? "." : "", (int)name.size, (const char *)name.data);
        if (slice_equal_fold(slice_text(path), key)) found = value;
        if (value.size > 0 || parent.size > 0) continue;
        parent = name;
        parent_indent = line.data - raw.data;
    }
    /* The shell interprets the quotes and comments of a command. */
    if (strcmp(key, "credential_process") == 0) return found;
    struct slice value;
    return input_value(slice_of(found.data, input_value_size(found)), &value) == NULL ? value
                                                                                      : found;
}

struct slice s3_profile_get_from(const struct s3_profile *profile, enum s3_profile_file file,
                                 const char *key)
{
    const struct slice text = buf_slice(&profile->files[file]);
    const struct slice value = find(text, "profile", profile->name, key);
    const struct slice services = find(text, "profile", profile->name, "services");
    return value.size > 0 || services.size == 0 ? value : find(text, "services", services, key);
}

struct slice s3_profile_get(const struct s3_profile *profile, const char *variable, const char *key)
{
    struct slice value = variable != NULL ? s3_getenv(variable) : slice_text("");
    if (value.size == 0) value = s3_profile_get_from(profile, S3_CREDENTIALS_FILE, key);
    return value.size > 0 ? value : s3_profile_get_from(profile, S3_CONFIG_FILE, key);
}
