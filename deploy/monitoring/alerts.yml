# Alerts for FlashKV. docs/operating/monitoring.md says how to load them; docs/reference/alerts.md is made of this file.
#
# Each target needs the label flashkv_cluster, and an instance that stays the same when its node restarts.
# `critical`: clients suffer now, or will within days. `warning`: a cause; the cluster still serves.
# The rules of a group are evaluated in order, so one can stand back behind an earlier one: `unless ... ALERTS`.
# A rate over 2 minutes that has to last for 5 cannot come from one short event, such as a restart.
groups:
  - name: flashkv
    rules:
      # ---- what clients feel ----------------------------------------------------------------------------------------

      - alert: FlashKVUnavailable
        # Also when the targets themselves are gone, as the pods of Kubernetes can be.
        expr: |
          group by (flashkv_cluster) (max_over_time(up{flashkv_cluster!=""}[30m]))
          unless on (flashkv_cluster) flashkv_ready == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No node serves commands.
          description: No node of {{ $labels.flashkv_cluster }} that Prometheus reaches can read or write.
          action: >-
            Run `kvctl doctor`: it says which members are missing, and why. Start those that are down, with the data
            directories that they had. The cluster serves again as soon as a majority is connected. Do not empty a
            data directory. If the cluster serves, the page Targets of Prometheus says why it reads no node. If a
            majority is lost for good, follow docs/operating/backup.md.

      - alert: FlashKVDiskFull
        expr: |
          group by (flashkv_cluster) (flashkv_disk_full == 1 and flashkv_leader == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Writes are refused because disks are full.
          description: '{{ $labels.flashkv_cluster }} answers writes with NOSPACE. Reads go on.'
          action: >-
            `kvctl disk` shows which disks are full, and how much of the data is garbage. Enlarge the volumes, or free
            space outside the data directory. Never remove files of the data directory. Writes go on within seconds.
            Deleting keys may not be enough: see docs/reference/limits.md.

      - alert: FlashKVIndexFull
        expr: |
          group by (flashkv_cluster) (flashkv_index_full == 1 and flashkv_leader == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: New keys are refused because the key index is full.
          description: '{{ $labels.flashkv_cluster }} answers commands that may add keys with OOM.'
          action: >-
            If the machines have memory to spare, raise `max-index-memory` on every node. Otherwise delete keys. No
            key is ever evicted. If the number of keys has jumped, look for a client that sets no time to live.

      - alert: FlashKVCommandsFail
        # Errors that are a client's own, such as WRONGTYPE, do not count. A forwarded command counts on two nodes.
        expr: |
          (
            sum by (flashkv_cluster) (rate(flashkv_refusals_total{reason=~"no_leader|busy"}[2m]))
            + sum by (flashkv_cluster) (rate(flashkv_uncertain_total[2m]))
          ) / sum by (flashkv_cluster) (rate(flashkv_commands_total[2m]) - rate(flashkv_forwarded_total[2m])) > 0.05
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: More than 5 % of the commands fail through no fault of theirs.
          description: >-
            At least {{ $value | humanizePercentage }} of the commands to {{ $labels.flashkv_cluster }} find no leader,
            find the node busy, or end as UNCERTAIN.
          action: >-
            Choose one node after the other on the dashboard, and look at Refusals. If one node refuses, it is cut off
            or repairs itself: take it out of the load balancer, which should ask `/readyz`. If all refuse, leaders
            are being lost, or a script runs for too long. `kvctl doctor` and `SLOWLOG GET` tell which.

      - alert: FlashKVCommandsSlow
        # With less than one request a second, a single slow one would be the 99th percentile.
        expr: |
          max by (flashkv_cluster) (
            histogram_quantile(0.99, sum by (flashkv_cluster, kind, le) (rate(flashkv_request_seconds_bucket[2m]))) > 0.5
            and sum by (flashkv_cluster, kind) (rate(flashkv_request_seconds_count[2m])) >= 1
          )
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKV(Unavailable|CommandsFail)", alertstate="firing"}
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: One request in a hundred takes more than half a second.
          description: >-
            One in a hundred reads or writes of {{ $labels.flashkv_cluster }} takes
            {{ $value | humanizeDuration }} or longer.
          action: >-
            Look at Where the time goes on the dashboard. If it is `commit` and `sync`, the disk is slow: move the
            leadership with `kvctl leader transfer NAME`. If it is `replicate`, the network or the disks of the
            followers are slow. If it is `queue` or `evaluate`, the node has too much to do: `SLOWLOG GET` names the
            commands, and `CLIENT LIST` the clients. docs/operating/monitoring.md explains each stage.

      - alert: FlashKVConnectionsRefused
        expr: |
          sum by (flashkv_cluster) (rate(flashkv_connections_refused_total[2m])) > 0
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Clients cannot connect.
          description: '{{ $labels.flashkv_cluster }} refuses {{ $value | humanize }} connections a second.'
          action: >-
            `CLIENT LIST` shows who holds the connections, and for how long they have been idle. If an application
            leaks them, restart it or set `idle-timeout`. Otherwise raise `max-connections`, and with it the limit of
            open files (`LimitNOFILE`).

      - alert: FlashKVCertificateEnds
        expr: |
          min by (flashkv_cluster) (
            {__name__=~"flashkv_tls_certificate_end_timestamp_seconds|flashkv_tls_peer_certificate_end_timestamp_seconds"}
          ) - time() < 2 * 86400
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A certificate ends within two days, or has ended.
          description: >-
            A certificate or an authority of {{ $labels.flashkv_cluster }} has {{ $value | humanizeDuration }} left.
          action: >-
            Renew it now: after its end, no new connection is made with it. `kvctl status` names the node and the
            file. Replace the file. The node reads it without a restart.

      # ---- members --------------------------------------------------------------------------------------------------

      - alert: FlashKVNodeDown
        expr: |
          group by (flashkv_cluster, instance) (up{flashkv_cluster!=""} == 0)
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node does not answer Prometheus.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} is down or out of reach. The others serve.
          action: >-
            Restart no other node meanwhile: that may cost the majority. The last lines of the node's log say why it
            ended. Start it with the data directory that it had, and it catches up. If its disk is lost, run
            `kvctl member replace NAME`. If `kvctl status` says that it runs, the page Targets of Prometheus says why
            it cannot be read.

      - alert: FlashKVNodeNotServing
        expr: |
          group by (flashkv_cluster, instance) (flashkv_ready == 0)
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node runs and does not serve.
          description: '{{ $labels.instance }} of {{ $labels.flashkv_cluster }} is not ready. The others serve.'
          action: >-
            `/readyz` of that node says why. If it reaches no leader, look at the network between the `peer` ports. If
            it repairs itself or is in quarantine, keep all other members running and wait. If the others refuse its
            data directory, put back the one that it used last, or run `kvctl member replace NAME`.

      - alert: FlashKVMemberMissing
        # Names of members need not be those of instances, so the two alerts above are matched by their number.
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
          summary: The leader misses a member that Prometheus does not see as down.
          description: The leader of {{ $labels.flashkv_cluster }} is not connected to {{ $labels.member }}.
          action: >-
            `kvctl doctor` says why the leader cannot connect. In Kubernetes, look for a pod that is pending. If the
            member is gone for good, run `kvctl member replace NAME` or `kvctl member remove NAME`: until then it
            counts against the majority.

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
          summary: A member stays more than 10 seconds behind the leader.
          description: >-
            {{ $labels.member }} of {{ $labels.flashkv_cluster }} is {{ $value | humanizeDuration }} behind.
          action: >-
            If Lag on the dashboard falls, the member catches up: wait. Otherwise look at its disk and at the network
            to it. Restart no other node meanwhile: writes would have to wait for this one.

      - alert: FlashKVLeaderFlaps
        # Each start of a node may cost one election.
        expr: |
          (
            sum by (flashkv_cluster) (increase(flashkv_elections_won_total[15m]))
            - sum by (flashkv_cluster) (changes(process_start_time_seconds{flashkv_cluster!=""}[15m]))
          ) > 3.5
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader changes again and again.
          description: >-
            {{ $labels.flashkv_cluster }} had {{ $value | printf "%.0f" }} elections in 15 minutes that no restart
            explains.
          action: >-
            Clients wait during each election. The logs of the former leaders name what held them up: a disk, or a
            machine that gave no processor. Round trip on the dashboard shows a slow network. If the cause cannot be
            removed, raise `election-timeout` on every node.

      - alert: FlashKVNodeRestarts
        expr: |
          max by (flashkv_cluster, instance) (changes(process_start_time_seconds{flashkv_cluster!=""}[30m])) > 3
          unless on (flashkv_cluster, instance) ALERTS{alertname="FlashKVNodeDown", alertstate="firing"}
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVUnavailable", alertstate="firing"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A node is started again and again.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} was started {{ $value }} times in 30 minutes.
          action: >-
            Read its log before each start. Exit code 3 is a disk that fails. Exit code 70 is a bug: report it with
            the log. If the log just ends, the process was killed, usually for its memory: raise that limit, or lower
            `max-index-memory`.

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
          summary: A disk has less than 10 % free, or will be full within four hours.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} has {{ $value | humanizePercentage }} of its disk
            left.
          action: >-
            All nodes hold the same data, so the other disks may follow. `kvctl disk` shows what lives and what is
            garbage. If much is garbage, run `kvctl compact`. Otherwise enlarge the volume, or delete keys while there
            is room.

      - alert: FlashKVDiskSlow
        # A write that hangs is in no histogram yet.
        expr: |
          max by (flashkv_cluster, instance) (
            flashkv_log_write_pending_seconds > 1
            or histogram_quantile(0.99, rate(flashkv_log_write_seconds_bucket[2m])) > 0.1
              and rate(flashkv_log_write_seconds_count[2m]) >= 1
          )
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: One write of the log in a hundred takes more than 0.1 seconds.
          description: >-
            Slow writes of the log take {{ $value | humanizeDuration }} on {{ $labels.instance }} of
            {{ $labels.flashkv_cluster }}.
          action: >-
            If this node leads, writes wait for its disk whenever a follower is slow or away: run `kvctl leader
            transfer NAME`. Then look for what else uses the disk, and for a volume that has used up its operations
            a second. If it is slow only during compactions, lower `compaction-rate`.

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
          summary: A node has found damaged data.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} has damaged data, or had within the last hour.
          action: >-
            The node repairs itself from the other members, so keep them all running. `kvctl status` shows what is
            still damaged, and the log names the files. Look at `dmesg` and plan to replace the disk: one that changed
            bytes once does it again.

      - alert: FlashKVCompactionBehind
        expr: |
          max by (flashkv_cluster, instance) (flashkv_garbage_bytes > flashkv_live_bytes > 2 ^ 30)
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVDiskFull", alertstate="firing"}
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: More than half of the data files, and more than 1 GiB, is garbage.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} holds {{ $value | humanize1024 }}B of garbage.
          action: >-
            Values are overwritten faster than compaction gives their space back. If the disk can do more, raise
            `compaction-rate`. If `flashkv_compaction_given_up_total` grows, compaction lacks space or meets damage:
            the log says which.

      - alert: FlashKVIndexFillsUp
        expr: |
          max by (flashkv_cluster) (flashkv_index_memory_bytes / (flashkv_index_memory_max_bytes > 0)) > 0.9
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVIndexFull", alertstate="firing"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The key index has used more than 90 % of its memory.
          description: >-
            The key index of {{ $labels.flashkv_cluster }} takes {{ $value | humanizePercentage }} of
            max-index-memory.
          action: >-
            At 100 % new keys are refused. Raise `max-index-memory` on every node, or delete keys. docs/reference/limits.md says
            how much memory a key takes.

      - alert: FlashKVFileHandlesLow
        expr: |
          max by (flashkv_cluster, instance) (process_open_fds{flashkv_cluster!=""} / process_max_fds) > 0.8
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVConnectionsRefused", alertstate="firing"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A node has used more than 80 % of its file handles.
          description: >-
            {{ $labels.instance }} of {{ $labels.flashkv_cluster }} has {{ $value | humanizePercentage }} of its file
            handles open.
          action: >-
            Each client and each data file takes one. When they run out, clients are refused. If `CLIENT LIST` shows
            many idle connections, mend that application. Otherwise raise the limit (`LimitNOFILE`) and restart the
            node.

      # ---- the rest -------------------------------------------------------------------------------------------------

      - alert: FlashKVFeedsCutOff
        expr: |
          sum by (flashkv_cluster) (increase(flashkv_watches_compacted_total[30m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Change feeds have ended because their next change was not kept.
          description: A reader of {{ $labels.flashkv_cluster }} fell behind by more than the log keeps.
          action: >-
            That reader has missed changes, and has to read its keys anew. If it was away for long, raise `retention`.
            If Lag of feeds on the dashboard grows while it reads, it is slower than the writers: let it watch fewer
            keys.

      - alert: FlashKVClocksApart
        # One alert for the cluster: when the leader's clock is wrong, all others differ.
        expr: |
          max by (flashkv_cluster) (abs(flashkv_clock_apart_seconds)) > 2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The clocks of the machines are more than 2 seconds apart.
          description: Clocks in {{ $labels.flashkv_cluster }} are {{ $value | humanizeDuration }} apart.
          action: >-
            Keys that end at a time of day (`EXPIREAT`, `EXAT`) go by the clock of whoever leads. Times to live and
            locks are not affected. `kvctl status` names the nodes that differ from the leader. If all do, the
            leader's clock is wrong. Put it right with NTP.

      - alert: FlashKVCertificateEndsSoon
        expr: |
          min by (flashkv_cluster) (
            {__name__=~"flashkv_tls_certificate_end_timestamp_seconds|flashkv_tls_peer_certificate_end_timestamp_seconds"}
          ) - time() < 14 * 86400
          unless on (flashkv_cluster) ALERTS{alertname="FlashKVCertificateEnds", alertstate="firing"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A certificate ends within two weeks.
          description: >-
            A certificate or an authority of {{ $labels.flashkv_cluster }} has {{ $value | humanizeDuration }} left.
          action: >-
            `kvctl status` names the node and the file. Renew it as docs/operating/security.md says. If a program should have renewed
            it, look at that program.

      - alert: FlashKVCertificateRefused
        expr: |
          group by (flashkv_cluster) (flashkv_tls_files_refused == 1)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Changed files of TLS cannot be used.
          description: A node of {{ $labels.flashkv_cluster }} goes on with the certificates that it read earlier.
          action: >-
            Do not restart that node: it may not start with these files. `kvctl status` names the node, the file and
            what is wrong with it. Correct the file, and the node reads it again.

      - alert: FlashKVVersionsDiffer
        expr: |
          count by (flashkv_cluster) (group by (flashkv_cluster, version) (flashkv_build_info)) > 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: An upgrade was not finished.
          description: The nodes of {{ $labels.flashkv_cluster }} run {{ $value }} different versions.
          action: >-
            They work together, but new commands and options may be refused until all nodes have them. Versions on the
            dashboard shows which node runs which. Restart the remaining nodes with the new program, one at a time.

      - alert: FlashKVDoctorFinds
        expr: |
          group by (flashkv_cluster) (flashkv_findings{severity="critical"} > 0)
          unless on (flashkv_cluster) ALERTS{alertname=~"FlashKV.+", alertname!="FlashKVDoctorFinds", alertstate="firing"}
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: The nodes find something critical that no other alert tells.
          description: A node of {{ $labels.flashkv_cluster }} has a critical finding.
          action: >-
            Run `kvctl doctor`, or open the page on the HTTP port of any node. Both say what is wrong, since when, and
            what to do.

      - alert: FlashKVNotMonitored
        expr: |
          absent_over_time(up{flashkv_cluster!=""}[30m])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Prometheus knows no node.
          description: No target has the label flashkv_cluster, so an outage would go unnoticed.
          action: >-
            Give the targets of each cluster that label, as docs/operating/monitoring.md shows. If there is no cluster any more,
            remove these rules.
