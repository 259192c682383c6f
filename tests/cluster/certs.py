"""certs.py - certificates for tests: good ones by deploy/certs, bad ones by openssl, and clusters that use them."""

import atexit
import os
import pathlib
import shutil
import ssl
import subprocess
import time

import harness

AUTHORITY = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign"  # extensions of a CA
NODES = ("node1", "node2", "node3")


class Certs:
    """A directory of deploy/certs. `certs / "ca.crt"` is a path in it."""

    def __init__(self, *arguments):
        self.directory = pathlib.Path(harness.work_directory("-certs"))
        atexit.register(shutil.rmtree, self.directory, ignore_errors=True)
        self.run(*arguments)

    def __truediv__(self, name):
        return self.directory / name

    def attempt(self, *arguments):
        return subprocess.run([os.path.join(harness.TOP, "deploy/certs"), "--out", self.directory, *arguments],
                              capture_output=True, text=True, timeout=60, check=False)

    def run(self, *arguments):
        done = self.attempt(*arguments)
        assert done.returncode == 0, done.stderr

    def openssl(self, words):
        done = subprocess.run(["openssl", *words.split()], cwd=self.directory, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def issue(self, stem, authority, names, days=(-1, 100), more="", curve="P-256"):
        """STEM.crt and STEM.key, valid between these days from now."""
        begin, end = (time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + day * 86400)) for day in days)
        (self / "index").write_text("")
        (self / "config").write_text("[own]\ndatabase=index\nserial=serial\nnew_certs_dir=.\npolicy=subject\n"
                                     f"[subject]\ncommonName=supplied\n[more]\nsubjectAltName={names}\n{more}\n")
        self.openssl(f"req -new -newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -subj /CN={stem} "
                     f"-keyout {stem}.key -out request")
        self.openssl(f"ca -config config -name own -extensions more -batch -notext -rand_serial -md sha256 -in request "
                     f"-cert {authority}.crt -keyfile {authority}.key -startdate {begin} -enddate {end} "
                     f"-out {stem}.crt")
        return self / stem

    def bundle(self, name, *stems):
        """The file NAME gets the certificates STEM.crt."""
        (self / "bundle").write_text("".join((self / f"{stem}.crt").read_text() for stem in stems))
        (self / "bundle").replace(self / name)
        return self / name

    def revoke(self, authority, stem):
        """AUTHORITY.crl lists STEM.crt alone, which may be that of a CA."""
        (self / "index").write_text("")
        (self / "config").write_text("[own]\ndatabase=index\n")
        signer = f"ca -config config -name own -md sha256 -cert {authority}.crt -keyfile {authority}.key"
        self.openssl(f"{signer} -revoke {stem}.crt")
        self.openssl(f"{signer} -gencrl -crldays 30 -out {authority}.crl")

    def context(self, own=None, authority="ca"):
        """For a client. `own` is the path of its certificate and key, without the ending."""
        context = ssl.create_default_context(cafile=self / f"{authority}.crt")
        context.check_hostname = authority == "ca"
        if own:
            context.load_cert_chain(f"{own}.crt", f"{own}.key")
        return context

    def for_clients(self, name):
        return {"tls-cert-file": self / f"{name}.crt", "tls-key-file": self / f"{name}.key",
                "tls-ca-cert-file": self / "ca.crt", "tls-crl-file": self / "ca.crl"}

    def for_peers(self, name):
        return {"peer-cert-file": self / f"{name}-peer.crt", "peer-key-file": self / f"{name}-peer.key",
                "peer-ca-cert-file": self / "peer-ca.crt", "peer-crl-file": self / "peer-ca.crl"}

    def secure(self, node):
        """From its next start it speaks TLS on all ports."""
        node.options.update({**self.for_clients(node.name), **self.for_peers(node.name)})
        node.tls = self.context(self / node.name)

    def cluster(self, count=3, **options):
        cluster = harness.Cluster(count, **options)
        for node in cluster.nodes:
            self.secure(node)
        return cluster


def wait_log(node, text):
    harness.wait_until(f"{node.name} logs '{text}'", lambda: text in node.log(), pause=0.02)


def figure(node, name):
    """A number of INFO."""
    lines = node.call("INFO").decode().splitlines()
    return int(dict(line.split(":", 1) for line in lines if ":" in line)[name])
