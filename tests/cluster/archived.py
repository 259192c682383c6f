"""archived.py - checks the archive that `kvctl backup stream` has written."""

import ctypes
import os
import subprocess

import harness

CURRENT = "the archive is current"


def make_key(directory):
    """Returns the path of a new age identity, and its recipient."""
    path = os.path.join(directory, "backup.key")
    subprocess.run(["age-keygen", "-o", path], check=True, capture_output=True)
    return path, subprocess.check_output(["age-keygen", "-y", path], text=True).strip()


def unbundle(body):
    """Returns the items of a log object of version 3, or else the object itself."""
    if not body.startswith(b"KVARCHIV") or body[16] != 3:
        return [body]
    payload = ctypes.create_string_buffer(int.from_bytes(body[20:24], "little"))
    ctypes.CDLL("liblz4.so.1").LZ4_decompress_safe(body[32:], payload, len(body) - 32, len(payload))
    rest, fields = payload.raw, []
    while rest:
        end = 4 + int.from_bytes(rest[:4], "little")
        fields.append(rest[4:end])
        rest = rest[end:]
    return fields[1::2]


def read_key(archive, key, identity=None):
    """Imports the archive into a new cluster, and returns the key's value. With an identity, it must be encrypted."""
    with harness.Cluster(1) as cluster:
        done = cluster.kvctl("import", f"file://{archive}", timeout=60)
        if identity:
            assert done.returncode != 0 and "--identity" in done.stderr, done
            done = cluster.kvctl("import", f"file://{archive}", "--identity", identity, timeout=60)
        assert done.returncode == 0, done
        return cluster.leader().call("GET", key)
