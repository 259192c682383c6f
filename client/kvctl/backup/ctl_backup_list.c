/* kvctl backup list: shows what an archive can restore. */
#include "client/kvctl/backup/archive_list.h"

enum ctl_exit ctl_backup_list(struct ctl *ctl, const struct ctl_args *args)
{
    const struct source_options options = {.location = args->words[0].data,
                                           .endpoint = args->options[CTL_ENDPOINT].data};
    struct archive archive;
    struct archive_objects clusters = {0};
    char message[ERR_MESSAGE_SIZE];
    enum err err = archive_open(&archive, &options, message);
    object_store_set_patient(archive.store, ctl);
    if (err == OK)
        err = archive_find_clusters(&archive, args->options[CTL_SOURCE_CLUSTER].data, &clusters,
                                    message);
    if (err == OK) err = archive_list_print(ctl, &archive, &clusters, message);
    if (err == OK && ctl->json) ctl_json_end_line();
    archive_objects_close(&clusters);
    archive_close(&archive);
    return err == OK ? CTL_DONE : archive_complain(ctl, err, message);
}
