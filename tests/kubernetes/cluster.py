"""cluster.py - a real Kubernetes of three machines on this host, in a private network without a route to the outside.

Each machine has its own namespaces and cgroups (see `machine`). The images are built from the programs under test."""

import contextlib
import hashlib
import io
import json
import os
import shutil
import subprocess
import sys
import tarfile
import unittest
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "deploy"))

import tools  # noqa: I001 - it finds the others

import cgroup
import harness
import kubernetes
import network

PACKAGES = {
    "kube-scheduler": kubernetes.PACKAGE,
    "kubelet": "kubernetes-node=1.34",
    "kube-proxy": "kubernetes-node=1.34",
    "kubectl": "kubernetes-client=1.34",
    "helm": "kubernetes-helm",
    "coredns": "coredns",
}
HIERARCHIES = ("cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "name=systemd")
POD_NETWORK = "10.244.0.0/16"
NAMESPACE = "/api/v1/namespaces/prod"
IMAGE = "registry.example/flashkv"
SANDBOX_IMAGE = "registry.example/sandbox:1"
VOLUMES_PER_MACHINE = 20


def fetch() -> None:
    for name, package in (*kubernetes.PROGRAMS, *PACKAGES.items()):
        tools.fetch(name, package, name == "kubectl")
    tools.unpack("cni", "containernetworking-plugins", folder="usr/lib")


def write_image(path: Path, tag: str, layer: bytes, config: dict[str, Any]) -> Path:
    """Writes an image in the format of `docker save`."""
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    layers = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    files = {
        "layer.tar": layer,
        "config.json": json.dumps({"os": "linux", "architecture": architecture, "config": config, "rootfs": layers}).encode(),
        "manifest.json": json.dumps([{"Config": "config.json", "RepoTags": [tag], "Layers": ["layer.tar"]}]).encode(),
    }
    with tarfile.open(path, "w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return path


def build_images(folder: Path) -> list[Path]:
    """The image of deploy/Dockerfile, and the same files as the image that holds a pod's namespaces."""
    layer = subprocess.check_output(["tar", "-c", "-C", tools.root_of_image(str(folder / "root")), "."])
    dockerfile = Path(harness.TOP, "deploy", "Dockerfile").read_text(encoding="utf-8").replace("\\\n", "")
    variables = next(line.split()[1:] for line in dockerfile.splitlines() if line.startswith("ENV "))
    idle = ["/usr/bin/bash", "-c", "trap exit TERM; read -r <> <(:)"]
    return [
        write_image(folder / "flashkv.tar", f"{IMAGE}:{kubernetes.IMAGE_TAG}", layer, {"Env": variables, "User": "7379:7379"}),
        write_image(folder / "sandbox.tar", SANDBOX_IMAGE, layer, {"Entrypoint": idle, "User": "65535:65535"}),
    ]


class Machine:
    def __init__(self, number: int, folder: Path) -> None:
        self.name = f"machine{number}"
        self.pods = f"10.244.{number}.0/24"
        self.folder = folder / self.name
        self.host = ""  # network.place() sets this and the prefix.
        self.prefix: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None

    def configure(self) -> None:
        (self.folder / "cni").mkdir(parents=True)
        addresses = {"type": "host-local", "subnet": self.pods, "routes": [{"dst": "0.0.0.0/0"}]}
        pod_network = {"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}
        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "clusterDNS": [network.MIDDLE],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "syncFrequency": "10s",  # A changed ConfigMap reaches the pods sooner.
            "volumePluginDir": str(self.folder / "plugins"),
            # The host's settings stay as they are, and its free space is not the kubelet's concern.
            "protectKernelDefaults": True,
            "oomScoreAdj": 0,
            "failCgroupV1": False,
            "failSwapOn": False,
            "makeIPTablesUtilChains": False,
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"memory.available": "1Mi"},
        }
        containerd = f"""
            version = 2
            disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{SANDBOX_IMAGE}"
            disable_apparmor = true
            restrict_oom_score_adj = true
            cni.bin_dir = "{tools.program('cni', 'cni', True)}"
            cni.conf_dir = "{self.folder}/cni"
        """
        for name, text in (("cni/pods.conflist", json.dumps(pod_network)), ("kubelet.json", json.dumps(kubelet)),
                           ("containerd.toml", containerd)):
            (self.folder / name).write_text(text, encoding="utf-8")

    def power_off(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()


class Cluster(contextlib.ExitStack):
    """A context manager. The namespace `prod` enforces the `restricted` Pod Security profile."""

    def start(self) -> None:
        hierarchies = {line.split(":")[1] for line in Path("/proc/self/cgroup").read_text(encoding="ascii").splitlines()}
        if not hierarchies.issuperset(HIERARCHIES):
            raise unittest.SkipTest("needs cgroup v1")
        if not shutil.which("containerd"):
            raise unittest.SkipTest("there is no containerd")
        self.network = self.enter_context(network.Network())
        self.folder = Path(harness.work_directory("-cluster"))
        (self.folder / "bin").mkdir()
        for name, package in PACKAGES.items():
            (self.folder / "bin" / name).symlink_to(tools.program(name, package, name == "kubectl"))
        self.control = self.enter_context(kubernetes.ControlPlane(has_kubelets=True))
        self.environment = harness.clean_environment({
            "PATH": f"{self.folder}/bin:{os.environ['PATH']}",
            "HOME": str(self.folder),
            "KUBECONFIG": self.control.config,
            "HIERARCHIES": " ".join(HIERARCHIES),
            "POD_NETWORK": POD_NETWORK,
        })
        self.control.start(f"{self.folder}/bin/kube-scheduler", f"--kubeconfig={self.control.config}", "--leader-elect=false")
        self.dns: subprocess.Popen[bytes] | None = None
        self.start_dns(2)
        self.callback(self.stop_dns)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.control.call("POST", "/api/v1/namespaces", {"metadata": {"name": "prod", "labels": labels}})
        self.environment.update(self.control.add_editor("prod"))
        self.shell("kubectl config set-context --current --namespace prod")
        self.machines = [Machine(number, self.folder) for number in (1, 2, 3)]
        self.connect_machines()
        images = build_images(self.folder)
        for machine in self.machines:
            self.boot(machine, images)
        self.create_volumes()
        harness.wait_until("the machines are ready", self.are_machines_ready, 180, 1)

    def start_dns(self, cache_seconds: int) -> None:
        """Starts or restarts CoreDNS, with an empty cache. No name exists outside the cluster."""
        self.stop_dns()
        (self.folder / "Corefile").write_text(f"""
            . {{
                template ANY ANY {{
                    rcode NXDOMAIN
                }}
            }}
            cluster.local {{
                cache {cache_seconds}
                kubernetes {{
                    kubeconfig {self.control.config}
                    ttl {cache_seconds}
                }}
            }}
        """, encoding="utf-8")
        self.dns = harness.spawn(["coredns"], self.folder / "dns.log", self.environment, cwd=self.folder)

    def stop_dns(self) -> None:
        if self.dns:
            self.dns.kill()
            self.dns.wait()

    def connect_machines(self) -> None:
        for machine in self.machines:
            self.network.place(machine)
        for machine in self.machines:
            network.run(*machine.prefix, "sysctl", "net.ipv4.ip_forward=1")
            network.run(*machine.prefix, "ip", "route", "add", "default", "via", network.MIDDLE)
            for prefix in ([], *(other.prefix for other in self.machines if other is not machine)):
                network.run(*prefix, "ip", "route", "add", machine.pods, "via", machine.host)
        # The test reaches Services through the kube-proxy of the first machine.
        network.run("ip", "route", "add", "10.96.0.0/24", "via", self.machines[0].host)

    def boot(self, machine: Machine, images: list[Path]) -> None:
        machine.configure()
        groups = cgroup.Tree(f"flashkv-{machine.name}-{os.getpid()}", HIERARCHIES)
        self.callback(groups.close)
        self.callback(machine.power_off)
        namespaces = ("--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child", "--mount-proc")
        script = Path(__file__).resolve().with_name("machine")
        machine.process = harness.spawn(
            [*groups.prefix, *machine.prefix, "unshare", *namespaces, script, machine.name, machine.host, self.control.config, *images],
            machine.folder / "machine.log", self.environment, cwd=machine.folder)

    def are_machines_ready(self) -> bool:
        for machine in self.machines:
            assert machine.process and machine.process.poll() is None, f"{machine.name} ended: see {machine.folder}"
        nodes = self.control.call("GET", "/api/v1/nodes")["items"]
        return sum(is_ready(node) and not node["spec"].get("taints") for node in nodes) == len(self.machines)

    def create_volumes(self) -> None:
        """Local volumes, which bind when their first pod is scheduled and are never used twice."""
        self.control.call("POST", "/apis/storage.k8s.io/v1/storageclasses", {
            "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        })
        for machine in self.machines:
            where = {"key": "kubernetes.io/hostname", "operator": "In", "values": [machine.name]}
            for number in range(VOLUMES_PER_MACHINE):
                name = f"{machine.name}-{number}"
                self.create_volume(name, "ReadWriteOnce", "local",
                                   nodeAffinity={"required": {"nodeSelectorTerms": [{"matchExpressions": [where]}]}})

    def create_volume(self, name: str, mode: str, kind: str, **more: Any) -> None:
        folder = self.folder / "volumes" / name
        folder.mkdir(parents=True)
        spec = {"storageClassName": kind, "capacity": {"storage": "50Gi"}, "accessModes": [mode], kind: {"path": str(folder)}}
        if kind != "local":  # Kubernetes applies no fsGroup to the other kinds.
            os.chown(folder, kubernetes.USER, kubernetes.USER)
            spec["storageClassName"] = ""
        self.control.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": {**spec, **more}})

    def create_shared_claim(self, name: str) -> None:
        """A claim that all machines can mount."""
        self.create_volume(name, "ReadWriteMany", "hostPath")
        spec = {"storageClassName": "", "volumeName": name, "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
        self.control.call("POST", f"{NAMESPACE}/persistentvolumeclaims", {"metadata": {"name": name}, "spec": spec})

    def shell(self, command: str, code: int = 0) -> str:
        """Runs a command line as an operator does, and returns its output."""
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", command], cwd=self.folder, env=self.environment, text=True,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=900, check=False)
        assert done.returncode == code, f"{command}: exit code {done.returncode}\n{done.stdout[-3000:]}"
        return done.stdout


def is_ready(thing: dict[str, Any]) -> bool:
    """For a node or a pod."""
    conditions = {condition["type"]: condition["status"] for condition in thing["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in thing["metadata"]
