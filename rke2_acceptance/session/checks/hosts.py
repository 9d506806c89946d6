"""Chooses the hosts on which a custom check runs: `nodes`, `--hosts` or `testinfra_hosts`."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final

import pytest

from rke2_acceptance.gates import group_nodes_by_role
from rke2_acceptance.inventory.names import expand_host_name
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.transport.hostspecs import HostResolver, HostTarget

_RESOLVER: Final[pytest.StashKey[HostResolver]] = pytest.StashKey()
_TESTINFRA_OPTIONS: Final = ("connection", "sudo", "sudo_user", "ansible_inventory")
_CHOOSE_HOSTS_HINT: Final = "Choose the hosts with --hosts=NAME,… or @pytest.mark.nodes(…)"


def get_host_resolver(config: pytest.Config) -> HostResolver:
    """Return the run's resolver of host specifications."""
    from rke2_acceptance.transport.hostspecs import HostResolver

    if _RESOLVER not in config.stash:
        options = {name: config.getoption(name, None) for name in _TESTINFRA_OPTIONS}
        config.stash[_RESOLVER] = HostResolver(config.stash[CLUSTER], options)
    return config.stash[_RESOLVER]


def provide_molecule_inventory(config: pytest.Config) -> None:
    """Let test files that read Molecule's inventory be imported without Molecule or Ansible."""
    from testinfra.utils import ansible_runner

    from rke2_acceptance.transport.hostspecs import MOLECULE_INVENTORY_VARIABLE

    suite_inventory, read_inventory = (
        str(config.stash[CLUSTER].source),
        ansible_runner.get_ansible_inventory,
    )

    def get_ansible_inventory(ansible_config: object, path: str | None) -> Any:
        if path == suite_inventory:
            return get_host_resolver(config).as_ansible_inventory()
        return read_inventory(ansible_config, path)

    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    patch.setattr(ansible_runner, "get_ansible_inventory", get_ansible_inventory)
    if not os.environ.get(MOLECULE_INVENTORY_VARIABLE):
        patch.setenv(
            MOLECULE_INVENTORY_VARIABLE,
            config.getoption("ansible_inventory", None) or suite_inventory,
        )


def uses_inventory_hosts(config: pytest.Config, module: object) -> bool:
    """Return whether a module's `testinfra_hosts` is mapped to the inventory.

    If the inventory was only found in the environment, the module may belong to another project.
    Then it is mapped only if it names hosts of that inventory.
    """
    from rke2_acceptance.transport.hostspecs import UnknownHostError

    if invocation.is_suite_run(config):
        return True
    specs = _get_testinfra_hosts(module)
    try:
        if not specs or invocation.has_testinfra_target(config) or not target.load_cluster(config):
            return False
        groups = invocation.is_explicit_suite_run(config)
        return all(get_host_resolver(config).resolve(spec, use_groups=groups) for spec in specs)
    except (UnknownHostError, pytest.UsageError):
        return False


def build_host_parameters(metafunc: pytest.Metafunc, cluster: Cluster) -> list[Any]:
    """Return a parameter of `host` for each host of the test, or raise `UsageError`."""
    targets = list(dict.fromkeys(_select_hosts(metafunc, cluster)))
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


def _select_hosts(metafunc: pytest.Metafunc, cluster: Cluster) -> list[HostTarget]:
    """Return a test's hosts from `nodes`, `--hosts` or `testinfra_hosts`, or else all nodes."""
    config, specs = metafunc.config, _get_testinfra_hosts(metafunc.module)
    marker = metafunc.definition.get_closest_marker("nodes")
    # Overriding the hosts must not take root away from a file that was written for it.
    sudo = _get_common_sudo_options(specs or [])
    if config.getoption("connection", None) not in {None, "ansible", "ssh", "safe-ssh", "paramiko"}:
        raise pytest.UsageError("--connection: hosts of the inventory are reached only by SSH")
    if marker:
        return _resolve_hosts(
            config, _expand_nodes_marker(marker, cluster), "nodes", connection="ssh", **sudo
        )
    if (option := config.getoption("hosts", None)) is not None:
        return _resolve_hosts(
            config, [spec.strip() for spec in option.split(",")], "--hosts", **sudo
        )
    if specs is None:
        return _resolve_hosts(config, ["all"], "nodes", connection="ssh")
    if not specs and os.environ.get("MOLECULE_INVENTORY_FILE") == str(cluster.source):
        raise pytest.UsageError(
            "testinfra_hosts is empty. If it names an Ansible group, give "
            f"--ansible-inventory=PATH. Otherwise: {_CHOOSE_HOSTS_HINT}"
        )
    return _resolve_hosts(config, specs, "testinfra_hosts")


def _get_testinfra_hosts(module: object) -> list[str] | None:
    """Return the module's `testinfra_hosts` as a list, or None if it has none."""
    specs = getattr(module, "testinfra_hosts", None)
    if specs is None:
        return None
    if isinstance(specs, str) or not isinstance(specs, Iterable):
        specs = [specs]
    # To testinfra, None is the local machine.
    return ["local://" if spec is None else str(spec) for spec in specs]


def _get_common_sudo_options(specs: list[str]) -> dict[str, Any]:
    """Return the sudo options that all host specifications share, or an empty dict."""
    from testinfra.backend import parse_hostspec

    queries = [parse_hostspec(f"ssh://?{spec.partition('?')[2]}")[1] for spec in specs]
    users = {query.get("sudo_user", "root") if query.get("sudo") else None for query in queries}
    return {"sudo": True, "sudo_user": users.pop()} if len(users) == 1 and all(users) else {}


def _resolve_hosts(
    config: pytest.Config, specs: list[str], source: str, **options: Any
) -> list[HostTarget]:
    """Return the hosts for the specifications, or raise a `UsageError` that names `source`."""
    from rke2_acceptance.transport.hostspecs import UnknownHostError

    if not all(specs):
        raise pytest.UsageError(f"{source} has an empty name: is a variable unset?")
    try:
        return [
            host for spec in specs for host in get_host_resolver(config).resolve(spec, **options)
        ]
    except UnknownHostError as error:
        advice = f". {_CHOOSE_HOSTS_HINT}" if source == "testinfra_hosts" else ""
        raise pytest.UsageError(f"{source}: {error}{advice}") from None


def _expand_nodes_marker(marker: pytest.Mark, cluster: Cluster) -> list[str]:
    """Return the host names for the roles and names in a `nodes` marker."""
    machines = (*cluster.nodes, cluster.bastion, cluster.gateway)
    roles = group_nodes_by_role(cluster)
    roles = {"server": roles["control-plane"], "agent": roles["worker"]} | roles
    hosts_by_name = roles | {machine.name: [machine.name] for machine in machines if machine}
    wanted = [expand_host_name(str(name), hosts_by_name) for name in marker.args]
    wrong = [name for name in wanted if name not in hosts_by_name]
    if wrong or marker.kwargs or not any(hosts_by_name[name] for name in wanted):
        raise pytest.UsageError(
            f"nodes({', '.join(map(repr, wrong or wanted))}) names no host of {cluster.name}; "
            f"it takes one or more of: "
            f"{', '.join(name for name in hosts_by_name if hosts_by_name[name])}"
        )
    return [host for name in wanted for host in hosts_by_name[name]]
