"""tools.py - programs that only these tests use. They come from the PATH, or are fetched into build/tools/."""

import fcntl
import importlib.util
import os
import shutil
import subprocess
import sys
import tempfile
import time
import unittest

sys.path.insert(
    0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster")
)

import harness

FOLDER = os.path.join(harness.TOP, "build", "tools")
FETCH_SECONDS = 240
RETRY_SECONDS = 60


def _path(name, package, exact):
    """`exact`: the version matters, so a program on the PATH will not do."""
    return (not exact and shutil.which(name)) or os.path.join(FOLDER, package, "bin", name)


def _run(name, command, **more):
    """Whether a step of fetching succeeded. What hinders it is printed."""
    try:
        done = subprocess.run(
            command, capture_output=True, text=True, check=False, timeout=FETCH_SECONDS, stdin=subprocess.DEVNULL, **more
        )
    except subprocess.TimeoutExpired:
        print(f"{name}: not fetched within {FETCH_SECONDS} s")
        return False
    if done.returncode != 0:
        print(f"{name}: {(done.stderr + done.stdout).strip()[-300:]}")
    return done.returncode == 0


def fetch(name, package, exact=False):
    """Installs a package, as micromamba names it, unless its program is here. What hinders that is printed."""
    assert not harness.DETERMINISTIC, f"the gate downloads no application: move the test that needs {name} out of it"
    prefix = os.path.join(FOLDER, package)
    incomplete = prefix + ".incomplete"  # Exists during an installation, and after an interrupted one.

    def is_installed():
        return os.path.exists(_path(name, package, exact)) and not os.path.exists(incomplete)

    if is_installed():
        return
    if not shutil.which("micromamba"):
        print(f"{name}: there is no micromamba, which would fetch it")
        return
    command = ["micromamba", "create", "-y", "-q", "-p", prefix, "-c", "conda-forge", package]
    environment = {**os.environ, "MAMBA_ROOT_PREFIX": os.path.join(FOLDER, "cache")}
    deadline = time.monotonic() + RETRY_SECONDS
    os.makedirs(FOLDER, exist_ok=True)
    # Test programs run in parallel, and share the package cache.
    with open(os.path.join(FOLDER, "lock"), "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for pause in (0, 2, 6):
            if is_installed() or (pause and time.monotonic() > deadline):
                return
            time.sleep(pause)
            open(incomplete, "wb").close()
            shutil.rmtree(prefix, ignore_errors=True)
            if not _run(name, command, env=environment):
                shutil.rmtree(prefix, ignore_errors=True)
            os.remove(incomplete)


def unpack(name, *packages, folder="usr/bin"):
    """Takes a program, or a directory of them, out of the first of these packages that Debian has. Installing it would
    start its server."""
    path = _path(name, name, False)
    if os.path.exists(path) or not shutil.which("apt-get"):
        return
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with tempfile.TemporaryDirectory(dir=FOLDER) as work:

        def known(options):
            shown = (["apt-cache", *options, "show", package] for package in packages)
            return next((one[-1] for one in shown if subprocess.run(one, capture_output=True, check=False).stdout), None)

        def take(options):
            package = known(options)
            script = f'apt-get -qq "$@" download {package} && dpkg-deb -x {package}_*.deb . && mv {folder}/{name} "$0"'
            return package and _run(name, ["sh", "-c", script, path, *options], cwd=work)

        if not take([]):  # The machine's lists of packages are missing, or old.
            os.makedirs(os.path.join(work, "lists", "partial"))
            own = ["-o", f"Dir::State::Lists={work}/lists", "-o", f"Dir::Cache={work}"]
            if _run(name, ["apt-get", "-qq", *own, "update"]):
                take(own)


def fetch_library(requirement):
    """Installs a library for Python, as pip names it, into a folder of its own."""
    folder = os.path.join(FOLDER, requirement)
    if os.path.exists(folder):
        return
    os.makedirs(FOLDER, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=FOLDER) as work:
        has_pip = importlib.util.find_spec("pip")
        python = sys.executable if has_pip else f"{work}/bin/python"
        install = [python, "-m", "pip", "install", "-q", "--no-compile", "--target", f"{work}/library", requirement]
        if (has_pip or _run(requirement, [sys.executable, "-m", "venv", work])) and _run(requirement, install):
            os.rename(f"{work}/library", folder)


def library(requirement, module):
    """Imports from what fetch_library() was asked for. Without it the test fails."""
    folder = os.path.join(FOLDER, requirement)
    if not os.path.exists(folder):
        raise AssertionError(f"{requirement} could not be fetched")
    if folder not in sys.path:
        sys.path.insert(0, folder)
    return importlib.import_module(module)


def program(name, package, exact=False):
    """The path of a program that fetch() was asked for. Without micromamba the test is skipped; after a failed download
    it fails."""
    path = _path(name, package, exact)
    if not os.path.exists(path):
        missing = f"{package if exact else name} is not installed"
        if not shutil.which("micromamba"):
            raise unittest.SkipTest(f"{missing}, and there is no micromamba to fetch it")
        raise AssertionError(f"{missing}, and could not be fetched: see the output above")
    return path


def root_of_image(folder, *options):
    """The files of the image, with the programs under test."""
    if not shutil.which("dpkg-query"):
        raise unittest.SkipTest(
            "the image is made of Debian's files, and this is no Debian"
        )
    subprocess.run(
        [os.path.join(harness.TOP, "deploy", "rootfs"), *options, harness.BIN, folder],
        check=True,
        timeout=300,
    )
    return folder
