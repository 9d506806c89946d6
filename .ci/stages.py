"""Runs make targets in turn, except those that have already passed at this commit.

Each attempt keeps its stamp, output and reports in a directory below build/checks/TARGET/, which
the target finds in $STAGE_REPORTS. The exit status is 0 only if every target has passed.

The run goes on after a failure, and starts with the stage that has waited longest. The budget never
ends a running stage, but none starts unless its last pass would fit. Older passes are listed with
their commits. A skipped selftest fails its stage.
"""

import argparse
import json
import math
import os
import signal
import subprocess
import time
from contextlib import suppress
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path

CHECKS = Path("build/checks")
MODIFIED = " with uncommitted changes"
# A pass with other values of these variables has tested something else.
SETTINGS = ("RKE2_LAB_VERSION", "RKE2_LAB_RELEASE", "PYTEST_ADDOPTS")


@dataclass
class Stamp:
    """The record of one attempt at a stage."""

    started: str
    commit: str
    result: str = "interrupted"
    seconds: int = 0

    def __str__(self) -> str:
        return f"{self.result} at {self.commit} in {self.seconds} s"


def run_git(*arguments: str) -> str:
    """Return what Git prints, including its errors."""
    process = subprocess.run(["git", *arguments], capture_output=True, text=True, check=False)
    return (process.stdout + process.stderr).strip()


def describe_checkout() -> str:
    """Return the commit, followed by whatever makes this run differ from it."""
    commit = run_git("rev-parse", "--short=12", "HEAD")
    # An error of Git counts as a change too, so nothing is skipped outside a repository.
    changes = run_git("status", "--porcelain", "--untracked-files=normal")
    settings = [f"{name}={os.environ[name]}" for name in SETTINGS if os.environ.get(name)]
    return " ".join([commit, *settings]) + (MODIFIED if changes else "")


def read_stamps(stage: str) -> list[Stamp]:
    """Return the stamps of a stage, newest first."""
    stamps = []
    for path in sorted((CHECKS / stage).glob("*/stamp.json"), reverse=True):
        try:
            stamps.append(Stamp(**json.loads(path.read_bytes())))
        except TypeError, ValueError:
            stamps.append(Stamp(path.parent.name, "an unknown commit"))
    return stamps


def find_last_pass(stage: str) -> Stamp | None:
    """Return the stamp of the stage's latest pass at any commit."""
    return next((stamp for stamp in read_stamps(stage) if stamp.result == "passed"), None)


def find_valid_pass(stage: str, checkout: str, run_started: str) -> Stamp | None:
    """Return the stamp of the latest attempt with this checkout, if it has passed."""
    for stamp in read_stamps(stage):
        if stamp.commit == checkout:
            is_same_code = not checkout.endswith(MODIFIED) or stamp.started >= run_started
            return stamp if stamp.result == "passed" and is_same_code else None
    return None


def format_now() -> str:
    """Return the time in a form that sorts, and that can name a directory."""
    return f"{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}"


def run_stage(stage: str) -> None:
    """Run a target and stamp it. The stamp is written first, so that a killed run leaves one."""
    stamp = Stamp(format_now(), describe_checkout())
    directory = CHECKS / stage / stamp.started
    directory.mkdir(parents=True)
    (directory / "stamp.json").write_text(json.dumps(asdict(stamp)))
    print(f"==> {stage}: {directory}/output.txt", flush=True)
    start = time.monotonic()
    # Options of the calling make, such as --ignore-errors, could turn a failure into a pass.
    environment = os.environ | {"MAKEFLAGS": "", "STAGE_REPORTS": str(directory.resolve())}
    command = ["make", "--no-print-directory", stage]
    with (directory / "output.txt").open("wb") as output:
        process = subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
    try:
        stamp.result = "failed" if process.wait() else "passed"
    finally:
        # Let an interrupted stage stop its lab, which the next run needs.
        process.wait()
        stamp.seconds = round(time.monotonic() - start)
        if describe_checkout() != stamp.commit:
            stamp.commit += ", which changed during the stage,"
        (directory / "stamp.json").write_text(json.dumps(asdict(stamp)))
    print(f"    {stage}: {stamp}", flush=True)


def describe_stage(stage: str) -> str:
    """Return the latest result of a stage and, unless it is a pass, the latest pass."""
    stamps = read_stamps(stage)
    if not stamps:
        return "has never run"
    if stamps[0].result == "passed":
        return str(stamps[0])
    evidence = CHECKS / stage / stamps[0].started
    return f"{stamps[0]} (see {evidence}); {find_last_pass(stage) or 'has never passed'}"


def main() -> int:
    """Run the stages that remain and fit into the budget, and then list all of them."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=math.inf, help="the time budget")
    parser.add_argument("stages", nargs="+", metavar="TARGET")
    options = parser.parse_args()
    started = format_now()
    deadline = time.monotonic() + options.minutes * 60
    # The stage that has waited longest goes first, so that a failure cannot use up every budget.
    order = sorted(options.stages, key=lambda name: [stamp.started for stamp in read_stamps(name)])
    # Treat SIGTERM like Ctrl-C, or the stage would go on unnoticed beside the next run.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt):
        for stage in order:
            last_pass = find_last_pass(stage)
            fits = time.monotonic() + (last_pass.seconds if last_pass else 0) < deadline
            if fits and not find_valid_pass(stage, describe_checkout(), started):
                run_stage(stage)

    checkout = describe_checkout()
    passes = {stage: find_valid_pass(stage, checkout, started) for stage in options.stages}
    remaining = [stage for stage, stamp in passes.items() if stamp is None]
    for stage, stamp in passes.items():
        print(f"{'done' if stamp else 'REMAINS':8}{stage:30} {stamp or describe_stage(stage)}")
    print(f"Stages that remain at {checkout}: {len(remaining)} of {len(options.stages)}.")
    return 1 if remaining else 0


if __name__ == "__main__":
    raise SystemExit(main())
