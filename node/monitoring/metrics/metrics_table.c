/* metrics_table.c - every figure of INFO and /metrics, in the order of INFO. */
#include <inttypes.h>
#include <stddef.h>

#include "node/commands/server/cmd_latency.h"
#include "node/monitoring/metrics/metrics.h"
#include "node/monitoring/metrics/metrics_series.h"
#include "node/monitoring/metrics/status.h"
#include "node/core_inner.h"
#include "node/shard/databases.h"
#include "node/version.h"

/* The arguments of a macro are laid out in as few lines as they take. */
#define GAUGE(...) .type = METRIC_GAUGE, __VA_ARGS__
#define COUNTER(...) .type = METRIC_COUNTER, __VA_ARGS__
#define HISTOGRAM(...) .type = METRIC_HISTOGRAM, __VA_ARGS__
#define TEXT(...) .type = METRIC_TEXT, __VA_ARGS__
#define LIST(...) .type = METRIC_LIST, __VA_ARGS__

#define BYTES .unit = UNIT_BYTES
#define MS .unit = UNIT_MS
#define US .unit = UNIT_US
#define SECONDS .unit = UNIT_SECONDS
#define HUNDREDTHS .unit = UNIT_HUNDREDTHS

/* Where a value comes from: metrics.h. */
#define TYPE_OF(value)                                                                             \
    _Generic((value), uint64_t: VALUE_U64, uint32_t: VALUE_U32, bool: VALUE_BOOL,                  \
             const char *: VALUE_TEXT, struct latency: VALUE_LATENCY)
#define VALUE(from, type, field)                                                                   \
    .part = (from), .value = TYPE_OF(((type *)0)->field), .offset = offsetof(type, field)
#define CORE(field) VALUE(METRIC_OF_CORE, struct core, field)
#define NODE(field) VALUE(METRIC_OF_NODE, struct metrics, node.field)
#define RAFT(field) NODE(raft.field)
#define STORE(field) VALUE(METRIC_OF_STORE, struct metrics, store.field)
#define FILES(field) STORE(stats.field)
#define SPACE(field) STORE(space.field)
#define PROCESS(field) VALUE(METRIC_OF_PROCESS, struct metrics, process.field)
#define CLIENTS(field) VALUE(METRIC_OF_CLIENTS, struct metrics, clients.field)
#define DISK(field) VALUE(METRIC_OF_DISK, struct metrics, disk.field)
#define HANDLES(field) VALUE(METRIC_OF_HANDLES, struct metrics, handles.field)
#define BY(name, function) .label = (name), .series = (function)

/* ---- lists ---------------------------------------------------------------------------------------------------- */

static void put_followers(struct core *core, struct buf *out)
{
    const bool leads = replica_role(core->shard.replica) == REPLICA_LEADER;
    uint32_t count = 0;
    for (uint32_t i = 0; leads && i < core->peers.count; i++) {
        const struct peer *peer = &core->peers.list[i];
        struct config_address client = {0};
        if (!peer->is_known || !peer->is_connected) continue;
        (void)config_parse_address(status_client(&peer->identity, false), &client);
        buf_printf(out, "slave%u:ip=%s,port=%u,state=online,offset=%" PRIu64 "\r\n", count++,
                   client.host, client.port,
                   replica_match(core->shard.replica, peer->identity.node_id));
    }
}

static void put_databases(struct core *core, struct buf *out)
{
    const struct spaces *spaces = store_spaces(core->shard.store);
    for (uint32_t name = 0; name < SPACE_DATABASES; name++) {
        struct keydir *keys = spaces->keydirs[space_of_keys(databases_stored(&core->shard, name))];
        if (keys == NULL) continue;
        const uint64_t due = keydir_due(keys, core->shard.now);
        if (keydir_visible(keys) == due) continue;
        buf_printf(out, "db%u:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=0\r\n", name,
                   keydir_visible(keys) - due, keydir_expiring(keys) - due);
    }
}

/* ---- the table ------------------------------------------------------------------------------------------------ */

static const struct metric server[] = {
    {TEXT(.info = "redis_version", .text = KV_REDIS_VERSION,
          .help = "The version of Redis whose commands the node answers.")},
    {TEXT(.info = "flashkv_version", .text = KV_VERSION, .help = "The version of the node.")},
    {TEXT(.info = "redis_mode", NODE(mode),
          .help = "`cluster` on the listener `cluster-client`, else `standalone`.")},
    {TEXT(.info = "os", .text = "Linux",
          .help = "Redisson learns from it how `struct.pack` of a script lays out numbers.")},
    {GAUGE(.info = "process_id", PROCESS(id), .help = "The number of its process.")},
    {GAUGE(.info = "arch_bits", .text = sizeof(void *) == 8 ? "64" : "32",
           .help = "Bits of an address.")},
    {TEXT(.info = "run_id", NODE(run_id), .help = "Differs for each start of a node.")},
    {GAUGE(.info = "tcp_port", NODE(port),
           .help = "Port of the listener that the client is connected to.")},
    {GAUGE(.info = "server_time_usec", US, NODE(time_us),
           .help = "Time of day since 1970, as `TIME` tells it.")},
    {GAUGE(.info = "uptime_in_seconds", NODE(uptime_s), .help = "Time since the start.",
           .act = "it falls back again and again: the log says why the node ended")},
    {GAUGE(.info = "uptime_in_days", NODE(uptime_days), .help = "The same in whole days.")},
    {GAUGE(.info = "io_threads", NODE(io_threads),
           .help = "Threads for clients, the one that decides among them.")},
    {GAUGE(.info = "io_threads_active", NODE(has_io_threads),
           .help = "1 when that is more than one.")},
    {TEXT(.info = "socket_io", NODE(socket_io),
          .help = "How the thread that decides reads and writes for many clients: `uring` or "
                  "`calls`.")},
    {GAUGE(.metric = "ready", .needs_no_store = true, NODE(is_serving),
           .help = "1 while this node serves commands.",
           .act = "it is 0 for more than 10 seconds: `/readyz` says why")},
    {GAUGE(.metric = "build_info", BY("version", metrics_of_build), .needs_no_store = true,
           .help = "Always 1; the label is the version of the node.")},
    {GAUGE(.metric = "process_start_time_seconds", .is_standard = true, MS, PROCESS(started_ms),
           .needs_no_store = true, .help = "When the node was started, since 1970.")},
    {GAUGE(.metric = "process_open_fds", .is_standard = true, HANDLES(count),
           .needs_no_store = true, .help = "File handles that the process has.",
           .act = "it is above 80 % of `process_max_fds`: raise that limit")},
    {GAUGE(.metric = "process_max_fds", .is_standard = true, HANDLES(max), .needs_no_store = true,
           .help = "File handles that it may have.")},
};

