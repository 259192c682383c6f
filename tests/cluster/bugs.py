"""bugs.py - clusters whose nodes have the bugs of bugs.c."""

import os
import subprocess

from harness import Lost, ReplyError


def infect(cluster):
    """Call before the cluster starts. Returns it."""
    library = os.path.join(cluster.directory, "bugs.so")
    subprocess.run(["cc", "-w", "-shared", "-fPIC", "-o", library, os.path.join(os.path.dirname(__file__), "bugs.c")], check=True)
    for node in cluster.nodes:
        node.environment = {"LD_PRELOAD": library, "ASAN_OPTIONS": "verify_asan_link_order=0:handle_segv=0:handle_sigbus=0:handle_sigfpe=0"}
        node.environment["BUGS_UNLUCKY"] = os.path.join(cluster.directory, "unlucky")
    return cluster


def prepare(node, key="private"):
    node.call("JSON.SET", key, "$", '["word"]', timeout=30)


def read(bug, key="private"):
    return "JSON.GET", key, f'$[?(@ =~ "{bug}")]'


def outcome(node, *commands):
    """The replies to a pipeline as one text, or "lost"."""
    try:
        with node.client(60) as client:
            return repr(client.pipeline(commands))
    except (Lost, ReplyError):
        return "lost"
