"""Chooses the hosts on which a custom check runs: `nodes`, `--hosts` or `testinfra_hosts`."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final

import pytest

from rke2_acceptance.inventory.names import full_name
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments import choice
from rke2_acceptance.session.order.prerequisites import by_role
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.reach.hostspecs import HostResolver, HostTarget

_RESOLVER: Final[pytest.StashKey[HostResolver]] = pytest.StashKey()
_TESTINFRA_OPTIONS: Final = ("connection", "sudo", "sudo_user", "ansible_inventory")
_OVERRIDE: Final = "Choose the hosts with --hosts=NAME,… or @pytest.mark.nodes(…)"


def resolver(config: pytest.Config) -> HostResolver:
    """Return the run's resolver of host specifications."""
    from rke2_acceptance.reach.hostspecs import HostResolver

    if _RESOLVER not in config.stash:
        options = {name: config.getoption(name, None) for name in _TESTINFRA_OPTIONS}
        config.stash[_RESOLVER] = HostResolver(config.stash[CLUSTER], options)
    return config.stash[_RESOLVER]


def provide_molecule_inventory(config: pytest.Config) -> None:
    """Let test files that read Molecule's inventory be imported without Molecule or Ansible."""
    from testinfra.utils import ansible_runner

    from rke2_acceptance.reach.hostspecs import MOLECULE_INVENTORY

    ours, read_inventory = str(config.stash[CLUSTER].source), ansible_runner.get_ansible_inventory

    def get_ansible_inventory(ansible_config: object, path: str | None) -> Any:
        if path == ours:
            return resolver(config).as_ansible_inventory()
        return read_inventory(ansible_config, path)

    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    patch.setattr(ansible_runner, "get_ansible_inventory", get_ansible_inventory)
    if not os.environ.get(MOLECULE_INVENTORY):
        patch.setenv(MOLECULE_INVENTORY, config.getoption("ansible_inventory", None) or ours)


def are_ours(config: pytest.Config, module: object) -> bool:
    """Return whether a module's `testinfra_hosts` is mapped to the inventory.

    If the inventory was only found in the environment, the module may belong to another project.
    Then it is mapped only if it names hosts of that inventory.
    """
    from rke2_acceptance.reach.hostspecs import UnknownHostError

    if choice.meant(config):
        return True
    specs = _module_hosts(module)
    try:
        if not specs or choice.of_testinfra(config) or not target.cluster(config):
            return False
        groups = choice.is_explicit(config)
        return all(resolver(config).resolve(spec, use_groups=groups) for spec in specs)
    except (UnknownHostError, pytest.UsageError):
        return False


def parameters(metafunc: pytest.Metafunc, cluster: Cluster) -> list[Any]:
    """Return a parameter of `host` for each host of the test, or raise `UsageError`."""
    targets = list(dict.fromkeys(_targets(metafunc, cluster)))
    if not targets:
        skip = pytest.mark.skip(reason="testinfra_hosts is empty")
        return [pytest.param(None, id="no-host", marks=skip)]
    uses = Counter(host.name for host in targets)
    return [
        pytest.param(
            host, id=f"{host.user}@{host.name}" if host.user and uses[host.name] > 1 else host.name
        )
        for host in targets
    ]


def _targets(metafunc: pytest.Metafunc, cluster: Cluster) -> list[HostTarget]:
    config, specs = metafunc.config, _module_hosts(metafunc.module)
    marker = metafunc.definition.get_closest_marker("nodes")
    # Overriding the hosts must not take root away from a file that was written for it.
    sudo = _common_sudo(specs or [])
    if config.getoption("connection", None) not in {None, "ansible", "ssh", "safe-ssh", "paramiko"}:
        raise pytest.UsageError("--connection: hosts of the inventory are reached only by SSH")
    if marker:
        return _resolve(config, _marked(marker, cluster), "nodes", connection="ssh", **sudo)
    if (option := config.getoption("hosts", None)) is not None:
        return _resolve(config, [spec.strip() for spec in option.split(",")], "--hosts", **sudo)
    if specs is None:
        return _resolve(config, ["all"], "nodes", connection="ssh")
    if not specs and os.environ.get("MOLECULE_INVENTORY_FILE") == str(cluster.source):
        raise pytest.UsageError(
            "testinfra_hosts is empty. If it names an Ansible group, give "
            f"--ansible-inventory=PATH. Otherwise: {_OVERRIDE}"
        )
    return _resolve(config, specs, "testinfra_hosts")


def _module_hosts(module: object) -> list[str] | None:
    specs = getattr(module, "testinfra_hosts", None)
    if specs is None:
        return None
    if isinstance(specs, str) or not isinstance(specs, Iterable):
        specs = [specs]
    # To testinfra, None is the local machine.
    return ["local://" if spec is None else str(spec) for spec in specs]


def _common_sudo(specs: list[str]) -> dict[str, Any]:
    from testinfra.backend import parse_hostspec

    queries = [parse_hostspec(f"ssh://?{spec.partition('?')[2]}")[1] for spec in specs]
    users = {query.get("sudo_user", "root") if query.get("sudo") else None for query in queries}
    return {"sudo": True, "sudo_user": users.pop()} if len(users) == 1 and all(users) else {}


def _resolve(
    config: pytest.Config, specs: list[str], source: str, **options: Any
) -> list[HostTarget]:
    from rke2_acceptance.reach.hostspecs import UnknownHostError

    if not all(specs):
        raise pytest.UsageError(f"{source} has an empty name: is a variable unset?")
    try:
        return [host for spec in specs for host in resolver(config).resolve(spec, **options)]
    except UnknownHostError as error:
        advice = f". {_OVERRIDE}" if source == "testinfra_hosts" else ""
        raise pytest.UsageError(f"{source}: {error}{advice}") from None


def _marked(marker: pytest.Mark, cluster: Cluster) -> list[str]:
    machines = (*cluster.nodes, cluster.bastion, cluster.gateway)
    known = by_role(cluster) | {machine.name: [machine.name] for machine in machines if machine}
    wanted = [full_name(str(name), known) for name in marker.args]
    wrong = [name for name in wanted if name not in known]
    if wrong or marker.kwargs or not any(known[name] for name in wanted):
        raise pytest.UsageError(
            f"nodes({', '.join(map(repr, wrong or wanted))}) names no host of {cluster.name}; "
            f"it takes one or more of: {', '.join(name for name in known if known[name])}"
        )
    return [host for name in wanted for host in known[name]]