static const struct metric clients[] = {
    {GAUGE(.info = "connected_clients", .metric = "connections", CORE(session_count),
           .help = "Client connections.",
           .act = "it comes near `maxclients`: beyond that clients are refused")},
    {GAUGE(.info = "cluster_connections", CORE(link_count),
           .help = "Connections that other nodes opened.")},
    {GAUGE(.info = "maxclients", NODE(clients_max),
           .help = "Client connections that `max-connections` and the limit of open files allow.")},
    {GAUGE(.info = "blocked_clients", CLIENTS(blocked),
           .help =
               "Clients that wait in a blocking pop or read, `WAIT`, `WAITAOF` or `KV.LOCK`, or "
               "for the end of `CLIENT PAUSE`.")},
    {GAUGE(.info = "total_blocking_keys", CORE(blocking.key_count),
           .help = "At the leader: keys for which clients of any node wait.")},
    {GAUGE(.info = "total_blocking_keys_on_nokey", CORE(blocking.grouped_count),
           .help = "Of them, streams for which `XREADGROUP` waits.")},
    {GAUGE(.info = "tracking_clients", .metric = "tracking_clients", CORE(tracking.client_count),
           .help = "Clients with `CLIENT TRACKING` on.")},
    {GAUGE(.info = "pubsub_clients", CLIENTS(listening),
           .help = "Clients with a subscription or a change feed.")},
    {GAUGE(.info = "watching_clients", CLIENTS(watching),
           .help = "Clients that watch keys with `WATCH`.")},
    {GAUGE(.info = "total_watched_keys", CLIENTS(watched), .help = "Keys that they watch.")},
    {GAUGE(.info = "proxied_clients", CORE(proxy_count),
           .help = "Clients of other nodes that this leader serves.")},
    {GAUGE(.metric = "request_bytes", BYTES, CORE(request_size),
           .help = "Commands of clients that are not answered yet.")},
};

static const struct metric memory[] = {
    {GAUGE(.info = "used_memory", .metric = "memory_bytes", BYTES, NODE(memory),
           .help = "Memory allocated by the node.")},
    {GAUGE(.info = "number_of_cached_scripts", .metric = "scripts", NODE(scripts),
           .help = "Scripts that the cluster keeps for `EVALSHA`. One that `EVAL` saw before it "
                   "was loaded counts twice.",
           .act = "it stays at 1,000 or more: an application puts data into the text of scripts")},
    {GAUGE(.info = "lazyfree_pending_objects", NODE(trash),
           .help = "Large collections without a key: their elements are being deleted, or written "
                   "by a long command.")},
    {GAUGE(.info = "used_memory_rss", BYTES, PROCESS(resident_size),
           .help = "Memory of the process, as the system counts it, without cached pages of files.",
           .act = "it comes near the memory of the machine: lower `max-index-memory`")},
    {GAUGE(.info = "used_memory_index", .metric = "index_memory_bytes", BYTES, NODE(index_memory),
           .help = "Memory of the key index.")},
    {GAUGE(.info = "max_memory_index", .metric = "index_memory_max_bytes", BYTES,
           NODE(index_memory_max),
           .help = "What the key index may take: `max-index-memory`. 0: any size.")},
    {GAUGE(.info = "index_full", .metric = "index_full", NODE(is_index_full),
           .help = "1 while commands that may add keys are refused, because the key index is full.",
           .act = "it is 1: delete keys, or raise `max-index-memory`")},
    {COUNTER(.info = "index_refusals", .metric = "index_refusals_total", CORE(shard.oom_count),
             .help = "Commands refused because the key index is full.")},
    {GAUGE(.info = "maxmemory", .text = "0",
           .help = "Always 0: the limit of FlashKV is `max-index-memory`.")},
    {TEXT(.info = "maxmemory_policy", .text = "noeviction",
          .help = "Always `noeviction`: no key is removed to make room.")},
    {GAUGE(.metric = "process_resident_memory_bytes", .is_standard = true, BYTES,
           PROCESS(resident_size), .needs_no_store = true,
           .help = "The same as `used_memory_rss`.")},
    {GAUGE(.metric = "owner_memory_bytes", BYTES, BY("owner", metrics_of_memory),
           .help = "Allocated memory by what it is for: `index`, `log_tail` (the newest part of "
                   "the log), `clients`, `peers`, `scripts`, `in_flight` (entries and values on "
                   "their way), `other`.")},
};

