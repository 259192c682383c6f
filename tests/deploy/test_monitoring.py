#!/usr/bin/env python3
"""deploy/monitoring/: the alerts in promtool and in a real Prometheus that reads real nodes; the dashboard's queries in
that Prometheus, and its fields against the types that Grafana publishes. No test runs Grafana itself."""

import enum
import functools
import inspect
import json
import os
import pathlib
import re
import subprocess
import sys
import typing
import unittest
import urllib.error
import urllib.parse
import urllib.request

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

import tools  # noqa: I001 - it finds the others

import alert_cases
import harness
from sharding import ShardedCluster

FOLDER = pathlib.Path(harness.TOP, "deploy", "monitoring")
sys.path.insert(0, str(FOLDER))

import generate  # noqa: E402

PROMETHEUS = ("prometheus", "prometheus")
PROMTOOL = ("promtool", "promtool")
HELM = ("helm", "kubernetes-helm")
YAML = "PyYAML==6.0.3"
GRAFANA_TYPES = "grafana-foundation-sdk==1769699379!11.6.0"
OUTAGES = {"FlashKVUnavailable", "FlashKVNodeDown"}  # The real Prometheus does not wait minutes for these.
OLD_NAMES = {"flashkv_expired_lag_ms", "flashkv_log_write_max_us", "flashkv_log_write_pending_ms", "flashkv_turn_max_us"}


def yaml():
    return tools.library(YAML, "yaml")


def read(name):
    text = (FOLDER / name).read_text(encoding="utf-8")
    return json.loads(text) if name.endswith(".json") else yaml().safe_load(text)


def by_name(groups):
    return {rule["alert"]: rule for group in groups for rule in group["rules"]}


def panels():
    return [panel for panel in read("dashboard.json")["panels"] if panel["type"] != "row"]


