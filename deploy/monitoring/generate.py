#!/usr/bin/env python3
"""generate.py - writes dashboard.json from the panels below, and docs/reference/alerts.md from alerts.yml. Needs PyYAML."""

import importlib
import json
import pathlib
import re
import sys
import textwrap
from typing import Any

Json = dict[str, Any]

FOLDER = pathlib.Path(__file__).resolve().parent
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
WIDTH = 24  # of Grafana's grid

# ---- queries: {C} stands for the chosen cluster, {N} for its chosen nodes ------------------------------------------

CLUSTER = 'flashkv_cluster="$cluster"'
NODES = CLUSTER + ', instance=~"$node"'
LEADER = "and on (instance) flashkv_leader{C} == 1"


def rate(metric: str, by: str = "", among: str = "{N}") -> str:
    grouping = f" by ({by}) " if by else ""
    return f"sum{grouping}(rate({metric}{among}[$__rate_interval]))"


def commands(by: str = "", among: str = "{N}") -> str:
    """One that a follower forwards counts there and at the leader."""
    return f"clamp_min({rate('flashkv_commands_total', by, among)} - {rate('flashkv_forwarded_total', by, among)}, 0)"


def quantile(share: float, histogram: str, by: str = "", among: str = "{N}") -> str:
    return f"histogram_quantile({share}, {rate(histogram + '_bucket', f'{by}, le' if by else 'le', among)})"


def mean(histogram: str, by: str) -> str:
    return f"{rate(histogram + '_sum', by)} / ({rate(histogram + '_count', by)} > 0)"


def targets(queries: dict[str, str], is_instant: bool) -> list[Json]:
    return [
        {
            "refId": chr(ord("A") + number),
            "datasource": SOURCE,
            "expr": expression.replace("{C", "{" + CLUSTER).replace("{N", "{" + NODES),
            "legendFormat": legend,
            "instant": is_instant,
            "range": not is_instant,
        }
        for number, (legend, expression) in enumerate(queries.items())
    ]


# ---- kinds of panels -----------------------------------------------------------------------------------------------


def panel(kind: str, title: str, description: str, queries: dict[str, str], field: Json, options: Json) -> Json:
    return {
        "type": kind,
        "title": title,
        "description": description,
        "datasource": SOURCE,
        # A tile tells the present. Over a range it would show the last value of a node that is down.
        "targets": targets(queries, is_instant=kind == "stat"),
        "fieldConfig": {"defaults": field, "overrides": []},
        "options": options,
    }


def named(*states: tuple[int, str, str]) -> list[Json]:
    """Words and colours in place of values."""
    options = {str(value): {"text": text, "color": color, "index": value} for value, text, color in states}
    return [{"type": "value", "options": options}]


def tile(title: str, description: str, unit: str, queries: dict[str, str], **more: Any) -> Json:
    """A figure of now. `color` is its ground, `steps` the colours from values on, `text` what is shown of it."""
    steps = [(None, more.get("color", "text")), *more.get("steps", {}).items()]
    field = {
        "unit": unit,
        "noValue": more.get("empty", "unknown"),
        "mappings": more.get("mappings", []),
        "color": {"mode": "thresholds"},
        "thresholds": {"mode": "absolute", "steps": [{"value": value, "color": color} for value, color in steps]},
    }
    options = {
        "colorMode": "background" if "color" in more else "none",
        "graphMode": "none",
        "textMode": more.get("text", "value"),
        "reduceOptions": {"calcs": ["lastNotNull"]},
    }
    return panel("stat", title, description, queries, field, options)


