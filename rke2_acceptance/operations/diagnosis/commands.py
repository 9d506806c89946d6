"""Adapts the commands in a finding's advice to the way in which the run reaches the cluster."""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.inventory.cluster import Cluster
from rke2_acceptance.cluster.queries.findings import Finding, Fix, reword
from rke2_acceptance.cluster.queries.kube.objects import UNAVAILABLE_CAUSE
from rke2_acceptance.cluster.transport.adaptation import remove_sudo
from rke2_acceptance.common.findings.repairs import Effect

_KUBECTL: Final = re.compile(
    r"(?:^|(?<=[`(])|(?<=[:;|&] ))kubectl(?= )(?! '?--(?:kubeconfig|context)=)"
)
_UNAVAILABLE_API_FIX: Final = Fix(
    "The API server is starting, or cannot reach etcd or the service behind this request. Try "
    "again in a minute. If it still fails, run health with `--ssh`, which also checks the servers.",
    Effect.HARMLESS,
)


def adapt_commands(finding: Finding, cluster: Cluster) -> Finding:
    """Return the finding with commands that the SSH user can run as they are printed.

    A node whose login is root may not have sudo. Someone who gave only `--ssh` may have no
    kubeconfig, and RKE2 puts neither its kubectl on the PATH nor its kubeconfig in reach.
    """
    if cluster.api_login:
        return _adapt_to_kubeconfig(finding, cluster.api_login.kubectl)
    as_root = tuple(f"on {node.name}: " for node in cluster.nodes if not node.login.sudo)
    prefix = ""
    for server in cluster.api_servers:
        if cluster.discovered and server.name == cluster.admin_host:
            paths = server.paths or Rke2Paths()
            variable = f"KUBECONFIG={paths.kubeconfig}"
            prefix = f"on {server.name}: sudo env {variable} {paths.data_dir}/bin/"

    def adapt[H: str](steps: Sequence[H]) -> tuple[H, ...]:
        texts = [prefix + step if step.startswith("kubectl ") else step for step in steps]
        texts = [remove_sudo(text) if text.startswith(as_root) else text for text in texts]
        return tuple(map(reword, steps, texts, strict=True))

    return finding.copy_with(diagnose=adapt(finding.diagnose), fix=adapt(finding.fix))


def _adapt_to_kubeconfig(finding: Finding, kubectl: str) -> Finding:
    """Return the finding with commands that name the run's kubeconfig.

    The operator's current context may be another cluster. A command on a host is kept only if it
    is the repair, or if there is no other way to look.
    """

    def adapt[H: str](steps: Iterable[H]) -> tuple[H, ...]:
        return tuple(
            step if step.startswith("on ") else reword(step, _KUBECTL.sub(lambda _: kubectl, step))
            for step in steps
        )

    if finding.cause == UNAVAILABLE_CAUSE and not finding.fix:
        finding = finding.copy_with(fix=(_UNAVAILABLE_API_FIX,))
    local = [step for step in finding.diagnose if not step.startswith("on ")]
    return finding.copy_with(diagnose=adapt(local or finding.diagnose), fix=adapt(finding.fix))
