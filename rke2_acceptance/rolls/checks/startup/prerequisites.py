"""Checks that a node has the files, the user and the kernel parameters that its settings need."""

from __future__ import annotations

import posixpath
import re
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.nodes.setting_keys import get_component_flags, get_value, is_enabled
from rke2_acceptance.components.nodes.startup import InvalidYamlError, Startup, is_plain_path
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.queries.commands import RKE2_CONFIG
from rke2_acceptance.queries.findings import Diagnose, Finding, Fix, Level, split_into_findings
from rke2_acceptance.queries.host.units import get_rke2_unit_name
from rke2_acceptance.queries.results import excerpt, require_executed, require_success
from rke2_acceptance.rolls.checks.maintenance import build_command
from rke2_acceptance.rolls.checks.startup.nodes import check_nodes_to_restart
from rke2_acceptance.rolls.events import RollKind

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator

    from rke2_acceptance.components.nodes.rke2_config import ConfigValues
    from rke2_acceptance.components.nodes.startup import StartupSettings
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.queries.requests import Result
    from rke2_acceptance.rolls.checks.context import RollContext

REGISTRIES_PATH: Final = f"{RKE2_CONFIG}/registries.yaml"
_FILE_KEYS: Final = (
    "agent-token-file",
    "cloud-provider-config",
    "config",
    "datastore-cafile",
    "datastore-certfile",
    "datastore-keyfile",
    "kubelet-path",
    "resolv-conf",
)
_API_SERVER_FILE_KEYS: Final = ("audit-policy-file", "pod-security-admission-config-file")
_API_SERVER_COMPONENTS: Final = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
_FILE_FLAG: Final = re.compile(r"(.*-)?(config|kubeconfig|(config|policy|ca|cert|key|auth)-file)")
# Only paths are printed, because the file also has the registries' passwords.
_REGISTRY_FILES: Final = r"""(ca|cert|key)_file.? *: *.?/[[:alnum:]_./@+-]*"""
_KERNEL_PARAMETERS: Final = {
    "vm.overcommit_memory": "1",
    "vm.panic_on_oom": "0",
    "kernel.panic": "10",
    "kernel.panic_on_oops": "1",
}
_SYSCTL_FILES: Final = (
    "/etc/sysctl.conf /etc/sysctl.d/*.conf /usr/local/lib/sysctl.d/*.conf /usr/lib/sysctl.d/*.conf"
)


def check_prerequisites(roll: RollContext) -> Query[Findings]:
    """Return a finding for everything that a node's settings need and that the node lacks."""
    return check_nodes_to_restart(roll, partial(_check_node, roll))


def _check_node(roll: RollContext, node: Node) -> Generator[Any, Any, None]:
    """Yield the requests and the findings for one node."""
    startup: StartupSettings = yield roll.query(Startup).settings.subquery(node)
    settings = startup.values
    unit = get_rke2_unit_name(node)
    if not startup.unit.program:
        observed = f"{unit} is missing or masked, or has no ExecStart"
        yield Finding(observed, hint=Diagnose(f"systemctl cat {unit}"))
    yield from _check_files(roll, node, startup)
    profile = get_value(settings, "profile")
    if profile == "cis" or is_enabled(settings, "protect-kernel-defaults"):
        yield from _check_kernel_parameters(roll, node)
    if profile in {"cis", "etcd"} and node.role is Role.CONTROL_PLANE:
        yield from _check_etcd_account(roll, node, profile)


def _check_files(
    roll: RollContext, node: Node, startup: StartupSettings
) -> Generator[Any, Any, None]:
    """Yield a finding for each file that the settings name and that does not exist."""
    observer = roll.query(Startup)
    unit = get_rke2_unit_name(node)
    named = dict.fromkeys((startup.unit.program, *startup.unit.environment_files), unit)
    named |= dict(_list_named_files(node, startup.values))
    registries = get_value(startup.values, "private-registry") or REGISTRIES_PATH
    missing = yield observer.missing_paths.subquery(node, [*named, registries])
    if registries in missing and registries != REGISTRIES_PATH:
        observed = f"its `private-registry`, {excerpt(registries)}, does not exist"
        yield Finding(observed, expected="so it will use no mirror", level=Level.WARN)
    elif registries not in missing and is_plain_path(registries):
        try:
            yield from observer.require_valid_yaml.subquery(node, registries)
        except InvalidYamlError as error:
            yield from split_into_findings(error)
        command = f"sudo -n grep -v '^ *#' '{registries}' | grep -oE '{_REGISTRY_FILES}'"
        lines = _read_matches((yield build_command(roll.cluster, node, command)))
        certificates = [line[line.index("/") :] for line in lines if "/" in line]
        named |= dict.fromkeys(certificates, registries)
        missing |= yield observer.missing_paths.subquery(node, certificates)
    for path in sorted(missing & named.keys()):
        is_policy = named[path] == "`audit-policy-file`"
        yield Finding(
            f"{excerpt(path)}, which {named[path]} names, does not exist",
            expected="so RKE2 would write a policy that logs nothing" if is_policy else "",
            hint=Fix("restore the file, or remove the setting that names it"),
        )


