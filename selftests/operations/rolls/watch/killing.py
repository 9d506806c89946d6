"""A pytest plugin that sends SIGKILL to its own run after it has made KILL_AFTER changes.

A change is an event of the roll or a write to the API. Between two of them the cluster looks the
same to the next run, so this covers every point at which a run can die. WORKSTATION gives the
run another host name, and KILL_SIGNAL is the number of another signal to send.
"""

import os
import platform
import signal

from rke2_acceptance.cluster.queries.requests import KubeChange
from rke2_acceptance.cluster.transport.remote_client import RemoteClient


def pytest_configure():
    if name := os.environ.get("WORKSTATION"):
        platform.node = lambda: name
    send, changes = RemoteClient._send_one, []

    def send_and_die(self, request, interruptions):
        result = send(self, request, interruptions)
        if isinstance(request, KubeChange) or b'"event"' in (getattr(request, "stdin", 0) or b""):
            changes.append(request)
            if len(changes) == int(os.environ["KILL_AFTER"]):
                os.kill(os.getpid(), int(os.environ.get("KILL_SIGNAL", signal.SIGKILL)))
        return result

    RemoteClient._send_one = send_and_die
