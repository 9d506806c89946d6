"""A pytest plugin that interrupts a run when a gate has logged a given step or latch line.

At that moment, the command that the line announces has not been sent yet. `KILL_GATE` and `KILL_AT`
select the line, and its step and state are written to the file `KILL_NOTE`.

`KILL_WITH` is a signal name, `raise` (simulates a bug in the suite), `full` (simulates a full
disk), or a command for the lab's control socket `KILL_CONTROL`: `cut [SECONDS]`, `stop` or `hold`.
"""

import errno
import os
import signal
import socket
import subprocess
from itertools import count
from pathlib import Path

from rke2_acceptance.cluster.queries.milestones import INSPECTED_AFTERWARDS
from rke2_acceptance.records.applylog import ledger
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind

_write = Ledger.append
_steps = count(1)


def pytest_configure():
    """Intercept every line that is written to the apply log."""
    if "KILL_GATE" in os.environ:
        Ledger.append = _append


def _append(self, kind, /, **fields):
    line = _write(self, kind, **fields)
    wanted, at = os.environ["KILL_GATE"], os.environ["KILL_AT"]
    is_gate_line = kind in {LineKind.STEP, LineKind.LATCH} and fields.get("gate") == wanted
    is_drill_step = is_gate_line and fields["step"] != INSPECTED_AFTERWARDS
    label = f"{fields.get('step')}: {fields.get('state')}: {fields.get('host')}"
    if is_drill_step and at in {str(next(_steps)), label}:
        _interrupt(f"{fields['step']}: {fields['state']}")
    return line


def _interrupt(step):
    """Record the step, and interrupt the run as `KILL_WITH` specifies."""
    Path(os.environ["KILL_NOTE"]).write_text(step)
    action = os.environ["KILL_WITH"]
    if action.startswith("SIG"):
        os.kill(os.getpid(), getattr(signal, action))
    elif action.startswith("ip route "):
        subprocess.run(action.split(), check=True)
    elif action == "raise":
        raise KeyError("boom")
    elif action == "full":
        ledger.write_all = _raise_disk_full
    else:
        _send_to_lab(action)


def _raise_disk_full(*_):
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def _send_to_lab(command):
    """Send a command to the lab's control socket and wait until it has been carried out."""
    with socket.socket(socket.AF_UNIX) as control:
        control.connect(os.environ["KILL_CONTROL"])
        control.sendall(command.encode())
        control.shutdown(socket.SHUT_WR)
        control.recv(1)
