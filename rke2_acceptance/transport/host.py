"""testinfra's `Host`, changed so that a failed query never reads as a "no"."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from testinfra.backend import parse_hostspec
from testinfra.host import Host

from rke2_acceptance.queries.requests import WORKSTATION
from rke2_acceptance.transport import host_modules
from rke2_acceptance.transport.backend import BastionBackend
from rke2_acceptance.transport.hostspecs import HostResolver, HostTarget, UnknownHostError

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from contextlib import AbstractContextManager

    from testinfra.backend.base import CommandResult

    from rke2_acceptance.transport.remote_client import RemoteClient


class ClusterHost(Host):  # type: ignore[misc]  # testinfra is not typed
    """One host of the inventory, or the workstation."""

    def __init__(
        self, client: RemoteClient, target: HostTarget | str, resolver: HostResolver | None = None
    ) -> None:
        resolver = resolver or HostResolver(client.cluster)
        if isinstance(target, str):
            target = _require_single_target(resolver.resolve(target, connection="ssh"))
        super().__init__(BastionBackend(client, target, resolver))
        self.backend.set_host(self)

    def __getattr__(self, name: str) -> Any:
        module = None
        if name in host_modules.LINUX_MODULES and self.backend.hostname != WORKSTATION:
            # Every node has Linux and systemd; detecting that would take four round trips.
            module = type(name, (host_modules.LINUX_MODULES[name],), {"_host": self})
        module = host_modules.patch_testinfra_module(name, module or super().__getattr__(name))
        setattr(self, name, module)
        return module

    def sudo(self, user: str | None = None) -> AbstractContextManager[None]:
        """Return a context manager in which commands run as that user, by default root."""
        context: AbstractContextManager[None] = self.backend.run_as(user or "root")
        return context

    def get_host(self, hostspec: str, **options: Any) -> ClusterHost:
        """Return another host of the inventory, or the workstation for `local://`."""
        return self._connect(_require_single_target(self._resolve(hostspec, options)))

    def get_hosts(self, hosts: Iterable[str], **options: Any) -> list[ClusterHost]:
        """Return the hosts that these specifications name, each once."""
        targets = (target for spec in hosts for target in self._resolve(spec, options))
        return [self._connect(target) for target in dict.fromkeys(targets)]

    def _resolve(self, spec: str, options: dict[str, Any]) -> list[HostTarget]:
        """Return the targets that a testinfra host specification selects."""
        if spec.startswith("local://"):
            options = parse_hostspec(spec)[1] | options
            user = (options.get("sudo_user") or "root") if options.get("sudo") else None
            return [HostTarget(WORKSTATION, user)]
        return list(self.backend.resolver.resolve(spec, **options))

    def _connect(self, target: HostTarget) -> ClusterHost:
        """Return a `ClusterHost` for the target that shares this host's client."""
        return ClusterHost(self.backend.client, target, self.backend.resolver)

    def run_expect(
        self, expected: Sequence[int], command: str, *args: str, **options: Any
    ) -> CommandResult:
        """Return the result if its exit code is expected; otherwise the check is inconclusive."""
        result = self.run(command, *args, expected=expected, **options)
        if result.rc not in expected:
            raise host_modules.unexpected_exit_error(result)
        return result

    def check_output(self, command: str, *args: str, **options: Any) -> str:
        """Return the command's output; if it fails, the check is inconclusive."""
        return str(self.run_expect([0], command, *args, **options).stdout.rstrip("\r\n"))


def _require_single_target(targets: list[HostTarget]) -> HostTarget:
    """Return the only target, or raise `UnknownHostError` if there are several."""
    if len(targets) > 1:
        names = ", ".join(target.name for target in targets)
        raise UnknownHostError(f"get_host takes one host, but this names several: {names}")
    return targets[0]