def graph(title: str, description: str, unit: str, queries: dict[str, str], **more: Any) -> Json:
    """Lines over time. `stacked`: they are parts of a whole. `log`: they lie orders of magnitude apart."""
    custom: Json = {"fillOpacity": 40 if more.get("stacked") else 0, "showPoints": "auto"}
    field = {"unit": unit, "color": {"mode": "palette-classic"}, "custom": custom}
    if more.get("stacked"):
        custom["stacking"] = {"mode": "normal", "group": "A"}
    if more.get("log"):
        custom["scaleDistribution"] = {"type": "log", "log": 10}
    else:
        custom["axisSoftMin"] = 0
    if "empty" in more:
        field["noValue"] = more["empty"]
    options = {
        "legend": {"showLegend": True, "displayMode": "list", "placement": "bottom", "calcs": []},
        "tooltip": {"mode": "multi", "sort": "desc"},
    }
    return panel("timeseries", title, description, queries, field, options)


def timeline(title: str, description: str, queries: dict[str, str], mappings: list[Json]) -> Json:
    field = {"unit": "none", "mappings": mappings, "color": {"mode": "fixed", "fixedColor": "text"}}
    options = {
        "showValue": "auto",
        "mergeValues": True,
        "legend": {"showLegend": False, "displayMode": "list", "placement": "bottom", "calcs": []},
    }
    return panel("state-timeline", title, description, queries, field, options)


# ---- the dashboard, from top to bottom: rows, their lines, and the panels of each line -----------------------------

NODE = "{{instance}}"
ROWS: dict[str, list[list[Json]]] = {}

ROWS["Is it up? (the whole cluster)"] = [
    [
        tile("Cluster", "Whether any node that Prometheus reaches reads and writes.", "none",
             {"state": "(max(flashkv_ready{C}) or 0 * max(up{C})) * (1 + (max((flashkv_disk_full{C} "
                       f"+ flashkv_index_full{{C}} > bool 0) {LEADER}) or vector(0)))"},
             color="red", mappings=named((0, "DOWN", "red"), (1, "serves", "green"), (2, "FULL", "red"))),
        tile("Leader", "The node that orders the writes. Nothing is served without one.", "none",
             {NODE: "topk(1, flashkv_term{C} and flashkv_leader{C} == 1)"}, text="name", empty="none"),
        tile("Nodes out", "Members that are down or do not serve. A majority of the voters has to serve.", "none",
             {"out": "clamp_min((max(flashkv_members{C}) or count(up{C})) - (sum(flashkv_ready{C}) or vector(0)), 0)"},
             color="green", steps={1: "orange"}),
        tile("Commands", "Commands of clients, on all nodes.", "ops",
             {"commands": commands(among="{C}")}),
        tile("Errors", "Share of the replies that are errors, those that clients cause among them.", "percentunit",
             {"errors": rate("flashkv_errors_total", among="{C}") + f" / ({commands(among='{C}')} > 0)"},
             color="green", steps={0.01: "orange", 0.05: "red"}, empty="idle"),
        tile("Latency, p99", "99 of 100 requests are answered within this time.", "s",
             {"p99": quantile(0.99, "flashkv_request_seconds", among="{C}") + " >= 0"},
             color="green", steps={0.1: "orange", 0.5: "red"}, empty="idle"),
        tile("Fullest disk", "Used share of the fullest file system.", "percentunit",
             {"used": "max(1 - flashkv_disk_free_bytes{C} / flashkv_disk_total_bytes{C})"},
             color="green", steps={0.8: "orange", 0.9: "red"}),
        tile("Findings", "Warnings and worse, of the node that has most. `kvctl doctor` explains them.", "none",
             {"findings": "max(sum by (instance) (flashkv_findings{C}))"}, color="green", steps={1: "orange"}),
    ],
    [
        timeline("Roles", "What each node was. Down: Prometheus could not read it.",
                 {NODE: "max by (instance) (flashkv_ready{C} * (1 + flashkv_leader{C}) + 1 "
                        "or flashkv_ready{C} + 1 or up{C})"},
                 named((0, "down", "red"), (1, "not serving", "orange"), (2, "follower", "green"),
                       (3, "leader", "blue"))),
        timeline("Alerts", "Alerts of this cluster that fired. docs/reference/alerts.md says what to do about each.",
                 {"{{alertname}}": 'group by (alertname) (ALERTS{C, alertstate="firing", severity="warning"}) '
                                   'or 2 * group by (alertname) (ALERTS{C, alertstate="firing", severity="critical"}) '
                                   'or label_replace(vector(0), "alertname", "none", "", "") '
                                   'unless on () ALERTS{C, alertstate="firing"}'},
                 named((0, "quiet", "green"), (1, "warning", "orange"), (2, "critical", "red"))),
    ],
]