def promtool(*arguments, **more):
    """Its exit code, and all that it says."""
    done = subprocess.run([tools.program(*PROMTOOL), *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, timeout=600, check=False, env={**os.environ, "GOGC": "400"}, **more)
    return done.returncode, done.stdout


def try_rules(rule_files, tests):
    path = pathlib.Path(harness.work_directory(), "tests.yml")
    path.write_text(json.dumps({"rule_files": rule_files, "evaluation_interval": "1m", "tests": tests}))
    code, said = promtool("test", "rules", path)
    assert code == 0, said


class Files(unittest.TestCase):
    def test_what_is_generated_is_up_to_date(self):
        for path, text in generate.files(read("alerts.yml")["groups"]).items():
            self.assertTrue(path.read_text(encoding="utf-8") == text, f"{path}: run deploy/monitoring/generate.py")

    def test_compose_mounts_what_the_files_name(self):
        services = read("../docker-compose.monitoring.yml")["services"]
        volumes = [volume.split(":") for service in services.values() for volume in service["volumes"]]
        mounted = {inside: FOLDER.parent / outside for outside, inside, *_ in volumes if outside.startswith(".")}
        self.assertEqual([], [path for path in mounted.values() if not path.is_file()])
        for name in read("prometheus.yml")["rule_files"]:
            self.assertEqual(FOLDER / name, mounted[f"/etc/prometheus/{name}"])
        (provider,) = read("dashboards.yml")["providers"]
        self.assertEqual(FOLDER / "dashboard.json", mounted[provider["options"]["path"] + "/dashboard.json"])


class Alerts(unittest.TestCase):
    def test_each_has_its_texts_a_case_that_fires_it_and_one_that_does_not(self):
        rules = by_name(read("alerts.yml")["groups"])
        for name, rule in rules.items():
            self.assertEqual({"summary", "description", "action"}, rule["annotations"].keys(), name)
            self.assertIn(rule["labels"]["severity"], ("warning", "critical"), name)
        self.assertEqual(rules.keys(), {"FlashKV" + case.alert for case in alert_cases.NEAR})
        self.assertEqual(rules.keys() - {"FlashKVNotMonitored"}, {"FlashKV" + case.alert for case in alert_cases.ILL})

    def test_each_fault_fires_one_alert_and_nothing_else_fires_any(self):
        try_rules([str(FOLDER / "alerts.yml")], alert_cases.tests(by_name(read("alerts.yml")["groups"])))


@functools.cache
def fields_of(kind):
    """{name in JSON: type} of a class of Grafana's library."""
    types = typing.get_type_hints(kind)
    written = re.findall(r'"(\w+)"(?::|\] =) self\.(\w+)', inspect.getsource(kind.to_json))
    return {key: types[attribute] for key, attribute in written}


def misfits(value, kind, where):
    """What of some JSON does not fit a type of Grafana's library."""
    origin, parts = typing.get_origin(kind), typing.get_args(kind)
    if origin is typing.Union:
        return min((misfits(value, part, where) for part in parts if value is None or part is not type(None)), key=len)
    if origin is list and isinstance(value, list):
        return [misfit for one in value for misfit in misfits(one, parts[0], where + "[]")]
    if origin is dict and isinstance(value, dict):
        return [misfit for key, one in value.items() for misfit in misfits(one, parts[1], f"{where}.{key}")]
    if origin is typing.Literal:
        fits = value in parts
    elif isinstance(kind, enum.EnumMeta):
        fits = value in [member.value for member in kind]
    elif kind.__module__.endswith(".variants"):
        fits = True  # A query, whose type depends on the data source.
    elif hasattr(kind, "to_json") and isinstance(value, dict):
        fields = fields_of(kind)
        found = []
        for key, one in value.items():
            found += misfits(one, fields[key], f"{where}.{key}") if key in fields else [f"{where}.{key} is unknown"]
        return found
    else:
        fits = isinstance(value, (int, float) if kind is float else origin or kind)
    return [] if fits else [f"{where}: {value!r} is no {kind}"]


class Dashboard(unittest.TestCase):
    @staticmethod
    def model(name):
        return tools.library(GRAFANA_TYPES, f"grafana_foundation_sdk.models.{name}")

    def test_each_field_is_one_of_grafanas(self):
        found = misfits(read("dashboard.json"), self.model("dashboard").Dashboard, "dashboard")
        for panel in panels():
            plugin, title = self.model(panel["type"].replace("-", "")), panel["title"]
            found += misfits(panel["options"], plugin.Options, title)
            found += misfits(panel["targets"], list[self.model("prometheus").Dataquery], title)
            if "custom" in panel["fieldConfig"]["defaults"]:
                found += misfits(panel["fieldConfig"]["defaults"]["custom"], plugin.FieldConfig, title)
        self.assertEqual([], found)

    def test_a_wrong_field_would_be_found(self):
        for wrong in ({"colormode": "none"}, {"colorMode": "no"}, {"reduceOptions": {"calcs": 1}}):
            self.assertEqual(1, len(misfits(wrong, self.model("stat").Options, "")), wrong)

    def test_each_panel_has_a_unit_a_description_and_only_the_chosen_cluster(self):
        for panel in panels():
            self.assertTrue(panel["description"] and panel["fieldConfig"]["defaults"]["unit"], panel["title"])
            for target in panel["targets"]:
                selectors = re.findall(r"\b(?:flashkv_(?!cluster)\w+|process_\w+|up|ALERTS)\b({[^,}]*)?", target["expr"])
                self.assertEqual({'{flashkv_cluster="$cluster"'}, set(selectors), target["expr"])


class Prometheus:
    """The real one, with our files, in which only addresses and times are others."""

    def __init__(self, cluster):
        folder = pathlib.Path(harness.work_directory())
        self.port = harness.free_port()
        configuration, rules = read("prometheus.yml"), read("alerts.yml")
        configuration["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        (job,) = configuration["scrape_configs"]
        # In the place of a name server.
        job["relabel_configs"] += [
            {"source_labels": ["instance"], "regex": node.name, "target_label": "__address__",
             "replacement": f"127.0.0.1:{node.http_port}"}
            for node in cluster.nodes
        ]
        job["relabel_configs"].append({"source_labels": ["__address__"], "regex": r"127\.0\.0\.1:\d+", "action": "keep"})
        for name in OUTAGES:
            by_name(rules["groups"])[name]["for"] = "1s"
        (folder / "prometheus.yml").write_text(json.dumps(configuration))
        (folder / "alerts.yml").write_text(json.dumps(rules))
        self.process = harness.spawn(
            [tools.program(*PROMETHEUS), f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data",
             f"--web.listen-address=127.0.0.1:{self.port}"],
            str(folder / "log"),
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def get(self, path, **parameters):
        address = f"http://127.0.0.1:{self.port}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(address, timeout=30) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            if error.code == 503:  # It is only starting.
                raise
            raise AssertionError(f"{parameters}: {error.read().decode()}") from None

    def shown(self, target):
        """{legend: value} of a query of a panel, with the variables as Grafana fills them in."""
        query = target["expr"].replace("$cluster", "flashkv").replace("$node", ".*").replace("$__rate_interval", "5m")
        rows = self.get("query", query=query)["result"]
        legends = [re.sub(r"{{(\w+)}}", lambda name, row=row: row["metric"][name.group(1)], target["legendFormat"])
                   for row in rows]
        return {legend: float(row["value"][1]) for legend, row in zip(legends, rows) if row["value"][1] != "NaN"}

    def wait_for(self, title, expected):
        (target,) = next(panel for panel in panels() if panel["title"] == title)["targets"]
        harness.wait_until(f"the panel {title} shows what has happened", lambda: expected(self.shown(target)), 90, 0.2)


class RealNodes(unittest.TestCase):
    def test_promtool_dislikes_only_the_old_names(self):
        with harness.Cluster(2, node_options={"node2": {"metrics-old-names": "no"}}, **harness.SMALL) as cluster:
            harness.wait_until("a write", lambda: cluster.nodes[0].call("SET", "k", "v"), 60)
            default, strict = (node.http("/metrics", 30)[1].decode() for node in cluster.nodes)
            self.assertEqual((0, ""), promtool("check", "metrics", input=strict))
            _, said = promtool("check", "metrics", input=default)
            self.assertEqual(OLD_NAMES, {line.split()[0] for line in said.splitlines()}, said)

    def test_a_forwarded_command_counts_as_the_dashboard_expects(self):
        def counted():
            text = "".join(node.http("/metrics", 30)[1].decode() for node in cluster.nodes)
            sums = [sum(map(int, re.findall(rf"^flashkv_{name}_total (\d+)", text, re.MULTILINE)))
                    for name in ("commands", "forwarded")]
            return sums[0] - sums[1]

        def once_each():
            """Asked again and again, because an election may come between."""
            before = counted()
            for node in cluster.nodes:
                node.call("SET", "k", "v")
            return counted() - before == len(cluster.nodes)

        with harness.Cluster(2, **harness.SMALL) as cluster:
            harness.wait_until("each command counts once", once_each, 60)

    def test_panels_and_alerts_while_nodes_are_killed(self):
        tools.program(*PROMETHEUS)
        with ShardedCluster(max_index_memory="1gb", **harness.SMALL) as cluster, Prometheus(cluster) as prometheus:
            prometheus.wait_for("Roles", lambda roles: sorted(roles.values()) == [2, 2, 3])
            prometheus.wait_for("Cluster", lambda shown: shown == {"state": 1})
            prometheus.wait_for("Nodes unavailable", lambda shown: shown == {"out": 0})
            self.each_panel_shows_something(cluster, prometheus)
            self.each_metric_exists(prometheus)

            cluster.nodes[2].kill()
            prometheus.wait_for("Alerts", lambda shown: shown.get("FlashKVNodeDown") == 1)
            prometheus.wait_for("Nodes unavailable", lambda shown: shown == {"out": 1})
            prometheus.wait_for("Roles", lambda roles: roles.get("node3") == 0)

            cluster.nodes[1].kill()
            prometheus.wait_for("Alerts", lambda shown: shown.keys() & OUTAGES == {"FlashKVUnavailable"})
            prometheus.wait_for("Cluster", lambda shown: shown == {"state": 0})
            prometheus.wait_for("Leader", lambda shown: not shown)

            for node in cluster.nodes[1:]:
                node.start()
            prometheus.wait_for("Alerts", lambda shown: not shown.keys() & OUTAGES)
            loaded = [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]
            self.assertEqual(dict.fromkeys(by_name(read("alerts.yml")["groups"]), "ok"),
                             {rule["name"]: rule.get("lastError") or rule["health"] for rule in loaded})

    def each_panel_shows_something(self, cluster, prometheus):
        def shows(target):
            if prometheus.shown(target):
                return True
            # Something to measure, and garbage to compact.
            with cluster.nodes[0].client(30) as client:
                client.pipeline([("SET", "k", os.urandom(60_000))] * 3 + [("KV.COMPACT",)])
                client.pipeline([("KV.BACKUPDONE", kind, 1) for kind in ("SAVE", "STREAM")])
            return False

        for panel in panels():
            for target in panel["targets"]:
                harness.wait_until(f"{panel['title']}: {target['expr']}", lambda one=target: shows(one), 90, 0.2)
        for variable in read("dashboard.json")["templating"]["list"][1:]:
            series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            values = prometheus.get(f"label/{label}/values", **{"match[]": series.replace("$cluster", "flashkv")})
            self.assertEqual({"cluster": ["flashkv"], "node": list(alert_cases.NODES)}[variable["name"]], values)

    def each_metric_exists(self, prometheus):
        """And each value of a label that a query or a case names."""
        queries = [rule["expr"] for rule in by_name(read("alerts.yml")["groups"]).values()]
        queries += [target["expr"] for panel in panels() for target in panel["targets"]]
        queries += alert_cases.well("node1")
        named = set(re.findall(r"\b(?:flashkv|process)_\w+", " ".join(queries))) - {"flashkv_cluster"}
        # These are told only with TLS; the page is made of the nodes' table.
        with_tls = {name for name in named if name.endswith("certificate_end_timestamp_seconds")}
        page = pathlib.Path(harness.TOP, "docs", "reference", "metrics.md").read_text(encoding="utf-8")
        self.assertEqual([], [name for name in with_tls if f"`{name}`" not in page])
        self.assertEqual(set(), named - with_tls - set(prometheus.get("label/__name__/values")))
        for name, label, values in re.findall(r'(flashkv_\w+){(reason|severity|kind)=~?"([\w|]+)"', " ".join(queries)):
            known = prometheus.get(f"label/{label}/values", **{"match[]": name})
            self.assertLessEqual(set(values.split("|")), set(known), name)


class Chart(unittest.TestCase):
    FILES = ("--set-file", f"monitoring.rules={FOLDER}/alerts.yml,monitoring.dashboard={FOLDER}/dashboard.json")
    SECRETS = "tls.secret=tls,tls.peerSecret=peers,users.secret=users,monitoring.podMonitor=true"

    def helm(self, name, settings, *more):
        command = [tools.program(*HELM), "template", name, FOLDER.parent / "helm", "-n", "prod", "--kube-version",
                   "1.34.0", "--show-only", "templates/monitoring.yaml", "--set", settings, *more]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    def objects(self, *arguments):
        done = self.helm(*arguments)
        self.assertEqual(0, done.returncode, done.stderr)
        return {one["kind"]: one for one in yaml().safe_load_all(done.stdout) if one}

    def test_each_release_alerts_for_its_own_nodes(self):
        folder = pathlib.Path(harness.work_directory())
        for name in ("db", "gone"):
            objects = self.objects(name, "insecure=true,monitoring.labels.release=mine", *self.FILES)
            self.assertEqual(read("dashboard.json"), json.loads(objects["ConfigMap"]["data"]["flashkv.json"]))
            self.assertEqual("mine", objects["PrometheusRule"]["metadata"]["labels"]["release"])
            (folder / name).write_text(json.dumps(objects["PrometheusRule"]["spec"]))
        series = [
            {"series": f'{metric}{{flashkv_cluster="{cluster}",instance="a"}}', "values": f"{value}+0x20"}
            for cluster in ("prod/db", "prod/other")
            for metric, value in (("up", 1), ("flashkv_ready", 1), ("flashkv_damaged_ranges", 1))
        ]
        firing = [
            {"labels": f'{{alertname="FlashKV{alert}",flashkv_cluster="prod/{name}",namespace="prod"}}', "value": 1}
            for alert, name in (("DiskDamaged", "db"), ("NotMonitored", "gone"))
        ]
        query = 'count by (alertname, flashkv_cluster, namespace) (ALERTS{alertstate="firing"})'
        test = {"eval_time": "7m", "expr": query, "exp_samples": firing}
        try_rules([str(folder / "db"), str(folder / "gone")],
                  [{"interval": "1m", "input_series": series, "promql_expr_test": [test]}])

    def test_prometheus_is_told_how_to_get_in(self):
        def endpoint(settings):
            return self.objects("db", f"{self.SECRETS},{settings}")["PodMonitor"]["spec"]["podMetricsEndpoints"][0]

        one = endpoint("secretOptions.http-password.name=mine,secretOptions.http-password.key=metrics")
        self.assertEqual({"name": "mine", "key": "metrics"}, one["authorization"]["credentials"])
        authority = {"secret": {"name": "tls", "key": "ca.crt"}}
        self.assertEqual({"serverName": "db.prod.svc", "ca": authority}, one["tlsConfig"])
        self.assertEqual("prod/db", one["relabelings"][0]["replacement"])
        self.assertIn("keySecret", endpoint("options.tls-auth-clients=yes")["tlsConfig"])

    def test_what_cannot_work_is_refused(self):
        for settings, words in (
            (self.SECRETS, "set secretOptions.http-password"),
            (self.SECRETS + ",options.http-password=a", "not options"),
            ("insecure=true,monitoring.rules=alerts.yml", "--set-file monitoring.rules"),
            ("insecure=true,monitoring.dashboard=dashboard.json", "--set-file monitoring.dashboard"),
        ):
            self.assertIn(words, self.helm("db", settings).stderr)


if __name__ == "__main__":
    tools.fetch(*PROMETHEUS)
    tools.fetch(*HELM)
    tools.unpack("promtool", "promtool", "prometheus")  # Debian 12 has it in the server's package.
    tools.fetch_library(YAML)
    tools.fetch_library(GRAFANA_TYPES)
    harness.main()
