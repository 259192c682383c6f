#include "node/server/host/host_reload.h"

#include "node/server/host/host_audit_log.h"
#include "node/server/host/host_log.h"
#include "storage/base/mem.h"

static void read_options(struct host_reload *reload)
{
    char message[HOST_OPTIONS_MESSAGE_SIZE];
    struct config *fresh = mem_alloc(sizeof *fresh);
    if (host_options_load(&reload->options, fresh, message) != OK) {
        host_log_printf(2, "options_refused", "options not read again: %s", message);
        mem_free(fresh);
        return;
    }
    reload->fresh = fresh;
    memcpy(reload->users.path, fresh->acl_file, sizeof fresh->acl_file);
}

static void read_files(void *context)
{
    struct host_reload *reload = context;
    char message[ERR_MESSAGE_SIZE];
    const char *audit = reload->given->audit;
    if (audit[0] != 0 && host_audit_log_open(audit, message) != OK)
        host_log_line(3, "audit_failed", message);

    /* Like Redis, the node reads redis.conf only once. */
    if (reload->options.redis == NULL) read_options(reload);
    host_auth_read_file(&reload->users);
}

/* Says which options have changed and are not in force. The members are in the data directory. */
static void say_reloaded(const struct config *given, const struct config *fresh, bool has_users)
{
    struct buf names = {0};
    config_waiting(given, fresh, &names);
    if (names.size == 0) {
        host_log_line(1, "options_read",
                      has_users ? "options read again: all are in effect"
                                : "options read again, but the users are unchanged");
    } else {
        host_log_printf(1, "options_read",
                        "options read again; these changes require a restart: %.*s",
                        (int)names.size, (const char *)names.data);
    }
    buf_close(&names);
}

static void read_done(void *context)
{
    struct host_reload *reload = context;
    struct config *fresh = reload->fresh;
    if (fresh != NULL) core_reload(reload->first->core, fresh);
    const bool has_users = host_auth_reload(fresh, &reload->users);
    if (fresh != NULL) {
        memcpy(reload->given->requirepass, fresh->requirepass, sizeof fresh->requirepass);
        memcpy(reload->given->acl_file, fresh->acl_file, sizeof fresh->acl_file);
        say_reloaded(reload->given, fresh, has_users);
    }
    mem_free(fresh);
    reload->fresh = NULL;
    if (reload->is_repeated) host_reload_request(reload);
}

void host_reload_request(struct host_reload *reload)
{
    reload->is_repeated = reload->work.is_pending;
    if (reload->is_repeated) return;

    host_auth_prepare_file(&reload->users);
    reload->work = (struct host_work){
        .name = "reload", .run = read_files, .done = read_done, .context = reload};
    if (!host_work_start(&reload->work, &reload->first->loop))
        host_log_line(2, "options_refused",
                      "options not read again: no thread could be started; send SIGHUP again");
}