static const struct metric persistence[] = {
    {GAUGE(.info = "loading", NODE(is_installing),
           .help = "1 while this node takes over the whole state of another one.")},
    {GAUGE(.info = "aof_enabled", .text = "1",
           .help = "Always 1: every write is on disk before it is acknowledged.")},
    {TEXT(.info = "aof_last_write_status", NODE(disk_status),
          .help = "`err` while the disk of this node is full, else `ok`.")},
    {GAUGE(.info = "log_first_index", NODE(first),
           .help = "Lowest index of the log that is kept.")},
    {GAUGE(.info = "log_last_index", NODE(last), .help = "Highest index of the log.")},
    {GAUGE(.info = "log_persisted_index", .metric = "persisted_index", NODE(persisted),
           .help = "Highest index of the log that is on the disk of this node.")},
    {GAUGE(.info = "log_applied_index", .metric = "applied_index", NODE(applied),
           .help = "Highest index of the log whose changes this node has applied.",
           .act = "it is behind that of the leader for minutes: its disk or network is slow")},
    {GAUGE(.info = "base_index", NODE(base),
           .help = "Index of the log up to which all is in sealed files.")},
    {GAUGE(.info = "segments", FILES(segments), .help = "Open data files.")},
    {GAUGE(.info = "disk_bytes", .metric = "disk_bytes", BYTES, FILES(disk_size),
           .help = "Size of the data files, without the reserve.")},
    {COUNTER(.info = "bytes_written", .metric = "log_bytes_written_total", BYTES,
             FILES(bytes_written), .help = "Written to the log.")},
    {COUNTER(.info = "groups_written", FILES(groups_written),
             .help = "Writes of the log. Entries of a moment share one.")},
    {COUNTER(.info = "syncs", .metric = "log_syncs_total", FILES(syncs),
             .help = "Completed syncs of the log.")},
    {COUNTER(.info = "seals", FILES(seals), .help = "Files of the log that were completed.")},
    {COUNTER(.info = "value_reads_memory", FILES(tail_hits),
             .help = "Values read from the newest part of the log, which is in memory.")},
    {COUNTER(.info = "value_reads_disk", FILES(tail_misses),
             .help = "Values read from data files.")},
    {GAUGE(.info = "nospace", .metric = "disk_full_here", NODE(is_full_here),
           .help = "1 while the disk of this node is full.",
           .act = "it is 1: free or add space, but not by removing data files")},
    {GAUGE(.info = "compaction_running", .metric = "compaction_running", SPACE(is_running),
           .help = "1 while files are being compacted.")},
    {COUNTER(.info = "compaction_jobs", .metric = "compaction_jobs_total", SPACE(jobs),
             .help = "Compactions that were finished.")},
    {COUNTER(.info = "compaction_given_up", .metric = "compaction_given_up_total", SPACE(given_up),
             .help = "Compactions that could not be finished.",
             .act = "it grows: the disk is full or damaged")},
    {COUNTER(.info = "compaction_bytes_read", .metric = "compaction_bytes_read_total", BYTES,
             SPACE(bytes_read), .help = "Read by compaction.")},
    {COUNTER(.info = "compaction_bytes_written", .metric = "compaction_bytes_written_total", BYTES,
             SPACE(bytes_written), .help = "Written by compaction.")},
    {COUNTER(.info = "compaction_bytes_freed", .metric = "compaction_bytes_freed_total", BYTES,
             SPACE(bytes_freed), .help = "Given back by compaction.")},
    {GAUGE(.info = "live_bytes", .metric = "live_bytes", BYTES, SPACE(live),
           .help = "Keys and values that are in force, as the data files hold them.")},
    {GAUGE(.info = "garbage_bytes", .metric = "garbage_bytes", BYTES, SPACE(garbage),
           .help = "What compaction could give back now, about.",
           .act = "it is above `live_bytes` for an hour: raise `compaction-rate`")},
    {COUNTER(.info = "written_bytes_total", .metric = "bytes_written_total", BYTES,
             SPACE(total_written), .help = "Written to all data files.")},
    {COUNTER(.info = "written_bytes_user", .metric = "user_bytes_total", BYTES, SPACE(user_written),
             .help = "Keys and values in the changes that were applied.")},
    {GAUGE(.info = "write_amplification", .metric = "write_amplification", HUNDREDTHS,
           STORE(amplification),
           .help = "Bytes written for each byte of keys and values. 1.2 to 2.5 is usual, more with "
                   "few writes.")},
    {COUNTER(.info = "values_bytes_raw", .metric = "value_bytes_raw_total", BYTES,
             CORE(shard.value_raw_size),
             .help = "Size of the values that were set while this node led.")},
    {COUNTER(.info = "values_bytes_stored", .metric = "value_bytes_stored_total", BYTES,
             CORE(shard.value_stored_size),
             .help = "What these values take on the disk. Compressed ones take less.")},
    {COUNTER(.info = "values_compressed", .metric = "values_compressed_total",
             CORE(shard.packed_count), .help = "How many of these values were compressed.")},
    {GAUGE(.info = "values_compression_ratio", HUNDREDTHS, NODE(value_ratio),
           .help = "`values_bytes_raw` divided by `values_bytes_stored`.")},
    {COUNTER(.info = "value_reads_background", .metric = "value_reads_background_total",
             CORE(shard.fetches.count),
             .help = "Values read from the disk while their client waited.")},
    {GAUGE(.info = "disk_room_bytes", .metric = "disk_room_bytes", BYTES, NODE(room),
           .help = "What can still be written to the log without new space.",
           .act = "it is below 5/4 of `segment-size`: deletes are refused, too; add space")},
    {TEXT(.info = "disk_io", NODE(disk_io),
          .help = "How small writes of the log reach the system: `uring` or `thread`.")},
    {GAUGE(.info = "disk_hangs", .metric = "disk_hangs", NODE(hangs),
           .help = "1 while a write of the log takes longer than a second.",
           .act = "it is 1: look at the disk, and at what else uses it")},
    {GAUGE(.info = "log_write_max_us", .metric = "log_write_max_seconds",
           .old_metric = "log_write_max_us", US, NODE(log_writes.max_us),
           .help = "The longest write of the log, with its sync.")},
    {HISTOGRAM(.metric = "log_write_seconds", NODE(log_writes),
               .help = "How long writes of the log took, each with its sync.",
               .act = "one in a hundred takes more than 0.1 seconds: writes wait for the disk")},
    {GAUGE(.metric = "log_write_pending_seconds", .old_metric = "log_write_pending_ms", MS,
           NODE(write_pending_ms), .help = "Age of the write of the log that is under way.")},
    {GAUGE(.metric = "disk_free_bytes", BYTES, DISK(free_size), .help = "Free space of the disk.",
           .act = "it is below half of `flashkv_live_bytes`: overwritten values need room, too")},
    {GAUGE(.metric = "disk_full", NODE(is_full),
           .help = "1 while writes are refused because disks are full.",
           .act = "it is 1: `flashkv_disk_full_here` tells which disks are full")},
    {COUNTER(.metric = "disk_hangs_total", CORE(shard.stall_count),
             .help = "How often the disk began to hang.",
             .act = "it grows: look at the disk, and at what else uses it")},
    {GAUGE(.metric = "value_fetch_bytes", BYTES, CORE(shard.fetches.size),
           .help = "Values on their way from the disk to clients.")},
    {GAUGE(.metric = "inflight_bytes", BYTES, CORE(shard.batches.flying_size),
           .help = "Changes that are in the log and not applied yet.")},
    {GAUGE(.metric = "repairing", .needs_no_store = true, NODE(is_repairing),
           .help = "1 while the node rebuilds its log from those of others, and serves nobody.",
           .act = "it is 1 for more than a minute: start the members that are down")},
    {COUNTER(.metric = "log_groups_repaired_total", .needs_no_store = true,
             CORE(integrity.records.repaired_total),
             .help = "Damaged parts of the log that were rebuilt.",
             .act = "it grows: the disk changes data; replace it")},
    {GAUGE(.metric = "quarantined", NODE(is_quarantined),
           .help = "1 while the node takes anew what it had acknowledged and lost.",
           .act = "it is 1 on half of the nodes or more: nothing is served")},
    {GAUGE(.metric = "damaged_ranges", STORE(damage.count),
           .help = "Parts of data files that cannot be read and are not repaired yet.",
           .act = "it is above 0 for an hour: start all members, one may have the values")},
    {COUNTER(.metric = "damage_found_total", STORE(damage.found_count),
             .help = "Damaged parts of data files that were found.",
             .act = "it grows: the disk changes data; replace it")},
    {COUNTER(.metric = "damage_repaired_total", STORE(damage.repaired_count),
             .help = "Damaged parts of data files that were repaired.")},
    {COUNTER(.metric = "scrub_bytes_total", BYTES, FILES(scrub_bytes),
             .help = "Read from data files to verify them.")},
    {COUNTER(.metric = "scrub_passes_total", FILES(scrub_passes),
             .help = "How often all data files were verified.")},
    {COUNTER(.metric = "scrub_hints_total", FILES(scrub_hints),
             .help = "Damaged hint files that were made again.")},
    {GAUGE(.metric = "disk_total_bytes", BYTES, DISK(total_size),
           .help = "Size of the file system that has the data.")},
    {HISTOGRAM(.metric = "compaction_seconds", SPACE(durations),
               .help = "How long compactions took, with the pauses of `compaction-rate`.")},
};

