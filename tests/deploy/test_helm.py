#!/usr/bin/env python3
"""The Helm chart, installed into a real control plane. The commands of its pods run as processes: see kubernetes.py."""

import base64
import json
import os
import pathlib
import re
import shutil
import ssl
import subprocess
import sys
import time
import unittest

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

import tools  # noqa: I001 - it finds the others

import archived
import harness
import kubernetes
import network
import pages
from harness import Client, Lost, ReplyError, Unsent

HELM = ("helm", "kubernetes-helm")
CHART = os.path.join(harness.TOP, "deploy", "helm")
# So that a member is lost by its volume, and not by the time that its log takes.
SETTINGS = ("--set", "options.retention=16mb", "--set", "options.segment-size=1mb")
INSECURE = ("--set", "insecure=true")
SECRETS = "tls.secret=db-tls,tls.peerSecret=db-peers,users.secret=db-users"
STATEFUL_SET = "/apis/apps/v1/namespaces/prod/statefulsets/db"
VOTER = ("voter", "")
RELEASE_0_2 = "1928528"


def helm(*arguments, **more):
    return subprocess.run(
        [tools.program(*HELM), *arguments],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
        **more,
    )


class Templates(unittest.TestCase):
    def render(self, *arguments, **more):
        return helm(
            "template", "db", CHART, "--kube-version", "1.34.0", *INSECURE, *arguments, **more
        )

    def test_values_of_a_file_arrive(self):
        values = {**EVERYTHING, "options": {"retention": 1073741824}}
        text = self.render("--values", "-", input=json.dumps(values)).stdout
        self.assertIn('value: "1073741824"', text)
        self.assertEqual(7, text.count("tolerations:"), "of the nodes, three jobs, the test, the archiver and the pod for kvctl")
        names = re.findall(r"name: (\S+), mountPath: \"/etc/", text)
        self.assertEqual(2, len(names))
        for name in names:
            self.assertRegex(name, "^secret-[a-z0-9]+$")

    def test_insecure_with_the_values_of_an_older_chart(self):
        text = self.render("--set", "tls=null,users=null,rollout=null,backup=null,restore=null,recover=null,rbac=null,kvctl=null,encryption=null,firstMembers=3").stdout
        self.assertIn('/etc/flashkv/stop, "3600"', text)
        self.assertRegex(text, 'KVNODE_INSECURE\n +value: "yes"')
        self.assertEqual(3, text.count("scheme: HTTP }"))
        self.assertNotRegex(text, "/secrets/(?!api)")

    def test_only_a_named_release_is_finalized(self):
        self.assertNotIn("db-finalize", self.render("--set", "upgrade=null").stdout)
        for text in "upgrade: {finalize: 0.6}", 'upgrade: {finalize: "0.6"}':
            job = self.render("--show-only", "templates/finalize.yaml", "--values", "-", input=text).stdout
            self.assertRegex(job, r'/finalize"?, *"0.6"')
        self.assertNotEqual(0, self.render("--set", "upgrade.finalize=true").returncode)

    def test_backup_to_s3(self):
        text = self.render("--show-only", "templates/backup.yaml", "--values", "-", input=json.dumps(EVERYTHING)).stdout
        for part in ('- "s3://backups/db"', '- "--keep=7d"', '"AWS_ENDPOINT_URL_S3", value: "https://s3.example"',
                     '"AWS_REGION", value: "auto"', '"AWS_MAX_ATTEMPTS", value: "9"', 'secretRef: { name: "keys" }',
                     "mountPath: /secrets/s3", "mountPath: /tmp", 'serviceAccountName: "backup"'):
            self.assertIn(part, text)
        self.assertNotIn("VolumeClaim", text)

    def test_backup_to_an_existing_claim(self):
        text = self.render("--set", "backup.enabled=true,backup.s3=null,backup.keep=,backup.storage.existingClaim=mine").stdout
        self.assertIn('claimName: "mine"', text)
        self.assertNotIn("kind: PersistentVolumeClaim", text)
        self.assertNotIn("--keep", text)

    def test_an_encrypted_cluster_has_a_plaintext_archive_only_on_request(self):
        settings = "encryption.secret=mine,backup.enabled=true"
        self.assertIn("set backup.recipient", self.render("--set", settings).stderr)
        text = self.render("--set", f"{settings},backup.plaintext=true").stdout
        self.assertIn("- --plaintext", text)
        self.assertEqual(1, text.count('secretName: "mine"'), "only the nodes get the key")

    def test_shards_and_zones(self):
        self.assertNotRegex(self.render().stdout, "db-joined|db-shards|name: KVNODE_ZONE")
        text = self.render("--set", "shards=4,zoneLabel=topology.kubernetes.io/zone").stdout
        self.assertIn('command: [bash, /etc/flashkv/joined, "3", "240"]', text)
        self.assertIn("name: db-shards", text)
        self.assertIn('command: [bash, /etc/flashkv/shards, "4", "3"]', text)
        self.assertIn("fieldPath: metadata.labels['topology.kubernetes.io/zone']", text)

    def test_the_defaults_need_no_role_and_only_the_ports_of_a_node(self):
        text = self.render().stdout
        self.assertNotRegex(text, "kind: (Role|ServiceAccount)|serviceAccountToken")
        self.assertEqual({"6379", "6380", "7379", "8379"}, set(re.findall(r"(?:containerPort:|-accept) (\d+)", text)))

    def test_backups_are_kept_for_any_duration_of_kvctl(self):
        source = pathlib.Path(harness.TOP, "storage", "base", "input.c").read_text(encoding="utf-8")
        _microseconds, *rows = re.findall(r'"(.*?)"', source.partition("time_units[] =")[2].partition(";")[0])
        every_unit = " ".join(f"1{unit}" for row in rows for unit in row.split())
        for keep in ("2w", "30M", "1.5 Days", "1h30m", every_unit):
            self.assertIn(f'"--keep={keep}"', self.render("--set", f"backup.enabled=true,backup.keep={keep}").stdout)

    def test_what_a_finished_restore_leaves_behind_renders(self):
        done = self.render("--set", "restore.url=,restore.at=2026-03-01T14:30:00Z,restore.identitySecret=key,restore.sourceCluster=a1")
        self.assertEqual(0, done.returncode, done.stderr)

    def test_each_number_of_pods_has_its_own_job_which_is_no_hook(self):
        def name(settings):
            (found,) = re.findall(r"name: db-scale-\w+", self.render("--no-hooks", "--set", settings).stdout)
            return found

        self.assertEqual(name("replicas=3"), name("replicas=3,options.park=1"))
        self.assertEqual(3, len({name("replicas=3"), name("replicas=1"), name("rollout.acceptLossUntil=2026-03-01T14:30:00Z")}))

    def test_lint(self):
        done = helm("lint", "--strict", CHART, *INSECURE)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)

    def test_what_cannot_work_is_refused(self):
        for arguments, words in (
            (["--set", "restore.url=s3://a,restore.at=10m"], "the same point"),
            (["--set", "rollout.acceptLossUntil=true"], "acceptLossUntil"),
            (["--set", "rollout.acceptLossUntil=tomorrow"], "acceptLossUntil"),
            (["--set", "restore.url=s3://a,restore.claim=b"], "not both"),
            (["--set", "recover.pod=2"], "recover"),
            (["--set", "recover.pod=other-2"], "such as db-0"),
            (["--set", "insecure=false"], "--set insecure=true"),
            (["--set", "insecure=false,tls.secret=a,users.secret=b"], "tls.peerSecret"),
            (["--set", "users.secret=a,users.admin=root"], "users.file"),
            (["--set", "tls.secret=a,options.tls-key-file=b"], "itself sets 'tls-key-file'"),
            (["--set-string", "backup.keep=7"], "keep"),
            (["--set", "backup.keep=7x"], "keep"),
            (["--set", "replica=3"], "replica"),
            (["--set", "options.name=x"], "the chart itself sets 'name'"),
            (["--set", "options.Retention=1"], "Retention"),
            (["--set", "backup.enabled=true,backup.s3.secret=a"], "set backup.s3.url"),
            (["--set", "backup.enabled=true,backup.s3.url=s3://a"], "needs credentials"),
            (["--set", "backup.enabled=true,backup.recipient=AGE-SECRET-KEY-1A"], "must be a public key"),
        ):
            done = self.render(*arguments)
            self.assertNotEqual(0, done.returncode, arguments)
            self.assertIn(words, done.stderr)


