"""Reads the gateway's `natgw_ceph_*` variables from the committed files that Ansible would load."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.host.files import quote_path
from rke2_acceptance.cluster.queries.requests import WORKSTATION
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.inventory_keys import require_gateway
from rke2_acceptance.components.ceph.newest_checkout import read_committed_file
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.yaml_file import YamlMapping, parse_yaml_file
from rke2_acceptance.components.preconditions.ansible_hosts import parse_ansible_hosts
from rke2_acceptance.components.preconditions.bastion import get_bastion_hosts_json_path
lazy from rke2_acceptance.cluster.queries.query import Observer, Query
lazy from rke2_acceptance.components.nodes.yaml_file import YamlValue
lazy from rke2_acceptance.components.preconditions.checkouts import CheckoutLocation

GROUP_VARS_PATH: Final = "ansible/inventories/prod/group_vars/all.yml"
ENABLED_VARIABLE: Final = "natgw_ceph_routing_enabled"
ADDRESS_VARIABLE: Final = "natgw_ceph_address"

_INVENTORY: Final = "ansible/inventories/prod"
_PLAYBOOKS: Final = "ansible/playbooks"
_ROLE: Final = "ansible/roles/nat_gateway"
_EXTENSIONS: Final = ("", ".yml", ".yaml", ".json")


class Definition(NamedTuple):
    """The value of a variable, and the file that sets it."""

    value: YamlValue
    path: str


def query_gateway_variables(
    observer: Observer, location: CheckoutLocation
) -> Query[dict[str, Definition]]:
    """Return the definitions that take precedence for the gateway, at the location's commit."""
    scope = f"{location.commit} -- {_INVENTORY} {_PLAYBOOKS} {_ROLE}"
    tree, matches = yield (
        location.build_git_command(observer, f"ls-tree -r --name-only {scope}"),
        location.build_git_command(observer, f"grep --no-color -l -e natgw_ceph_ {scope}"),
    )

    def list_matching_paths() -> list[str]:
        if require_executed(matches).rc == 1 and "error:" not in matches.stderr_text:
            return []
        return [line.partition(":")[2] for line in require_success(matches).text.splitlines()]

    matching = observer.or_placeholder(list_matching_paths, [GROUP_VARS_PATH])
    paths = observer.or_placeholder(
        lambda: require_success(tree).text, GROUP_VARS_PATH
    ).splitlines()
    gateway = require_gateway(observer.cluster).name
    groups: Sequence[str] = ()
    if observer.or_placeholder(
        lambda: any(map(_belongs_to_a_named_group, matching)), placeholder=True
    ):
        groups = yield from _query_groups(observer, location, gateway)

    def read(stem: str) -> Query[dict[str, Definition]]:
        files = [path for path in _find_files(paths, stem) if path in matching]
        return _read_definitions(observer, location, files)

    # This is Ansible's order of precedence, from the lowest to the highest.
    levels = [
        [f"{_ROLE}/defaults/main"],
        [f"{_INVENTORY}/group_vars/all"],
        [f"{_PLAYBOOKS}/group_vars/all"],
        [f"{_INVENTORY}/group_vars/{group}" for group in groups],
        [f"{_PLAYBOOKS}/group_vars/{group}" for group in groups],
        [f"{_INVENTORY}/host_vars/{gateway}"],
        [f"{_PLAYBOOKS}/host_vars/{gateway}"],
        [f"{_ROLE}/vars/main"],
    ]
    definitions: dict[str, Definition] = {}
    for sources in (yield [[read(stem) for stem in level] for level in levels]):
        definitions |= _merge_groups(location, sources)
    return definitions


def _belongs_to_a_named_group(path: str) -> bool:
    """Return whether the file has the variables of a group other than `all`."""
    name = path.partition("/group_vars/")[2].partition("/")[0]
    return name.partition(".")[0] not in {"", "all"}


