"""The streams of a process of the lab, and what leaves its shell."""

import asyncio
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field


class ShellExitError(Exception):
    """`exit`: leaves the shell with a status."""

    def __init__(self, rc: int) -> None:
        super().__init__(rc)
        self.rc = rc


class Stdin:
    """What a process reads: `content`, then a `source` that is waited for once somebody reads."""

    def __init__(self, content: bytes = b"", source: AsyncIterator[bytes] | None = None) -> None:
        self._content = content
        self._source = source

    async def read_chunks(self) -> AsyncIterator[bytes]:
        """The pieces as they come."""
        content, self._content = self._content, b""
        if content:
            yield content
        source, self._source = self._source, None
        if source is not None:
            async for chunk in source:
                yield chunk

    async def read(self) -> bytes:
        """Everything up to the end."""
        return b"".join([chunk async for chunk in self.read_chunks()])

    async def read_up_to(self, count: int) -> bytes:
        """The next bytes, so many at most; the others stay."""
        content = await self.read()
        taken, self._content = content[:count], content[count:]
        return taken

    async def read_line(self) -> bytes:
        """The next line with its newline; empty at the end."""
        text = await self.read()
        line, newline, self._content = text.partition(b"\n")
        return line + newline


@dataclass(slots=True)
class Streams:
    """The same buffer twice is `2>&1`; `flush` hands on now what else waits for the end."""

    stdin: Stdin = field(default_factory=Stdin)
    out: bytearray = field(default_factory=bytearray)
    err: bytearray = field(default_factory=bytearray)
    flush: Callable[[], None] = lambda: None


@dataclass(slots=True)
class ShellSession:
    """What one command line met that the lab does not know, and its background jobs by pid."""

    unsupported: list[str] = field(default_factory=list)
    background_jobs: dict[str, asyncio.Task[int]] = field(default_factory=dict)