static const struct metric stats[] = {
    {COUNTER(.info = "total_connections_received", .metric = "connections_total",
             CORE(stats.connections_total), .help = "Client connections accepted.")},
    {COUNTER(.info = "total_commands_processed", .metric = "commands_total",
             CORE(stats.commands_total),
             .help = "Commands of clients. One that is forwarded counts at its client's node and "
                     "at the leader.")},
    {GAUGE(.info = "instantaneous_ops_per_sec", NODE(commands_s),
           .help = "Commands a second, in the last second.")},
    {GAUGE(.info = "instantaneous_input_kbps", HUNDREDTHS, NODE(input_kib_s),
           .help = "KiB a second from clients, in the last second.")},
    {GAUGE(.info = "instantaneous_output_kbps", HUNDREDTHS, NODE(output_kib_s),
           .help = "KiB a second to clients, in the last second.")},
    {COUNTER(.info = "rejected_connections", .metric = "connections_refused_total",
             CORE(stats.connections_refused), .help = "Client connections refused.",
             .act = "it grows: raise `max-connections`, or the limit of open files")},
    {COUNTER(.info = "total_net_input_bytes", BYTES, CORE(stats.bytes_in_total),
             .help = "Received from clients.")},
    {COUNTER(.info = "total_net_output_bytes", BYTES, CORE(stats.bytes_out_total),
             .help = "Sent to clients.")},
    {COUNTER(.info = "expired_keys", .metric = "expired_total", CORE(shard.expired_count),
             .help = "Expired keys that this node deleted as leader.")},
    {GAUGE(.info = "elements", .metric = "elements", NODE(elements),
           .help = "Entries of the index for large collections, also of deleted ones.")},
    {COUNTER(
            .info = "lazyfreed_objects", CORE(stats.reclaimed_total),
            .help =
                "Large collections whose elements this node, as leader, deleted after their key.")},
    {GAUGE(.info = "long_commands", .metric = "long_commands", NODE(jobs),
           .help = "Commands that this leader is running in slices.")},
    {GAUGE(.info = "expired_lag_ms", .metric = "expired_lag_seconds",
           .old_metric = "expired_lag_ms", MS, NODE(expiry_lag_ms),
           .help = "For how long the oldest expired key has waited to be deleted.",
           .act = "it is above a minute: keys expire faster than they are deleted")},
    {COUNTER(.info = "evicted_keys", .text = "0",
             .help = "Always 0: no key is removed to make room.")},
    {COUNTER(.info = "keyspace_hits", CORE(commandstats.hits),
             .help = "Keys that were read and found.")},
    {COUNTER(.info = "keyspace_misses", CORE(commandstats.misses),
             .help = "Keys that were read and not found.")},
    {COUNTER(.info = "total_error_replies", .metric = "errors_total", CORE(stats.errors_total),
             .help = "Error replies. That of a forwarded command counts at the leader.")},
    {GAUGE(.info = "pubsub_channels", CORE(pubsub.channel_count),
           .help = "Channels that have subscribers.")},
    {GAUGE(.info = "pubsub_patterns", CORE(pubsub.pattern_count),
           .help = "Patterns that have subscribers.")},
    {GAUGE(.metric = "pubsub_subscriptions", CORE(pubsub.subscription_count),
           .help = "Subscriptions to channels and patterns.")},
    {COUNTER(.info = "pubsub_published", CORE(pubsub.published),
             .help = "Messages that were published through this node.")},
    {COUNTER(.info = "pubsub_delivered", .metric = "pubsub_delivered_total", CORE(pubsub.delivered),
             .help = "Messages given to subscribers.")},
    {COUNTER(.info = "pubsub_dropped", .metric = "pubsub_dropped_total", CORE(pubsub.dropped),
             .help = "Messages lost between two nodes because one was too slow.",
             .act = "it grows: publish less, or use `KV.WATCH`, which loses nothing")},
    {COUNTER(.info = "notifications_missed", CORE(pubsub.missed),
             .help = "Entries without keyspace notifications, because only the disk had them.")},
    {GAUGE(.info = "tracking_total_keys", .metric = "tracking_keys", CORE(tracking.keys.count),
           .help = "Keys that are tracked for caches of clients.")},
    {GAUGE(.info = "tracking_total_items", CORE(tracking.reads.count),
           .help = "Those keys, each counted once for each client that has read it.")},
    {GAUGE(.info = "tracking_total_prefixes", CORE(tracking.prefix_count),
           .help = "Prefixes of all clients that track with `BCAST`.")},
    {COUNTER(.info = "tracking_evicted_keys", .metric = "tracking_evicted_total",
             CORE(tracking.evicted_total),
             .help = "Keys that were invalidated only because too many were tracked.",
             .act = "it grows: raise `tracking-table-max-keys`, or let clients use `OPTIN` or "
                    "`BCAST`")},
    {COUNTER(.info = "tracking_resets", .metric = "tracking_resets_total",
             CORE(tracking.doubts_total),
             .help = "Times that all caches were dropped because this node lagged or reached no "
                     "leader.")},
    {GAUGE(.info = "watches", .metric = "watches", CORE(feeds.count),
           .help = "Change feeds of clients.")},
    {COUNTER(.info = "watch_messages", CORE(feeds.messages),
             .help = "Messages sent to change feeds.")},
    {COUNTER(.info = "watch_changes", .metric = "watch_changes_total", CORE(feeds.effects),
             .help = "Changes told to change feeds.")},
    {COUNTER(.info = "watch_disk_reads", CORE(feeds.disk_reads),
             .help = "Entries that change feeds read from the disk because they were behind.")},
    {COUNTER(.info = "watches_compacted", .metric = "watches_compacted_total",
             CORE(feeds.compacted),
             .help = "Change feeds that ended because their next change was not kept any more.",
             .act = "it grows: readers are slower than writers; raise `retention`")},
    {COUNTER(.info = "commands_forwarded", .metric = "forwarded_total", CORE(stats.forwarded_total),
             .help = "Commands that this node sent on to the leader.")},
    {COUNTER(.info = "commands_served_for_others", CORE(stats.forwarded_in_total),
             .help = "Commands that this node carried out for clients of other nodes.")},
    {COUNTER(.info = "commands_parked", .metric = "parked_total", CORE(stats.parked_total),
             .help = "How often a client had to wait for a leader.",
             .act = "it grows: leaders are lost, see `raft_term`")},
    {COUNTER(.info = "uncertain_replies", .metric = "uncertain_total", CORE(stats.uncertain_total),
             .help = "Writes that were answered `UNCERTAIN`: nobody knows whether they happened.",
             .act = "it grows while no node is stopped: leaders are lost, see `raft_term`")},
    {COUNTER(.info = "protocol_errors", CORE(stats.protocol_errors_total),
             .help = "Connections closed because what came was no command.")},
    {COUNTER(.info = "io_threaded_commands_parsed", CORE(stats.preparsed_total),
             .help = "Commands that a worker has parsed for the thread that decides.")},
    {COUNTER(.info = "reads_paused", .metric = "paused_total", CORE(stats.paused_total),
             .help = "How often a client was not read from because it sent too fast.")},
    {COUNTER(.info = "output_limit_closed", CORE(stats.output_limit_closed),
             .help = "Clients closed because they left more than `output-limit` unread.",
             .act = "it grows: these clients read too slowly")},
    {COUNTER(.info = "max_output_closed", CORE(stats.max_output_closed),
             .help = "Clients closed because all together left more than `max-output` unread.",
             .act = "it grows: clients read too slowly, or `max-output` is too low")},
    {GAUGE(.info = "unread_bytes", .metric = "unread_bytes", BYTES, NODE(output_limit_size),
           .help = "Replies and messages that clients have not read yet.",
           .act = "it is above half of `max-output`: the slowest clients are closed soon")},
    {COUNTER(.info = "idle_closed", CORE(stats.idle_closed),
             .help = "Clients closed after `idle-timeout` or `handshake-timeout`.")},
    {COUNTER(.info = "peer_links_refused", CORE(stats.links_refused),
             .help = "Connections that the listener `peer` refused.",
             .act = "it grows: the log tells who is refused, and why")},
    {COUNTER(.info = "writes", CORE(shard.write_count),
             .help = "Commands that this node carried out and that changed keys.")},
    {COUNTER(.info = "reads", CORE(shard.read_count),
             .help = "Commands that this node carried out and that changed none.")},
    {GAUGE(.info = "short_of_processors", NODE(is_short),
           .help = "1 for a minute after the node was kept from running for 20 ms of a second.")},
    {COUNTER(.info = "entries_gathered", CORE(shard.commit_delay.held_count),
             .help = "Entries that waited a millisecond for more writes, because the node was "
                     "short of processors.")},
    {COUNTER(.info = "entries_held", CORE(shard.lazy_replicate.held_count),
             .help = "Times that entries for a follower whom no commit needed waited for further "
                     "ones, because the node was short of processors.")},
    {COUNTER(.info = "entries_proposed", CORE(shard.batch_count),
             .help = "Entries that this leader added to the log. Writes of a moment share one.")},
    {COUNTER(.info = "effects_proposed", CORE(shard.effect_count),
             .help = "Changes of keys in these entries.")},
    {COUNTER(.info = "turns", CORE(stats.turns_total),
             .help = "Turns of the loop. In each the node serves all clients that wait.")},
    {COUNTER(.info = "turns_over_5ms", NODE(turns_over_5ms),
             .help = "Turns that took more than 5 ms of processor time.")},
    {COUNTER(.info = "turns_over_10ms", NODE(turns_over_10ms),
             .help = "Turns that took more than 10 ms of processor time.",
             .act = "it grows every minute: `SLOWLOG GET` names the commands")},
    {GAUGE(.info = "turn_longest_us", .metric = "turn_max_seconds", .old_metric = "turn_max_us", US,
           CORE(rounds.max_us), .help = "Processor time of the longest turn.")},
    {HISTOGRAM(.metric = "turn_seconds", CORE(rounds),
               .help = "Processor time of turns. Short ones that follow each other count as one.")},
    {GAUGE(.metric = "watch_lag_entries", NODE(watch_lag),
           .help = "Applied entries that the slowest change feed has not come to.",
           .act = "it grows for minutes: that client reads too slowly, and its feed ends at "
                  "`retention`")},
    {GAUGE(.metric = "findings", BY("severity", metrics_of_findings),
           .help = "What is wrong with the whole cluster, as this node knows it: `warning`, "
                   "`critical`.",
           .act = "it is above 0: `kvctl doctor` says what, and what to do")},
    {COUNTER(.metric = "stalls_total", BY("cause", metrics_of_stalls),
             .help = "Times that this node was held up for `stall-threshold` or longer.",
             .act = "it grows: the log has a line for each, with its cause")},
    {COUNTER(.metric = "refusals_total", BY("reason", metrics_of_refusals),
             .help = "Refused commands and connections: `no_leader` (`CLUSTERDOWN`), `disk_full` "
                     "(`NOSPACE`), `index_full` (`OOM`), `too_big`, `busy` (`TRYAGAIN`, `BUSY`, "
                     "`LOADING`), `auth`, `permission`, `connections`.",
             .act = "one of the first three grows: `kvctl doctor` says why")},
    {HISTOGRAM(.metric = "request_seconds", BY("kind", metrics_of_requests),
               .help = "From the arrival of a request of this node's own clients until its reply "
                       "has left, `read` or `write`; without commands that block. Counts are "
                       "estimates, and a pipeline counts once.",
               .act = "one in a hundred takes more than 0.1 seconds: `flashkv_stage_seconds` tells "
                      "where")},
    {HISTOGRAM(.metric = "stage_seconds", BY("stage", metrics_of_stages),
               .help =
                   "How long each stage takes: `queue`, `evaluate`, `log_write`, `sync`, "
                   "`replicate`, `commit`, `apply`, `reply`; see docs/operating/monitoring.md.")},
};

