"""Joins an SSH channel to a socket inside this process, with backpressure both ways."""

import asyncio
import socket

from rke2_acceptance.lab.ssh.sshlib import asyncssh


class _SocketProtocol(asyncio.Protocol):
    """The socket's end; it reads nothing before the channel is open."""

    channel: asyncssh.SSHTCPChannel[bytes] | None = None

    def data_received(self, data: bytes) -> None:
        if self.channel and not self.channel.is_closing():
            self.channel.write(data)

    def eof_received(self) -> bool:
        if self.channel and not self.channel.is_closing():
            self.channel.write_eof()
        return True

    def connection_lost(self, _exc: Exception | None) -> None:
        if self.channel:
            self.channel.close()

    def pause_writing(self) -> None:
        if self.channel:
            self.channel.pause_reading()

    def resume_writing(self) -> None:
        if self.channel:
            self.channel.resume_reading()


class ChannelPipe(asyncssh.SSHTCPSession[bytes]):
    """A direct-tcpip channel whose other end is a socket of this process."""

    def __init__(self, transport: asyncio.Transport, socket_protocol: _SocketProtocol) -> None:
        self._transport, self._socket_protocol = transport, socket_protocol
        self._buffered_data: list[bytes] | None = None
        transport.pause_reading()

    @property
    def is_closed(self) -> bool:
        """Whether either end is gone."""
        return self._transport.is_closing()

    def suspend(self) -> None:
        """Nobody answers at the address: bytes are lost on the way and sent again later."""
        self._buffered_data = self._buffered_data or []
        self._transport.pause_reading()

    def resume(self) -> None:
        """The peer is reached again: what was held arrives."""
        held, self._buffered_data = self._buffered_data, None
        if held is not None and self._socket_protocol.channel and not self.is_closed:
            self._transport.resume_reading()
            self._transport.write(b"".join(held))

    def reset(self) -> None:
        """Whoever has the address now knows nothing of this connection: RST."""
        if self._socket_protocol.channel:
            self._socket_protocol.channel.abort()
        self._transport.abort()

    def connection_made(self, chan: asyncssh.SSHTCPChannel[bytes]) -> None:
        """The channel is open."""
        self._socket_protocol.channel = chan
        if self.is_closed:
            chan.close()
        elif self._buffered_data is None:
            self._transport.resume_reading()

    def data_received(self, data: bytes, _datatype: int | None) -> None:
        """Bytes from the SSH client."""
        (self._transport.write if self._buffered_data is None else self._buffered_data.append)(data)

    def eof_received(self) -> bool:
        """The client will send no more."""
        self._transport.write_eof()
        return True

    def connection_lost(self, _exc: Exception | None) -> None:
        """The channel is gone."""
        self._transport.close()

    def pause_writing(self) -> None:
        """The client does not read fast enough."""
        self._transport.pause_reading()

    def resume_writing(self) -> None:
        """The client reads again."""
        self._transport.resume_reading()


async def open_channel_pipe() -> tuple[ChannelPipe, socket.socket]:
    """A pipe and the socket at its other end."""
    near, far = socket.socketpair()
    far.setblocking(False)
    return ChannelPipe(
        *await asyncio.get_running_loop().create_connection(_SocketProtocol, sock=near)
    ), far
