"""The IP addresses of a server's host name."""

import socket
import threading
from typing import Any

# The address family, and the argument of `socket.connect`.
type Address = tuple[int, tuple[Any, ...]]


class Host:
    """Keeps the addresses in the order in which to try them, because a resolver may change its order at any time."""

    def __init__(self, name: str, port: int) -> None:
        self.name, self.port = name, port
        self.addresses: list[Address] = []
        self._rotations = 0
        self._mutex = threading.Lock()

    def resolve(self) -> list[Address]:
        """Blocks to look the name up. While that fails, the known addresses stay in use."""
        try:
            found = [(entry[0], entry[4]) for entry in socket.getaddrinfo(self.name, self.port, 0, socket.SOCK_STREAM)]
        except OSError:
            if not self.addresses:
                raise
            return self.addresses
        with self._mutex:
            # Addresses that are still valid keep their order, and new ones follow.
            self.addresses = [address for address in dict.fromkeys([*self.addresses, *found]) if address in found]
            return self.addresses

    def rotate(self) -> None:
        """Moves the first address to the end."""
        with self._mutex:
            self.addresses = self.addresses[1:] + self.addresses[:1]
            self._rotations += 1

    def connect(self, timeout: float) -> socket.socket:
        """Passes over addresses that refuse the connection. The one that accepts it becomes the first."""
        rotations, failure = self._rotations, OSError(f"{self.name} has no address")
        for address in self.resolve():
            try:
                connection = _connect(address, timeout)
            except TimeoutError:
                # The call has ended by now, and its failure rotates the addresses.
                raise
            except OSError as error:
                failure = error
                continue
            with self._mutex:
                # A rotation during the connect means that a call has failed, and must not be undone.
                if rotations == self._rotations and address in self.addresses:
                    index = self.addresses.index(address)
                    self.addresses = self.addresses[index:] + self.addresses[:index]
            return connection
        raise failure


def _connect(address: Address, timeout: float) -> socket.socket:
    connection = socket.socket(address[0], socket.SOCK_STREAM)
    try:
        connection.settimeout(timeout)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.connect(address[1])
    except BaseException:
        connection.close()
        raise
    return connection
