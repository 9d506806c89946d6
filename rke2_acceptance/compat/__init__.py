"""Keeps programs that were written for earlier releases working; see docs/compatibility.md."""

from typing import Final

RENAMED_FIXTURES: Final = {
    "echoes": "ping",
    "flips": "ceph_routing",
    "held": "recorded_facts",
    "knocks": "tcp_probe",
    "own_secret": "probe_secret",
    "scene": "drill_context",
    "standing": "current_verdicts",
    "trial": "sandbox",
    "vitals": "node_heartbeat",
}
"""Old names of pytest fixtures, and their new names."""
