"""A runner's plugin: strikes when a gate has written its n-th line of a step or a latch.

What the line announces is not sent yet. Told by the environment: `KILL_GATE`, `KILL_AT`, and
`KILL_NOTE`, the file that gets the step and its state when it has come to that. `KILL_WITH` is a
signal's name; `raise`, a defect of ours; `full`, a disk without room; or an order for the lab,
which `KILL_CONTROL` is the socket of: `cut` and the seconds it lasts, `stop`, `hold`.
"""

import errno
import os
import signal
import socket
import subprocess
from itertools import count
from pathlib import Path

from rke2_acceptance.applylog import ledger
from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.queries.milestones import INSPECTED_AFTERWARDS

_write = Ledger.append
_steps = count(1)


def pytest_configure():
    """Look at every line that is written."""
    if "KILL_GATE" in os.environ:
        Ledger.append = _append


def _append(self, kind, /, **fields):
    line = _write(self, kind, **fields)
    wanted, at = os.environ["KILL_GATE"], os.environ["KILL_AT"]
    told = kind in {LineKind.STEP, LineKind.LATCH} and fields.get("gate") == wanted
    own = told and fields["step"] != INSPECTED_AFTERWARDS
    named = f"{fields.get('step')}: {fields.get('state')}: {fields.get('host')}"
    if own and at in {str(next(_steps)), named}:
        _strike(f"{fields['step']}: {fields['state']}")
    return line


def _strike(step):
    Path(os.environ["KILL_NOTE"]).write_text(step)
    means = os.environ["KILL_WITH"]
    if means.startswith("SIG"):
        os.kill(os.getpid(), getattr(signal, means))
    elif means.startswith("ip route "):
        subprocess.run(means.split(), check=True)
    elif means == "raise":
        raise KeyError("boom")
    elif means == "full":
        ledger.write_all = _no_room
    else:
        _order(means)


def _no_room(*_):
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def _order(means):
    with socket.socket(socket.AF_UNIX) as control:
        control.connect(os.environ["KILL_CONTROL"])
        control.sendall(means.encode())
        control.shutdown(socket.SHUT_WR)
        control.recv(1)
