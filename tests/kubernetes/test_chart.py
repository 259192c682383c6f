#!/usr/bin/env python3
"""The Helm chart on a real Kubernetes (cluster.py), operated as docs/operating/kubernetes.md describes."""

import collections
import contextlib
import datetime
import itertools
import json
import re
import ssl
import subprocess
import threading
import time
import unittest
from collections.abc import Callable, Iterator
from typing import Any

import cluster  # noqa: I001 - it finds the others

import archived
import harness
import network
import pages
from cluster import NAMESPACE
from harness import Client, Lost, ReplyError, Unsent

STATEFUL_SET = "/apis/apps/v1/namespaces/prod/statefulsets/db"
RELEASE_0_3 = "97b0f5a2"
RELEASE_0_4 = "9e2b4db6"
RELEASE = "app.kubernetes.io/instance=db"
# Argo CD ignores resources with other hooks.
PHASES = {"pre-install": "PreSync", "pre-upgrade": "PreSync", "": "Sync", "post-install": "PostSync", "post-upgrade": "PostSync"}
# Small enough that six pods fit on any host.
SMALL = "--set options.segment-size=1mb,options.retention=16mb,resources.requests.cpu=10m,resources.requests.memory=64Mi"


class Chart(unittest.TestCase):
    cluster: cluster.Cluster
    install_command: str

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cls.enterClassContext(cluster.Cluster())
        cls.cluster.start()
        (cls.cluster.folder / "deploy").symlink_to(f"{harness.TOP}/deploy")
        *preparing, cls.install_command, _ = pages.commands("Installing", "kubernetes")
        cls.cluster.shell("\n".join(preparing))

    def setUp(self) -> None:
        self.acknowledged: list[str] = []
        self.addCleanup(self.uninstall)

    # ---- operating --------------------------------------------------------------------------------------

    def shell(self, command: str, code: int = 0) -> str:
        print(f"{time.strftime('%T')} {command}")
        with self.explaining():
            return self.cluster.shell(command, code)

    def until(self, what: str, condition: Callable[[], Any]) -> None:
        print(f"{time.strftime('%T')} waiting: {what}")
        with self.explaining():
            harness.wait_until(what, condition, 300, 1)

    @contextlib.contextmanager
    def explaining(self) -> Iterator[None]:
        try:
            yield
        except AssertionError:
            print(self.cluster.shell("kubectl get pods -o wide; kubectl logs -l app.kubernetes.io/name --prefix --tail 12 || true"))
            raise

    def install(self, settings: str, chart: str = "deploy/helm") -> None:
        self.shell(f"{self.install_command.replace('deploy/helm', chart)} {SMALL} --set {settings}")

    def upgrade(self, settings: str, code: int = 0) -> str:
        return self.shell(f"helm upgrade db deploy/helm --reuse-values --set {settings}", code)

    def sync(self, settings: str, options: str = "", chart: str = "deploy/helm") -> str:
        """Does what Argo CD does. Returns the log of the hook that failed, if one did."""
        command = self.install_command.replace("helm install", "helm template --namespace prod --kube-version 1.34.0")
        manifests: dict[tuple[str, int], list[str]] = collections.defaultdict(list)
        for text in self.shell(f"{command.replace('deploy/helm', chart)} {SMALL} {options} --set {settings}").split("---\n# Source:")[1:]:
            annotations = dict(re.findall(r'^    helm.sh/(hook\S*): "?([^"\s]+)', text, re.MULTILINE))
            for phase in {PHASES.get(hook) for hook in annotations.get("hook", "").split(",")} - {None}:
                manifests[phase, int(annotations.get("hook-weight", 0))].append(f"---\n#{text}")
        for phase in ("PreSync", "Sync", "PostSync"):
            for _, wave in sorted(key for key in manifests if key[0] == phase):
                file = self.cluster.folder / f"{phase}{wave}.yaml"
                file.write_text("".join(manifests[phase, wave]), encoding="utf-8")
                if phase == "Sync":
                    self.shell(f"kubectl apply -f {file.name} --prune -l {RELEASE} --prune-allowlist batch/v1/Job")
                    continue
                created = self.shell(f"kubectl delete --ignore-not-found -f {file.name} >/dev/null; kubectl create -o name -f {file.name}")
                for job in re.findall(r"job.batch/(\S+)", created):
                    if not self.succeeds(job):
                        return self.shell(f"kubectl logs job/{job}")
        return ""

    def succeeds(self, job: str) -> bool:
        def outcome() -> set[str]:
            status = self.cluster.control.call("GET", f"/apis/batch/v1/namespaces/prod/jobs/{job}")["status"]
            return {condition["type"] for condition in status.get("conditions", [])} & {"Complete", "Failed"}

        self.until(f"{job} ends", outcome)
        return outcome() == {"Complete"}

    def uninstall(self, *kept: int) -> None:
        # Pods that are deleted with their StatefulSet would first wait for each other.
        self.cluster.control.call("DELETE", f"{STATEFUL_SET}?propagationPolicy=Orphan")
        self.cluster.control.call("DELETE", f"{NAMESPACE}/pods?gracePeriodSeconds=1")
        self.shell("helm uninstall db --ignore-not-found")
        self.shell(f"kubectl delete jobs,configmaps,services,poddisruptionbudgets,networkpolicies -l {RELEASE}")
        self.delete_claims(*(number for number in range(6) if number not in kept))
        self.until("the pods are gone", lambda: not self.get("pods")["items"])

    def get(self, path: str) -> Any:
        return self.cluster.control.call("GET", f"{NAMESPACE}/{path}")

    def pods(self) -> dict[str, Any]:
        return {pod["metadata"]["name"]: pod for pod in self.get("pods?labelSelector=app.kubernetes.io/component=node")["items"]}

    def delete_claims(self, *numbers: int) -> None:
        for number in numbers:
            self.cluster.control.call("DELETE", f"{NAMESPACE}/persistentvolumeclaims/data-db-{number}")

    def crash(self, *numbers: int, lost: tuple[int, ...] = ()) -> None:
        """Replaces these pods without waiting for each other. Those in `lost` get an empty volume."""
        before = {self.pods()[f"db-{number}"]["metadata"]["uid"] for number in numbers}
        self.delete_claims(*lost)
        for number in numbers:
            self.cluster.control.call("DELETE", f"{NAMESPACE}/pods/db-{number}?gracePeriodSeconds=1")
        self.until("the pods are replaced", lambda: before.isdisjoint(pod["metadata"]["uid"] for pod in self.pods().values()))

    def pods_storing(self, text: bytes) -> set[str]:
        """The pods with a file on their volume in which this text is readable."""
        found = set()
        for pod in self.pods():
            volume = self.cluster.folder / "volumes" / self.get(f"persistentvolumeclaims/data-{pod}")["spec"]["volumeName"]
            for file in volume.rglob("*"):
                with contextlib.suppress(FileNotFoundError):  # The node is running.
                    if file.is_file() and text in file.read_bytes():
                        found.add(pod)
        return found

    def wait_log(self, pod: str, text: str) -> None:
        def is_logged() -> bool:
            with contextlib.suppress(AssertionError):  # The container has not started.
                return text in (self.get(f"pods/{pod}/log") or "")
            return False

        self.until(f"{pod} logs '{text}'", is_logged)

    def wait_output(self, command: str, text: str) -> None:
        """The command may fail until then."""
        self.until(f"`{command}` prints '{text}'", lambda: text in self.cluster.shell(f"{command} || true"))

    def wait_members(self, count: int) -> None:
        def is_complete() -> bool:
            state = self.cluster.control.call("GET", STATEFUL_SET)
            revision = state["status"].get("updateRevision")
            current = [cluster.is_ready(pod) and pod["metadata"]["labels"]["controller-revision-hash"] == revision
                       for pod in self.pods().values()]
            if state["status"].get("observedGeneration") != state["metadata"]["generation"] or current != [True] * count:
                return False
            rows = self.call("KV.MEMBER", "LIST")
            return [row[5] and row[4] == b"voter" for row in rows] == [True] * count

        self.until(f"{count} members serve", is_complete)

    def wait_formed(self) -> None:
        self.shell("kubectl wait --for=condition=Complete job --all --timeout 200s")

    # ---- clients ----------------------------------------------------------------------------------------

    def connect(self) -> Any:
        """A connection through the Service."""
        client = Client(6379, 10, self.get("services/db")["spec"]["clusterIP"])
        trust = ssl.create_default_context(cafile=self.cluster.folder / "certs" / "ca.crt")
        client.socket = trust.wrap_socket(client.socket, server_hostname="db.prod.svc")
        client.call("AUTH", (self.cluster.folder / "password").read_text(encoding="ascii").strip())
        return client

    def call(self, *command: str) -> Any:
        with self.connect() as client:
            return client.call(*command)

    def shards(self) -> Any:
        return json.loads(harness.wait_until("the shards are listed", lambda: self.call("KV.SHARD", "LIST"), 60))

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        """A client writes meanwhile. Afterwards, every acknowledged write must exist."""
        is_over = threading.Event()
        numbers = itertools.count()

        def write() -> None:
            while not is_over.wait(0.2):
                with contextlib.suppress(OSError, ReplyError, Lost, Unsent), self.connect() as client:
                    while not is_over.wait(0.05):
                        key = f"key:{next(numbers)}"
                        client.call("SET", key, key)
                        self.acknowledged.append(key)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield
        finally:
            is_over.set()
            writer.join()
        self.assert_nothing_lost()

    def write_keys(self, prefix: str) -> list[str]:
        keys = [f"{prefix}:{number}" for number in range(50)]
        self.until("the keys are written", lambda: self.call("MSET", *(word for key in keys for word in (key, key))))
        self.wait_output("kubectl exec db-0 -- kvctl check && echo succeeded", "succeeded")
        return keys

    def count(self, keys: list[str]) -> int:
        return int(harness.wait_until("a read succeeds", lambda: [self.call("EXISTS", *keys)], 60)[0])

    def assert_nothing_lost(self) -> None:
        self.assertGreater(len(self.acknowledged), 10)
        self.assertEqual(len(self.acknowledged), self.count(self.acknowledged))

    def assert_nothing_served(self, *waiting: str, reason: str) -> None:
        for pod in waiting:
            self.wait_log(pod, reason)
        self.until("no pod is ready", lambda: not any(map(cluster.is_ready, self.pods().values())))

    # ---- the tests --------------------------------------------------------------------------------------

    def old_chart(self, commit: str) -> str:
        old = subprocess.run(["git", "-C", harness.TOP, "archive", f"--prefix={commit}/", commit, "deploy/helm"],
                             capture_output=True, check=False)
        if old.returncode != 0:
            self.skipTest(f"the history of these sources lacks {commit}")
        subprocess.run(["tar", "-x", "-C", self.cluster.folder], input=old.stdout, check=True)
        return f"{commit}/deploy/helm"

    def test_an_editor_upgrades_the_chart_of_release_0_4(self) -> None:
        chart = self.old_chart(RELEASE_0_4)
        self.assertIn("forbidden", self.shell(self.install_command.replace("deploy/helm", chart), code=1))
        self.install("replicas=3", f"{chart} --kube-as-user=")
        self.wait_members(3)
        self.until("the cluster is recorded", lambda: self.get("configmaps/db-state").get("data"))
        with self.writing():
            self.upgrade("upgrade.finalize=0.6")
            self.wait_members(3)
            self.assertIn("db-finalize", self.shell("kubectl get events --field-selector reason=Completed"))

        self.assertEqual("OK", self.call("FLUSHALL"))
        self.shell("\n".join(pages.commands("Running kvctl", "kubernetes")).replace("undo flush", "undo flush --yes"))
        self.assert_nothing_lost()

        self.crash(0, 1, 2, lost=(0, 1, 2))
        self.assert_nothing_served("db-0", "db-1", "db-2", reason="the cluster has no quorum")

    def test_scaling_down_the_chart_of_release_0_4_without_its_record(self) -> None:
        chart = self.old_chart(RELEASE_0_4)
        self.shell(f"sed -i 's/verbs: .patch./verbs: [get]/' {chart}/templates/formed.yaml")
        self.install("replicas=3", f"{chart} --kube-as-user=")
        self.wait_members(3)
        self.acknowledged += self.write_keys("key")
        self.assertNotIn("data", self.get("configmaps/db-state"))
        self.upgrade("replicas=1 --kube-as-user=")
        self.wait_members(1)
        self.assert_nothing_lost()

    def test_argo_cd_with_the_values_of_the_chart_of_release_0_4(self) -> None:
        values = f"--values {self.old_chart(RELEASE_0_4)}/values.yaml"

        def scale(count: int, options: str = "") -> None:
            self.assertEqual("", self.sync(f"replicas={count}", f"{values} {options}"))
            self.wait_members(count)

        # The installation cannot finish on three machines.
        self.assertEqual("", self.sync("replicas=4", values))
        self.wait_output("kubectl logs db-0 || true; kubectl logs db-1", "to confirm")
        scale(3)
        first = self.pods()["db-0"]["metadata"]["uid"]
        with self.writing():
            scale(3)
            self.assertIn("already has a cluster", self.sync("restore.url=s3://backups/db", values))
            scale(1)
            scale(3, "--no-hooks")
            scale(1, "--no-hooks")

            # These pods wait for ten seconds, not minutes, before they leave the cluster.
            self.shell("cp -r deploy/helm hasty && sed -i 's/^absent_seconds_max=.*/absent_seconds_max=10/' hasty/files/stop")
            self.assertEqual("", self.sync("replicas=3", values, "hasty"))
            self.wait_members(3)
            for count in (1, 3):
                self.shell(f"kubectl scale statefulset db --replicas {count}")
                self.wait_members(count)
        self.assertEqual(first, self.pods()["db-0"]["metadata"]["uid"])

    def test_life_cycle_from_the_chart_of_release_0_3(self) -> None:
        self.install("replicas=3", self.old_chart(RELEASE_0_3))
        self.wait_members(3)
        with self.writing():
            self.upgrade("replicas=3")
            self.wait_members(3)
            self.assertIn("Succeeded", self.shell("helm test db --logs"))

            # The fourth pod gets no volume.
            claim = {"storageClassName": "none", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
            self.cluster.control.call("POST", f"{NAMESPACE}/persistentvolumeclaims", {"metadata": {"name": "data-db-3"}, "spec": claim})
            self.assertIn("kubectl describe pod db-3", self.upgrade("replicas=4,rollout.joinSeconds=3", code=1))
            # The other pods have the previous address of db-1 in their DNS cache for an hour.
            self.cluster.start_dns(3600)
            self.shell("kubectl delete pod db-1 --timeout 200s")
            self.until("db-1 is ready", lambda: "db-1" in self.pods() and cluster.is_ready(self.pods()["db-1"]))
            self.cluster.start_dns(2)
            self.upgrade("replicas=3")

            self.shell(pages.commands("Updating a secret", "kubernetes")[0].replace("{0..15}", "{0..2}"))
            self.assertIn("lacks db-3-peer.crt", self.upgrade("replicas=4", code=1))
            self.shell(pages.commands("Updating a secret", "kubernetes")[0])

            self.crash(2, lost=(2,))
            self.wait_members(3)
        self.crash(0, 1, 2, lost=(0, 1, 2))
        self.assert_nothing_served("db-0", "db-1", "db-2", reason="the cluster has no quorum")

    def test_disasters_of_a_sharded_cluster(self) -> None:
        self.cluster.create_shared_claim("archive")
        identity, recipient = archived.make_key(str(self.cluster.folder))
        self.shell("\n".join(pages.commands("Encryption at rest", "kubernetes")))
        encrypted = "encryption.secret=db-master"
        self.install(f"{encrypted},shards=2,backup.enabled=true,backup.storage.existingClaim=archive,backup.recipient={recipient}")
        self.wait_members(3)
        # The archiver restarts until the cluster serves, and its archive begins only then.
        self.wait_output("kubectl logs deploy/db-backup", archived.CURRENT)
        self.acknowledged += self.write_keys("early")
        self.assertEqual({machine.name for machine in self.cluster.machines}, {node["zone"] for node in self.shards()["nodes"]})
        time.sleep(1)  # Each shard stops by its own timestamps, so the point keeps a distance from all writes.
        point = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"
        time.sleep(1)
        late = self.write_keys("late")
        self.until("the archive reaches the point", lambda: "restored" in self.cluster.shell(
            f"kvctl() {{ {harness.BIN}/kvctl \"$@\"; }}; rm -rf probe; kvctl backup restore file://$PWD/volumes/archive/archive "
            f"--at {point} --identity {identity} --data probe --name probe && echo restored || true"))

        # No upgrade has run since the installation.
        self.crash(0, 1, 2, lost=(0, 1))
        self.assert_nothing_served("db-0", "db-1", reason="the cluster has no quorum")
        # A new release has no record of the cluster, but db-2 has data.
        self.uninstall(2)
        self.install(f"{encrypted},antiAffinity=preferred")  # An empty pod may take the machine that has the volume of db-2.
        self.assert_nothing_served("db-0", "db-1", reason="waiting for db-2 to confirm")
        (command,) = pages.commands("Recovering from one volume", "kubernetes")
        self.shell(f"{command} --set shards=2")
        self.wait_members(3)
        self.assert_nothing_lost()
        self.assertEqual([3, 3], [len(shard["replicas"]) for shard in self.shards()["shards"]])
        self.crash(0, 1, 2)
        self.wait_members(3)
        self.assertNotIn("recover", self.get("pods/db-2/log"))
        self.assertEqual(set(), self.pods_storing(b"early:"))

        # A restore does not need the old master key.
        self.uninstall()
        self.shell("\n".join(["kubectl delete secret db-master", *pages.commands("Encryption at rest", "kubernetes")]))
        self.shell(f"kubectl create secret generic db-key --from-file=identity={identity}")
        self.assertIn("needs an archive", self.shell(f"{self.install_command} --set restore.at={point}", code=1))
        self.install(f"{encrypted},restore.claim=archive,restore.at={point},restore.identitySecret=db-key")
        self.wait_members(3)
        self.assert_nothing_lost()
        self.assertEqual((0, 2), (self.count(late), len(self.shards()["shards"])))
        self.assertEqual(set(), self.pods_storing(b"early:"))
        self.wait_formed()
        self.crash(0, 1, 2, lost=(0, 1, 2))
        self.assert_nothing_served("db-0", "db-1", "db-2", reason="the cluster has no quorum")

        # The procedure for a claim that only one machine can mount, under Argo CD and without encryption. restore.at stays set.
        self.uninstall()
        self.assertEqual("", self.sync(f"replicas=1,restore.claim=archive,restore.at={point},restore.identitySecret=db-key"))
        self.wait_members(1)
        self.assertEqual("", self.sync(f"replicas=3,restore.at={point},restore.identitySecret=db-key"))
        self.wait_members(3)
        self.assert_nothing_lost()
        self.assertEqual(0, self.count(late))
        self.assertEqual(set(self.pods()), self.pods_storing(b"early:"))

    def test_six_pods_lose_the_quorum_of_one_shard(self) -> None:
        self.install("antiAffinity=preferred")
        self.wait_members(3)
        with self.writing():
            self.upgrade("replicas=6,shards=2")
            self.wait_members(6)
        self.acknowledged += self.write_keys("sharded")
        shard = next(shard for shard in self.shards()["shards"] if shard["id"] != 0)
        survivor, *lost = (int(re.sub(r"\D", "", name)) for name in shard["replicas"])
        self.crash(*lost, lost=tuple(lost))
        for number in lost:
            self.wait_log(f"db-{number}", "replacing it")
        self.upgrade(f"recover.pod=db-{survivor},recover.shard={shard['id']}")
        self.wait_members(6)
        self.assert_nothing_lost()
        # A pod with a new volume may have moved to the machine of another. Three such pods do not survive its loss.
        machines = {self.pods()[f"db-{number}"]["spec"]["nodeName"] for number in range(3)}
        self.upgrade("replicas=3" if len(machines) == 3 else "replicas=3,rollout.acceptLossUntil=2999-01-01T00:00:00Z")
        self.wait_members(3)
        self.assert_nothing_lost()


if __name__ == "__main__":
    if not network.is_entered():  # Nothing can be fetched from there.
        cluster.fetch()
    network.enter()
    harness.main()
