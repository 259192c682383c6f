#include "node/server/host/host_auth.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sodium.h>
#include <sys/prctl.h>

#include "node/acl/audit_log.h"
#include "node/acl/users.h"
#include "node/commands/catalog.h"
#include "node/config/exposure.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_acl.h"
#include "node/server/host/host_acl_file.h"
#include "node/server/host/host_audit_log.h"
#include "node/server/host/host_disk.h"
#include "node/server/host/host_files.h"
#include "node/server/host/host_hash.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_net.h"
#include "node/server/host/host_options.h"
#include "node/server/host/host_work.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

static struct {
    struct config *config;
    struct core *core;
    struct slice user_lines; /* the `user` directives of redis.conf */
    bool is_data_replaced;   /* By Redis' files, once the listeners are open. */
    bool may_be_exempt;
    bool is_open;                        /* known to be open even before the log is read */
    uint64_t read_count, applied_number; /* See host_auth_file.number. */
    uint64_t saved_number;               /* Likewise, of the last write that succeeded. */
    uint64_t text_hash;                  /* Of the text that was last applied or written. */
    /* Validated before the core starts, and then applied. A pipe cannot be read twice. */
    struct host_auth_file first_file;
} auth;

/* The read for ACL LOAD, or the write for ACL SAVE. There is one at a time, so that they stay in order and a hung file
 * costs one thread. */
static struct {
    struct host_work work;
    struct host_auth_file file;
    bool is_write;
    bool is_held;      /* The work is in progress, or waits for a command to take its result. */
    bool is_unclaimed; /* It already waited at the last host_auth_tick(). */
} load;

/* ---- secrets ---------------------------------------------------------------------------------------------- */

static bool is_secret_flag(struct slice name)
{
    return config_is_secret(name) || slice_equal_fold(name, "user") ||
           slice_equal_fold(name, "rename-command") || slice_equal_fold(name, "masterauth") ||
           slice_equal_fold(name, "primaryauth") ||
           slice_equal_fold(name, "tls-client-key-file-pass");
}

char **host_auth_mask_secrets(int argc, char **argv)
{
    char **copy = mem_zero(((size_t)argc + 1) * sizeof *copy);
    for (int i = 0; i < argc; i++) copy[i] = mem_copy(argv[i], strlen(argv[i]) + 1);
    for (int i = 1; i < argc; i++) {
        const size_t size = strcspn(argv[i], "= ");
        if (strncmp(argv[i], "--", 2) != 0 || !is_secret_flag(slice_of(argv[i] + 2, size - 2)))
            continue;
        char *value = argv[i][size] != 0 ? argv[i] + size + 1 : argv[i + 1];
        if (value != NULL) memset(value, '*', strlen(value));
        for (int j = i + 1; j < argc && strncmp(argv[j], "--", 2) != 0; j++)
            memset(argv[j], '*', strlen(argv[j])); /* The rules of --user. */
    }
    return copy;
}

/* Disables core dumps and debugging by anyone but root. */
static void disable_dumps(void *context)
{
    (void)context;
    (void)prctl(PR_SET_DUMPABLE, 0);
}

static void protect_secret_options(const struct config *config)
{
    const char *const secrets[] = {config->requirepass,        config->acl_file,
                                   config->join_password,      config->http_password,
                                   config->tls_key_file,       config->peer_key_file,
                                   config->encryption_key_file};
    for (uint32_t i = 0; i < sizeof secrets / sizeof secrets[0]; i++) {
        if (secrets[i][0] != 0) disable_dumps(NULL);
    }
}

/* ---- users defined by options ----------------------------------------------------------------------------- */

void host_auth_set_users(struct slice lines)
{
    auth.user_lines = lines;
    if (lines.size > 0) disable_dumps(NULL);
}

static const char *source_of_users(void)
{
    if (auth.user_lines.size > 0) return "among the user directives";
    return auth.config->acl_file[0] != 0 ? "aclfile: " : "requirepass";
}

void host_auth_prepare_file(struct host_auth_file *file)
{
    *file = (struct host_auth_file){.number = ++auth.read_count};
    memcpy(file->path, auth.config->acl_file, sizeof file->path);
}

void host_auth_read_file(struct host_auth_file *file)
{
    buf_append(&file->text, auth.user_lines.data, auth.user_lines.size);
    if (file->path[0] != 0)
        file->err = host_options_read("aclfile", file->path, USERS_FILE_SIZE_MAX, &file->text,
                                      file->reason);
}

