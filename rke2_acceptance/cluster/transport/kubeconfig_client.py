"""The client of a run that has only the user's kubeconfig, and no SSH."""

from collections.abc import Callable, Sequence
from typing import Final

from rke2_acceptance.cluster.queries.deadline import Stopwatch
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.requests import WORKSTATION, KubeGet, NoResponse
from rke2_acceptance.cluster.transport.errors import TransportError, do_nothing
from rke2_acceptance.cluster.transport.kube.direct_transport import DirectKubeTransport
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import HostCommand, Request, Result
lazy from rke2_acceptance.cluster.transport.kube.user_kubeconfig import UserKubeconfig
lazy from rke2_acceptance.cluster.transport.ssh.runner import HostRunner

ONLY_A_KUBECONFIG: Final = Finding(
    "not sent: this run has only a kubeconfig, and only reads from the Kubernetes API",
    hint=Fix("to reach the hosts, use --ssh=USER@SERVER instead of --kubeconfig and --context"),
    cause="this run has only a kubeconfig",
)
"""The reason in the `NoResponse` of every request other than a `KubeGet`."""


class _NoSshTransport(BastionTransport):
    """A transport without hosts, so that no SSH configuration, key or agent is ever read."""

    def extend(self, cluster: Cluster) -> None:
        """Switch to a fuller description of the cluster, which need not have any node yet."""
        self.cluster = cluster
        self.tunnel_origin = WORKSTATION
        self._origins = []

    @property
    def _hosts(self) -> dict[str, HostRunner]:
        """Return no hosts."""
        return {}

    def get_host(self, name: str) -> HostRunner:  # noqa: ARG002
        """Raise `TransportError`, because no host can be reached."""
        raise TransportError(ONLY_A_KUBECONFIG)


class KubeconfigClient(RemoteClient):
    """A `RemoteClient` that sends each `KubeGet` straight to the kubeconfig's server.

    It sends no other kind of request. Call `user_kubeconfig.log_in()` first if a plugin may need
    the terminal.
    """

    def __init__(
        self,
        cluster: Cluster,
        user_kubeconfig: UserKubeconfig,
        *,
        progress: Callable[[str], object] = do_nothing,
    ) -> None:
        self.user_kubeconfig = user_kubeconfig
        super().__init__(cluster, _NoSshTransport(cluster), progress=progress)

    def start_login(self, *, needs_api: bool = False) -> None:
        """Do nothing, because there is no host to log in to."""

    def prefetch(self, requests: Sequence[Request]) -> None:
        """Fill the cache. Commands are not bundled, because none is sent."""
        missing = [request for request in dict.fromkeys(requests) if request not in self._cache]
        self._cache.update(self._send_in_parallel(missing, show_progress=True))

    def stream(self, request: HostCommand, on_line: Callable[[str | None], None]) -> Result:  # noqa: ARG002
        """Return the result of a command that is not sent."""
        return self.send([request])[request]

    def close(self) -> None:
        """Close every connection."""
        # Counting this as an interruption keeps an aborted request from being sent again.
        self.bastion.interrupt()
        self._kube.interrupt()

    def _create_kube_transport(self, _: Callable[[str], object], /) -> DirectKubeTransport:
        """Return the transport to the kubeconfig's server."""
        return DirectKubeTransport(self.cluster, self.bastion, self.user_kubeconfig)

    def _send_one(self, request: Request, interruptions: int) -> Result:
        """Send a `KubeGet`, and refuse any other request."""
        if isinstance(request, KubeGet):
            return super()._send_one(request, interruptions)
        return NoResponse(request, ONLY_A_KUBECONFIG, *Stopwatch().read())