static const struct metric replication[] = {
    {TEXT(.info = "role", NODE(redis_role),
          .help = "`master`; `slave` on the listener `cluster-client` of a follower.")},
    {GAUGE(.info = "connected_slaves", NODE(followers),
           .help = "Members that are connected to this leader.",
           .act = "it is less than the number of other members: one is not in reach")},
    {LIST(.info = "slave*", .list = put_followers,
          .help = "One line each: the client address, and up to which index it has the log.")},
    {TEXT(.info = "master_host", NODE(master_host),
          .help = "Client address of the leader. Told, like the next four, if `role` is `slave`.")},
    {GAUGE(.info = "master_port", NODE(master_port), .help = "Client port of the leader.")},
    {TEXT(.info = "master_link_status", NODE(master_link),
          .help = "`up` while this node is connected to the leader, else `down`.")},
    {GAUGE(.info = "slave_read_only", NODE(read_only),
           .help = "Always 1: writes go to the leader.")},
    {GAUGE(.info = "slave_repl_offset", NODE(replica_offset),
           .help = "The same as `log_applied_index`.")},
    {TEXT(.info = "master_replid", NODE(run_id), .help = "The same as `run_id`.")},
    {GAUGE(.info = "master_repl_offset", NODE(applied),
           .help = "The same as `log_applied_index`.")},
    {GAUGE(.metric = "member_connected", BY("member", metrics_of_member_connected),
           .help = "1 while this node is connected to that member.",
           .act = "it is 0 for a minute: `kvctl doctor` says why")},
    {GAUGE(.metric = "member_lag_entries", BY("member", metrics_of_member_lag_entries),
           .help = "At the leader: entries that the member lacks, at least.")},
    {GAUGE(.metric = "member_lag_seconds", MS, BY("member", metrics_of_member_lag_ms),
           .help =
               "At the leader: how old the oldest of them is, at least. Below a second it is 0.",
           .act = "it is above 10 seconds: look at the disk and the network of that member")},
    {GAUGE(.metric = "member_round_trip_seconds", US, BY("member", metrics_of_member_round_trip),
           .help = "How long the last question to the member and its answer took. One is asked "
                   "each second.",
           .act = "it is above a tenth of `election-timeout`: the network is slow, or one of the "
                  "two is overloaded")},
    {COUNTER(.metric = "member_sent_bytes_total", BYTES, BY("member", metrics_of_member_sent),
             .help = "Sent to the member.")},
    {COUNTER(.metric = "member_received_bytes_total", BYTES,
             BY("member", metrics_of_member_received), .help = "Received from the member.")},
};