ROWS["What clients get"] = [
    [
        graph("Commands", "Commands by the node that carried them out. One that was forwarded counts at the leader.",
              "ops", {NODE: commands("instance")}, stacked=True),
        graph("Errors", "All error replies, and the writes among them of which nobody knows whether they happened.",
              "ops", {NODE: rate("flashkv_errors_total", "instance"), "UNCERTAIN": rate("flashkv_uncertain_total")}),
        graph("Latency", "From the arrival of a request until its reply has left. Commands that block are left out.",
              "s", {"{{kind}} p99": quantile(0.99, "flashkv_request_seconds", "kind"),
                    "{{kind}} p50": quantile(0.5, "flashkv_request_seconds", "kind")}, log=True, empty="idle"),
    ],
    [
        graph("Refusals", "Commands and connections that were refused, by reason.", "ops",
              {"{{reason}}": rate("flashkv_refusals_total", "reason")}),
        graph("Stalls", "How often a node was held up, by cause. Its log has a line that says for how long.", "ops",
              {"{{cause}}": rate("flashkv_stalls_total", "cause")}),
        graph("Connections", "Connections of clients. Beyond `max-connections` they are refused.", "short",
              {NODE: "flashkv_connections{N}"}),
    ],
]

ROWS["Where the time goes"] = [
    [
        graph("Stages, p99", "queue, evaluate, apply: the processor. log_write, sync: this disk. replicate: the "
              "network and the other disks. commit spans log_write, sync and replicate. See docs/operating/monitoring.md.", "s",
              {"{{stage}}": quantile(0.99, "flashkv_stage_seconds", "stage")}, log=True, empty="idle"),
        graph("Stages, mean", "The usual time of each stage. Stages overlap, so they do not add up.", "s",
              {"{{stage}}": mean("flashkv_stage_seconds", "stage")}, log=True, empty="idle"),
        graph("Processor", "100 % is one core. One thread carries out all commands of a node. Polling is the part "
              "in which it only waits for the next one: see docs/operating/tuning.md.", "percentunit",
              {NODE: rate("process_cpu_seconds_total", "instance"),
               f"{NODE} polling": rate("flashkv_busy_poll_seconds_total", "instance")}),
    ],
]

ROWS["Members"] = [
    [
        graph("Lag", "Age of the oldest entry that a member has not acknowledged to the leader. Below a second it is 0.",
              "s", {"{{member}}": "max by (member) (flashkv_member_lag_seconds{C})"}),
        graph("Lag in entries", "Entries that a member has not acknowledged to the leader.", "short",
              {"{{member}}": "max by (member) (flashkv_member_lag_entries{C})"}),
        graph("Round trip", "Between two nodes. It should stay below a tenth of `election-timeout`.", "s",
              {"{{instance}} to {{member}}": "flashkv_member_round_trip_seconds{N}"}),
    ],
    [
        graph("Traffic between nodes", "What the chosen nodes send to each member, and receive from it.", "binBps",
              {"to {{member}}": rate("flashkv_member_sent_bytes_total", "member"),
               "from {{member}}": rate("flashkv_member_received_bytes_total", "member")}),
        graph("Elections and snapshots", "Elections won, and whole states taken over, in the 5 minutes before.", "short",
              {"elections": "round(sum(increase(flashkv_elections_won_total{N}[5m])))",
               "snapshots": "round(sum(increase(flashkv_snapshots_installed_total{N}[5m])))"}),
        tile("Versions", "The version of each node, and the time since its start.", "s",
             {"{{instance}}: {{version}}": "flashkv_build_info{N} * ignoring (version) group_left () "
                                           "(time() - process_start_time_seconds{N})"}, text="value_and_name"),
    ],
]