# Stands in for kvctl and kvnode. `members` is its member list, `refused` the member that cannot be removed, and
# `lossy` the member or command that needs a confirmation.
KVCTL = """#!/bin/bash
cd "${0%/*}"
if [[ -s lossy && $* = *"$(<lossy)"* ]]; then
    [[ $* = *--yes ]] || { echo 'kvctl: this evicts keys: add --yes' >&2 && exit 1; }
fi
[[ $* != *--yes ]] || echo "$*" >>confirmed
case "$*" in
*'member list') grep name members || exit 3 ;;
*'shard list') echo '"id":0,"state":"active" "id":1,"state":"active" "up":true' ;;
recover* | --join*) echo "$*" >>changes ;;
'member remove '*) [ "$3" != "$(<refused)" ] && sed -i "s/\\"$3\\"/\\"gone\\"/" members ;;
*) echo "$2 $3" >>changes ;;
esac
"""


class Scripts(unittest.TestCase):
    """States of a cluster that take long to reach."""

    def run_script(self, command, members, expected=(), refused="", ready=(), request="", lossy="", stubs="", **variables):
        """`members` has the role and the note of each pod, and `stubs` replaces functions. Returns the exit code, and the
        folder with the logs."""
        folder = pathlib.Path(harness.work_directory())
        self.addCleanup(shutil.rmtree, folder)
        scripts = shutil.copytree(f"{CHART}/files", folder / "scripts")
        with open(scripts / "common", "a", encoding="utf-8") as file:
            hosts = "|".join(["none" if request else "127.0.0.1", *(f"db-{number}.nodes" for number in ready)])
            file.write(f"readiness() {{ case $1 in {hosts}) echo 200 ;; esac; }}\npause() {{ SECONDS=$((SECONDS + 50)); }}\n")
            file.write(f"has_address() {{ false; }}\nget_file() {{ :; }}\n{stubs}\n")
        listing = {
            "members": [{"name": f"db-{number}", "role": role, "connected": True, "note": note}
                        for number, (role, note) in enumerate(members)],
            "expected": [{"name": name, "note": ""} for name in expected],
        }
        for name, text in (("kvctl", KVCTL), ("members", json.dumps(listing, separators=(",", ":"))), ("refused", refused),
                           ("lossy", lossy), ("confirmed", ""), ("changes", ""),
                           ("scripts/replicas", "5"), ("scripts/recover", request), ("node/identity", "")):
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_text(text, encoding="utf-8")
        (folder / "kvctl").chmod(0o755)
        (folder / "kvnode").symlink_to("kvctl")
        variables = {"PATH": f"{folder}:{os.environ['PATH']}", "FLASHKV_PODS": "db", "FLASHKV_DOMAIN": "nodes",
                     "FLASHKV_SERVICE": "db:6379", "KVNODE_DATA": f"{folder}/node", "KVNODE_ADVERTISE_CLIENT": "",
                     "TMPDIR": str(folder), **variables}
        with open(folder / "output", "wb") as output:
            done = subprocess.run(["bash", scripts / command[0], *command[1:]], env=variables, cwd=folder, stdout=output,
                                  stderr=output, timeout=120, check=False)
        return done.returncode, folder

    @staticmethod
    def members_left(folder):
        return re.findall(r"db-\d+", (folder / "members").read_text(encoding="utf-8"))

    def waits(self, pod, members, **more):
        _, folder = self.run_script(["stop", "100"], members, KVNODE_NAME=pod, **more)
        return (folder / "stop.log").exists()

    def test_a_standby_is_a_full_member(self):
        members = [VOTER] * 3 + [("learner", "standby: shard 0 keeps an odd number of voters")]
        self.assertFalse(self.waits("db-0", members, ready=range(4)))
        self.assertTrue(self.waits("db-0", members, ready=range(3)))
        self.assertTrue(self.waits("db-3", members, ready=(1, 2, 3)))
        self.assertTrue(self.waits("db-0", [VOTER] * 3 + [("learner", "lags")], ready=range(4)))
        code, folder = self.run_script(["members"], members, FLASHKV_REPLICAS="4")
        self.assertEqual((0, ""), (code, (folder / "changes").read_text(encoding="utf-8")))
        self.assertEqual(0, self.run_script(["check", "4"], members, ready=range(4))[0])

    def test_a_pod_that_never_started_blocks_no_deletion(self):
        self.assertFalse(self.waits("db-0", [VOTER] * 3, expected=["db-3"], ready=range(3)))
        self.assertTrue(self.waits("db-0", [VOTER] * 2, expected=["db-2"], ready=range(2)))
        self.assertEqual(9, self.run_script(["joined", "4", "100"], [VOTER] * 3, expected=["db-3"])[0])

    def test_what_each_pod_with_data_does_for_a_recovery(self):
        def start(pod, members):
            _, folder = self.run_script(["start"], members, request="db-0 1 0 2 3", KVNODE_NAME=pod)
            self.assertEqual("db-0 1\n", (folder / "closed-recoveries").read_text(encoding="utf-8"))
            changes = (folder / "changes").read_text(encoding="utf-8").replace(f"{folder}/", "").splitlines()
            return changes, len(list(folder.glob("before-recovery-*/identity")))

        node = "--join db:6379"
        self.assertEqual((["recover --force --data node --lost-shard 2 --lost-shard 3", node], 0), start("db-0", []))
        self.assertEqual((["add db-1", node], 1), start("db-1", [VOTER]), "another survivor")
        for pod in ("db-0", "db-1"):
            self.assertEqual(([node], 0), start(pod, [VOTER] * 5), "there is a quorum")

    def test_empty_pods_start_a_cluster_only_with_permission_and_together(self):
        def starts(is_permitted, empty, decided, restore_at=""):
            """The other pods give these replies."""
            folder = pathlib.Path(harness.work_directory())
            self.addCleanup(shutil.rmtree, folder)
            (folder / "bootstrap").mkdir()
            script = f"""
                volume={folder} number=0 KVNODE_NAME=db-0 KVNODE_DATA={folder}/node empty={empty} decided={decided}
                . {CHART}/files/common && . {CHART}/files/bootstrap
                setting() {{ case $1 in replicas) echo 3 ;; restore-at) echo {restore_at} ;; esac; }}
                start_confirming() {{ note_permission <<<FILE:db-0.{'permit' if is_permitted else 'empty'}; }}
                ask_pod() {{ echo "${{!2}}"; }}
                run_node() {{ echo "$1" && exit; }}
                try_bootstrap
            """
            return subprocess.check_output(["bash", "-ec", script], text=True, timeout=60) == "--cluster\n"

        self.assertTrue(starts(True, "3", "yes"))
        self.assertTrue(starts(True, "3", "running"))
        self.assertFalse(starts(False, "3", "yes"), "the release has had a cluster")
        self.assertFalse(starts(True, "running", "running"), "another pod has data")
        self.assertFalse(starts(True, "3", ""), "another pod still needs this one's confirmation")
        self.assertFalse(starts(True, "3", "yes", "2026-03-01T14:30:00Z"), "a restore lacks its archive")

    def test_a_rejected_removal_readmits_the_members_removed_before(self):
        code, folder = self.run_script(["members"], [VOTER] * 6, refused="db-4", FLASHKV_REPLICAS="3", FLASHKV_REPLICAS_BEFORE="6")
        self.assertEqual((9, "add db-5\n"), (code, (folder / "changes").read_text(encoding="utf-8")))

    def test_an_unreachable_cluster_is_scaled_down_only_with_proof_that_it_never_started(self):
        def code(replicas, before, replies="", stubs=""):
            stubs += f"\nask_pod() {{ case $1.$2 in {replies} esac; }}"
            return self.run_script(["members"], [], stubs=stubs, FLASHKV_REPLICAS=replicas, FLASHKV_REPLICAS_BEFORE=before)[0]

        self.assertEqual([0, 0, 0], [code("3", before) for before in ("", "3", "1")])
        self.assertEqual(0, code("1", "3", "2.new) echo yes ;;"))
        self.assertEqual(1, code("1", "3"), "all pods are down")
        self.assertEqual(1, code("1", "3", "*.empty) echo 3 ;;"), "the volumes are lost")
        self.assertEqual(1, code("1", "3", "0.new) echo yes ;; 2.*) echo running ;;"))
        self.assertEqual(1, code("1", "3", "*.new | 1.decided) echo yes ;;"))
        self.assertEqual(1, code("1", "", stubs="has_address() { [ $1 = 2 ]; }"), "the ConfigMap is missing")

    def test_an_evicted_job_does_not_succeed(self):
        for command in (["members"], ["scale", "1"], ["joined", "3", "100"], ["formed"]):
            self.assertEqual(143, self.run_script(command, [VOTER] * 3, stubs="kvctl() { kill $$; }", FLASHKV_REPLICAS="1")[0])

    def test_a_loss_is_accepted_only_until_the_given_time(self):
        for command, lossy in ((["members"], "remove db-3"), (["scale", "3"], "remove db-3"), (["shards", "2", "1"], "rebalance")):
            def run(until, command=command, lossy=lossy):
                code, folder = self.run_script(command, [VOTER] * 5, lossy=lossy, FLASHKV_REPLICAS="3", FLASHKV_ACCEPT_LOSS_UNTIL=until)
                return code, *((folder / name).read_text(encoding="utf-8") for name in ("confirmed", "output"))

            for until in ("2020-03-01T14:30:00Z", ""):
                code, confirmed, output = run(until)
                self.assertEqual((9, ""), (code, confirmed))
                self.assertIn("this evicts keys", output)
            code, confirmed, _ = run(re.search(r"--set rollout.acceptLossUntil=(\S+)", output).group(1))
            self.assertEqual((0, f"{lossy} --yes\n"), (code, confirmed.removeprefix("member ")))

    def test_the_job_of_an_earlier_upgrade_removes_nothing(self):
        for current, expected in (("1", (0, 1)), ("3", (1, 3))):
            code, folder = self.run_script(["scale", "1"], [VOTER] * 3, FLASHKV_REPLICAS=current)
            self.assertEqual(expected, (code, len(self.members_left(folder))))

    def test_the_helm_test_notices_a_surplus_member_and_a_missing_record(self):
        def code(replicas, **variables):
            return self.run_script(["check", replicas], [VOTER] * 3, ready=range(3), **variables)[0]

        self.assertEqual(1, code("2"))
        self.assertEqual(1, code("3", FLASHKV_NEEDS_RECORD="yes"))
        self.assertEqual(0, code("3", FLASHKV_NEEDS_RECORD="yes", FLASHKV_FORMED="true"))

    def stop(self, pod, count, gone, returns_at=9999, then=":"):
        """The pods in `gone` stop after 2 s. Returns for how long `pod` keeps running, and the members after that."""
        stubs = f"""
            pause() {{ SECONDS=$((SECONDS + ($1 > 1 ? $1 : 20))) && echo $SECONDS >seconds && {then}; }}
            has_address() {{ [[ $1 != [{gone}] ]] || ((SECONDS < 2 || SECONDS > {returns_at})); }}
            readiness() {{ local name=${{1%.nodes}} && has_address ${{name#db-}} && echo 200; }}
        """
        _, folder = self.run_script(["stop", "800"], [VOTER] * count, stubs=stubs, KVNODE_NAME=pod)
        return int((folder / "seconds").read_text(encoding="utf-8")), len(self.members_left(folder))

    def test_pods_that_are_scaled_away_keep_the_quorum_until_they_are_removed(self):
        for pod, count, gone, more, least, most, left in (
            ("db-2", 3, "x", {}, 0, 9, 3),  # The last pod stops first.
            ("db-1", 3, "x", {}, 0, 19, 3),  # A rolling update.
            ("db-2", 5, "0134", {}, 0, 19, 5),  # All pods are deleted.
            ("db-1", 3, "2", {"returns_at": 400}, 400, 500, 3),
            ("db-1", 3, "2", {}, 600, 700, 1),  # `kubectl scale`.
            ("db-1", 5, "4", {}, 800, 900, 5),  # db-2 and db-3 stay, or must leave first.
            ("db-1", 3, "2", {"then": "sed -i s/db-2/gone/ members"}, 60, 200, 2),  # The Job has begun to remove them.
            ("db-1", 2, "x", {}, 60, 200, 2),
        ):
            with self.subTest(pod=pod, count=count, gone=gone, **more):
                seconds, members = self.stop(pod, count, gone, **more)
                self.assertEqual(left, members)
                self.assertTrue(least <= seconds <= most, seconds)

    def test_an_unready_voter_keeps_running_only_for_a_disconnected_member(self):
        for edit, outcome in (("s/true/false/", "stopping although db-0"), ("", "this node is not ready")):
            stubs = f"has_address() {{ true; }}\nsed -i '{edit}' members"
            _, folder = self.run_script(["stop", "100"], [VOTER] * 3, ready=[1], stubs=stubs, KVNODE_NAME="db-2")
            self.assertIn(outcome, (folder / "stop.log").read_text(encoding="utf-8"))

    def test_only_a_new_pod_adds_a_removed_member_again(self):
        removed = "mv node/identity node/REMOVED\npause() { exit; }"
        for stubs, changes in ((removed, "add db-3\n--join db:6379\n"), (f"{removed}\nmkdir pod", "")):
            _, folder = self.run_script(["start"], [VOTER] * 3, stubs=stubs, KVNODE_NAME="db-3")
            self.assertEqual(changes, (folder / "changes").read_text(encoding="utf-8"))