static const struct metric raft[] = {
    {TEXT(.info = "raft_role", NODE(role), .help = "`leader`, `follower` or `candidate`.")},
    {GAUGE(.metric = "leader", NODE(leads), .help = "1 when this node leads.",
           .act = "the sum over all nodes is 0 for more than 10 seconds: nothing is served")},
    {GAUGE(.info = "raft_term", .metric = "term", NODE(term),
           .help = "Number of the last election.",
           .act = "it grows while no node is stopped: the network or a disk is too slow")},
    {TEXT(.info = "raft_leader", NODE(leader),
          .help = "Name of the leader. Empty: none is known.")},
    {GAUGE(.info = "raft_committed", .metric = "committed_index", NODE(committed),
           .help = "Highest index of the log that a majority is known to have.")},
    {GAUGE(.info = "raft_ready", NODE(is_ready), .help = "1 while this node leads and serves.")},
    {GAUGE(.info = "raft_installing", NODE(is_installing), .help = "The same as `loading`.")},
    {GAUGE(.info = "raft_members", .metric = "members", NODE(members),
           .help = "Members of the cluster.")},
    {GAUGE(.info = "raft_members_in_reach", .metric = "members_in_reach", NODE(members_in_reach),
           .help = "Those in reach of this node, and itself.",
           .act = "it is below `flashkv_members` for a minute: `/status` tells who is missing")},
    {GAUGE(.info = "raft_level", .metric = "level", NODE(level),
           .help = "What all members understood when something first needed it. A program that "
                   "understands less is refused from 2 on.")},
    {GAUGE(.info = "clock_apart_ms", .metric = "clock_apart_seconds", MS, CORE(skew.apart_ms),
           .help = "How far the clocks of this machine and of the leader's are apart.",
           .act = "it is above 2 seconds: put the wrong one right (NTP)")},
    {GAUGE(.info = "raft_refused_by", .metric = "refused_by", NODE(refused_by),
           .help = "Other nodes that refuse this one.",
           .act = "it is above 0: `raft_refusal` and `/status` tell why")},
    {TEXT(.info = "raft_refusal", NODE(refusal), .help = "Who refuses this node, and why.")},
    {COUNTER(.info = "raft_elections_won", .metric = "elections_won_total", RAFT(elections_won),
             .help = "Elections won by this node.")},
    {COUNTER(.info = "raft_steps_down", RAFT(steps_down),
             .help = "Times this node ceased to lead.")},
    {COUNTER(.info = "raft_appends_sent", RAFT(append_sent),
             .help = "Messages to followers: entries of the log, and heartbeats.")},
    {COUNTER(.info = "raft_appends_received", RAFT(append_received),
             .help = "Such messages from a leader.")},
    {COUNTER(.info = "raft_rejected_frames", .metric = "peer_frames_rejected_total",
             RAFT(rejected_frames), .help = "Messages of other nodes that were invalid.",
             .act = "it grows: the network changes data, or a node has a fault")},
    {COUNTER(.info = "raft_read_rounds", RAFT(read_rounds),
             .help = "How often a majority was asked whether this node still leads, for reads.")},
    {COUNTER(.info = "raft_snapshots_sent", .metric = "snapshots_sent_total", RAFT(snapshots_sent),
             .help = "How often this leader offered its whole state to a node far behind.")},
    {COUNTER(.info = "raft_snapshots_installed", .metric = "snapshots_installed_total",
             RAFT(snapshots_installed),
             .help = "How often this node took over the whole state of another one.",
             .act = "it grows: this node is too slow, or away for longer than `retention`")},
    {COUNTER(.info = "raft_snapshots_abandoned", .metric = "snapshots_abandoned_total",
             RAFT(snapshots_abandoned), .help = "How often sending the whole state was given up.")},
    {COUNTER(.metric = "snapshots_refused_total", RAFT(snapshots_refused),
             .help = "How often this node had no room for the whole state.",
             .act = "it grows: free or add space; without it the node cannot catch up")},
    {COUNTER(.metric = "snapshot_sent_bytes_total", BYTES, RAFT(shipped_size),
             .help = "Sent to nodes that take over the whole state.")},
    {GAUGE(.metric = "snapshot_receiving_bytes", BYTES, NODE(install_size),
           .help = "How much of the whole state has come while this node takes it over.")},
    {GAUGE(.metric = "snapshot_receiving_total_bytes", BYTES, NODE(install_total),
           .help = "How much that state is altogether.")},
    {GAUGE(.metric = "voters", NODE(voters),
           .help = "Members that vote. More than half of them are needed.")},
};

