"""Queries of RKE2 itself on a node: its versions, its settings and its static pods' manifests."""

import re
import shlex
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from rke2_acceptance.cluster.queries.commands import RKE2
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.query import Observer, Query, query, run_query
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.nodes.path_lookup import query_paths
from rke2_acceptance.components.nodes.private_files import is_absolute_path
from rke2_acceptance.components.nodes.setting_keys import (
    FORMS,
    Form,
    get_component_flags,
    get_value,
)
from rke2_acceptance.components.nodes.setting_values import (
    describe_value,
    reduce_value,
    reveal_value,
)
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.nodes.tokens import Tokens
from rke2_acceptance.procedures.rolls.version import Rke2Version
lazy from rke2_acceptance.cluster.inventory.cluster import Node

TOKEN_PATH: Final = f"{DATA_DIR}/server/token"
_MANIFESTS: Final = f"{DATA_DIR}/agent/pod-manifests"
_MANIFEST_LINE: Final = re.compile(
    r'(?m)^.*/pod-manifests/([\w.-]+)\.yaml:[ -]*"?(uid|image)"?: *"?([^\s",]+)'
)
_REPEATED_FORMS: Final = {Form.ADDRESSES, Form.ARGUMENT}


@dataclass(frozen=True, slots=True)
class Manifest:
    """The manifest of a static pod. RKE2 derives the UID from the rest of its content."""

    uid: str = ""
    image: str = ""


class Installation(Observer):
    """Queries of RKE2's binary, process and files on a node."""

    @query
    def binary_version(self, node: Node) -> Query[str]:
        """Return the version of the binary on disk, such as `v1.36.3+rke2r1`."""
        result = yield self.command_on(node.name, f"sudo -n {RKE2} --version")
        return parse_stdout(require_success(result), parse_rke2_version)

    @query
    def process_version(self, node: Node) -> Query[str]:
        """Return the version of the running process, even if its binary has been replaced."""
        pid = f"$(systemctl show --value -p MainPID {get_rke2_unit_name(node)})"
        result = yield self.command_on(node.name, f"pid={pid}; sudo -n /proc/$pid/exe --version")
        return parse_stdout(require_success(result), parse_rke2_version)

    @query
    def manifests(self, node: Node) -> Query[dict[str, Manifest]]:
        """Return the manifests of the static pods by component."""
        command = f"""sudo -n grep -rHE '^[ -]*"?(uid|image)"?:' {_MANIFESTS}"""
        output = require_executed((yield self.command_on(node.name, command)))
        if output.rc == 1 or (output.rc == 2 and "No such file" in output.stderr_text):
            return {}
        return parse_manifests(require_success(output).text)

    @query
    def token_digest(self, server: str) -> Query[str]:
        """Return the SHA-256 of the password in a server's token."""
        node = self.cluster.node(server)
        token = yield from self.observer_for(Tokens).stored.subquery(node, "token")
        if token is None:
            hint = Diagnose(f"on {server}: sudo ls -l {TOKEN_PATH}")
            observed = "its token file is missing or empty"
            raise InconclusiveError(Finding(observed, where=server, hint=hint))
        return token.password

    @query
    def settings(self, node: Node) -> Query[dict[str, str]]:
        """Return the settings in the node's files, with commas between the items of a list."""
        startup = yield from self.observer_for(Startup).settings.subquery(node)
        return {
            key: describe_value(",".join(values) if FORMS[key] in _REPEATED_FORMS else values[-1])
            for key, values in startup.values.items()
        }

    @query
    def moved_directories(self, node: Node) -> Query[tuple[str, str]]:
        """Return the directories that are set for snapshots and the kubelet, as shell words.

        A word is empty if the directory is not set, or if the settings cannot be read.
        """
        try:
            startup = yield from self.observer_for(Startup).settings.subquery(node)
        except InconclusiveError:
            return "", ""
        paths = (
            get_value(startup.values, "etcd-snapshot-dir"),
            get_component_flags(startup.values, "kubelet-arg").get("root-dir", ""),
        )
        snapshots, kubelet = (
            shlex.quote(path) if is_absolute_path(path) else "" for path in map(reveal_value, paths)
        )
        return snapshots, kubelet

    @query
    def setting(self, node: Node, key: str, default: str = "") -> Query[str]:
        """Return the value that RKE2 was started with, or else the one in the node's files."""
        with suppress(InconclusiveError):
            nodes = yield self.observer_for(Nodes).via_api.subquery()
            registered = nodes.find_node(node.name)
            if registered and registered.has_settings:
                values = registered.read_settings().get(key)
                return describe_value(reduce_value(key, values[-1])) if values else default
        settings = yield from self.settings.subquery(node)
        return settings.get(key) or default

    def get_data_dir(self, node: Node) -> str:
        """Return the node's data directory for use in advice, or the default if it is unknown."""
        paths = node.paths or run_query(self.client, query_paths(self.observer_for(Startup), node))
        return paths.data_dir or DATA_DIR

    def format_command(self, node: Node, arguments: str) -> str:
        """Return advice to run a subcommand of `rke2` on the node, with the node's own paths."""
        # sudo's own PATH lacks /usr/local/bin on RHEL and SLES, and /opt/rke2/bin everywhere.
        binary = f"{node.paths.prefix}/bin/rke2" if node.paths else RKE2
        data_dir = self.get_data_dir(node)
        option = "" if data_dir == DATA_DIR else f" --data-dir {data_dir}"
        return f"on {node.name}: sudo {binary} {arguments}{option}"


def parse_rke2_version(text: str) -> str:
    """Parse the output of `rke2 --version`."""
    if not (match := re.search(r"(?m)^\S+ version (v[\w.+-]{1,60})(?!\S)", text)):
        raise ParseError("no version of RKE2")
    return match[1]


def parse_manifests(text: str) -> dict[str, Manifest]:
    """Parse the `uid` and `image` lines that grep found in the manifests of the static pods."""
    fields: dict[str, dict[str, str]] = {}
    for component, key, value in _MANIFEST_LINE.findall(text):
        fields.setdefault(component, {}).setdefault(key, value)
    return {component: Manifest(**values) for component, values in fields.items()}


def normalize_version(text: str) -> str:
    """Return a version without its release candidate, which Kubernetes' components do not carry."""
    with suppress(ValueError):
        return str(replace(Rke2Version.parse(text), candidate=None))
    return sanitize(text, 60)


def get_image_version(image: str) -> str | None:
    """Return the normalized RKE2 version in an image's tag, or None if the tag has none."""
    version = Rke2Version.from_image(image)
    return normalize_version(str(version)) if version else None