USED = f" and {rate('flashkv_family_commands_total', 'family')} > 0"
ROWS["Command families"] = [
    [
        graph("Commands by family", "A command that was forwarded counts at the leader.", "ops",
              {"{{family}}": rate("flashkv_family_commands_total", "family") + " > 0"}, stacked=True, empty="idle"),
        graph("Errors by family", "Commands that were refused or failed. `INFO errorstats` has the codes.", "ops",
              {"{{family}}": rate("flashkv_family_errors_total", "family") + USED}, empty="idle"),
        graph("Work by family, p99", "A command's own work, without what it waited for. `SLOWLOG GET` names slow ones.",
              "s", {"{{family}}": quantile(0.99, "flashkv_family_seconds", "family") + " >= 0"}, log=True, empty="idle"),
    ],
]

ROWS["Disks and compaction"] = [
    [
        graph("Free space", "Of the file system that has the data. When it is full, writes are refused.", "bytes",
              {NODE: "flashkv_disk_free_bytes{N}"}),
        graph("Writes of the log, p99", "Each with its sync. Above 0.1 s clients feel it.", "s",
              {NODE: quantile(0.99, "flashkv_log_write_seconds", "instance")}, log=True, empty="idle"),
        graph("Written", "To all data files, by the log and by compaction.", "binBps",
              {NODE: rate("flashkv_bytes_written_total", "instance")}),
    ],
    [
        graph("Data files", "Of the node that has most. Garbage should not stay above what lives.", "bytes",
              {"all files": "max(flashkv_disk_bytes{N})", "live": "max(flashkv_live_bytes{N})",
               "garbage": "max(flashkv_garbage_bytes{N})"}),
        graph("Compaction", "What it reads, writes and gives back. `compaction-rate` bounds it.", "binBps",
              {"read": rate("flashkv_compaction_bytes_read_total"),
               "written": rate("flashkv_compaction_bytes_written_total"),
               "freed": rate("flashkv_compaction_bytes_freed_total")}),
        graph("Time of a compaction", "The mean of those that ended, with the pauses of `compaction-rate`.", "s",
              {NODE: mean("flashkv_compaction_seconds", "instance")}, empty="none ended"),
        graph("Damage", "Parts of data files that are not repaired yet, and those found in the hour before.", "short",
              {"{{instance}} unrepaired": "flashkv_damaged_ranges{N}",
               "found": "round(sum(increase(flashkv_damage_found_total{N}[1h])))"}),
    ],
]

ROWS["Memory"] = [
    [
        graph("Memory by owner", "What memory is allocated for, on the chosen nodes together.", "bytes",
              {"{{owner}}": "sum by (owner) (flashkv_owner_memory_bytes{N})"}, stacked=True),
        graph("Memory of the process", "As the system counts it.", "bytes", {NODE: "process_resident_memory_bytes{N}"}),
        graph("Key index", "Its share of `max-index-memory`. At 100 % new keys are refused.", "percentunit",
              {NODE: "flashkv_index_memory_bytes{N} / (flashkv_index_memory_max_bytes{N} > 0)"}, empty="no limit"),
        graph("Keys", "Of all databases. A node that is up to date has them all.", "short", {NODE: "flashkv_keys{N}"}),
    ],
]

ROWS["Feeds and messages"] = [
    [
        graph("Feeds", "Change feeds (`KV.WATCH`), and subscriptions to channels.", "short",
              {"feeds": "sum(flashkv_watches{N})", "subscriptions": "sum(flashkv_pubsub_subscriptions{N})"}),
        graph("Lag of feeds", "Entries that the slowest feed has not come to. Beyond `retention` it is cut off.",
              "short", {NODE: "flashkv_watch_lag_entries{N}"}),
        graph("Told and lost", "Changes and messages that clients were told, and what was lost.", "ops",
              {"changes": rate("flashkv_watch_changes_total"), "messages": rate("flashkv_pubsub_delivered_total"),
               "messages dropped": rate("flashkv_pubsub_dropped_total"),
               "feeds cut off": rate("flashkv_watches_compacted_total")}),
    ],
]