static const struct metric cpu[] = {
    {COUNTER(.info = "used_cpu_sys", SECONDS, PROCESS(system_us),
             .help = "Processor time of the system for this node.")},
    {COUNTER(.info = "used_cpu_user", SECONDS, PROCESS(user_us),
             .help = "Processor time of the node itself.")},
    {GAUGE(.info = "busy_poll_enabled", NODE(polls),
           .help = "1 when `busy-poll` is on and the node has a processor to spare for it.")},
    {COUNTER(.info = "busy_poll_seconds", .metric = "busy_poll_seconds_total", SECONDS,
             NODE(polled_us),
             .help =
                 "The part of the processor time in which the node looked for its next event in "
                 "place of sleeping (`busy-poll`).")},
    {COUNTER(.metric = "process_cpu_seconds_total", .is_standard = true, SECONDS, PROCESS(cpu_us),
             .needs_no_store = true,
             .help = "Processor time of the node and of the system for it.")},
};

static const struct metric commandstats[] = {
    {LIST(.info = "cmdstat_*", .list = cmd_latency_commands,
          .help = "One line for each command: calls, microseconds, refused and failed calls.")},
    {COUNTER(.metric = "family_commands_total", BY("family", metrics_of_family_commands),
             .help = "Commands by their group in `COMMAND DOCS`. One that was forwarded counts at "
                     "the leader.")},
    {COUNTER(.metric = "family_errors_total", BY("family", metrics_of_family_errors),
             .help = "Those of them that were refused or failed.")},
    {HISTOGRAM(.metric = "family_seconds", BY("family", metrics_of_family_times),
               .help = "Their own work, without what they waited for.")},
};