# Each setting that adds something to the objects.
EVERYTHING = {
    "imagePullSecrets": [{"name": "registry"}],
    "tls": {"secret": "tls", "peerSecret": "peers"},
    "users": {"secret": "users", "file": "users.acl", "admin": "root"},
    "storage": {"className": "fast"},
    "options": {"retention": "1gb", "park": 1000, "keep-damaged": True},
    "secretOptions": {"cluster-token": {"name": "secret", "key": "token"}},
    "secretFiles": {"db.example": "/etc/certificates", "scripts": "/etc/users"},
    "backup": {
        "enabled": True,
        "s3": {"url": "s3://backups/db", "endpoint": "https://s3.example", "region": "auto", "secret": "keys"},
        "serviceAccountName": "backup",
        "env": {"AWS_MAX_ATTEMPTS": 9},
    },
    "restore": {"url": "s3://backups/old", "at": "2026-03-01T14:30:00Z", "identitySecret": "key"},
    "rbac": {"create": True},
    "service": {"type": "LoadBalancer", "annotations": {"a": "b"}},
    "networkPolicy": {
        "clients": [{"namespaceSelector": {"matchLabels": {"team": "web"}}}]
    },
    "antiAffinity": "preferred",
    "nodeSelector": {"disk": "fast"},
    "tolerations": [{"key": "data", "operator": "Exists"}],
    "topologySpreadConstraints": [
        {
            "maxSkew": 1,
            "topologyKey": "zone",
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": {"matchLabels": {"app.kubernetes.io/name": "flashkv"}},
        }
    ],
}
PLACES = {
    "ConfigMap": "/api/v1",
    "Service": "/api/v1",
    "ServiceAccount": "/api/v1",
    "Pod": "/api/v1",
    "Role": "/apis/rbac.authorization.k8s.io/v1",
    "RoleBinding": "/apis/rbac.authorization.k8s.io/v1",
    "StatefulSet": "/apis/apps/v1",
    "Deployment": "/apis/apps/v1",
    "Job": "/apis/batch/v1",
    "PodDisruptionBudget": "/apis/policy/v1",
    "NetworkPolicy": "/apis/networking.k8s.io/v1",
}