static void close_file(struct host_auth_file *file)
{
    password_wipe(buf_slice(&file->text));
    buf_close(&file->text);
}

static uint64_t hash_of(const struct host_auth_file *file)
{
    return hash64(file->text.size > 0 ? (const void *)file->text.data : "", file->text.size);
}

/* Loads the users into the core, or into @users for validation. */
static enum err apply_file(struct host_auth_file *file, struct users *users, char *message)
{
    if (file->err != OK) return err_say(file->err, message, "%s", file->reason);
    if (file->number < auth.applied_number)
        return err_say(ERR_AGAIN, message,
                       "aclfile: ACL LOAD or SAVE has overtaken this read: send SIGHUP again");

    const struct slice text = buf_slice(&file->text);
    const enum err err = users != NULL
                             ? users_configure(users, text, auth.config->requirepass, file->reason)
                         : file == &load.file ? cmd_acl_apply_file(auth.core, text, file->reason)
                                              : core_configure_users(auth.core, text, file->reason);
    if (err != OK)
        return err_say(err, message, "%s%.200s: %s", source_of_users(), file->path, file->reason);
    auth.applied_number = file->number;
    auth.text_hash = hash_of(file);
    return OK;
}

/* Only at startup, because it blocks. */
static enum err validate_users(bool *is_open, char *message)
{
    struct users users;
    struct catalog *catalog = mem_zero(sizeof *catalog);
    catalog_init(catalog);
    catalog->words.grants_channels = auth.config->grants_channels;
    users_init(&users, &catalog->words);
    users.is_single = auth.config->is_redis_server;
    host_auth_prepare_file(&auth.first_file);
    host_auth_read_file(&auth.first_file);
    const enum err err = apply_file(&auth.first_file, &users, message);
    *is_open = users_are_open(&users);
    users_close(&users);
    mem_free(catalog);
    return err;
}

static void run_load(void *file)
{
    host_auth_read_file(file);
}

static void run_save(void *context)
{
    struct host_auth_file *file = context;
    file->err = host_acl_file_write(file->path, buf_slice(&file->text), file->reason);
}

static void release_load(void)
{
    if (load.is_write && load.file.err == OK) {
        auth.saved_number = load.file.number;
        auth.applied_number = auth.read_count + 1; /* A read by now may have seen the old file. */
        auth.text_hash = hash_of(&load.file);
    }
    close_file(&load.file);
    load.is_held = load.is_unclaimed = load.is_write = false;
}

/* Returns ERR_AGAIN if the work has begun. */
static enum err start_work(const struct host_net *net, bool is_write, char *message)
{
    CHECK(!load.is_held);
    host_auth_prepare_file(&load.file);
    if (is_write && users_print(auth.core->users, &load.file.text, load.file.reason) != OK) {
        close_file(&load.file);
        return err_say(ERR_INVALID, message,
                       "aclfile is unchanged, because it could not be loaded again; in ACL LIST, "
                       "see %.300s",
                       load.file.reason);
    }
    load.work = (struct host_work){.name = is_write ? "ACL SAVE" : "ACL LOAD",
                                   .run = is_write ? run_save : run_load,
                                   .context = &load.file};
    load.is_held = host_work_start(&load.work, net->loop);
    load.is_write = is_write && load.is_held;
    if (load.is_held) return ERR_AGAIN;
    close_file(&load.file);
    return err_say(ERR_FULL, message,
                   "no thread could be started for aclfile, so nothing has changed: retry");
}

/* Ends work that has run. Returns ERR_AGAIN unless it was what this command needs. */
static enum err take_result(uint64_t ticket, bool is_write, char *message)
{
    /* SIGHUP may have changed the option meanwhile. */
    const bool is_current = load.file.number >= ticket && load.is_write == is_write &&
                            strcmp(load.file.path, auth.config->acl_file) == 0;
    enum err err = is_current ? OK : ERR_AGAIN;
    if (is_current && is_write && load.file.err != OK) {
        err = err_say(ERR_IO, message, "There was an error trying to save the ACLs: %.400s",
                      load.file.reason);
    }
    if (is_current && !is_write && apply_file(&load.file, NULL, message) != OK) err = ERR_INVALID;
    release_load();
    return err;
}

