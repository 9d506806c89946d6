"""Joins an SSH channel to a socket inside this process, with backpressure both ways."""

import asyncio
import socket

from rke2_acceptance.lab.ssh.sshlib import asyncssh


class _SocketProtocol(asyncio.Protocol):
    """The socket end of a pipe. It reads nothing until the channel is open."""

    channel: asyncssh.SSHTCPChannel[bytes] | None = None

    def data_received(self, data: bytes) -> None:
        """Forward data from the socket to the SSH channel."""
        if self.channel and not self.channel.is_closing():
            self.channel.write(data)

    def eof_received(self) -> bool:
        """Forward end-of-file to the SSH channel and keep the socket open for writing."""
        if self.channel and not self.channel.is_closing():
            self.channel.write_eof()
        return True

    def connection_lost(self, _exc: Exception | None) -> None:
        """Close the SSH channel when the socket closes."""
        if self.channel:
            self.channel.close()

    def pause_writing(self) -> None:
        """Stop reading from the SSH channel while the socket's write buffer is full."""
        if self.channel:
            self.channel.pause_reading()

    def resume_writing(self) -> None:
        """Resume reading from the SSH channel once the socket's write buffer has drained."""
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
        """Return whether the pipe is closed or closing."""
        return self._transport.is_closing()

    def suspend(self) -> None:
        """Hold back traffic while the address is unreachable, as TCP retransmission would."""
        self._buffered_data = self._buffered_data or []
        self._transport.pause_reading()

    def resume(self) -> None:
        """Deliver the buffered data now that the peer is reachable again."""
        buffered, self._buffered_data = self._buffered_data, None
        if buffered is not None and self._socket_protocol.channel and not self.is_closed:
            self._transport.resume_reading()
            self._transport.write(b"".join(buffered))

    def reset(self) -> None:
        """Abort the connection, as a new owner of the address would with a TCP RST."""
        if self._socket_protocol.channel:
            self._socket_protocol.channel.abort()
        self._transport.abort()

    def connection_made(self, chan: asyncssh.SSHTCPChannel[bytes]) -> None:
        """Attach the opened channel and start reading from the socket."""
        self._socket_protocol.channel = chan
        if self.is_closed:
            chan.close()
        elif self._buffered_data is None:
            self._transport.resume_reading()

    def data_received(self, data: bytes, _datatype: int | None) -> None:
        """Forward data from the SSH client to the socket, or buffer it while suspended."""
        (self._transport.write if self._buffered_data is None else self._buffered_data.append)(data)

    def eof_received(self) -> bool:
        """Forward the client's EOF to the socket."""
        self._transport.write_eof()
        return True

    def connection_lost(self, _exc: Exception | None) -> None:
        """Close the socket when the channel closes."""
        self._transport.close()

    def pause_writing(self) -> None:
        """Stop reading from the socket while the client cannot keep up."""
        self._transport.pause_reading()

    def resume_writing(self) -> None:
        """Resume reading from the socket."""
        self._transport.resume_reading()


async def open_channel_pipe() -> tuple[ChannelPipe, socket.socket]:
    """Return a new pipe and the socket at its other end."""
    near, far = socket.socketpair()
    far.setblocking(False)
    return ChannelPipe(
        *await asyncio.get_running_loop().create_connection(_SocketProtocol, sock=near)
    ), far