def _query_groups(observer: Observer, location: CheckoutLocation, host: str) -> Query[list[str]]:
    """Return the host's groups in the rendered inventory, which is not committed."""
    path = get_bastion_hosts_json_path(observer.cluster)
    if location.host == WORKSTATION:
        default_path = f"{location.path}/{_INVENTORY}/hosts.json"
        path = str(observer.cluster.controller.get("hosts_json", default_path))
    request = observer.command_on(location.host, f"cat {quote_path(path)}")
    result = yield replace(request, secret=True, is_batched=True)

    def list_groups() -> list[str]:
        for item in parse_stdout(require_success(result), parse_ansible_hosts, quote=False):
            if item.name == host:
                return list(item.groups) or ["ungrouped"]
        message = f"{host} is missing from {excerpt(path)}, so its group variables are unknown"
        hint = Fix("render that file again, or correct the gateway's name in the suite's inventory")
        raise InconclusiveError(Finding(message, where=location.host, hint=hint))

    return observer.or_placeholder(list_groups, ["ungrouped"])


def _find_files(paths: Sequence[str], stem: str) -> list[str]:
    """Return the files that Ansible loads for a name such as `group_vars/all`, in its order.

    Only the first match counts, so a directory `all` hides `all.yml`. A role prefers the file.
    """
    extensions = (*_EXTENSIONS[1:], "") if stem.startswith(_ROLE) else _EXTENSIONS
    for extension in extensions:
        name = stem + extension
        if name in paths:
            return [name]
        if files := sorted(PurePosixPath(path) for path in paths if path.startswith(f"{name}/")):
            return [str(file) for file in files if _is_loaded(file.relative_to(name))]
    return []


def _is_loaded(file: PurePosixPath) -> bool:
    """Return whether Ansible loads a file at this path within a directory of variables."""
    return (
        file.suffix in _EXTENSIONS
        and not any(parent.suffix for parent in file.parents)
        and not any(part.startswith(".") or part.endswith("~") for part in file.parts)
    )


def _read_definitions(
    observer: Observer, location: CheckoutLocation, paths: Sequence[str]
) -> Query[dict[str, Definition]]:
    """Return the definitions in these files. A later file overrides an earlier one."""
    texts = yield {
        path: read_committed_file(observer, location, path, location.commit) for path in paths
    }
    definitions: dict[str, Definition] = {}
    for path, text in texts.items():
        try:
            variables = parse_variables_file(text or "")
        except ParseError as error:
            raise build_variables_error(location, str(error), [path]) from None
        definitions |= {name: Definition(value, path) for name, value in variables.items()}
    return definitions


def _merge_groups(
    location: CheckoutLocation, sources: Iterable[dict[str, Definition]]
) -> dict[str, Definition]:
    """Merge the definitions of the gateway's groups, which must not contradict each other."""
    merged: dict[str, Definition] = {}
    for source in sources:
        for name, definition in source.items():
            earlier = merged.setdefault(name, definition)
            if earlier.value != definition.value:
                message = f"two groups of the gateway set {name} to different values"
                raise build_variables_error(location, message, [earlier.path, definition.path])
    return merged


def parse_variables_file(text: str) -> dict[str, YamlValue]:
    """Return the two routing variables of a YAML or JSON file, as far as it sets them."""
    try:
        # Ansible also parses with libyaml. This parser adds limits for depth and aliases.
        root = parse_yaml_file(PrivateFile("", text.encode(errors="surrogatepass")))
    except InconclusiveError:
        raise ParseError("a file of variables is not a valid YAML mapping, or too large") from None
    variables = _resolve_merges(root)
    names = (ENABLED_VARIABLE, ADDRESS_VARIABLE)
    return {name: variables[name] for name in names if name in variables}


def _resolve_merges(root: YamlMapping) -> dict[str, YamlValue]:
    """Return the last value of each key. Unlike in Go, a merge (`<<`) never overrides a key."""
    values: dict[str, YamlValue] = {}
    pending: list[YamlValue] = [root]
    while pending:
        item = pending.pop()
        if isinstance(item, list):
            pending += reversed(item)
        elif isinstance(item, YamlMapping):
            for key, value in reversed(item.entries):
                values.setdefault(key, value)
            pending += [value for key, value in item.entries if key == "<<"]
    return values


def build_variables_error(
    location: CheckoutLocation, message: str, paths: Iterable[str]
) -> InconclusiveError:
    """Build the error for variables whose values cannot be determined. It quotes no value."""
    details = [f"{excerpt(path)} in {location}" for path in dict.fromkeys(paths)]
    hint = Fix("give each routing variable one literal value, in a reviewed pull request")
    return InconclusiveError(Finding(message, where=location.host, details=details, hint=hint))