/* A ticket is the number of the first work that begins after the command. Only a waiting command applies a read, so
 * one that has timed out or lost its client changes nothing later, and the audit log has every change. */
static enum err use_file(const struct host_net *net, uint64_t *ticket, bool is_write, char *message)
{
    if (*ticket == 0) *ticket = auth.read_count + 1;
    if (is_write && auth.saved_number >= *ticket) return OK;
    /* In redis-server mode, SIGHUP does less than ACL LOAD. */
    if (!is_write && auth.applied_number >= *ticket && !auth.config->is_redis_server) return OK;

    if (load.is_held && load.work.has_run) {
        /* A command of the other kind may be waiting for the result. If not, host_auth_tick() drops it. */
        if (load.is_write != is_write && !load.is_unclaimed) return ERR_AGAIN;
        const enum err err = take_result(*ticket, is_write, message);
        if (err != ERR_AGAIN) return err;
    }
    return load.work.is_pending ? ERR_AGAIN : start_work(net, is_write, message);
}

static enum err load_users(void *context, uint64_t *ticket, char *message)
{
    return use_file(context, ticket, false, message);
}

static enum err save_users(void *context, uint64_t *ticket, char *message)
{
    return use_file(context, ticket, true, message);
}

void host_auth_tick(void)
{
    if (load.is_unclaimed) release_load();
    load.is_unclaimed = load.is_held && load.work.has_run;
}

bool host_auth_reload(const struct config *fresh, struct host_auth_file *file)
{
    char message[ERR_MESSAGE_SIZE];
    struct config *config = auth.config;
    const struct slice cause = slice_text("SIGHUP");
    if (fresh != NULL) {
        memcpy(config->requirepass, fresh->requirepass, sizeof config->requirepass);
        memcpy(config->acl_file, fresh->acl_file, sizeof config->acl_file);
        protect_secret_options(config);
    }
    /* Redis ignores SIGHUP, so one that is meant for certificates or logs must not undo ACL SETUSER. */
    const bool is_skipped = config->is_redis_server && file->err == OK &&
                            (hash_of(file) == auth.text_hash || load.is_write);
    const enum err err = is_skipped ? OK : apply_file(file, NULL, message);
    close_file(file);
    if (err != OK) host_log_printf(3, "users_refused", "%s; the users are unchanged", message);
    audit_log_command(auth.core, NULL, "config", &cause, 1,
                      slice_text(err == OK && fresh != NULL ? "ok" : "ERR"));
    return err == OK;
}

/* ---- callbacks for the core ------------------------------------------------------------------------------- */

static void hash(void *context, struct password_work *job)
{
    disable_dumps(context);
    host_hash_submit(&((struct host_net *)context)->hash, job);
}

static void random_bytes(void *context, uint8_t *bytes, uint64_t size)
{
    (void)context;
    randombytes_buf(bytes, size);
}

void host_auth_bind(struct net *net)
{
    net->hash = hash;
    net->random = random_bytes;
    net->keep_secret = disable_dumps;
    net->load_users = load_users;
    net->save_users = save_users;
}

/* ---- startup ---------------------------------------------------------------------------------------------- */

/* Checks numeric addresses only. A host name is resolved when its listener opens. */
static bool is_public_ip(const struct config_address *address)
{
    struct in_addr v4;
    struct in6_addr v6;
    if (inet_pton(AF_INET, address->host, &v4) == 1)
        return ntohl(v4.s_addr) >> 24 != IN_LOOPBACKNET;
    return inet_pton(AF_INET6, address->host, &v6) == 1 && !IN6_IS_ADDR_LOOPBACK(&v6);
}

static enum err check_exposure(bool is_open, char *message)
{
    char text[EXPOSURE_TEXT_SIZE];
    struct config *config = auth.config;
    /* Redis' ports follow Redis' rules: they need no TLS, and exposure_denies() checks each client. */
    if (config->is_redis_server && !config->insecure)
        config->public_listeners &= ~(1u << CONFIG_CLIENT | 1u << CONFIG_TLS_CLIENT);
    if (config->insecure || !exposure_find(config, is_open, text)) return OK;
    config->insecure = config->is_excepted = auth.may_be_exempt;
    if (config->is_excepted) return OK;
    return err_say(ERR_INVALID, message,
                   "%s: set tls-cert-file, peer-cert-file and requirepass or aclfile "
                   "(docs/operating/security.md), listen on 127.0.0.1, or pass --insecure",
                   text);
}

