#include "node/server/host/host_redis_owner.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/metadata/bootstrap/identity.h"
#include "node/server/host/host_files.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_redis_data.h"

enum err host_redis_owner_adopt(const struct config *config, char *message)
{
    struct stat status;
    const char *path = config->data[0] != 0 ? config->data : HOST_REDIS_DATA_ROOT;
    if (geteuid() != 0 || stat(path, &status) != 0 || status.st_uid == 0) return OK;

    /* After `chown -R USER`, the files still have root's group. */
    const struct passwd *user = status.st_gid == 0 ? getpwuid(status.st_uid) : NULL;
    const gid_t group = user != NULL ? user->pw_gid : status.st_gid;
    int death_signal = 0; /* A change of user clears it. */
    (void)prctl(PR_GET_PDEATHSIG, &death_signal);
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