class Release(unittest.TestCase):
    """Each test begins with three members. Helm runs as a user who cannot create Roles."""

    @classmethod
    def setUpClass(cls):
        tools.program(*HELM)
        for one in kubernetes.PROGRAMS:
            tools.program(*one)
        net = cls.enterClassContext(network.Network())
        cls.control = cls.enterClassContext(kubernetes.ControlPlane())
        cls.control.call(
            "POST",
            "/api/v1/namespaces",
            {
                "metadata": {
                    "name": "prod",
                    "labels": {"pod-security.kubernetes.io/enforce": "restricted"},
                }
            },
        )
        cls.editor = cls.control.add_editor("prod")
        cls.machine = kubernetes.Machine(cls.control, net, "prod")
        *preparing, install, _ = pages.commands("Installing", "kubernetes")
        cls.make_secrets(preparing)
        _, *install = install.split()
        cls.change(*(CHART if w == "deploy/helm" else w for w in install), *SETTINGS)

    @classmethod
    def make_secrets(cls, commands):
        """Types the commands of the page, and does what kubectl would."""
        folder = pathlib.Path(cls.machine.folder)
        (folder / "deploy").symlink_to(os.path.dirname(CHART))
        script = "\n".join(['kubectl() { echo "$@"; }', *commands])
        said = subprocess.check_output(["bash", "-ec", script], cwd=folder, text=True)
        for name, rest in re.findall(r"create secret generic (\S+) (.*)", said):
            data = {
                key or os.path.basename(path): base64.b64encode((folder / path).read_bytes()).decode()
                for key, path in re.findall(r"--from-file=(?:(\S+)=)?(\S+)", rest)
            }
            secret = {"metadata": {"name": name}, "data": data}
            cls.control.call("POST", f"{cls.machine.path}/secrets", secret)
        cls.password = (folder / "password").read_text().strip()
        cls.trust = ssl.create_default_context(cafile=folder / "certs" / "ca.crt")

    def setUp(self):
        self.scale(3)

    def pods(self):
        """Those of the nodes. The pods of jobs that are done stay, since no garbage collector runs."""
        return {pod.name: pod for pod in self.machine.pods.values() if pod.container["name"] == "node"}

    def call(self, name, *command):
        """The answer of a pod's node; None: there is none now."""
        try:
            with Client(6379, 10, self.pods()[name].host) as client:
                client.socket = self.trust.wrap_socket(client.socket, server_hostname="db")
                client.call("AUTH", self.password)
                return client.call(*command)
        except (KeyError, OSError, ReplyError, Lost, Unsent):
            return None

    def roles(self):
        for name in self.pods():
            rows = self.call(name, "KV.MEMBER", "LIST")
            if rows:
                return {row[0].decode(): row[4].decode() for row in rows}
        return {}

    def wait_members(self, count):
        wanted = {f"db-{number}": "voter" for number in range(count)}
        self.machine.until(
            f"{count} members vote",
            lambda: (
                self.roles() == wanted
                and {name for name, pod in self.pods().items() if pod.is_ready}
                == wanted.keys()
            ),
        )

    @classmethod
    def change(cls, *arguments, code=0):
        """Runs helm, and meanwhile the pods that it waits for. Returns the end of its output."""
        where = ["--kubeconfig", cls.control.config, "--namespace", "prod"]
        log = os.path.join(cls.machine.folder, "helm.log")
        process = harness.spawn(
            [tools.program(*HELM), *arguments, *where],
            log,
            harness.clean_environment({"HOME": cls.machine.folder, **cls.editor}),
        )
        cls.machine.until("helm is done", lambda: process.poll() is not None, 120)
        with open(log, encoding="utf-8") as file:
            said = file.read()[-2000:]
        os.remove(log)
        assert process.returncode == code, said
        return said

    def scale(self, count):
        self.change(
            "upgrade", "db", CHART, "--reuse-values", "--set", f"replicas={count}"
        )
        self.wait_members(count)

    def test_every_setting_makes_objects_that_are_taken(self):
        done = helm(
            "template",
            "other",
            CHART,
            "--kube-version",
            "1.34.0",
            "--namespace",
            "prod",
            "--values",
            "-",
            input=json.dumps(EVERYTHING),
        )
        self.assertEqual(0, done.returncode, done.stderr)
        kinds = set()
        for text in re.split(r"^---\n", done.stdout, flags=re.MULTILINE):
            kind = re.search(r"^kind: (\w+)$", text, re.MULTILINE)
            if kind:
                name = re.sub("y$", "ie", kind.group(1).lower()) + "s"
                # Strict: a field that Kubernetes does not know is refused.
                self.control.call(
                    "POST",
                    f"{PLACES[kind.group(1)]}/namespaces/prod/{name}?dryRun=All&fieldValidation=Strict",
                    text,
                    "application/yaml",
                )
                kinds.add(kind.group(1))
        self.assertEqual(PLACES.keys(), kinds)

    def test_more_members_fewer_and_more_again(self):
        before = {name: pod.process.pid for name, pod in self.pods().items()}
        self.assertEqual("OK", self.call("db-0", "SET", "k", "v"))
        self.scale(5)
        self.assertEqual(b"v", self.call("db-4", "GET", "k"))
        self.scale(3)
        # With the volume that its predecessor left.
        self.scale(4)
        self.assertEqual(b"v", self.call("db-3", "GET", "k"))
        self.change("rollback", "db")
        self.wait_members(3)
        after = {
            name: pod.process.pid for name, pod in self.pods().items() if name in before
        }
        self.assertEqual(
            before, after, "another number of members restarted the first ones"
        )

    def roll(self, settings):
        before = set(self.pods().values())
        self.upgrade(settings)
        self.machine.until("all pods are new", lambda: before.isdisjoint(self.pods().values()), 180)
        self.wait_ready()

    def wait_ready(self):
        self.machine.until("three serve", lambda: sum(pod.is_ready for pod in self.pods().values()) == 3)

    def uninstall(self):
        self.change("uninstall", "db")
        claims = f"{self.machine.path}/persistentvolumeclaims"
        self.control.call("DELETE", f"{self.machine.path}/pods")  # No collector of garbage runs.
        self.control.call("DELETE", f"{self.machine.path}/configmaps/db-formed")
        self.control.call("DELETE", claims)
        self.machine.until("it is gone", lambda: not self.pods() and not self.control.call("GET", claims)["items"])

    def upgrade(self, settings, code=0):
        return self.change("upgrade", "db", CHART, "--reuse-values", "--set", settings, code=code)

    def stateful_set(self):
        return self.control.call("GET", STATEFUL_SET)

    def break_pod(self, name):
        """It crashes at every start, until its uid leaves `machine.broken` or it is deleted."""
        pod = self.pods()[name]
        self.machine.broken.add(pod.told["metadata"]["uid"])
        self.addCleanup(self.machine.broken.clear)
        pod.process.kill()
        others = [other for other in self.pods().values() if other is not pod]

        def is_known():
            """Not before an election is over, during which no pod is ready."""
            if pod.is_ready or any(self.call(other.name, "SET", "elected", 1) != "OK" for other in others):
                return False
            return all(other.is_ready for other in others) and self.stateful_set()["status"].get("readyReplicas") == 2

        self.machine.until(f"{name} alone is down", is_known)

    def restart(self):
        """What `kubectl rollout restart` sends."""
        annotations = {"kubectl.kubernetes.io/restartedAt": str(time.time())}
        patch = {"spec": {"template": {"metadata": {"annotations": annotations}}}}
        self.control.call("PATCH", STATEFUL_SET, patch, "application/merge-patch+json")

    def stop_log(self, pod):
        path = pathlib.Path(self.machine.volume(pod.told["spec"]["volumes"]), "stop.log")
        try:
            return path.read_text(encoding="utf-8")
        except FileNotFoundError:
            return ""

    def assert_waits(self, name, down):
        """The pod is deleted, and the quorum outlasts the time in which it would have stopped."""
        pod = self.pods()[name]
        self.machine.until(f"{name} is deleted", lambda: pod.is_deleted)

        def says_so():
            self.assertIsNone(pod.process.poll(), f"{name} was stopped while {down} is down")
            return f"waiting for {down}" in self.stop_log(pod)

        self.machine.until(f"{name} waits", says_so)
        end = time.monotonic() + 3
        self.machine.until("it keeps waiting", lambda: says_so() and time.monotonic() > end)
        self.machine.until("a write succeeds", lambda: says_so() and self.call(name, "SET", "k", name) == "OK")

    def wait_rolled_out(self):
        def is_done():
            wanted = self.stateful_set()
            revisions = {pod.told["metadata"]["labels"]["controller-revision-hash"] for pod in self.pods().values()}
            return (
                wanted["status"]["observedGeneration"] == wanted["metadata"]["generation"]
                and revisions == {wanted["status"]["updateRevision"]}
                and sum(pod.is_ready and not pod.is_deleted for pod in self.pods().values()) == 3
            )

        self.machine.until("all pods are up to date", is_done, 180)

    def test_no_rollout_stops_a_second_pod(self):
        self.break_pod("db-0")
        generation = self.stateful_set()["metadata"]["generation"]
        said = self.upgrade("options.park=1001", code=1)
        self.assertIn("db-0 is not ready", said)
        self.assertEqual(generation, self.stateful_set()["metadata"]["generation"])
        self.upgrade("service.annotations.restarts=none")
        self.restart()
        first = self.pods()["db-2"]
        self.assert_waits("db-2", "db-0")
        self.machine.broken.clear()
        self.machine.until("db-2 is new", lambda: self.pods().get("db-2", first) is not first and self.pods()["db-2"].is_ready)
        # Now one fails in the middle of the rollout. Its successor has the new template.
        self.break_pod("db-0")
        self.assert_waits("db-1", "db-0")
        self.control.call("DELETE", self.pods()["db-0"].path)
        self.wait_rolled_out()
        self.assertEqual(b"db-1", self.call("db-0", "GET", "k"))

    def test_a_bad_image_is_rolled_back(self):
        before = {name: self.pods()[name] for name in ("db-0", "db-1")}
        for remedy in (lambda: self.change("rollback", "db"), lambda: self.upgrade(f"image.tag={kubernetes.IMAGE_TAG}")):
            self.upgrade("image.tag=broken")
            self.machine.until("db-2 crashes", lambda: any(pod.is_broken() and pod.restarts for pod in self.pods().values()))
            remedy()
            self.wait_rolled_out()
        self.assertEqual(before, {name: self.pods()[name] for name in before})

    def test_an_upgrade_is_forced_once_for_the_pod_that_needs_it(self):
        if not harness.LONG:
            self.skipTest("only with --long")
        self.break_pod("db-1")
        force = re.search(r"--set (rollout\.forceRevision=\d+)", self.upgrade("options.park=1002", code=1)).group(1)
        self.upgrade(f"options.park=1002,{force}")
        self.assert_waits("db-2", "db-1")
        self.upgrade("options.park=1003", code=1)
        self.control.call("DELETE", self.pods()["db-1"].path)
        self.wait_rolled_out()

    def test_the_wait_has_a_limit(self):
        if not harness.LONG:
            self.skipTest("only with --long")
        self.addCleanup(self.roll, "rollout.waitSeconds=3600")
        self.roll("rollout.waitSeconds=3")
        self.break_pod("db-0")
        pod = self.pods()["db-1"]
        self.control.call("DELETE", pod.path)
        self.machine.until("db-1 stops", lambda: pod.process.poll() is not None)
        self.assertIn("although db-0", self.stop_log(pod))
        self.machine.broken.clear()
        self.wait_ready()

    def test_all_pods_are_deleted_at_once(self):
        self.assertEqual("OK", self.call("db-2", "SET", "k", "deleted"))
        before = set(self.machine.pods)
        self.control.call("DELETE", f"{self.machine.path}/pods")
        self.machine.until("all pods are new", lambda: not before & self.machine.pods.keys())
        self.wait_members(3)
        self.assertEqual(b"deleted", self.call("db-0", "GET", "k"))

    def test_upgrade_from_the_chart_of_release_0_2(self):
        if not harness.LONG:
            self.skipTest("only with --long")
        old = subprocess.run(["git", "-C", harness.TOP, "archive", RELEASE_0_2, "deploy/helm"], capture_output=True, check=False)
        if old.returncode != 0:
            self.skipTest("git does not have release 0.2")
        folder = harness.work_directory("-chart")
        subprocess.run(["tar", "-x", "-C", folder], input=old.stdout, check=True)
        self.break_pod("db-0")  # The others must not wait for it when the release is gone.
        self.uninstall()
        self.change("install", "db", f"{folder}/deploy/helm", *SETTINGS, "--set", SECRETS)
        self.wait_members(3)
        self.assertEqual("OK", self.call("db-0", "SET", "k", "old"))
        self.break_pod("db-0")
        self.assertIn("db-0 is not ready", self.upgrade("replicas=3", code=1))
        self.machine.broken.clear()
        self.wait_members(3)
        self.roll("replicas=3")
        self.assertEqual(3660, self.pods()["db-0"].told["spec"]["terminationGracePeriodSeconds"])
        self.change("rollback", "db")
        self.wait_rolled_out()
        self.assertEqual(b"old", self.call("db-1", "GET", "k"))

    def test_shards_follow_the_number_of_members(self):
        def replicas():
            listing = json.loads(self.call("db-0", "KV.SHARD", "LIST") or "{}")
            return [sorted(shard["replicas"]) for shard in listing.get("shards", [])[1:] if shard["slots"]]

        if not harness.LONG:
            self.skipTest("only with --long")
        self.assertEqual("OK", self.call("db-0", "SET", "k", "sharded"))
        self.upgrade("shards=2,replicas=4")
        self.machine.until("the new member has data", lambda: any("db-3" in names for names in replicas()))
        self.scale(3)
        self.machine.until("it is drained", lambda: replicas() == [["db-0", "db-1", "db-2"]] * 2)
        self.assertEqual(b"sharded", self.call("db-1", "GET", "k"))
        self.uninstall()
        self.change("install", "db", CHART, *SETTINGS, "--set", SECRETS)
        self.wait_members(3)

    def test_securing_an_open_release(self):
        if not harness.LONG:
            self.skipTest("only with --long")
        self.uninstall()
        self.change("install", "db", CHART, *INSECURE, *SETTINGS)
        self.wait_ready()
        with Client(6379, 10, self.pods()["db-0"].host) as client:
            client.call("SET", "k", "open")
        page = pathlib.Path(harness.TOP, "docs", "operating", "security.md").read_text(encoding="utf-8")
        for settings in re.findall(r"^\| \d \| `(.*)` \|$", page, re.MULTILINE):
            self.roll(settings)
        self.assertEqual(b"open", self.call("db-1", "GET", "k"))
        # Then users from a file. Only the new one may let a member in.
        users = f"user default on >{self.password} ~* +@all -kv.join\nuser root on >password-of-root ~* &* +@all\n"
        secret = {"metadata": {"name": "file"}, "stringData": {"password": "password-of-root\r\n", "acl": users}}
        self.control.call("POST", f"{self.machine.path}/secrets", secret)
        self.roll("users.secret=file,users.file=acl,users.admin=root")
        self.scale(4)

    def test_volumes_are_encrypted_one_by_one_and_the_key_rotates(self):
        if not harness.LONG:
            self.skipTest("only with --long")

        def key_ids():
            infos = b"".join(self.call(name, "INFO", "everything") or b"" for name in self.pods())
            return re.findall(rb"encryption_key_id:([0-9a-f]{16})", infos)

        old, new = (os.urandom(32).hex() for _ in range(2))
        secret = {"metadata": {"name": "db-key"}, "stringData": {"key": old}}
        self.control.call("POST", f"{self.machine.path}/secrets", secret)
        self.machine.until("a write succeeds", lambda: self.call("db-0", "SET", "k", "converted") == "OK")
        self.upgrade("encryption.secret=db-key")
        for name in ("db-2", "db-1", "db-0"):
            self.wait_log(name, "not encrypted")
            self.machine.until("all members vote", lambda: list(self.roles().values()) == ["voter"] * 3)
            self.control.call("DELETE", f"{self.machine.path}/persistentvolumeclaims/data-{name}")
            self.control.call("DELETE", self.pods()[name].path)
        self.wait_members(3)
        before = key_ids()
        self.assertEqual(3, len(before))

        self.control.call("PUT", f"{self.machine.path}/secrets/db-key", {**secret, "stringData": {"key": f"{new}\n{old}\n"}})
        for pod in self.pods().values():
            pod.secrets()
        self.machine.until("all use the new key", lambda: sum(one not in before for one in key_ids()) == 3)
        self.assertEqual(b"converted", self.call("db-1", "GET", "k"))

    def test_backup_to_a_volume_with_tls_and_a_password(self):
        def archivers():
            return [pod for pod in self.machine.pods.values() if pod.container["name"] == "backup"]

        identity, recipient = archived.make_key(self.machine.folder)
        generation = self.stateful_set()["metadata"]["generation"]
        self.upgrade(f"backup.enabled=true,backup.recipient={recipient}")
        (pod,) = self.machine.until("the archiver starts", archivers)
        self.machine.until("it is current", lambda: archived.CURRENT in pathlib.Path(pod.log_path).read_text("utf-8"))
        self.machine.until("a write succeeds", lambda: self.call("db-0", "SET", "k", "archived") == "OK")
        # No garbage collector runs, so deleting the Deployment would leave its pod.
        self.control.call("PATCH", "/apis/apps/v1/namespaces/prod/deployments/db-backup/scale", {"spec": {"replicas": 0}},
                          "application/merge-patch+json")
        self.machine.until("the archiver stops", lambda: not archivers())
        self.upgrade("backup.enabled=false")
        self.assertEqual(generation, self.stateful_set()["metadata"]["generation"], "the nodes were restarted")
        claim = self.control.call("GET", f"{self.machine.path}/persistentvolumeclaims/db-backup")
        self.assertNotIn("deletionTimestamp", claim["metadata"])
        archive = os.path.join(self.machine.volume(pod.told["spec"]["volumes"]), "archive")
        self.assertEqual(b"archived", archived.read_key(archive, "k", identity))

    def test_a_lost_volume(self):
        self.assertEqual("OK", self.call("db-0", "SET", "k", "lost"))
        lost = self.pods()["db-1"]
        for path in (
            f"{self.machine.path}/persistentvolumeclaims/data-db-1",
            lost.path,
        ):
            self.control.call("DELETE", path)
        self.machine.until(
            "the pod is another one",
            lambda: self.pods().get("db-1") not in (None, lost),
        )
        self.wait_members(3)
        self.assertEqual(b"lost", self.call("db-1", "GET", "k"))

    def lose_volumes(self, *names):
        """All pods restart, and these find an empty volume. Returns once they have decided to wait."""
        before = set(self.pods().values())
        for pod in before:
            pod.process.kill()
        for name in names:
            self.control.call("DELETE", f"{self.machine.path}/persistentvolumeclaims/data-{name}")
        for pod in before:
            self.control.call("DELETE", pod.path)
            os.truncate(pod.log_path, 0)
            pod.process.wait()
            self.machine.broken.add(pod.told["metadata"]["uid"])
        self.machine.until("all pods are new", lambda: len(self.pods()) == 3 and before.isdisjoint(self.pods().values()))
        self.machine.broken.clear()

    def wait_log(self, name, text):
        self.machine.until(f"{name} logs '{text}'", lambda: text in pathlib.Path(self.machine.folder, f"{name}.log").read_text("utf-8"))

    def test_two_lost_volumes_need_a_recovery_which_runs_once(self):
        self.machine.until("a write succeeds", lambda: self.call("db-0", "SET", "k", "survives") == "OK")
        self.assertEqual(b"survives", self.call("db-2", "GET", "k"))
        self.assertIn("needs no recovery", self.upgrade("recover.pod=db-2", code=1))
        self.assertIn("already has a cluster", self.upgrade("restore.url=s3://a", code=1))
        self.lose_volumes("db-0", "db-1")
        for name in ("db-0", "db-1"):
            self.wait_log(name, "the cluster has no quorum")
        self.wait_log("db-2", "listening")
        self.machine.until("no pod is ready", lambda: not self.stateful_set()["status"].get("readyReplicas"))
        self.upgrade("recover.pod=db-2")
        self.machine.scripts(self.pods()["db-2"].told["spec"]["volumes"])
        self.wait_members(3)
        self.assertEqual(b"survives", self.call("db-0", "GET", "k"))
        self.lose_volumes()
        self.wait_members(3)
        self.assertNotIn("new cluster", pathlib.Path(self.pods()["db-2"].log_path).read_text("utf-8"))

    def wait_jobs(self):
        def are_complete():
            jobs = self.control.call("GET", "/apis/batch/v1/namespaces/prod/jobs")["items"]
            return jobs and all(job["status"].get("succeeded") for job in jobs)

        self.machine.until("the Jobs are complete", are_complete)

    def test_a_release_that_has_lost_all_volumes_starts_no_second_cluster(self):
        if not harness.LONG:
            self.skipTest("only with --long")
        self.uninstall()
        self.change("install", "db", CHART, *SETTINGS, "--set", SECRETS)
        self.wait_members(3)
        self.wait_jobs()

        self.lose_volumes("db-0", "db-1", "db-2")
        for name in self.pods():
            self.wait_log(name, "once the Job")
        self.upgrade("replicas=3")
        self.assertEqual("true", self.control.call("GET", f"{self.machine.path}/configmaps/db-scripts")["data"]["has-formed"])
        self.change("rollback", "db", "1")
        self.wait_jobs()
        for pod in self.pods().values():
            volume = pathlib.Path(self.machine.volume(pod.told["spec"]["volumes"]))
            self.assertEqual([], [*volume.glob("node/identity"), *volume.glob("bootstrap/permitted")])

        self.uninstall()
        self.change("install", "db", CHART, *SETTINGS, "--set", f"{SECRETS},rbac.create=true", "--kube-as-user=")
        self.wait_jobs()
        self.assertEqual({"formed": "true"}, self.control.call("GET", f"{self.machine.path}/configmaps/db-state")["data"])
        self.change("upgrade", "db", CHART, "--reuse-values", "--set", "rbac.create=false", "--kube-as-user=")

    def test_a_crash_and_a_start_of_all(self):
        self.assertEqual("OK", self.call("db-2", "SET", "k", "kept"))
        for pod in self.pods().values():
            pod.process.kill()
        self.machine.until(
            "all were started again",
            lambda: all(pod.restarts for pod in self.pods().values()),
        )
        self.wait_members(3)
        self.assertEqual(b"kept", self.call("db-0", "GET", "k"))


if __name__ == "__main__":
    if not os.environ.get("FLASHKV_TEST_NETWORK"):  # from there nothing can be fetched
        for wanted in (HELM, *kubernetes.PROGRAMS):
            tools.fetch(*wanted)
    network.enter()
    harness.main()
