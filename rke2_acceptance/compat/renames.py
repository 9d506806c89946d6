"""What was renamed in `rke2_acceptance`. docs/compatibility.md explains how to add an entry."""

from typing import Final

from rke2_acceptance.compat.table import Renames
from rke2_acceptance.compat.tables import attributes, keywords, methods, modules, names, values

RENAMED_FIXTURES: Final = {
    "echoes": "ping",
    "flips": "ceph_routing",
    "knocks": "tcp_probe",
    "scene": "drill_context",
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
