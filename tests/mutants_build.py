"""mutants_build.py - links a program of a build with one source changed, and writes nothing into that build.

Only the objects that depend on the changed file are compiled. They precede the static libraries on the command line, so
the linker does not take the originals from there.
"""
import functools
import os
import re
import shlex
import subprocess

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
# A mutant may leave a variable unused. But a call that does not match its declaration would crash for the wrong reason.
COMPILE_OPTIONS = ["-O1", "-g0", "-fno-lto", "-Wno-error", "-Werror=implicit-function-declaration",
                   "-Werror=incompatible-pointer-types", "-Werror=int-conversion"]
LINK_OPTIONS = ["-fno-lto", "-Wl,--strip-debug"]
# It binds its own calls to the originals. The static libraries that follow it on the command line have the same objects.
SHARED_LIBRARY = "libkv_test_shared.so"

# The CMake preset whose objects are used. Commands are cached, so set it before the first build.
preset = "release"


class BuildError(Exception):
    pass


def build_directory():
    return os.path.join(ROOT, "build", preset)


def execute(command, directory=None):
    done = subprocess.run(command, cwd=directory or build_directory(), capture_output=True, text=True, errors="replace",
                          check=False)
    if done.returncode != 0:
        raise BuildError((done.stdout + done.stderr).strip()[-2000:])
    return done.stdout


def update(programs):
    if not os.path.isfile(os.path.join(build_directory(), "build.ninja")):
        execute(["cmake", "--preset", preset, "-DKV_TESTS=ON"], ROOT)
    execute(["cmake", "--build", build_directory(), "--target", *programs])


def after(words, option):
    return words[words.index(option) + 1]


@functools.cache
def includes(path):
    with open(path, encoding="utf-8") as file:
        paths = (os.path.join(ROOT, name) for name in re.findall(r'^\s*#\s*include\s+"([^"]+)"', file.read(), re.M))
    return [path for path in paths if os.path.isfile(path)]


@functools.cache
def inputs(source):
    """The source and every project file that it includes, directly or not."""
    found, pending = {source}, [source]
    while pending:
        new = set(includes(pending.pop())) - found
        found |= new
        pending += new
    return found


@functools.cache
def compile_command(line):
    """Checks that the object is current: a mutant linked with stale objects could crash for that reason alone."""
    words = shlex.split(line)
    output = os.path.join(build_directory(), after(words, "-o"))
    if not os.path.isfile(output) or os.path.getmtime(output) < max(map(os.path.getmtime, inputs(after(words, "-c")))):
        raise BuildError(f"{os.path.relpath(output, ROOT)} is missing or stale: run cmake --build --preset {preset}")
    return words[os.path.basename(words[0]) == "ccache":]


@functools.cache
def commands(program):
    """The build's compile commands for the program, and its link command."""
    if not os.path.isfile(os.path.join(build_directory(), "build.ninja")):
        raise BuildError(f"there is no {preset} build: run cmake --preset {preset} && cmake --build --preset {preset}")
    lines = execute(["ninja", "-t", "commands", f"bin/{program}"]).splitlines()
    link = next(shlex.split(part) for part in lines[-1].split(" && ") if f" -o bin/{program} " in part)
    return [compile_command(line) for line in lines if re.search(r" -c \S+\.c\"?$", line)], link


def compile_changed(program, path, text, directory):
    """Returns {original object: its replacement}. Objects that are already in the directory are reused."""
    original, copy = os.path.join(ROOT, path), os.path.join(directory, path)
    os.makedirs(os.path.dirname(copy), exist_ok=True)
    with open(copy, "w", encoding="utf-8") as file:
        file.write(text)
    objects = {}
    for words in commands(program)[0]:
        source, output = after(words, "-c"), after(words, "-o")
        if original not in inputs(source):
            continue
        objects[output] = os.path.join(directory, output.replace("/", "-"))
        if not os.path.isfile(objects[output]):
            # CMake ends the command with -MD and the names of its outputs.
            execute([*words[:words.index("-MD")], *COMPILE_OPTIONS, "-iquote", directory, "-o", objects[output],
                     "-c", copy if source == original else source])
    if not objects:
        raise BuildError(f"{program} does not contain {path}")
    return objects


def build(program, directory, path=None, text=None):
    """Returns the program, linked in the directory: with this text in place of the file at path, or unchanged."""
    objects = compile_changed(program, path, text, directory) if path else {}
    output = os.path.join(directory, program)
    compiler, *words = commands(program)[1]
    words[words.index("-o") + 1] = output
    words = [word for word in words if word not in objects and not word.endswith(SHARED_LIBRARY)
             and "--dependency-file" not in word]
    execute([compiler, *objects.values(), *words, *LINK_OPTIONS])
    return output
