"""Executes scenarios for agent_scenarios.py. Standard input is a socket with one request per line."""

import asyncio
import importlib
import inspect
import json
import os
import socket
import sys
import traceback


def stay_on_loopback(event, arguments):
    """Keeps a library from contacting a model provider or sending telemetry."""
    if event == "socket.getaddrinfo" and arguments[0] != "127.0.0.1":
        raise OSError(f"scenarios must not use the network: {arguments[0]}")


def main():
    sys.addaudithook(stay_on_loopback)
    sys.path.insert(0, os.getcwd())
    stream = socket.socket(fileno=0).makefile("rw", encoding="utf-8")
    while request := stream.readline():
        module, function, url = json.loads(request)
        reply = "ok"
        try:
            result = getattr(importlib.import_module(module), function)(url)
            if inspect.iscoroutine(result):
                asyncio.run(result)
        except Exception:
            traceback.print_exc()
            reply = "failed"
        sys.stdout.flush()
        print(reply, file=stream, flush=True)


if __name__ == "__main__":
    main()
