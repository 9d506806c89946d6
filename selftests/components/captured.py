"""Loads output that was captured from real tools, as (command, stdout, stderr, rc)."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

CAPTURES = Path(__file__).with_name("captures")


@dataclass(frozen=True)
class Captured:
    command: str
    stdout: str
    stderr: str
    rc: int


def load_captures(file):
    """Return every captured command in the file, which may use either capture format."""
    text = (CAPTURES / file).read_text()
    return tuple(
        _parse_prefixed_format(text)
        if re.search(r"^rc=\d+$", text, re.MULTILINE)
        else _parse_heading_format(text)
    )


def find_captures(file, command):
    """Return the captures whose command matches the regular expression; require at least one."""
    matches = [capture for capture in load_captures(file) if re.search(command, capture.command)]
    assert matches, f"{file} has no `{command}`"
    return matches


def _parse_prefixed_format(text):
    """Yield the captures of the format whose lines start with `O|`, `E|` and `rc=`."""
    for block in re.split(r"^\$ ", text, flags=re.MULTILINE)[1:]:
        command, *lines = block.split("\n")
        rc = next((int(line[3:]) for line in lines if line.startswith("rc=")), None)
        if rc is not None:
            streams = [
                "".join(f"{line[2:]}\n" for line in lines if line.startswith(mark))
                for mark in ("O|", "E|")
            ]
            yield Captured(command, streams[0], streams[1], rc)


def _parse_heading_format(text):
    """Yield the captures of the format with `--stdout`, `--stderr` and `--rc` headings."""
    pattern = re.compile(
        r"^\$ (.*)\n--stdout\n((?:.*\n)*?)--stderr\n((?:.*\n)*?)--rc (\d+)$", re.MULTILINE
    )
    for command, stdout, stderr, rc in pattern.findall(text):
        yield Captured(command, stdout, stderr, int(rc))


def find_capture_by_title(file, title, command=""):
    """Return the capture whose command line ends in that comment."""
    (capture,) = find_captures(file, f"{command}.* # {re.escape(title)}$")
    return capture


@dataclass
class ReplayClient:
    """A client that replies to each request with `answer(request)` and counts the requests."""

    answer: Callable
    calls: int = 0

    def send(self, requests):
        self.calls += len(requests)
        return {request: self.answer(request) for request in requests}

    refresh = send
