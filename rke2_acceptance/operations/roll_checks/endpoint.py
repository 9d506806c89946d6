"""Checks that clients can use a server through the endpoint that all servers share."""

from rke2_acceptance.cluster.queries.findings import Fix, PermanentFinding
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.components.nodes.api import Api, check_api_ready
from rke2_acceptance.components.nodes.certificates import Certificates
from rke2_acceptance.components.nodes.rke2_config import CONFIG_PATH
from rke2_acceptance.components.nodes.start_rules.settings_on_disk import (
    covers_name,
    get_shared_host,
)
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext


def check_endpoint(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the server's certificate has the endpoint's name, and it is ready.

    A request to the endpoint cannot show this alone, because it may reach any other server.
    """
    node = roll.node
    host = get_shared_host(roll.cluster)
    assert host is not None
    names = yield roll.query(Certificates).served_names.subquery(
        node, roll.cluster.network.api_port
    )
    if covers_name(names, host):
        readyz = yield roll.query(Api).readyz_through_vip.subquery()
        roll.record_observed(
            f"The API certificate of {node.name} is valid for {host}, where /readyz answered with "
            f"{readyz}.",
            "node.endpoint",
        )
        return check_api_ready(readyz, roll.cluster)
    finding = PermanentFinding(
        f"its API certificate is not valid for {host}, so clients of that endpoint reject it",
        where=node.name,
        details=[f"it is valid for {excerpt(', '.join(names))}"],
        fix=(
            Fix(
                f"add {host} to `tls-san` in {CONFIG_PATH} on {node.name}",
                Effect.HARMLESS,
                edits=Edit.SETTING,
            ),
            Fix(
                f"on {node.name}: sudo systemctl restart rke2-server --no-block", Effect.STOPS_NODE
            ),
        ),
    )
    return (finding,)
