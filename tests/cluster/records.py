"""records.py - a TLS client that decides where its ciphertext is cut, and can update its keys, which `ssl` cannot."""

import ctypes
import socket
from typing import Any

LIBRARY = ctypes.CDLL("libssl.so.3")
ZERO_RETURN, UPDATE_REQUESTED = 6, 1


def call(name: str, *arguments: Any, gives_pointer: bool = False) -> Any:
    function = getattr(LIBRARY, name)
    function.restype = ctypes.c_void_p if gives_pointer else ctypes.c_int
    result = function(*arguments)
    return ctypes.c_void_p(result) if gives_pointer else result


class Records:
    """Replaces the socket of a harness.Client. It verifies no certificate."""

    def __init__(self, plain: socket.socket) -> None:
        self.plain, self.unsent = plain, b""
        self.space = ctypes.create_string_buffer(1 << 16)
        self.context = call("SSL_CTX_new", call("TLS_client_method", gives_pointer=True), gives_pointer=True)
        self.ssl = call("SSL_new", self.context, gives_pointer=True)
        self.input, self.output = (call("BIO_new", call("BIO_s_mem", gives_pointer=True), gives_pointer=True) for _ in "io")
        call("SSL_set_bio", self.ssl, self.input, self.output)
        while call("SSL_connect", self.ssl) != 1:
            self.flush()
            self.fill()

    def fill(self) -> None:
        data = self.plain.recv(1 << 16)
        if not data:
            raise OSError("closed without close_notify")
        call("BIO_write", self.input, data, len(data))

    def write(self, data: bytes) -> None:
        assert call("SSL_write", self.ssl, data, len(data)) == len(data)

    def flush(self, keep: int = 0) -> None:
        """Sends all ciphertext but its last `keep` bytes."""
        while (size := call("BIO_read", self.output, self.space, len(self.space))) > 0:
            self.unsent += self.space.raw[:size]
        size = len(self.unsent) - keep
        self.plain.sendall(self.unsent[:size])
        self.unsent = self.unsent[size:]

    def update_keys(self) -> None:
        assert call("SSL_key_update", self.ssl, UPDATE_REQUESTED) == 1

    def notify_close(self) -> None:
        call("SSL_shutdown", self.ssl)

    def sendall(self, data: bytes) -> None:
        self.write(data)
        self.flush()

    def recv(self, _: int) -> bytes:
        while (size := call("SSL_read", self.ssl, self.space, len(self.space))) <= 0:
            if call("SSL_get_error", self.ssl, size) == ZERO_RETURN:
                return b""
            self.fill()
        return self.space.raw[:size]

    def close(self) -> None:
        call("SSL_free", self.ssl)
        call("SSL_CTX_free", self.context)
        self.plain.close()
