"""The child processes of `rke2`, with RKE2's log files and its reaction when one of them exits."""

from __future__ import annotations

import os
import signal
import subprocess
import threading
import time
from typing import TYPE_CHECKING, Final

from .. import journal
from ..paths import AGENT, DATA

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

_KUBELET_LOG: Final = AGENT / "logs/kubelet.log"
_CONTAINERD_LOG: Final = AGENT / "containerd/containerd.log"
_HELM_CONTROLLER_LOG: Final = AGENT / "logs/helm-controller.log"
_KUBELET_RESTART_SECONDS: Final = 5.0


def start_containerd(config: Path) -> None:
    """Start containerd. If it exits, so does this process."""
    # RKE2's killall recognizes the shims by the directory from which they were started.
    path = f"PATH={(DATA / 'bin').resolve()}:{os.environ['PATH']}"

    def run() -> None:
        ending = _run_child(["env", path, "containerd", "-c", str(config)], _CONTAINERD_LOG)
        journal.error(f'Shutdown request received: "containerd exited: {ending}"')
        # The main thread may be waiting for a pod that will now never start.
        os._exit(1)

    journal.info(f"Logging containerd to {_CONTAINERD_LOG}")
    journal.info(f"Running containerd -c {config}")
    threading.Thread(target=run, daemon=True).start()


def start_kubelet(argv: Sequence[str]) -> None:
    """Start the kubelet, and start it again whenever it exits. The unit stays active meanwhile."""

    def run() -> None:
        while True:
            ending = _run_child(argv, _KUBELET_LOG)
            journal.error(f"Kubelet exited: {ending}")
            time.sleep(_KUBELET_RESTART_SECONDS)

    journal.info(f"Running kubelet {' '.join(argv[1:])}")
    threading.Thread(target=run, daemon=True).start()


def start_helm_controller(argv: Sequence[str]) -> None:
    """Start helm-controller. It is a part of the real `rke2`, so its exit ends this process."""

    def run() -> None:
        ending = _run_child(argv, _HELM_CONTROLLER_LOG)
        last_lines = _HELM_CONTROLLER_LOG.read_bytes().splitlines()[-5:]
        if any(b"leaderelection lost" in line for line in last_lines):
            journal.fatal("leaderelection lost for rke2")
        else:
            journal.fatal(f"helm-controller exited: {ending}")
        os._exit(1)

    threading.Thread(target=run, daemon=True).start()


def _run_child(argv: Sequence[str], log: Path) -> str:
    """Run a child that cannot outlive this process, and return how it ended in Go's words."""
    log.parent.mkdir(exist_ok=True)
    with log.open("ab") as stream:
        status = subprocess.call(
            ["setpriv", "--pdeathsig", "KILL", "--", *argv], stdout=stream, stderr=subprocess.STDOUT
        )
    if status < 0:
        return f"signal: {signal.strsignal(-status)}".lower()
    return f"exit status {status}"
