"""names.py - host names of a test's own, as names.c gives them to the nodes that are started with `environment`."""

import os

import faultio

HANGS = ["hangs"]  # in place of addresses: look-ups do not return until the name is set anew


class Names:
    """`names.set(db1=["127.0.0.1", "::1"])`; no address: nobody knows the name yet."""

    def __init__(self, directory):
        self.path = os.path.join(directory, "hosts")
        self.known = {}
        self.set()
        self.environment = {"LD_PRELOAD": faultio.library("names"), "NAMES_HOSTS": self.path}

    def set(self, **names):
        self.known.update(names)
        with open(self.path + ".new", "w", encoding="ascii") as file:
            file.writelines(f"{' '.join([name, *addresses])}\n" for name, addresses in self.known.items())
        os.replace(self.path + ".new", self.path)