enum err host_auth_check_replacement(struct config *config, struct slice lines, const char *path,
                                     char *message)
{
    struct users stored;
    struct catalog *catalog = mem_zero(sizeof *catalog);
    struct host_disk *disk = host_disk_peek(path, config->encryption_key_file);
    bool is_open = false;
    auth.config = config;
    auth.is_data_replaced = true;
    host_auth_set_users(lines);
    catalog_init(catalog);
    users_init(&stored, &catalog->words);
    users_open(&stored, &disk->disk);
    /* A corrupt file must not prevent a restore, which may be the repair. */
    const uint32_t count = users_are_unknown(&stored) ? 0 : stored.logged.count;
    enum err err = count > 0 ? validate_users(&is_open, message) : OK;
    if (err == OK && is_open && !users_are_open(&stored)) {
        err = err_say(ERR_INVALID, message,
                      "dir: only %.200s protects the user default, and Redis' files would replace "
                      "it: set requirepass, or define that user in aclfile",
                      path);
    } else if (err == OK && count > 0) {
        host_log_printf(2, "users_stored", "the %u users in %s are set aside with that data", count,
                        path);
    }
    /* The process that loads the dump is forked next, and must have no users. */
    close_file(&auth.first_file);
    auth.user_lines = (struct slice){0};
    users_close(&stored);
    host_disk_close(disk);
    mem_free(disk);
    mem_free(catalog);
    return err;
}

enum err host_auth_check(struct config *config, char *message)
{
    bool is_open = true;
    auth.config = config;
    auth.may_be_exempt = !auth.is_data_replaced && host_files_exists(config->data, IDENTITY_FILE) &&
                         !host_files_exists(config->data, EXPOSURE_FILE);
    protect_secret_options(config);
    for (enum config_listener at = 0; at < CONFIG_LISTENER_COUNT; at++) {
        if (is_public_ip(config_listener_address(config, at))) config->public_listeners |= 1u << at;
    }
    enum err err = validate_users(&is_open, message);
    /* The log of an existing node, or of the cluster being joined, may define users. That is checked later. */
    auth.is_open = is_open && !host_files_exists(config->data, IDENTITY_FILE) &&
                   config->join_password[0] == 0;
    if (err == OK) err = check_exposure(auth.is_open, message);
    if (err == OK && config->audit[0] != 0) err = host_audit_log_open(config->audit, message);
    return err;
}

enum err host_auth_listen(uint32_t public_listeners, char *message)
{
    auth.config->public_listeners = public_listeners;
    return check_exposure(auth.is_open, message);
}

static void warn_of_stored_users(const struct users_table *stored)
{
    struct buf names = {0};
    for (uint32_t i = 0; i < stored->count && names.size < 256; i++)
        buf_printf(&names, " %s", stored->list[i]->name);
    host_log_printf(2, "users_stored",
                    "the data directory has %u users, which stay in force unless the configuration "
                    "defines them; move them to aclfile with ACL SAVE, or see "
                    "docs/reference/redis-server.md:%.*s",
                    stored->count, (int)names.size, (const char *)names.data);
    buf_close(&names);
}

enum err host_auth_start(struct core *core, struct disk *disk, char *message)
{
    auth.core = core;
    enum err err = apply_file(&auth.first_file, NULL, message);
    close_file(&auth.first_file);
    if (err == OK) err = check_exposure(core_is_open(core), message);
    const bool is_guarded = err == OK ? !auth.config->is_excepted : !auth.may_be_exempt;
    /* On a full disk, the next start writes the file. */
    if (is_guarded && !host_files_exists(auth.config->data, EXPOSURE_FILE) &&
        exposure_guard(disk) == ERR_IO) {
        return err_say(ERR_IO, message, "file " EXPOSURE_FILE ": %s", err_name(ERR_IO));
    }
    if (err == OK && core->users->is_single && core->users->logged.count > 0)
        warn_of_stored_users(&core->users->logged);
    if (err == OK && auth.config->acl_file[0] != 0 && core_is_open(core)) {
        host_log_line(2, "exposed",
                      "aclfile: any client can connect as the user default; add the line `user "
                      "default off` to prevent that");
    }
    if (err == OK && exposure_warning(auth.config, core_is_open(core), message))
        host_log_line(2, "exposed", message);
    return err;
}
