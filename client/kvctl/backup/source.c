#include "client/kvctl/backup/source.h"

#include "client/kvctl/backup/object_store.h"
#include "client/kvctl/backup/timestamp.h"

enum ctl_exit source_parse_options(const struct ctl *ctl, const struct ctl_args *args,
                                   const char *location, struct source_options *options)
{
    const char *at = args->options[CTL_AT].data;
    const char *rev = args->options[CTL_REV].data;
    int64_t revision = 0;
    *options = (struct source_options){
        .location = location,
        .endpoint = args->options[CTL_ENDPOINT].data,
        .identity = args->options[CTL_IDENTITY].data,
        .cluster = args->options[CTL_SOURCE_CLUSTER].data,
    };
    if (at != NULL && rev != NULL)
        return ctl_complain(ctl, CTL_USAGE, "usage", "use either --at or --rev, not both");
    if (location == NULL && (at != NULL || rev != NULL))
        return ctl_complain(ctl, CTL_USAGE, "usage", "--at and --rev need a backup or an archive");
    if (at != NULL && !timestamp_parse(at, (uint64_t)ctl_wall_ms(), &options->point.wall_ms))
        return ctl_complain(ctl, CTL_USAGE, "usage", "--at %s: expected " TIMESTAMP_FORMS, at);
    if (rev != NULL && !ctl_number(args->options[CTL_REV], 1, INT64_MAX, &revision)) {
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "--rev %s: expected a revision, as `kvctl history` prints it", rev);
    }
    options->point.revision = (uint64_t)revision;
    return CTL_DONE;
}

enum err source_open(struct ctl *ctl, const struct source_options *options, struct source **source,
                     char *message)
{
    if (options->location == NULL) return source_cluster_open(ctl, source, message);
    if (object_store_is_url(options->location))
        return source_archive_open(ctl, options, source, message);
    return source_file_open(ctl, options, source, message);
}
