#include "node/server/host/host_redis_owner.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <libgen.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/metadata/bootstrap/identity.h"
#include "node/server/host/host_files.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_redis_data.h"
#include "storage/base/check.h"

#define FIRST_OPEN_PORT 1024u

static bool can_use(const char *path, int mode)
{
    return path[0] == 0 || faccessat(AT_FDCWD, path, mode, AT_EACCESS) == 0 || errno == ENOENT;
}

static bool can_create(const char *path)
{
    char copy[CONFIG_PATH_MAX];
    (void)snprintf(copy, sizeof copy, "%s", path);
    return path[0] == 0 || can_use(dirname(copy), W_OK | X_OK);
}

/* Whether the server would also start as that user. */
static bool works_as(const struct redis_conf *conf, uid_t user, gid_t group)
{
    const struct config *config = conf->config;
    const char *const inputs[] = {conf->dbfilename,      conf->appendfilename,
                                  config->acl_file,      config->encryption_key_file,
                                  config->tls_cert_file, config->tls_key_file,
                                  config->tls_ca_file,   config->tls_crl_file};
    for (enum config_listener i = 0; i < CONFIG_LISTENER_COUNT; i++) {
        const unsigned port = config_listener_address(config, i)->port;
        if (port != 0 && port < FIRST_OPEN_PORT) return false;
    }
    const gid_t before = getegid();
    bool ok = setgroups(0, NULL) == 0 && setegid(group) == 0 && seteuid(user) == 0 &&
              can_use(".", W_OK | X_OK) && can_use(conf->appenddirname, R_OK | W_OK | X_OK) &&
              can_use("/proc/self/exe", X_OK) && can_create(config->unix_socket) &&
              can_create(conf->pidfile) && can_create(config->acl_file) &&
              can_create(config->audit);
    for (size_t i = 0; i < sizeof inputs / sizeof inputs[0]; i++)
        ok = ok && can_use(inputs[i], R_OK);
    CHECK(geteuid() == 0 || seteuid(0) == 0);
    CHECK(getegid() == before || setegid(before) == 0);
    return ok;
}

enum err host_redis_owner_adopt(const struct redis_conf *conf, char *message)
{
    struct stat status;
    const struct config *config = conf->config;
    const char *path = config->data[0] != 0 ? config->data : HOST_REDIS_DATA_ROOT;
    const bool is_new = config->data[0] == 0 && access(path, F_OK) != 0;
    if (geteuid() != 0 || stat(is_new ? "." : path, &status) != 0 || status.st_uid == 0) return OK;
    if (is_new) path = "dir";

    /* After `chown -R USER`, the files still have root's group. */
    const struct passwd *user = status.st_gid == 0 ? getpwuid(status.st_uid) : NULL;
    const gid_t group = user != NULL ? user->pw_gid : status.st_gid;
    int death_signal = 0; /* A change of user clears it. */
    (void)prctl(PR_GET_PDEATHSIG, &death_signal);
    if (is_new && !works_as(conf, status.st_uid, group)) {
        (void)prctl(PR_SET_PDEATHSIG, death_signal);
        host_log_printf(2, "redis_data",
                        "dir belongs to user %u, but this server needs root: before that user "
                        "starts one here, run chown -R on " HOST_REDIS_DATA_ROOT,
                        (unsigned)status.st_uid);
        return OK;
    }
    if (setgroups(0, NULL) != 0 || setgid(group) != 0 || setuid(status.st_uid) != 0) {
        return err_say(ERR_PERMISSION, message,
                       "dir: %.300s belongs to user %u, and root cannot become that user: %s; "
                       "start the server as that user, or chown -R the directory",
                       path, (unsigned)status.st_uid, strerror(errno));
    }
    (void)prctl(PR_SET_PDEATHSIG, death_signal);
    host_log_printf(2, "redis_data", "running as user %u instead of root, because it owns %s",
                    (unsigned)status.st_uid, path);
    return OK;
}

void host_redis_owner_restrict(const char *path)
{
    struct stat status;
    if (!host_files_exists(path, IDENTITY_FILE) || stat(path, &status) != 0) return;
    if ((status.st_mode & 077) == 0 || chmod(path, 0700) != 0) return;
    host_log_printf(2, "redis_data", "other users could access %s (mode %04o): changed to 0700",
                    path, (unsigned)(status.st_mode & 07777));
}