static const struct metric errorstats[] = {
    {LIST(.info = "errorstat_*", .list = cmd_latency_errors,
          .help = "One line for each code of error replies: how many.")},
};

static const struct metric latencystats[] = {
    {LIST(.info = "latency_percentiles_usec_*", .list = cmd_latency_percentiles,
          .help = "One line for each command: what 50, 99 and 99.9 % of calls did not exceed.")},
};

static const struct metric security[] = {
    {GAUGE(.info = "insecure", .metric = "insecure", NODE(is_insecure),
           .help = "1 while other machines may connect without TLS or without a password.",
           .act = "it is 1: `kvctl status` names the listeners")},
    {GAUGE(.info = "acl_default_open", .metric = "acl_default_open", NODE(is_open),
           .help = "1 while the user default needs no password on this node.",
           .act = "nodes differ: so do their options `requirepass` or `aclfile`")},
    {GAUGE(.info = "acl_version", .metric = "acl_version", CORE(users.version),
           .help = "Changes of users that this node has applied.")},
    {COUNTER(.info = "acl_access_denied_auth", .metric = "acl_denied_auth_total",
             CORE(denials.totals[DENIAL_AUTH]), .help = "Log-ins that failed.")},
    {COUNTER(.info = "acl_access_denied_cmd", .metric = "acl_denied_command_total",
             CORE(denials.totals[DENIAL_COMMAND]),
             .help = "Commands that their user may not run.")},
    {COUNTER(.info = "acl_access_denied_key", .metric = "acl_denied_key_total",
             CORE(denials.totals[DENIAL_KEY]), .help = "Commands refused for a key.")},
    {COUNTER(.info = "acl_access_denied_channel", .metric = "acl_denied_channel_total",
             CORE(denials.totals[DENIAL_CHANNEL]), .help = "Commands refused for a channel.")},
    {COUNTER(.info = "password_hashes", .metric = "password_hashes_total",
             CORE(passwords.hash_count), .help = "Passwords hashed with Argon2id.")},
    {GAUGE(.info = "unauthenticated_clients", .metric = "unauthenticated_clients",
           CORE(logins.unauthenticated_count), .help = "Connections that have to log in.")},
    {COUNTER(.info = "unauthenticated_closed", .metric = "unauthenticated_closed_total",
             CORE(logins.closed_count),
             .help = "Those of them that were closed as too slow or too many.")},
};

static const struct metric tls[] = {
    {GAUGE(.info = "tls_certificate_end_ms", MS, .metric = "tls_certificate_end_timestamp_seconds",
           NODE(tls_end_ms),
           .help = "When the first certificate or CA in use for clients ends, since "
                   "1970. Left out without TLS.")},
    {GAUGE(.info = "tls_peer_certificate_end_ms", MS,
           .metric = "tls_peer_certificate_end_timestamp_seconds", NODE(peer_tls_end_ms),
           .help = "When the first certificate or CA in use for nodes ends, since 1970. "
                   "Left out without TLS.")},
    {GAUGE(.info = "tls_certificate_ending", .metric = "tls_certificate_ending",
           NODE(is_tls_ending),
           .help =
               "1 while a certificate or authority ends within 30 days, or one in use has ended.",
           .act = "it is 1: `kvctl status` names the file to renew")},
    {GAUGE(.info = "tls_files_refused", .metric = "tls_files_refused", NODE(is_tls_stale),
           .help = "1 while changed files of TLS cannot be used, so that earlier ones are.",
           .act = "it stays 1: the next start may fail; `kvctl status` says why")},
    {COUNTER(.info = "tls_reloads", .metric = "tls_reloads_total", CORE(tls.reloads_total),
             .help = "Times that files of TLS were read again and taken.")},
    {COUNTER(.info = "tls_handshakes", .metric = "tls_handshakes_total", CORE(tls.handshakes_total),
             .help = "Incoming connections that finished a TLS handshake.")},
    {COUNTER(.info = "tls_refused", .metric = "tls_refused_total", CORE(tls.refused_total),
             .help = "Incoming connections that were plain, too slow, or failed the handshake.",
             .act = "it grows: the log names addresses and reasons")},
};

static const struct metric cluster[] = {
    {GAUGE(.info = "cluster_enabled", NODE(is_cluster),
           .help = "1 on the listener `cluster-client`, else 0.")},
};

static const struct metric keyspace[] = {
    {LIST(.info = "db0", .list = put_databases,
          .help = "Keys, and how many of them expire: a line for each database that has any.")},
    {GAUGE(.metric = "keys", NODE(keys),
           .help = "Keys of all databases, without those that have expired.")},
    {GAUGE(.metric = "index_entries", NODE(index_entries),
           .help = "Entries of the key index: keys, and elements of large collections.")},
};

#define ROWS(array) .rows = (array), .count = sizeof(array) / sizeof((array)[0])
static const struct metrics_section sections[] = {
    {"Server", ROWS(server)},
    {"Clients", ROWS(clients)},
    {"Memory", ROWS(memory)},
    {"Persistence", ROWS(persistence)},
    {"Stats", ROWS(stats)},
    {"Replication", ROWS(replication)},
    {"Raft", ROWS(raft)},
    {"Security", ROWS(security)},
    {"TLS", ROWS(tls)},
    {"CPU", ROWS(cpu)},
    {"Commandstats", ROWS(commandstats), .is_extra = true},
    {"Errorstats", ROWS(errorstats)},
    {"Latencystats", ROWS(latencystats), .is_extra = true},
    {"Cluster", ROWS(cluster)},
    {"Keyspace", ROWS(keyspace)},
};

const struct metrics_section *metrics_section(uint32_t at)
{
    return at < sizeof sections / sizeof sections[0] ? &sections[at] : NULL;
}
