"""What was renamed in `rke2_acceptance`. docs/compatibility.md explains how to add an entry."""

from typing import Final

from rke2_acceptance.compat.table import Renames
from rke2_acceptance.compat.tables import attributes, keywords, methods, modules, names, values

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

RENAMES: Final = Renames(
    modules=modules.MODULES,
    names=names.NAMES,
    keywords=keywords.KEYWORDS,
    methods=methods.METHODS,
    attributes=attributes.ATTRIBUTES,
    values=values.VALUES,
)
