"""The loopback port 6444 of the server's load balancer, which the fake only binds.

Two servers on one node cannot both bind it, which prevents a reset while a server is running.
"""

from __future__ import annotations

import socket
from typing import Final

PORT: Final = 6444


class PortInUseError(Exception):
    """Another server on this node holds the port. The message matches the real server's."""


def bind_load_balancer_port() -> socket.socket:
    """Bind the port and return the listening socket.

    Raises:
        PortInUseError: The port is already in use.
    """
    listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listener.bind(("127.0.0.1", PORT))
        listener.listen()
    except OSError:
        listener.close()
        raise PortInUseError(f"listen tcp 127.0.0.1:{PORT}: bind: address already in use") from None
    return listener
