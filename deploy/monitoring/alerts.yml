# Prometheus alerting rules for FlashKV. See docs/operating/monitoring.md for setup. generate.py builds
# docs/reference/alerts.md from this file.
#
# Each target needs the flashkv_cluster label and an instance label that is stable across restarts.
# `critical`: clients are affected now or will be within days. `warning`: the cluster is still available.
# Rules in a group are evaluated in order, so an earlier alert can suppress a later one with `unless ... ALERTS`.
# A 2-minute rate that must hold for 5 minutes cannot be triggered by one short event, such as a restart.
groups:
  - name: flashkv
    rules:
      # ---- client impact --------------------------------------------------------------------------------------------

      - alert: FlashKVUnavailable
        # Also fires when the targets disappear, as Kubernetes pods can.
        expr: |
          group by (flashkv_cluster) (max_over_time(up{flashkv_cluster!=""}[30m]))
          unless on (flashkv_cluster) flashkv_ready == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No node is serving commands.
          description: No node of {{ $labels.flashkv_cluster }} that Prometheus can reach is serving reads or writes.
          action: >-
            Run `kvctl doctor` to see which members are missing and why. Start stopped members with their existing
            data directories. The cluster recovers as soon as it has a quorum. Do not wipe a data directory. If the
            cluster is in fact available, check the Targets page in Prometheus for scrape errors. If the quorum is
            permanently lost, follow docs/operating/backup.md.

      - alert: FlashKVShardUnavailable
        expr: |
          max by (flashkv_cluster, shard) (flashkv_shard_has_leader) == 0
          and on (flashkv_cluster) flashkv_ready == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: A shard has no leader.
          description: Commands on the slots of shard {{ $labels.shard }} of {{ $labels.flashkv_cluster }} fail.
          action: >-
            Run `kvctl shard list` to see the shard's replicas, and start the nodes that are down with their existing
            data directories. If the quorum is permanently lost, follow docs/operating/backup.md.

      - alert: FlashKVTransactionUnresolved
        expr: |
          min by (flashkv_cluster, shard) (flashkv_shard_unresolved_seconds) > 10
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKV(Unavailable|ShardUnavailable|DiskFull)", alertstate="firing"}
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: A cross-shard transaction stays unresolved.
          description: Commands on some keys in shard {{ $labels.shard }} of {{ $labels.flashkv_cluster }} fail.
          action: >-
            Run `kvctl doctor` to find the coordinating shard. Both shards need a quorum and free disk space, and their
            leaders must reach each other.

      - alert: FlashKVDiskFull
        expr: |
          group by (flashkv_cluster) (flashkv_disk_full == 1 and flashkv_leader == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Writes are rejected because disks are full.
          description: >-
            {{ $labels.flashkv_cluster }} rejects writes with NOSPACE. Reads still work.
          action: >-
            Run `kvctl disk` to see which disks are full and how much space is reclaimable. Enlarge the volumes, or
            free up space outside the data directory. Never delete files in the data directory. Writes resume within
            seconds. Deleting keys may not be enough: see docs/operating/troubleshooting.md.

      - alert: FlashKVIndexFull
        expr: |
          group by (flashkv_cluster) (flashkv_index_full == 1 and flashkv_leader == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: New keys are rejected because the key index is full.
          description: >-
            {{ $labels.flashkv_cluster }} rejects commands that may add keys with OOM.
          action: >-
            Delete keys, or give every node more memory; raise `max-index-memory` if it is set. If the key count has
            jumped, look for a client that does not set a TTL.

      - alert: FlashKVCommandsFail
        # Client errors such as WRONGTYPE are excluded. A forwarded command counts on two nodes.
        expr: |
          (
            sum by (flashkv_cluster) (rate(flashkv_refusals_total{reason=~"no_leader|busy"}[2m]))
            + sum by (flashkv_cluster) (rate(flashkv_uncertain_total[2m]))
          ) / sum by (flashkv_cluster) (rate(flashkv_commands_total[2m]) - rate(flashkv_forwarded_total[2m])) > 0.05
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKV(Shard)?Unavailable", alertstate="firing"}
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: More than 5% of commands fail with server-side errors.
          description: >-
            At least {{ $value | humanizePercentage }} of the commands sent to {{ $labels.flashkv_cluster }} fail
            because there is no leader or the node is busy, or return UNCERTAIN.
          action: >-
            Check the Rejections panel of the dashboard for each node. If only one node rejects commands, it is
            partitioned or repairing its data: remove it from the load balancer, which should probe `/readyz`. If all
            nodes reject commands, the cluster keeps losing its leader (see `kvctl doctor`) or a script is running too
            long (see `SLOWLOG GET`).

      - alert: FlashKVCommandsSlow
        # Below one request per second, a single slow one would be the 99th percentile.
        expr: |
          max by (flashkv_cluster) (
            histogram_quantile(0.99, sum by (flashkv_cluster, kind, le) (rate(flashkv_request_seconds_bucket[2m]))) > 0.5
            and sum by (flashkv_cluster, kind) (rate(flashkv_request_seconds_count[2m])) >= 1
          )
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKV(Unavailable|CommandsFail)", alertstate="firing"}
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The p99 request latency is above 0.5 seconds.
          description: >-
            The p99 latency of reads or writes in {{ $labels.flashkv_cluster }} is {{ $value | humanizeDuration }}.
          action: >-
            Check the Stages panels of the dashboard. If `commit` and `sync` dominate, the disk is slow: transfer
            leadership with `kvctl leader transfer NAME`. If `replicate` dominates, the network or the followers'
            disks are slow. If `queue` or `evaluate` dominates, the node is overloaded: find the commands with
            `SLOWLOG GET` and the clients with `CLIENT LIST`. The stages are described in
            docs/operating/monitoring.md.

      - alert: FlashKVConnectionsRefused
        expr: |
          sum by (flashkv_cluster) (rate(flashkv_connections_refused_total[2m])) > 0
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Clients cannot connect.
          description: >-
            {{ $labels.flashkv_cluster }} rejects {{ $value | humanize }} connections per second.
          action: >-
            Run `CLIENT LIST` to see which clients hold connections and how long they have been idle. If an
            application leaks connections, restart it or set `idle-timeout`. Otherwise raise `max-connections` and the
            file descriptor limit (`LimitNOFILE`).

      - alert: FlashKVCertificateEnds
        expr: |
          min by (flashkv_cluster) (
            {__name__=~"flashkv_tls_certificate_end_timestamp_seconds|flashkv_tls_peer_certificate_end_timestamp_seconds"}
          ) - time() < 2 * 86400
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A certificate expires within two days or has expired.
          description: >-
            A certificate or CA of {{ $labels.flashkv_cluster }} expires in {{ $value | humanizeDuration }}.
          action: >-
            Renew the certificate now: new connections fail once it has expired. `kvctl status` shows the node and the
            file. Replace the file, and the node reloads it without a restart.

      # ---- members --------------------------------------------------------------------------------------------------

      - alert: FlashKVNodeDown
        expr: |
          group by (flashkv_cluster, instance) (up{flashkv_cluster!=""} == 0)
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Prometheus cannot scrape a node.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} is down or unreachable. The cluster is still
            available.
          action: >-
            Do not restart another node, or the cluster may lose its quorum. Check the end of the node's log for why
            it exited. Start it with its existing data directory, and it catches up. If its disk is lost, run
            `kvctl member replace NAME`. If `kvctl status` shows the node as running, check the Targets page in
            Prometheus for scrape errors.

      - alert: FlashKVNodeNotServing
        # The rebuild of large search indexes may take longer. It counts only while it makes progress.
        expr: |
          group by (flashkv_cluster, instance) (flashkv_ready == 0 unless flashkv_search_rebuilding > 0)
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node is running but not serving commands.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} is not ready. The cluster is still available.
          action: >-
            Check the node's `/readyz` for the reason. If it cannot reach a leader, check the network between the
            `peer` ports. If it is repairing its log or is quarantined (resyncing after data loss), keep all other
            members running and wait. If the other members reject its data directory, restore the directory that it
            last used, or run `kvctl member replace NAME`.

      - alert: FlashKVMemberMissing
        # Member names may differ from instance labels, so the two alerts above are matched by count.
        expr: |
          group by (flashkv_cluster, member) (
            flashkv_member_connected == 0 and ignoring (member) flashkv_leader == 1
          )
          unless on (flashkv_cluster) (
            count by (flashkv_cluster) (up{flashkv_cluster!=""} == 0 or flashkv_ready == 0)
            >= count by (flashkv_cluster) (flashkv_member_connected == 0 and ignoring (member) flashkv_leader == 1)
          )
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader cannot reach a member that Prometheus does not report as down.
          description: The leader of {{ $labels.flashkv_cluster }} is not connected to {{ $labels.member }}.
          action: >-
            Run `kvctl doctor` to see why the leader cannot connect. In Kubernetes, look for a pending pod. If the
            member is permanently lost, run `kvctl member replace NAME` or `kvctl member remove NAME`. Until then the
            member still counts toward the quorum size.

      - alert: FlashKVMemberLags
        expr: |
          max by (flashkv_cluster, member) (flashkv_member_lag_seconds > 10 and flashkv_member_connected == 1)
          unless on (flashkv_cluster) (
            flashkv_disk_full_here == 1
            or ALERTS{alertname=~"FlashKV(Unavailable|NodeDown|NodeNotServing)", alertstate="firing"}
          )
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A member is more than 10 seconds behind the leader.
          description: >-
            {{ $labels.member }} of {{ $labels.flashkv_cluster }} is {{ $value | humanizeDuration }} behind.
          action: >-
            If the Lag panel of the dashboard is falling, wait for the member to catch up. Otherwise check its disk
            and network. Do not restart another node, because writes would then have to wait for the lagging member.

      - alert: FlashKVShardUnderReplicated
        expr: |
          group by (flashkv_cluster, shard) (flashkv_shard_replicas_in_sync < flashkv_shard_replicas)
          unless on (flashkv_cluster) flashkv_search_rebuilding > 0
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKV(Node|Member).+", alertstate="firing"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A replica of a shard is down or lags, although all nodes are up.
          description: Shard {{ $labels.shard }} of {{ $labels.flashkv_cluster }} has a replica that is not in sync.
          action: >-
            Do not restart another node of this shard. Run `kvctl status --shard ID` to find the replica, and read its
            node's log.

      - alert: FlashKVAutopilotBlocked
        # It waits after each restart and during an upgrade, which another alert reports after an hour.
        expr: |
          min by (flashkv_cluster) (flashkv_autopilot_state{state="blocked"}) == 1
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKV((Shard)?Unavailable|VersionsDiffer)", alertstate="firing"}
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The autopilot has been unable to act for an hour.
          description: The autopilot of {{ $labels.flashkv_cluster }} neither replaces lost replicas nor balances the shards.
          action: >-
            Run `kvctl autopilot status` to see what it waits for. If no node has room for a replica, add a node or
            free memory or disk space. If several nodes have failed together, start them or remove them.

      - alert: FlashKVLeaderFlaps
        # Each node restart may cause one election.
        expr: |
          (
            sum by (flashkv_cluster) (increase(flashkv_elections_won_total[15m]))
            - sum by (flashkv_cluster) (changes(process_start_time_seconds{flashkv_cluster!=""}[15m]))
          ) > 3.5
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader changes frequently.
          description: >-
            {{ $labels.flashkv_cluster }} had {{ $value | printf "%.0f" }} elections in 15 minutes that were not
            caused by restarts.
          action: >-
            Clients wait during each election. Check the logs of the former leaders for disk stalls or CPU starvation,
            and the Round trip panel of the dashboard for a slow network. If you cannot remove the cause, raise
            `election-timeout` on every node.

      - alert: FlashKVNodeRestarts
        expr: |
          max by (flashkv_cluster, instance) (changes(process_start_time_seconds{flashkv_cluster!=""}[30m])) > 3
          unless on (flashkv_cluster, instance) ALERTS{alertname="FlashKVNodeDown", alertstate="firing"}
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A node restarts repeatedly.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} restarted {{ $value }} times in 30 minutes.
          action: >-
            Check the log lines before each restart. Exit code 3 means a disk failure. Exit code 70 means a bug:
            report it and attach the log. If the log ends abruptly, the process was killed, usually for exceeding its
            memory limit. If it shares that memory with other programs, set `memory-limit`.

      # ---- disks and memory -----------------------------------------------------------------------------------------

      - alert: FlashKVDiskFillsUp
        expr: |
          min by (flashkv_cluster, instance) (
            flashkv_disk_free_bytes / flashkv_disk_total_bytes < 0.1
            or flashkv_disk_free_bytes / flashkv_disk_total_bytes < 0.4
              and predict_linear(flashkv_disk_free_bytes[1h], 4 * 3600) < 0
            or 0 * (flashkv_disk_full_here == 1)
          )
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVDiskFull", alertstate="firing"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A disk has less than 10% free space or will be full within four hours.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} has {{ $value | humanizePercentage }} free disk
            space.
          action: >-
            All nodes store the same data, so the other disks may fill up too. Run `kvctl disk` to see live and
            reclaimable space. If much is reclaimable, run `kvctl compact`. Otherwise enlarge the volume, or delete
            keys before the disk is full.

      - alert: FlashKVDiskSlow
        # A hung write is not yet in the histogram.
        expr: |
          max by (flashkv_cluster, instance) (
            flashkv_log_write_pending_seconds > 1
            or histogram_quantile(0.99, rate(flashkv_log_write_seconds_bucket[2m])) > 0.1
              and rate(flashkv_log_write_seconds_count[2m]) >= 1
          )
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The p99 latency of Raft log writes is above 0.1 seconds.
          description: >-
            Slow log writes take {{ $value | humanizeDuration }} on {{ $labels.instance }} of
            {{ $labels.flashkv_cluster }}.
          action: >-
            If this node is the leader, its disk delays writes: run `kvctl leader transfer NAME`. Then check for other
            processes that use the disk, and for a volume that has reached its IOPS limit. If the disk is slow only
            during compaction, lower `compaction-rate`.

      - alert: FlashKVDiskDamaged
        expr: |
          group by (flashkv_cluster, instance) (
            flashkv_damaged_ranges > 0
            or flashkv_quarantined == 1
            or increase(flashkv_damage_found_total[1h]) > 0
            or increase(flashkv_log_groups_repaired_total[1h]) > 0
          )
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A node has found corrupt data.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} has corrupt data, or had some within the last
            hour.
          action: >-
            The node repairs itself from the other members, so keep them all running. `kvctl status` shows the
            remaining corruption, and the node's log names the files. Check `dmesg` and plan to replace the disk,
            because corruption is likely to recur.

      - alert: FlashKVCompactionBehind
        expr: |
          max by (flashkv_cluster, instance) (flashkv_garbage_bytes > flashkv_live_bytes > 2 ^ 30)
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVDiskFull", alertstate="firing"}
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Obsolete data on disk exceeds both the live data size and 1 GiB.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} holds {{ $value | humanize1024 }}B of garbage.
          action: >-
            Values are overwritten faster than compaction reclaims their space. If the disk has spare bandwidth, raise
            `compaction-rate`. If `flashkv_compaction_given_up_total` is increasing, compaction is failing because of
            a full disk or corruption. The node's log shows which.

      - alert: FlashKVIndexFillsUp
        expr: |
          max by (flashkv_cluster) (
            (flashkv_index_unevictable_bytes or flashkv_index_memory_bytes) / (flashkv_index_memory_max_bytes > 0)
          ) > 0.8
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVIndexFull", alertstate="firing"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The key index uses more than 80% of its memory limit.
          description: >-
            The key index of {{ $labels.flashkv_cluster }} uses {{ $value | humanizePercentage }} of its limit.
          action: >-
            At 100%, new keys are rejected. Give every node more memory, or delete keys. For the memory
            needed per key, see docs/operating/memory.md.

      - alert: FlashKVFileHandlesLow
        expr: |
          max by (flashkv_cluster, instance) (process_open_fds{flashkv_cluster!=""} / process_max_fds) > 0.8
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVConnectionsRefused", alertstate="firing"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A node uses more than 80% of its file descriptor limit.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} uses {{ $value | humanizePercentage }} of its file
            descriptor limit.
          action: >-
            Each client connection and each data file uses one file descriptor. When they run out, new clients are
            rejected. If `CLIENT LIST` shows many idle connections, fix the application that leaks them. Otherwise
            raise the limit (`LimitNOFILE`) and restart the node.

      # ---- other ----------------------------------------------------------------------------------------------------

      - alert: FlashKVFeedsCutOff
        expr: |
          sum by (flashkv_cluster) (increase(flashkv_watches_compacted_total[30m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Change feeds were closed because their next change was no longer retained.
          description: A change feed consumer of {{ $labels.flashkv_cluster }} fell behind the retained log.
          action: >-
            The consumer has missed changes and must read its keys again. If it was disconnected for a long time,
            raise `retention`. If the Change feed lag panel of the dashboard rises while the consumer is connected,
            the consumer is slower than the writers: have it watch fewer keys.

      - alert: FlashKVClocksApart
        # One alert for the cluster: several nodes may report the same skew.
        expr: |
          max by (flashkv_cluster) (abs(flashkv_clock_apart_seconds)) > 2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Clock skew between hosts exceeds 2 seconds.
          description: Clocks in {{ $labels.flashkv_cluster }} differ by {{ $value | humanizeDuration }}.
          action: >-
            Absolute expiry times (`EXPIREAT`, `EXAT`) and the measurement of downtime need a quorum of correct clocks.
            `kvctl status` shows the nodes whose clock differs. Synchronize the clocks with NTP.

      - alert: FlashKVCertificateEndsSoon
        expr: |
          min by (flashkv_cluster) (
            {__name__=~"flashkv_tls_certificate_end_timestamp_seconds|flashkv_tls_peer_certificate_end_timestamp_seconds"}
          ) - time() < 14 * 86400
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVCertificateEnds", alertstate="firing"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A certificate expires within two weeks.
          description: >-
            A certificate or CA of {{ $labels.flashkv_cluster }} expires in {{ $value | humanizeDuration }}.
          action: >-
            `kvctl status` shows the node and the file. Renew the certificate as described in
            docs/operating/security.md. If renewal is automated, check why it has not run.

      - alert: FlashKVCertificateRefused
        expr: |
          group by (flashkv_cluster) (flashkv_tls_files_refused == 1)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Modified TLS files cannot be loaded.
          description: A node of {{ $labels.flashkv_cluster }} is still using its previously loaded certificates.
          action: >-
            Do not restart the node: it may fail to start with these files. `kvctl status` shows the node, the file
            and the error. Fix the file, and the node reloads it.

      - alert: FlashKVEncryptionKeyUpdateFailing
        expr: |
          group by (flashkv_cluster) (flashkv_encryption_key_update_failing == 1)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The encryption key file cannot be read or applied.
          description: A node of {{ $labels.flashkv_cluster }} still depends on its previous master key.
          action: >-
            Keep the previous key, and do not restart the node: it may fail to start. `kvctl doctor` shows the node, and
            its log has the error. Fix the file, which must list that key, and the node reloads it.

      - alert: FlashKVPartlyEncrypted
        expr: |
          count by (flashkv_cluster) (flashkv_encryption_enabled == 0)
          and on (flashkv_cluster) flashkv_encryption_enabled == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Only some nodes encrypt their data.
          description: "{{ $value }} of the nodes of {{ $labels.flashkv_cluster }} store plaintext."
          action: >-
            `kvctl doctor` names them. Replace each with a node that has `encryption-key-file`, and erase its volume.

      # The backup alerts use the lowest value, because a lagging node has not applied the latest report.
      - alert: FlashKVArchiveStale
        expr: |
          min by (flashkv_cluster) (flashkv_backup_stream_age_seconds) > 300
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKVUnavailable|FlashKVDiskFull", alertstate="firing"}
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Continuous backup has stopped or is behind.
          description: >-
            The archive of {{ $labels.flashkv_cluster }} was last up to date {{ $value | humanizeDuration }} ago.
          action: >-
            Check that `kvctl backup stream` is running, and read its log for errors from the object store.
            `kvctl backup list` shows what can be restored. If you retired the archiver, run
            `redis-cli KV.BACKUPDONE CLEAR STREAM`.

      - alert: FlashKVBackupStale
        expr: |
          min by (flashkv_cluster) (flashkv_backup_age_seconds) > 26 * 3600
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKVUnavailable|FlashKVArchiveStale", alertstate="firing"}
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The last backup is more than 26 hours old.
          description: The last backup of {{ $labels.flashkv_cluster }} is {{ $value | humanizeDuration }} old.
          action: >-
            Run `kvctl backup save` as described in docs/operating/backup.md, and check the job that schedules it.
            If you back up less often than daily, raise this rule's threshold.

      - alert: FlashKVNoBackup
        expr: |
          min by (flashkv_cluster) (flashkv_backup_missing) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The cluster holds data and has no backup.
          description: No backup of {{ $labels.flashkv_cluster }} is recorded.
          action: >-
            Replication does not protect against an accidental delete. Run `kvctl backup stream`, or schedule
            `kvctl backup save`; see docs/operating/backup.md. Silence this alert if the cluster is only a cache.

      - alert: FlashKVVersionsDiffer
        expr: |
          count by (flashkv_cluster) (group by (flashkv_cluster, version) (flashkv_build_info)) > 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: An upgrade is incomplete.
          description: The nodes of {{ $labels.flashkv_cluster }} run {{ $value }} different versions.
          action: >-
            Mixed versions work together, but new commands and options may be rejected until all nodes support them.
            The Versions panel of the dashboard shows each node's version. Upgrade the remaining nodes one at a time,
            as described in docs/operating/upgrading.md.

      - alert: FlashKVDoctorFinds
        expr: |
          group by (flashkv_cluster) (flashkv_findings{severity="critical"} > 0)
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKV.+", alertname!="FlashKVDoctorFinds", alertstate="firing"}
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: A node reports a critical problem that no other alert covers.
          description: A node of {{ $labels.flashkv_cluster }} reports a critical finding.
          action: >-
            Run `kvctl doctor`, or open the web UI on the HTTP port of any node. Both show the problem, when it
            started and how to fix it.

      - alert: FlashKVNotMonitored
        expr: |
          absent_over_time(up{flashkv_cluster!=""}[30m])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Prometheus has no FlashKV targets.
          description: No target has the flashkv_cluster label, so an outage would go unnoticed.
          action: >-
            Add the `flashkv_cluster` label to the targets of each cluster, as shown in docs/operating/monitoring.md.
            If you no longer run a cluster, remove these rules.
