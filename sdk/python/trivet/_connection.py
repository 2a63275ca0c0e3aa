"""A nonblocking TCP connection, with or without TLS."""

import contextlib
import os
import socket
import ssl
import weakref
from collections.abc import Generator, Iterable
from time import monotonic
from typing import Any

from ._runtime import Interest

Address = tuple[int, Any]  # a family and its socket address
Steps = Generator[Interest | None, None, None]  # yields what it waits for, which is None for a name lookup
CHUNK_BYTES = 65536


def _inode(sock: socket.socket) -> tuple[int, int] | None:
    with contextlib.suppress(OSError):
        status = os.fstat(sock.fileno())
        return status.st_dev, status.st_ino
    return None


def _disown_if_reused(sock: socket.socket, pid: int, inode: tuple[int, int] | None) -> None:
    """A daemon closes the descriptors that it inherits, so a socket's number may now belong to a file of the program."""
    if os.getpid() != pid and _inode(sock) != inode:
        sock.detach()


class Connection:
    """Has one owner at a time. Its methods raise OSError.

    TLS runs over memory buffers, so that a context from before gevent's patching still works, and closing an inherited connection
    sends nothing.
    """

    def __init__(self, family: int) -> None:
        self._socket = socket.socket(family, socket.SOCK_STREAM)
        self._origin = os.getpid(), _inode(self._socket)
        weakref.finalize(self, _disown_if_reused, self._socket, *self._origin)  # runs before the socket's own finalizer, also at exit
        self._socket.setblocking(False)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._tls: ssl.SSLObject | None = None
        self.readable, self._writable = (self._socket.fileno(), False), (self._socket.fileno(), True)
        self.node: bytes | None = None  # the member that last responded on it
        self.active = monotonic()  # when bytes last moved

    @property
    def secure(self) -> bool:
        return self._tls is not None

    def connect(self, address: Any) -> Steps:
        with contextlib.suppress(BlockingIOError):
            self._socket.connect(address)
        while not (error := self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)):
            with contextlib.suppress(OSError):
                self._socket.getpeername()
                return
            yield self._writable
        raise OSError(error, os.strerror(error))

    def handshake(self, context: ssl.SSLContext, host: str) -> Steps:
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                self._tls.do_handshake()
                break
            yield from self._write(self._outgoing.read())
            while (data := self._read()) is None:
                yield self.readable
            if not data:
                raise ConnectionError("the connection was closed during the TLS handshake")
            self._incoming.write(data)
        yield from self._write(self._outgoing.read())

    def send(self, data: bytes) -> Iterable[Interest | None]:
        """Sends what the socket takes at once, and returns the steps that send the rest."""
        if self._tls:
            rest = memoryview(data)
            while rest:
                rest = rest[self._tls.write(rest) :]
            data = self._outgoing.read()
        try:
            sent = self._socket.send(data)
        except BlockingIOError:
            return self._write(data)
        self.active = monotonic()
        return () if sent == len(data) else self._write(memoryview(data)[sent:])

    def receive(self) -> bytes | None:
        """Returns what has arrived, None if nothing has, and no bytes at the end."""
        data = self._read()
        if not (self._tls and data):
            return data
        self._incoming.write(data)
        plain = b""
        try:
            while self._incoming.pending:
                if not (record := self._tls.read(CHUNK_BYTES)):
                    return plain
                plain += record
        except ssl.SSLWantReadError:
            pass
        return plain or None

    def is_quiet(self) -> bool:
        """Reports whether an idle connection is still open."""
        try:
            return self.receive() is None
        except OSError:
            return False

    def _write(self, data: bytes | memoryview) -> Steps:
        rest = memoryview(data)
        while rest:
            try:
                rest = rest[self._socket.send(rest) :]
                self.active = monotonic()
            except BlockingIOError:
                yield self._writable

    def _read(self) -> bytes | None:
        try:
            data = self._socket.recv(CHUNK_BYTES)
        except BlockingIOError:
            return None
        self.active = monotonic()
        return data

    def shut_down(self) -> None:
        """Wakes an owner that waits for data. It then reads the end of the connection."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        _disown_if_reused(self._socket, *self._origin)
        with contextlib.suppress(OSError):
            self._socket.close()
