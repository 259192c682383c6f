"""balancer.py - a round-robin TCP proxy, which stands for a Kubernetes Service in the application tests.

It runs in threads of the test program, until that ends. A node that refuses the connection is skipped.
"""

import contextlib
import functools
import itertools
import socket
import threading
from collections.abc import Callable
from typing import Protocol

HOST = "127.0.0.1"


class Node(Protocol):
    client_port: int


def _start(target: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=target, args=arguments, daemon=True)
    thread.start()
    return thread


def _copy(source: socket.socket, target: socket.socket, ending: int) -> None:
    try:
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 18):
            target.sendall(data)
    except OSError:
        pass
    with contextlib.suppress(OSError):
        target.shutdown(ending)


def _serve(client: socket.socket, ports: list[int]) -> None:
    with client:
        for number in ports:
            with socket.socket() as server:
                if server.connect_ex((HOST, number)) != 0:
                    continue
                # A client may half-close and still read its replies. When the node closes, the connection is over.
                requests = _start(_copy, client, server, socket.SHUT_WR)
                _copy(server, client, socket.SHUT_RDWR)
                requests.join()
                return


def _accept(listener: socket.socket, ports: list[int]) -> None:
    for first in itertools.cycle(range(len(ports))):
        _start(_serve, listener.accept()[0], ports[first:] + ports[:first])


@functools.cache
def port(*nodes: Node) -> int:
    """The port of a proxy that connects to the standalone port of each node in turn."""
    listener = socket.create_server((HOST, 0), backlog=1024)
    _start(_accept, listener, [node.client_port for node in nodes])
    return int(listener.getsockname()[1])
