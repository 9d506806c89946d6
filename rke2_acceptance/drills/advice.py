"""Adapts the commands in advice and in the log to the node on which they run."""

import re
from typing import Any

from rke2_acceptance.cluster.queries.findings import reword
from rke2_acceptance.cluster.transport.adaptation import adapt_command
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

_COMMAND_ON_HOST = re.compile(r"(?P<prefix>\b[Oo]n (?P<host>the node|[\w.-]+): )(?P<command>.*)")


def adapt_advice[H: str](cluster: Cluster, advice: H) -> H:
    """Return the advice with each `on NODE: COMMAND` as it must be typed on that node."""
    names = {"the node", *(node.name for node in cluster.nodes)}

    def adapt(match: re.Match[str]) -> str:
        if match["host"] not in names:
            return match[0]
        return match["prefix"] + adapt_command(cluster, match["host"], match["command"])

    return reword(advice, _COMMAND_ON_HOST.sub(adapt, advice))


def adapt_log_fields(cluster: Cluster, fields: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a step with its command as the host receives it."""
    if "command" in fields and any(node.name == fields.get("host") for node in cluster.nodes):
        return fields | {"command": adapt_command(cluster, fields["host"], fields["command"])}
    return fields