def _list_named_files(node: Node, settings: ConfigValues) -> Iterator[tuple[str, str]]:
    """Yield each path that the settings name, with the setting that does so."""
    for key in (*_FILE_KEYS, *(_API_SERVER_FILE_KEYS if node.runs_api_server else ())):
        yield get_value(settings, key), f"`{key}`"
    for component in ("kubelet", *(_API_SERVER_COMPONENTS if node.runs_api_server else ())):
        for flag, path in get_component_flags(settings, f"{component}-arg").items():
            if _FILE_FLAG.fullmatch(flag):
                yield _find_host_path(settings, component, path), f"`{component}-arg`"


def _find_host_path(settings: ConfigValues, component: str, path: str) -> str:
    """Return where a path in a static pod is on the node, which an extra mount may change."""
    for mount in settings.get(f"{component}-extra-mount", ()):
        source, _, rest = mount.partition(":")
        destination = rest.partition(":")[0].rstrip("/")
        if destination and f"{path}/".startswith(f"{destination}/"):
            return posixpath.normpath(source + path.removeprefix(destination))
    return path


def _check_kernel_parameters(roll: RollContext, node: Node) -> Generator[Any, Any, None]:
    """Yield a finding for each protected kernel parameter that is wrong now or after a boot."""
    paths = {name: f"/proc/sys/{name.replace('.', '/')}" for name in _KERNEL_PARAMETERS}
    stored = f"grep -hsE '^ *-?kernel[./]panic *=' {_SYSCTL_FILES}"
    values, stored_result = yield (
        {name: build_command(roll.cluster, node, f"cat {path}") for name, path in paths.items()},
        build_command(roll.cluster, node, f'sudo -n sh -c "{stored}; true"'),
    )
    lines = ", ".join(f"`{name}={value}`" for name, value in _KERNEL_PARAMETERS.items())
    hint = Fix(f"put {lines} into /etc/sysctl.d/60-rke2-cis.conf, and run `sudo sysctl --system`")
    actual = {name: require_success(result).text.strip() for name, result in values.items()}
    if wrong := [name for name, value in _KERNEL_PARAMETERS.items() if actual[name] != value]:
        observed = "RKE2 would refuse its kernel parameters, which its settings protect"
        details = [f"{name} is {excerpt(actual[name])}" for name in wrong]
        yield Finding(observed, details=details, hint=hint)
    elif not require_success(stored_result).text.strip():
        # The kubelet sets them itself until they are protected, which lasts until the next boot.
        observed = "no sysctl file sets kernel.panic, so RKE2 would not start after a reboot"
        is_reboot = roll.state.kind is RollKind.REBOOT
        yield Finding(observed, hint=hint) if is_reboot else Finding(observed, level=Level.WARN)


def _check_etcd_account(roll: RollContext, node: Node, profile: str) -> Generator[Any, Any, None]:
    """Yield a finding unless the user and the group `etcd` exist."""
    results = yield [
        build_command(roll.cluster, node, f"getent {database} etcd")
        for database in ("passwd", "group")
    ]
    # getent exits 2 for a name that it does not find.
    missing = [require_executed(result).rc == 2 for result in results]
    if not any(missing):
        for result in results:
            require_success(result)
        return
    commands = ["sudo groupadd -f -r etcd"]
    if missing[0]:
        commands.append("sudo useradd -r -M -s /sbin/nologin -g etcd etcd")
    yield Finding(
        f"it lacks the user or the group etcd, which `profile: {profile}` requires",
        hint=Fix(" && ".join(commands)),
    )


def _read_matches(result: Result) -> list[str]:
    """Return the lines that grep printed. It exits 1 without a match."""
    output = require_executed(result)
    return [] if output.rc == 1 else require_success(output).text.splitlines()
