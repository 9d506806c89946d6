"""Measures a drill's outage independently, by probing the API from the bastion."""

import base64
import json
import subprocess
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from itertools import groupby
from pathlib import Path
from typing import Any, Final

import yaml

from machines import cluster, topology
from machines.container import Container
from machines.errors import LabError
from machines.suite import UnexpectedResultError

_TOLERANCE_SECONDS: Final = 0.5
"""The allowed difference between the suite's measurement and the bastion's."""

_STOP_TIMEOUT_SECONDS: Final = 10.0


@dataclass(frozen=True, slots=True)
class ProbeSample:
    """One request: its start as a Unix timestamp, and whether the response was `ok`."""

    at: float
    ready: bool


@contextmanager
def probe_api_from_bastion(probe_log: Path) -> Iterator[None]:
    """Probe the API from the bastion during the block, and log each request to `probe_log`.

    Raises:
        LabError: The lab is not up, or the probe exited early.
    """
    argv = [
        *Container(topology.BASTION).build_nsenter_prefix(),
        *("env", "PYTHONPATH=/usr/local/lib/machines-lab", "PYTHONDONTWRITEBYTECODE=1"),
        *("python3", "-m", "guest.watch_api"),
    ]
    with probe_log.open("wb") as lines:
        process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=lines, text=True)
    try:
        assert process.stdin is not None
        process.stdin.write(json.dumps(_build_probe_settings()) + "\n")
        process.stdin.flush()
        yield
        if process.poll() is not None:
            raise LabError(f"the API probe on the bastion exited with status {process.returncode}")
    finally:
        try:
            process.communicate(timeout=_STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def _build_probe_settings() -> dict[str, Any]:
    """Return the VIP, the port and the TLS credentials for probing the API server."""
    config = yaml.safe_load(
        Container(topology.CONTROL_PLANES[0]).read_file(cluster.KUBECONFIG_PATH)
    )
    user, server = config["users"][0]["user"], config["clusters"][0]["cluster"]
    encoded = {
        "ca": server["certificate-authority-data"],
        "certificate": user["client-certificate-data"],
        "key": user["client-key-data"],
    }
    pems = {name: base64.b64decode(text).decode() for name, text in encoded.items()}
    return {"address": str(topology.VIP.ip), "port": topology.API_PORT, **pems}


def read_probe_samples(probe_log: Path) -> list[ProbeSample]:
    """Return the logged requests ordered by start time, ignoring an incomplete last line."""
    complete_lines = [
        line for line in probe_log.read_text().splitlines(keepends=True) if line.endswith("\n")
    ]
    return sorted(
        (ProbeSample(**json.loads(line)) for line in complete_lines), key=lambda sample: sample.at
    )


def measure_longest_outage(samples: Sequence[ProbeSample], start: float, end: float) -> float:
    """Return the longest time in seconds from a failed request to the next successful one.

    Raises:
        LabError: There were no requests between `start` and `end`, or the last one failed.
    """
    in_range = [sample for sample in samples if start <= sample.at <= end]
    if not in_range or not in_range[-1].ready:
        raise LabError(f"the bastion's {len(in_range)} requests do not cover the drill")
    longest = outage_start = 0.0
    for ready, group in groupby(in_range, key=lambda sample: sample.ready):
        first = next(iter(group)).at
        if ready and outage_start:
            longest = max(longest, first - outage_start)
        outage_start = 0.0 if ready else first
    return longest


def get_drill_timing(
    log_lines: Iterable[Mapping[str, Any]], gate: str
) -> tuple[float, float, float, float]:
    """Return a drill's start, end, longest outage and unsampled time, from the apply log.

    Raises:
        LabError: The log has no complete drill for this gate.
    """
    gate_lines = [line for line in log_lines if line.get("gate") == gate]
    start_times = [line["at"] for line in gate_lines if line.get("step") == "begin"]
    total_lines = [line for line in gate_lines if line.get("kind") == "sample" and "totals" in line]
    if not start_times or not total_lines:
        raise LabError(f"the apply log has no complete drill of {gate}")
    last = total_lines[-1]
    start, end = (
        datetime.fromisoformat(text).timestamp() for text in (start_times[-1], last["at"])
    )
    totals = last["totals"]
    return start, end, float(totals["combined"]["longest"]), float(totals["blind"]["total"])


def compare_outages(log_lines: Iterable[Mapping[str, Any]], probe_log: Path) -> str:
    """Return a message with the outage of C.5 as the suite and the bastion measured it.

    The bastion may see no outage, because a quick failover only delays its new connections. The
    suite also keeps a connection open, which every move of the VIP breaks.

    Raises:
        UnexpectedResultError: The two differ by more than the tolerance, or the suite saw no
            outage.
    """
    start, end, suite_seconds, unsampled = get_drill_timing(log_lines, "C.5")
    probe_seconds = measure_longest_outage(read_probe_samples(probe_log), start, end)
    message = (
        f"the suite measured {suite_seconds:.2f} s, the bastion measured {probe_seconds:.2f} s"
    )
    # The suite reports the worst case, which includes the time that it could not sample.
    difference = max(probe_seconds - suite_seconds, suite_seconds - unsampled - probe_seconds)
    if difference > _TOLERANCE_SECONDS or not suite_seconds:
        raise UnexpectedResultError(
            f"{message}: expected the suite to see an outage, and a difference of at most "
            f"{_TOLERANCE_SECONDS} s"
        )
    return message
