#include "client/kvctl/backup/source.h"

#include "client/kvctl/timestamp.h"

/* Parses "SHARD:R,SHARD:R". */
static bool parse_shard_revisions(const char *text, uint64_t *revisions)
{
    do {
        int64_t shard = 0;
        int64_t revision = 0;
        text += strspn(text, " ");
        const size_t colon = strcspn(text, ":,");
        const size_t end = strcspn(text, ",");
        if (colon == end || !slice_int64(slice_of(text, colon), &shard) ||
            !slice_int64(slice_of(text + colon + 1, end - colon - 1), &revision))
            return false;
        if (shard < 0 || shard >= SHARDS_MAX || revision < 1) return false;
        if (revisions[shard] != 0 && revisions[shard] != (uint64_t)revision) return false;
        revisions[shard] = (uint64_t)revision;
        text += end;
    } while (*text++ == ',');
    return true;
}

static enum ctl_exit parse_revisions(const struct ctl *ctl, const struct ctl_args *args,
                                     struct source_options *options)
{
    const struct kv_bytes value = args->options[CTL_REV];
    int64_t revision = 0;
    if (value.data == NULL) return CTL_DONE;
    if (strchr(value.data, ':') != NULL
            ? !parse_shard_revisions(value.data, options->shard_revisions)
            : !ctl_number(value, 1, INT64_MAX, &revision))
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "--rev %s: expected a revision, or SHARD:REVISION pairs separated "
                            "by commas with each shard once, as `kvctl history` prints them",
                            (const char *)value.data);
    options->point.revision = (uint64_t)revision;
    return CTL_DONE;
}

enum ctl_exit source_parse_options(const struct ctl *ctl, const struct ctl_args *args,
                                   const char *location, struct source_options *options)
{
    const char *at = args->options[CTL_AT].data;
    const char *rev = args->options[CTL_REV].data;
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
    return parse_revisions(ctl, args, options);
}
