"""alert_cases.py - clusters that are well or ill in one way each, as series for `promtool test rules`.

All of them are in one Prometheus, with the same names of nodes. A figure is a number, or a function of the minute."""

import re
from typing import NamedTuple

MINUTES = 66
GIB = 1 << 30
DAY = 86400
NODES = ("node1", "node2", "node3")
BLOCKED = 'flashkv_autopilot_state{state="blocked"}'


class Case(NamedTuple):
    """`changes`: {node or "*": {series: figure}}. A node whose `up` is 0 has no other series; with None, none at all."""

    name: str
    changes: dict
    alert: str = ""  # all that fires, at any time
    labels: dict = {}  # noqa: RUF012 - nobody changes it
    value: str = ""  # as the description tells it


def per_second(amount, since=0, until=MINUTES):
    return lambda minute: amount * 60 * max(0, min(minute, until) - since)


def between(start, end, during, otherwise):
    return lambda minute: during if start <= minute < end else otherwise


def later(then, before):
    return between(3, MINUTES + 1, then, before)


def histogram(name, labels, each_second, slow_share, bounds):
    """What is slow lies between the two bounds."""
    counts = {bounds[0]: each_second * (1 - slow_share), bounds[1]: each_second, "+Inf": each_second}
    series = {f'{name}_bucket{{{labels}le="{bound}"}}': per_second(count) for bound, count in counts.items()}
    return {**series, f"{name}_count{{{labels}}}": per_second(each_second)}


def requests(each_second, slow_share):
    return histogram("flashkv_request_seconds", 'kind="write",', each_second, slow_share, (0.25, 1.25))


def log_writes(each_second, slow_share):
    return histogram("flashkv_log_write_seconds", "", each_second, slow_share, (0.05, 0.25))


def well(node):
    """node1 leads."""
    others = [other for other in NODES if other != node]
    zero = """disk_full disk_full_here index_full uncertain_total connections_refused_total elections_won_total
        log_write_pending_seconds damaged_ranges quarantined damage_found_total log_groups_repaired_total
        watches_compacted_total clock_apart_seconds tls_files_refused index_memory_max_bytes garbage_bytes
        encryption_enabled encryption_key_update_failing refusals_total{reason="no_leader"} findings{severity="critical"}"""
    return {
        "up": 1,
        **{f"flashkv_{name}": 0 for name in zero.split()},
        **{connected(other): 1 for other in others},
        **{lag(other): 0 for other in others if node == "node1"},
        **requests(100, 0),
        **log_writes(100, 0),
        "flashkv_ready": 1,
        "flashkv_leader": int(node == "node1"),
        "flashkv_commands_total": per_second(150),
        "flashkv_forwarded_total": per_second(50),
        "flashkv_disk_total_bytes": 100 * GIB,
        "flashkv_disk_free_bytes": 60 * GIB,
        "flashkv_live_bytes": 2 * GIB,
        "flashkv_index_memory_bytes": GIB,
        version("0.2.0"): 1,
        "process_start_time_seconds": 0,
        "process_open_fds": 30,
        "process_max_fds": 1000,
    }


def connected(member):
    return f'flashkv_member_connected{{member="{member}"}}'


def lag(member):
    return f'flashkv_member_lag_seconds{{member="{member}"}}'


def version(number):
    return f'flashkv_build_info{{version="{number}"}}'


def refusals(reason, *how):
    return {f'flashkv_refusals_total{{reason="{reason}"}}': per_second(*how)}


def certificate(days, which=""):
    return {f"flashkv_tls_{which}certificate_end_timestamp_seconds": MINUTES * 60 + days * DAY}


def archive_age(seconds):
    return {"flashkv_backup_stream_age_seconds": seconds, "flashkv_backup_age_seconds": seconds}


def missed(start=3, end=MINUTES + 1):
    """What the leader tells while node3 is away."""
    return {
        connected("node3"): between(start, end, 0, 1),
        lag("node3"): between(start, end, 600, 0),
        CRITICAL: between(start, end, 1, 0),
    }


