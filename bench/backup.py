"""Compares the cost of `backup verify` with that of `etcdutl snapshot restore`."""

import argparse
import hashlib
import os
import random
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from itertools import chain
from pathlib import Path
from typing import IO, Final, NamedTuple

from bench.figures import format_markdown_table, report_goals
from machines.gobuild import ETCD_MODULE, build_go_module
lazy from rke2_acceptance.components.backup.bbolt import HEADER_BYTES, find_meta
lazy from rke2_acceptance.lab.components.etcd.stored_objects import encrypt_secret
lazy from selftests.components.backup import builder

_SMALL: Final = 50
_LARGE: Final = 500
_MAX_RATIOS: Final = {"file": 3.0, "standard input": 5.0}
_MAX_MEGABYTES: Final = 150
_MAX_GROWTH: Final = 12
# A snapshot of 500 MB then has 85,000 keys, of which an eighth are Secrets.
_KEYS_PER_MEGABYTE: Final = 170
_MAX_VALUE_BYTES: Final = 9400


class Cost(NamedTuple):
    """The CPU time and the peak memory of a process."""

    seconds: float
    megabytes: float


def main() -> int:
    """Print the costs, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.backup", description=__doc__)
    parser.add_argument("--rounds", type=int, default=2, help="runs to take the fastest of")
    rounds = parser.parse_args().rounds
    etcdutl = build_go_module(ETCD_MODULE) / "etcdutl"
    small = _measure_size(etcdutl, _SMALL, rounds)
    large = _measure_size(etcdutl, _LARGE, rounds)
    ratios = {name: cost.seconds / large["etcdutl"].seconds for name, cost in large.items()}
    rows = [
        (name, _format_cost(small[name]), _format_cost(large[name]), f"{ratio:.1f}")
        for name, ratio in ratios.items()
    ]
    print(format_markdown_table(["CPU and memory", f"{_SMALL} MB", f"{_LARGE} MB", "Ratio"], rows))
    missed = []
    for name, max_ratio in _MAX_RATIOS.items():
        if ratios[name] > max_ratio:
            missed.append(f"{name}: at most {max_ratio:g} times the CPU time of etcdutl")
        if large[name].megabytes >= _MAX_MEGABYTES:
            missed.append(f"{name}: less than {_MAX_MEGABYTES} MB of memory")
        if large[name].seconds > _MAX_GROWTH * small[name].seconds:
            missed.append(f"{name}: at most {_MAX_GROWTH} times as long as {_SMALL} MB")
    return report_goals(missed)


def _format_cost(cost: Cost) -> str:
    """Return a cell of the table."""
    return f"{cost.seconds:.2f} s, {cost.megabytes:.0f} MB"


def _measure_size(etcdutl: Path, megabytes: int, rounds: int) -> dict[str, Cost]:
    """Return the cost of the restore, and of the verification from each source."""
    verify = [Path(sys.executable).with_name("rke2-acceptance"), "backup", "verify"]
    verify.append("--token-file=token")
    costs: dict[str, list[Cost]] = {"etcdutl": [], "file": [], "standard input": []}
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        # A child's peak memory starts at its parent's, so this process has to stay small.
        with ProcessPoolExecutor(1) as pool:
            snapshot = pool.submit(_write_backup, etcdutl, directory, megabytes).result()
        print(f"a snapshot of {snapshot.stat().st_size:,} bytes", flush=True)
        for _ in range(rounds):
            costs["etcdutl"].append(_run([etcdutl, "snapshot", "restore", snapshot], directory))
            shutil.rmtree(directory / "default.etcd")
            costs["file"].append(_run([*verify, snapshot], directory))
            with subprocess.Popen(["cat", snapshot], stdout=subprocess.PIPE) as cat:
                costs["standard input"].append(_run([*verify, "-"], directory, cat.stdout))
    return {name: min(runs) for name, runs in costs.items()}


def _write_backup(etcdutl: Path, directory: Path, megabytes: int) -> Path:
    """Write a token and a snapshot whose pages etcd has laid out, and return its path."""
    generator = random.Random(1)  # noqa: S311

    def build_write(number: int) -> tuple[str, bytes]:
        name = f"object-{number}-of-a-workload"
        data = bytes(generator.randrange(_MAX_VALUE_BYTES))
        value = builder.build_object(name, builder.nest(2, 2, data))
        if number % 8:
            return f"/registry/configmaps/team-{number % 200}/{name}", value
        return f"/registry/secrets/team-{number % 200}/{name}", encrypt_secret(value)

    (directory / "token").write_text(builder.PASSWORD)
    path = directory / "member/snap/db"
    path.parent.mkdir(parents=True)
    writes = map(build_write, range(megabytes * _KEYS_PER_MEGABYTE))
    path.write_bytes(builder.build_snapshot(base=chain(builder.WRITES, writes)))
    _run([etcdutl, "defrag", f"--data-dir={directory}"], directory)
    with path.open("r+b") as file:
        meta = find_meta(file.read(HEADER_BYTES))
        assert meta is not None
        file.truncate(meta.database_bytes)
        file.seek(0)
        file.write(hashlib.file_digest(file, "sha256").digest())
    return path


def _run(command: list[str | Path], directory: Path, stdin: IO[bytes] | None = None) -> Cost:
    """Run a command and return its cost, or exit with its output if it fails."""
    # With an inventory, the verification would contact that cluster.
    environment = {name: value for name, value in os.environ.items() if name != "RKE2_INVENTORY"}
    with (directory / "output").open("w+") as output:
        process = subprocess.Popen(
            command, cwd=directory, env=environment, stdin=stdin, stdout=output, stderr=output
        )
        _, process.returncode, usage = os.wait4(process.pid, 0)
        if process.returncode:
            output.seek(0)
            raise SystemExit(f"{command[0]} failed:\n{output.read()}")
    return Cost(usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024 / 1e6)


if __name__ == "__main__":
    raise SystemExit(main())
