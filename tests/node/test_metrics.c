/* Tests of the table of figures: what INFO and /metrics tell by which names. */
#include "node/metrics/metrics.h"
#include "node/server/core_inner.h"
#include "tests/node/trio.h"

/* Names that programs may rely on, since a released node told them. None is ever taken out here. */
struct released {
    const char *group; /* the section of INFO, or the type of the metric */
    const char *names;
};

static const struct released fields[] = {
    {"server", "redis_version flashkv_version redis_mode process_id arch_bits run_id tcp_port "
               "server_time_usec uptime_in_seconds uptime_in_days"},
    {"clients", "connected_clients cluster_connections maxclients blocked_clients tracking_clients "
                "pubsub_clients watching_clients total_watched_keys proxied_clients"},
    {"memory", "used_memory used_memory_rss used_memory_index max_memory_index index_full "
               "index_refusals maxmemory maxmemory_policy"},
    {"persistence",
     "values_bytes_raw values_bytes_stored values_compressed values_compression_ratio "
     "value_reads_background compaction_running compaction_jobs compaction_given_up "
     "compaction_bytes_read compaction_bytes_written compaction_bytes_freed live_bytes "
     "garbage_bytes written_bytes_total written_bytes_user write_amplification loading "
     "aof_enabled aof_last_write_status log_first_index log_last_index "
     "log_persisted_index log_applied_index base_index segments disk_bytes bytes_written "
     "groups_written syncs seals value_reads_memory value_reads_disk nospace "
     "disk_room_bytes disk_hangs log_write_max_us"},
    {"stats", "total_connections_received total_commands_processed instantaneous_ops_per_sec "
              "instantaneous_input_kbps instantaneous_output_kbps rejected_connections "
              "total_net_input_bytes total_net_output_bytes expired_keys expired_lag_ms "
              "evicted_keys total_error_replies pubsub_channels pubsub_patterns pubsub_published "
              "pubsub_delivered pubsub_dropped notifications_missed watches watch_messages "
              "watch_changes watch_disk_reads watches_compacted commands_forwarded "
              "commands_served_for_others commands_parked uncertain_replies protocol_errors "
              "reads_paused output_limit_closed idle_closed peer_links_refused writes reads "
              "entries_proposed effects_proposed turns turns_over_5ms turns_over_10ms "
              "turn_longest_us"},
    {"replication", "slave0 connected_slaves role master_host master_port master_link_status "
                    "slave_read_only slave_repl_offset master_replid master_repl_offset"},
    {"raft", "raft_role raft_term raft_leader raft_committed raft_ready raft_installing "
             "raft_refused_by raft_refusal raft_elections_won raft_steps_down raft_appends_sent "
             "raft_appends_received raft_rejected_frames raft_read_rounds raft_snapshots_sent "
             "raft_snapshots_installed raft_snapshots_abandoned"},
    {"cpu", "used_cpu_sys used_cpu_user"},
    {"keyspace", "db0"},
    {"cluster", "cluster_enabled"},
};

static const struct released metrics[] = {
    {"gauge", "applied_index committed_index compaction_running connections damaged_ranges "
              "disk_bytes disk_free_bytes disk_full disk_full_here disk_hangs disk_room_bytes "
              "expired_lag_ms garbage_bytes index_full index_memory_bytes index_memory_max_bytes "
              "inflight_bytes keys leader live_bytes log_write_max_us log_write_pending_ms "
              "memory_bytes persisted_index pubsub_subscriptions quarantined ready refused_by "
              "repairing request_bytes snapshot_receiving_bytes snapshot_receiving_total_bytes "
              "term turn_max_us value_fetch_bytes watches write_amplification"},
    {"counter", "bytes_written_total commands_total compaction_bytes_freed_total "
                "compaction_bytes_read_total compaction_bytes_written_total "
                "compaction_given_up_total compaction_jobs_total connections_refused_total "
                "connections_total damage_found_total damage_repaired_total disk_hangs_total "
                "elections_won_total errors_total expired_total forwarded_total "
                "index_refusals_total log_bytes_written_total log_groups_repaired_total "
                "log_syncs_total parked_total paused_total peer_frames_rejected_total "
                "pubsub_delivered_total pubsub_dropped_total scrub_bytes_total scrub_hints_total "
                "scrub_passes_total snapshot_sent_bytes_total snapshots_abandoned_total "
                "snapshots_installed_total snapshots_refused_total snapshots_sent_total "
                "uncertain_total user_bytes_total value_bytes_raw_total value_bytes_stored_total "
                "value_reads_background_total values_compressed_total watch_changes_total "
                "watches_compacted_total"},
    {"histogram", "log_write_seconds turn_seconds"},
};

/* Calls @check for each of the names. */
static void each(const struct released *released, uint32_t count, void *context,
                 void (*check)(void *context, const char *group, const char *name))
{
    for (uint32_t i = 0; i < count; i++) {
        for (const char *at = released[i].names; *at != 0;) {
            char name[64];
            const size_t size = strcspn(at, " ");
            (void)snprintf(name, sizeof name, "%.*s", (int)size, at);
            check(context, released[i].group, name);
            at += size + strspn(at + size, " ");
        }
    }
}

