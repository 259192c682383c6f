#include "node/server/host/host_join.h"

#include <stdio.h>

#include "node/acl/users.h"
#include "node/config/exposure.h"
#include "node/metadata/bootstrap/admission.h"
#include "node/metadata/bootstrap/removal.h"
#include "node/server/host/host_disk.h"
#include "node/server/host/host_log.h"
#include "node/server/host/join_client.h"

static enum err join(struct host_disk *host_disk, const struct config *config, uint64_t random,
                     char *message)
{
    struct disk *disk = &host_disk->disk;
    struct host_keys keys;
    host_keys_init(&keys, config, host_disk);
    uint64_t directory_id = 0;
    struct buf admission = {0};
    enum err err = admission_begin(disk, random, &directory_id);
    if (err == OK) err = join_client_await_admission(config, directory_id, &keys, &admission);
    if (err == OK) err = exposure_guard(disk);
    /* An empty log has no users and would admit every client. */
    if (err == OK &&
        (config->join_password[0] != 0 || config->tls_auth_clients == CONFIG_CERTIFY_YES))
        err = users_save(disk, USERS_ANY_VERSION, &(struct users_table){0});
    if (err == OK) err = admission_apply(disk, config->name, directory_id, buf_slice(&admission));
    buf_close(&admission);
    if (err == OK) {
        host_keys_poll(&keys); /* The directory is about to be opened again. */
        host_log_printf(1, "joined", "%s was admitted to the cluster", config->name);
    } else {
        (void)snprintf(message, ERR_MESSAGE_SIZE, "join: %s",
                       err == ERR_NEWER ? "the cluster runs a newer version: upgrade this node"
                                        : err_name(err));
    }
    host_keys_close(&keys);
    return err;
}

/* ---- data directory -------------------------------------------------------------------------------------- */

static enum err prepare(struct host_disk *disk, const struct config *config, uint64_t random,
                        bool *is_removed, char *message)
{
    char text[REMOVAL_TEXT_SIZE];
    enum err err = removal_read(&disk->disk, text);
    if (err != OK && err != ERR_NOT_FOUND) return err;
    if (err == OK && config->join[0] == 0) {
        *is_removed = true;
        host_log_printf(2, "removed",
                        "%s. To let this node join as a new one, start it with --join", text);
        return OK;
    }
    err = removal_forget(&disk->disk);
    return err == OK ? join(disk, config, random, message) : err;
}

int host_join_run(const struct config *config, uint64_t random, bool *is_removed, char *message)
{
    static struct host_disk disk; /* too big for the stack */
    const bool is_joining = config->join[0] != 0 && !host_files_exists(config->data, IDENTITY_FILE);
    *is_removed = false;
    if (!is_joining && !host_files_exists(config->data, REMOVAL_FILE)) return 0;
    enum err err = host_disk_open_node(&disk, config->data, config->encryption_key_file, message);
    if (err != OK) return host_disk_exit_code(err);
    err = prepare(&disk, config, random, is_removed, message);
    host_disk_close(&disk);
    if (err == OK) return 0;
    if (message[0] == 0) {
        (void)snprintf(message, ERR_MESSAGE_SIZE, "data: %s", err_name(err));
    }
    return err == ERR_IO ? EXIT_DISK : EXIT_BAD_DATA;
}

void host_join_leave(struct disk *disk, const char *name)
{
    char text[REMOVAL_TEXT_SIZE] = "";
    const enum err err = removal_run(disk, name, text);
    if (err == OK) {
        host_log_line(2, "removed", text);
    } else {
        host_log_printf(2, "removed", "%s; the files could not be moved: %s", text, err_name(err));
    }
}