def variable(name: str, label: str, query: str, **more: Any) -> Json:
    # refresh 2: whenever the range of time changes. sort 1: by the alphabet.
    fixed = {"type": "query", "datasource": SOURCE, "refresh": 2, "sort": 1}
    return {"name": name, "label": label, "query": query, **fixed, **more}


def dashboard() -> Json:
    panels: list[Json] = []
    y = 0
    for title, lines in ROWS.items():
        place = {"x": 0, "y": y, "w": WIDTH, "h": 1}
        panels.append({"type": "row", "title": title, "collapsed": False, "panels": [], "gridPos": place})
        y += 1
        for line in lines:
            width = WIDTH // len(line)
            height = {"stat": 4, "state-timeline": 6}.get(line[0]["type"], 8)
            for at, one in enumerate(line):
                panels.append({**one, "gridPos": {"x": at * width, "y": y, "w": width, "h": height}})
            y += height
    variables = [
        {"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus", "refresh": 1},
        variable("cluster", "Cluster", 'label_values(up{flashkv_cluster!=""}, flashkv_cluster)'),
        variable("node", "Node", f"label_values(up{{{CLUSTER}}}, instance)", multi=True, includeAll=True,
                 allValue=".*", current={"text": "All", "value": "$__all"}),
    ]
    return {
        "uid": "flashkv",
        "title": "FlashKV",
        "description": "From top to bottom: whether the cluster serves, what clients get, and why.",
        "tags": ["flashkv"],
        "schemaVersion": 39,
        "editable": True,
        "graphTooltip": 1,  # One crosshair in all panels.
        "refresh": "30s",
        "time": {"from": "now-1h", "to": "now"},
        "timezone": "browser",
        "templating": {"list": variables},
        "panels": [{"id": number, **one} for number, one in enumerate(panels, 1)],
    }


# ---- the page of the alerts ----------------------------------------------------------------------------------------

HEAD = """# Alerts

What each alert of [`alerts.yml`](../deploy/monitoring/alerts.yml) means, and what to do. Each
alert carries its paragraph as the annotation `action`. `deploy/monitoring/generate.py` makes this
page from the rules. [monitoring.md](monitoring.md#alerts) says how to load them.

| alert | severity | after | meaning |
| --- | --- | --- | --- |
"""


def page(rules: list[Json]) -> str:
    table, sections = "", ""
    for rule in rules:
        name, notes = rule["alert"], rule["annotations"]
        after = rule["for"].replace("m", " min").replace("h", " h")
        table += f"| [{name}](#{name.lower()}) | {rule['labels']['severity']} | {after} | {notes['summary']} |\n"
        action = re.sub(r"docs/(\w+\.md)", r"[\1](\1)", notes["action"])
        text = textwrap.fill(f"**{notes['summary']}** {action}", 100, break_on_hyphens=False)
        sections += f"\n## {name}\n\n{text}\n"
    return HEAD + table + sections


def files(groups: list[Json]) -> dict[pathlib.Path, str]:
    """What is made, from the groups of alerts.yml."""
    return {
        FOLDER / "dashboard.json": json.dumps(dashboard(), indent=1) + "\n",
        FOLDER.parents[1] / "docs" / "reference" / "alerts.md": page([rule for group in groups for rule in group["rules"]]),
    }


def main() -> None:
    if sys.argv[1:]:
        sys.exit(__doc__)
    try:
        yaml = importlib.import_module("yaml")
    except ImportError:
        sys.exit("generate.py reads alerts.yml with PyYAML: install python3-yaml")
    for path, text in files(yaml.safe_load((FOLDER / "alerts.yml").read_text(encoding="utf-8"))["groups"]).items():
        path.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