static void tell_process(void *context, struct net_process *process)
{
    (void)context;
    *process = (struct net_process){.id = 4711, .resident_size = 1, .user_us = 1, .system_us = 1};
}

static bool tells_field(struct trio *trio, int at, const char *section, const char *name)
{
    char text[192];
    (void)snprintf(text, sizeof text, "INFO %s\r\n", section);
    const char *answer = trio_ask(trio, at, text, 5);
    (void)snprintf(text, sizeof text, "\r\n%s:", name);
    return strstr(answer, text) != NULL;
}

static void expect_field(void *context, const char *section, const char *name)
{
    if (tells_field(context, 0, section, name) || tells_field(context, 1, section, name)) return;
    fail_msg("INFO %s does not tell %s", section, name);
}

/* Some are told by a leader only, others to a client of a Redis Cluster by a node that follows. */
TEST(metrics, info_has_every_released_field)
{
    struct trio trio;
    trio_open(&trio);
    for (int at = 0; at < 2; at++) trio.members[at].net.process = tell_process;
    trio.members[1].client.session = core_client_open(trio.members[1].core, &trio.members[1].client,
                                                      CLIENT_MODE_CLUSTER, "127.0.0.1:1");
    EXPECT_TEXT(trio_ask(&trio, 0, "SET a 1\r\n", 200), "+OK\r\n");
    each(fields, sizeof fields / sizeof fields[0], &trio, expect_field);
    trio_close(&trio);
}

static void expect_metric(void *context, const char *type, const char *name)
{
    char text[192];
    (void)snprintf(text, sizeof text, "\n# TYPE flashkv_%s %s\nflashkv_%s", name, type, name);
    if (strstr(context, text) == NULL) fail_msg("there is no %s flashkv_%s", type, name);
}

TEST(metrics, metrics_have_every_released_name_and_type)
{
    struct fixture fixture;
    struct buf body = {0};
    fixture_open(&fixture);
    metrics_prometheus(fixture.core, &body);
    buf_u8(&body, 0);
    each(metrics, sizeof metrics / sizeof metrics[0], body.data, expect_metric);
    buf_close(&body);
    fixture_close(&fixture);
}

TEST(metrics, sections_of_info_come_in_the_order_of_redis)
{
    static const char *const titles[] = {"Server",  "Clients",      "Memory",     "Persistence",
                                         "Stats",   "Replication",  "Raft",       "CPU",
                                         "Modules", "Commandstats", "Errorstats", "Latencystats",
                                         "Cluster", "Keyspace"};
    struct fixture fixture;
    fixture_open(&fixture);
    const char *at = fixture_say(&fixture, "INFO all");
    for (uint32_t i = 0; i < sizeof titles / sizeof titles[0]; i++) {
        char text[32];
        (void)snprintf(text, sizeof text, "# %s\r\n", titles[i]);
        at = strstr(at, text);
        EXPECT_TRUE(at != NULL);
    }
    fixture_close(&fixture);
}

static bool ends_in(const char *text, const char *end)
{
    const size_t size = strlen(text);
    return size >= strlen(end) && strcmp(text + size - strlen(end), end) == 0;
}

/* What `promtool check metrics` asks for; times have no other unit than seconds. */
static void expect_rules(const struct metric *row)
{
    const bool is_time = row->unit == UNIT_MS || row->unit == UNIT_US;
    EXPECT_TRUE(ends_in(row->help, "."));
    if (row->metric == NULL) return;
    EXPECT_TRUE(row->type <= METRIC_HISTOGRAM);
    EXPECT_EQ(ends_in(row->metric, "_total"), row->type == METRIC_COUNTER);
    EXPECT_EQ(row->label == NULL, row->series == NULL);
    EXPECT_EQ(ends_in(row->metric, "_seconds_total"), row->unit == UNIT_SECONDS);
    EXPECT_EQ(ends_in(row->metric, "_seconds"), is_time || row->type == METRIC_HISTOGRAM);
    EXPECT_TRUE(row->old_metric == NULL || is_time);
}

TEST(metrics, rows_follow_the_rules_of_prometheus_and_no_name_comes_twice)
{
    struct buf names = {0};
    const struct metrics_section *section = NULL;
    buf_text(&names, " ");
    for (uint32_t at = 0; (section = metrics_section(at)) != NULL; at++) {
        for (uint32_t i = 0; i < section->count; i++) {
            const struct metric *row = &section->rows[i];
            expect_rules(row);
            if (row->metric != NULL) buf_printf(&names, "flashkv_%s ", row->metric);
            if (row->old_metric != NULL) buf_printf(&names, "flashkv_%s ", row->old_metric);
            if (row->info != NULL && row->home == NULL) buf_printf(&names, "%s ", row->info);
        }
    }
    buf_u8(&names, 0);
    for (const char *at = (const char *)names.data; at[1] != 0; at = strchr(at + 1, ' ')) {
        char name[96];
        (void)snprintf(name, sizeof name, "%.*s", (int)strcspn(at + 1, " ") + 2, at);
        if (strstr(at + 1, name) != NULL) fail_msg("two rows have the name%s", name);
    }
    buf_close(&names);
}