def rolling_restart():
    """An upgrade, with each node away for three minutes, and an election for each."""
    changes = {}
    for at, node in enumerate(NODES):
        stop = 10 + 4 * at
        changes[node] = {
            "up": between(stop, stop + 3, 0, 1),
            "flashkv_ready": between(stop, stop + 4, 0, 1),
            "flashkv_leader": between(6 + 4 * at if at else 0, stop, 1, 0),
            "flashkv_elections_won_total": between(6 + 4 * at, stop, int(at > 0), 0),
            "process_start_time_seconds": between(0, stop, 0, stop * 60),
            version("0.2.0"): between(0, stop, 1, None),
            version("0.3.0"): between(0, stop, None, 1),
            **refusals("no_leader", 50, stop + 3, stop + 4),
        }
        for turn, other in enumerate(NODES):
            if other != node:
                changes[node][connected(other)] = between(10 + 4 * turn, 13 + 4 * turn, 0, 1)
    changes["node1"]["flashkv_leader"] = between(10, 18, 0, 1)
    changes["node1"]["flashkv_elections_won_total"] = between(0, 18, 0, 1)
    return changes


def starts(every):
    return {"process_start_time_seconds": lambda minute: minute // every}


CRITICAL = 'flashkv_findings{severity="critical"}'
DOWN = {"up": later(0, 1)}
NODE3 = {"instance": "node3"}
MEMBER3 = {"member": "node3"}
FULL = {"flashkv_disk_full_here": later(1, 0), "flashkv_disk_free_bytes": later(0, 60 * GIB), CRITICAL: later(1, 0)}
ALONE = {
    **missed(),
    connected("node2"): later(0, 1),
    "flashkv_ready": later(0, 1),
    "flashkv_leader": later(0, 1),
    "flashkv_connections_refused_total": per_second(1, 3),
    **refusals("no_leader", 100, 3),
    **requests(100, 0.5),
    **archive_age(lambda minute: max(0, minute - 2) * 60),
}

# Each of these fires its alert, and no other.
def shard(has_leader, in_sync):
    values = {"has_leader": has_leader, "replicas": 3, "replicas_in_sync": in_sync}
    return {f'flashkv_shard_{name}{{shard="1"}}': value for name, value in values.items()}


ILL = [
    Case("shard-down", {"*": {**shard(later(0, 1), later(None, 3)), **refusals("no_leader", 10, 3)}}, "ShardUnavailable",
         {"shard": "1"}),
    Case("unresolved", {"*": {'flashkv_shard_unresolved_seconds{shard="1"}': 60}}, "TransactionUnresolved", {"shard": "1"}),
    Case("autopilot-blocked", {"*": {BLOCKED: later(1, 0)}}, "AutopilotBlocked"),
    Case("replica-down", {"*": shard(1, 2)}, "ShardUnderReplicated", {"shard": "1"}),
    Case("majority-lost", {"node1": ALONE, "node2": DOWN, "node3": DOWN}, "Unavailable"),
    Case("all-down", {"*": DOWN}, "Unavailable"),
    Case("targets-gone", {"*": {"up": between(0, 50, 1, None)}}, "Unavailable"),
    Case("disks-full", {"*": {**FULL, "flashkv_disk_full": later(1, 0), "flashkv_garbage_bytes": 3 * GIB,
                              **refusals("disk_full", 50)}}, "DiskFull"),
    Case("index-full", {"*": {"flashkv_index_full": 1, "flashkv_index_memory_max_bytes": GIB}}, "IndexFull"),
    Case("refusing", {"*": refusals("no_leader", 10)}, "CommandsFail", value="10%"),
    Case("uncertain", {"*": {"flashkv_uncertain_total": per_second(10), **requests(100, 0.02)}}, "CommandsFail",
         value="10%"),
    Case("slow", {"*": requests(100, 0.02)}, "CommandsSlow", value="750ms"),
    Case("crowded", {"node2": {"flashkv_connections_refused_total": per_second(2), "process_open_fds": 990}},
         "ConnectionsRefused", value="2"),
    Case("last-day", {"*": certificate(90), "node2": certificate(1, "peer_")}, "CertificateEnds", value="1d 0h 0m 0s"),
    Case("one-down", {"node1": missed(), "node3": DOWN}, "NodeDown", NODE3),
    Case("cut-off", {"node1": missed(), "node3": {"flashkv_ready": later(0, 1), connected("node1"): 0}},
         "NodeNotServing", NODE3),
    Case("pod-pending", {"node1": missed(), "node3": {"up": later(None, 1)}}, "MemberMissing", MEMBER3),
    Case("lagging", {"node1": {lag("node3"): 30}}, "MemberLags", MEMBER3, "30s"),
    Case("flapping", {"node1": {"flashkv_elections_won_total": between(0, 55, 0, 5)}}, "LeaderFlaps", value="5"),
    Case("crashing", {"node3": starts(5)}, "NodeRestarts", NODE3, "6"),
    Case("little-free", {"node3": {"flashkv_disk_free_bytes": 5 * GIB}}, "DiskFillsUp", NODE3, "5%"),
    Case("filling", {"node3": {"flashkv_disk_free_bytes": lambda minute: (30 + (MINUTES - minute) / 4) * GIB}},
         "DiskFillsUp", NODE3, "30%"),
    Case("one-full", {"node1": {lag("node3"): 600}, "node3": {"flashkv_disk_full_here": 1, "flashkv_disk_full": 1}},
         "DiskFillsUp", NODE3, "0%"),
    Case("slow-disk", {"node3": log_writes(100, 0.02)}, "DiskSlow", NODE3, "150ms"),
    Case("hanging-disk", {"node3": {**log_writes(0, 0), "flashkv_log_write_pending_seconds": 5}}, "DiskSlow", NODE3, "5s"),
    Case("damaged", {"node3": {"flashkv_damaged_ranges": 1}}, "DiskDamaged", NODE3),
    Case("quarantined", {"node3": {"flashkv_quarantined": 1}}, "DiskDamaged", NODE3),
    Case("file-repaired", {"node3": {"flashkv_damage_found_total": between(0, 30, 0, 1)}}, "DiskDamaged", NODE3),
    Case("log-repaired", {"node3": {"flashkv_log_groups_repaired_total": between(0, 30, 0, 1)}}, "DiskDamaged", NODE3),
    Case("garbage", {"node3": {"flashkv_garbage_bytes": 3 * GIB}}, "CompactionBehind", NODE3, "3Gi"),
    Case("many-keys", {"*": {"flashkv_index_memory_max_bytes": GIB / 0.85}}, "IndexFillsUp", value="85%"),
    Case("many-files", {"node3": {"process_open_fds": 900}}, "FileHandlesLow", NODE3, "90%"),
    Case("feed-lost", {"node3": {"flashkv_watches_compacted_total": between(0, 50, 0, 1)}}, "FeedsCutOff"),
    Case("leaders-clock", {node: {"flashkv_clock_apart_seconds": 5} for node in NODES[1:]}, "ClocksApart", value="5s"),
    Case("last-week", {"*": certificate(7)}, "CertificateEndsSoon", value="7d 0h 0m 0s"),
    Case("bad-files", {"node3": {"flashkv_tls_files_refused": 1}}, "CertificateRefused"),
    Case("partly-encrypted", {node: {"flashkv_encryption_enabled": int(node == "node3")} for node in NODES},
         "PartlyEncrypted", value="2"),
    Case("bad-key", {"node3": {"flashkv_encryption_key_update_failing": 1}}, "EncryptionKeyUpdateFailing"),
    Case("archiver-stopped", {"*": archive_age(600)}, "ArchiveStale", value="10m 0s"),
    Case("archiver-forgotten", {"*": archive_age(2 * DAY)}, "ArchiveStale", value="2d 0h 0m 0s"),
    Case("backup-skipped", {"*": {"flashkv_backup_age_seconds": 2 * DAY}}, "BackupStale", value="2d 0h 0m 0s"),
    Case("never-saved", {"*": {"flashkv_backup_missing": 1}}, "NoBackup"),
    Case("half-upgraded", {"node3": {version("0.2.0"): None, version("0.3.0"): 1}}, "VersionsDiffer", value="2"),
    Case("finding", {"*": {CRITICAL: 1}}, "DoctorFinds"),
]

# Each of these comes near to its alert, and fires none.
NEAR = [
    Case("shard-unseen", {"node1": shard(1, 3), "node2": shard(0, 3)}, "ShardUnavailable"),
    Case("resolved-elsewhere", {node: {'flashkv_shard_unresolved_seconds{shard="1"}': age}
                                for node, age in (("node1", 0), ("node2", 60))}, "TransactionUnresolved"),
    Case("replica-restarts", {"*": shard(1, between(10, 20, 2, 3))}, "ShardUnderReplicated"),
    Case("election", {"*": {"flashkv_ready": between(10, 11, 0, 1)}}, "Unavailable"),
    Case("handed-over", {"node1": {"flashkv_disk_full": between(10, 11, 1, 0)}}, "DiskFull"),
    Case("followers-index", {"node3": {"flashkv_index_full": 1}}, "IndexFull"),
    Case("own-fault", {"*": {**refusals("auth", 50), **refusals("no_leader", 4)}}, "CommandsFail"),
    Case("burst", {"*": refusals("no_leader", 100, 10, 11)}, "CommandsFail"),
    Case("few-slow", {"*": requests(100, 0.005)}, "CommandsSlow"),
    Case("hardly-used", {"*": requests(0.1, 0.5)}, "CommandsSlow"),
    Case("rush", {"*": {"flashkv_connections_refused_total": per_second(9, 10, 11)}}, "ConnectionsRefused"),
    Case("renewed", {"*": {key: between(0, 4, end, 90 * DAY) for key, end in certificate(1).items()}},
         "CertificateEnds"),
    Case("reboot", {"node1": missed(10, 14), "node3": {"up": between(10, 14, 0, 1)}}, "NodeDown"),
    Case("autopilot-waits", {"*": {BLOCKED: between(10, 50, 1, 0)}}, "AutopilotBlocked"),
    Case("rebuilding-indexes", {"*": shard(1, later(2, 3)), "node3": {"flashkv_ready": later(0, 1),
                                                                  "flashkv_search_rebuilding": later(1, 0)}}, "NodeNotServing"),
    Case("loading", {"node3": {"flashkv_ready": between(10, 14, 0, 1)}}, "NodeNotServing"),
    Case("pod-moves", {"node1": missed(10, 14), "node3": {"up": between(10, 14, None, 1)}}, "MemberMissing"),
    Case("catches-up", {"node1": {lag("node3"): between(10, 18, 300, 5)}}, "MemberLags"),
    Case("restarts-elect", {"*": {**starts(12), "flashkv_elections_won_total": lambda m: m // 12}}, "LeaderFlaps"),
    Case("restarted", {"node3": starts(20)}, "NodeRestarts"),
    Case("grows-slowly", {"*": {"flashkv_disk_free_bytes": lambda minute: (30 - minute / 60) * GIB}}, "DiskFillsUp"),
    Case("rare-writes", {"*": log_writes(0.1, 0.5)}, "DiskSlow"),
    Case("long-ago", {"node3": {"flashkv_damage_found_total": 3}}, "DiskDamaged"),
    Case("small", {"*": {"flashkv_garbage_bytes": GIB / 2, "flashkv_live_bytes": 1000}}, "CompactionBehind"),
    Case("room-for-keys", {"*": {"flashkv_index_memory_max_bytes": GIB / 0.75}}, "IndexFillsUp"),
    Case("cache", {"*": {"flashkv_index_memory_max_bytes": GIB, "flashkv_index_unevictable_bytes": GIB / 10}},
         "IndexFillsUp"),
    Case("some-files", {"*": {"process_open_fds": 750}}, "FileHandlesLow"),
    Case("old-feed", {"*": {"flashkv_watches_compacted_total": 3}}, "FeedsCutOff"),
    Case("near-clocks", {"node3": {"flashkv_clock_apart_seconds": 1.5}}, "ClocksApart"),
    Case("three-weeks", {"*": certificate(21)}, "CertificateEndsSoon"),
    Case("half-copied", {"*": {"flashkv_tls_files_refused": between(10, 12, 1, 0)}}, "CertificateRefused"),
    Case("all-encrypted", {"*": {"flashkv_encryption_enabled": 1}}, "PartlyEncrypted"),
    Case("key-being-copied", {"*": {"flashkv_encryption_key_update_failing": between(10, 12, 1, 0)}}, "EncryptionKeyUpdateFailing"),
    Case("stale-follower", {"*": archive_age(65), "node3": archive_age(600)}, "ArchiveStale"),
    Case("daily-backup", {"*": {"flashkv_backup_age_seconds": DAY + 3600}}, "BackupStale"),
    Case("first-backup", {"*": {"flashkv_backup_missing": between(0, 50, 1, 0)}}, "NoBackup"),
    Case("upgrade", rolling_restart(), "VersionsDiffer"),
    Case("mere-warning", {"*": {'flashkv_findings{severity="warning"}': 1}}, "DoctorFinds"),
    Case("idle", {"*": {"flashkv_commands_total": 0, "flashkv_forwarded_total": 0, **requests(0, 0), **log_writes(0, 0)}}, "NotMonitored"),
]


def series_of(case):
    def at(figure, minute):
        return figure(minute) if callable(figure) else figure

    for node in NODES:
        changes = {**case.changes.get("*", {}), **case.changes.get(node, {})}
        figures = {**well(node), **changes}
        for series, figure in figures.items():
            # What is 0 all the time costs promtool as much as anything else, and one node is enough to have it.
            if figure == 0 and node != "node1" and series not in changes and series != "flashkv_leader":
                continue
            values = []
            for minute in range(MINUTES + 1):
                value = at(figure, minute) if series == "up" or at(figures["up"], minute) else None
                gone = "_" if not values or values[-1] in ("stale", "_") else "stale"
                values.append(gone if value is None else f"{value:.12g}")
            name, _, labels = series.rstrip("}").partition("{")
            yield {"series": f'{name}{{flashkv_cluster="{case.name}",instance="{node}",{labels}}}',
                   "values": " ".join(values)}


def told(rule, labels, value=""):
    """An alert as its receiver gets it."""

    def fill(found):
        label = re.match(r"\$labels\.(\w+)", found.group(1))
        return labels[label.group(1)] if label else value

    notes = {name: re.sub(r"{{ (.*?) }}", fill, text) for name, text in rule["annotations"].items()}
    return {"exp_labels": {**labels, **rule["labels"]}, "exp_annotations": notes}


def tests(rules):
    """The list `tests` of a file for promtool; `rules` by their names."""
    end = f"{MINUTES}m"
    firing = {name: [] for name in rules}
    ever = []
    for case in ILL:
        name = "FlashKV" + case.alert
        firing[name].append(told(rules[name], {"flashkv_cluster": case.name, **case.labels}, case.value))
        ever.append({"labels": f'{{alertname="{name}",flashkv_cluster="{case.name}"}}', "value": 1})
    fired = f'count by (alertname, flashkv_cluster) (count_over_time(ALERTS{{alertstate="firing"}}[{end}]))'
    unwatched = "FlashKVNotMonitored"
    return [
        {
            "interval": "1m",
            "input_series": [series for case in ILL + NEAR for series in series_of(case)],
            "alert_rule_test": [{"eval_time": end, "alertname": name, "exp_alerts": firing[name]} for name in rules],
            "promql_expr_test": [{"eval_time": end, "expr": fired, "exp_samples": ever}],
        },
        {
            "interval": "1m",
            "input_series": [{"series": 'up{job="flashkv",instance="node1"}', "values": "1x10"}],
            "alert_rule_test": [{"eval_time": "6m", "alertname": unwatched, "exp_alerts": [told(rules[unwatched], {})]}],
        },
    ]
