"""The CSI driver may be installed with the tracked files and the Ceph user's Secret (F2.pre).

The Secret's content stays in this process, and of it only verdicts leave this module.
"""

from __future__ import annotations

import re
from base64 import b64decode
from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec import field

from rke2_acceptance.components.ceph.inventory_keys import require_ceph, require_inventory_key
from rke2_acceptance.components.ceph.problems import Problems, collect_findings
from rke2_acceptance.components.secrets.at_rest import get_ceph_secret_ref
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host.git import build_git_command
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.requests import WORKSTATION, KubeGet
from rke2_acceptance.queries.results import Unknown, excerpt, require_executed, require_success

if TYPE_CHECKING:
    from rke2_acceptance.inventory.attestations import Attestation
    from rke2_acceptance.inventory.cluster import Cluster

CSI_CONFIG_PATHS: Final = (
    "kubernetes/ceph-csi/values.yaml",
    "kubernetes/ceph-csi/storageclass.yaml",
)

_GIT_FATAL_STATUS = 128
_PATH_NOT_IN_COMMIT = re.compile(
    r"^fatal: path '[^\n]*' (?:does not exist in|exists on disk, but not in)", re.MULTILINE
)
_CLUSTER_ID = re.compile(r"(?:^|[\s,{-])['\"]?clusterID['\"]?\s*:\s*(?P<value>[^\s#,}][^#,}]*)")
_MONITORS = re.compile(r"""monitors['"]?:\s*(\[[^\]]*\]|(?:-[ \t]+\S+\s*)+)""")
_IPV4 = re.compile(r"\b\d{1,3}(?:\.\d{1,3}){3}\b")
_YAML_NULL = re.compile(r"^(?:~|null|Null|NULL)$")
_COMMENT = re.compile(r"(?:^|\s)#.*$")
_PLACEHOLDER = re.compile(
    r"<[^<>]*>|\$\{[^}]*\}|\{\{[^}]*\}\}|\b(?:x{4,}|X{4,})\b"
    r"|\b(?:replace|change|fill)[-_ ]?(?:me|this|in)\b|placeholder|\bto[-_ ]?do\b|\btbd\b"
    r"|\byour[-_]|\bexample\b|00000000-0000-0000-0000-000000000000|\b(?:192\.0\.2|203\.0\.113)\.",
    re.IGNORECASE,
)


class CsiConfigFile(NamedTuple):
    """One file as the checked-out commit has it, without its comments."""

    path: str
    placeholders: tuple[tuple[int, str], ...]  # the lines that still hold one, with their numbers
    cluster_ids: tuple[str, ...]  # what YAML takes for nothing is empty
    monitors: tuple[str, ...]


class CsiConfig(NamedTuple):
    """The tracked files by path; None for one that the commit does not have."""

    files: tuple[tuple[str, CsiConfigFile | Unknown | None], ...]

    @property
    def readable_files(self) -> list[CsiConfigFile]:
        """Those that could be read."""
        return [file for _, file in self.files if isinstance(file, CsiConfigFile)]


class CephUser(NamedTuple):
    """The keys that the Secret lacks or has empty, and whether its user is the administrator."""

    missing_keys: tuple[str, ...]
    is_admin: bool


class _Secret(JsonModel, frozen=True):
    data: dict[str, str] = field(default_factory=dict)


class CephSettings(Observer):
    """What the CSI driver is installed with."""

    @query
    def committed_config(self) -> Query[CsiConfig]:
        """The tracked files of the controller's checkout."""
        key = "controller: {infrastructure: …}"
        folder = str(
            require_inventory_key(self.cluster.controller.get("infrastructure"), key, self.cluster)
        )
        found = yield {
            path: or_unknown(self._read_committed_file(folder, path)) for path in CSI_CONFIG_PATHS
        }
        return CsiConfig(tuple(found.items()))

    def _read_committed_file(self, directory: str, path: str) -> Query[CsiConfigFile | None]:
        output = require_executed(
            (yield self.command_on(WORKSTATION, build_git_command(directory, f"show HEAD:{path}")))
        )
        absent = output.rc == _GIT_FATAL_STATUS and _PATH_NOT_IN_COMMIT.search(output.stderr_text)
        return None if absent else parse_csi_config_file(path, require_success(output).text)

    @query
    def user(self) -> Query[CephUser]:
        """The verdicts on the Ceph user's Secret."""
        secret = get_ceph_secret_ref(self.cluster)
        path = f"/api/v1/namespaces/{secret.namespace}/secrets/{secret.name}"
        answer = yield KubeGet(path, self.cluster.limits.kubectl, secret=True)
        there = objects.parse_response_or_none(answer, lambda text: (parse_ceph_user(text),))
        if there is None:
            look = "once F2.enc-i holds, make it from the Ceph user's keyring (secret.example.yaml)"
            raise InconclusiveError(Finding(f"Secret {secret} is not there", hint=look))
        if (user := there[0]) is None:
            raise InconclusiveError(Finding(f"the keys of Secret {secret} cannot be read"))
        return user


def parse_csi_config_file(path: str, text: str) -> CsiConfigFile:
    """A tracked YAML file, line by line."""
    lines = [_COMMENT.sub("", line) for line in text.splitlines()]
    ids = [match["value"].strip() for match in map(_CLUSTER_ID.search, lines) if match]
    return CsiConfigFile(
        path,
        tuple((n, line.strip()) for n, line in enumerate(lines, 1) if _PLACEHOLDER.search(line)),
        tuple(_YAML_NULL.sub("", each).strip("'\"") for each in ids),
        tuple(_IPV4.findall(" ".join(_MONITORS.findall("\n".join(lines))))),
    )


def parse_ceph_user(text: str) -> CephUser | None:
    """The verdicts on a Secret; None for what is no Secret. Nothing of its content is kept."""
    try:
        data, keys = as_json(_Secret)(text).data, ("userID", "userKey")
        held = {key: b64decode(data.get(key, ""), validate=True).decode().strip() for key in keys}
    except ValueError:
        return None
    admin = held["userID"].removeprefix("client.").casefold() == "admin"
    return CephUser(tuple(key for key in keys if not held[key]), admin)


def check_csi_config_complete(config: CsiConfig) -> Findings:
    """The tracked files hold no placeholder and name one and the same clusterID."""
    look = "a reviewed pull request, merged, and a clean checkout; never edit them at apply time"
    return collect_findings(_check_config_files(config), hint=look)


def _check_config_files(config: CsiConfig) -> Problems:
    for path, file in config.files:
        if not isinstance(file, CsiConfigFile):
            yield file or f"the commit that is checked out has no {path}"
            continue
        for number, line in file.placeholders:
            yield Finding(f"{path}:{number} still has a placeholder", details=[excerpt(line)])
        if not file.cluster_ids:
            yield f"{path} names no clusterID"
        elif not all(file.cluster_ids):
            yield f"{path} has an empty clusterID"
    ids = sorted({each for file in config.readable_files for each in file.cluster_ids if each})
    if len(ids) > 1:
        yield Finding("the files name different clusterIDs", details=map(excerpt, ids))


def check_csi_monitors_match(config: CsiConfig, cluster: Cluster) -> Findings:
    """The driver gets the monitors to which F1 has proved the way; no address is `InconclusiveError`."""
    given = ", ".join(sorted({each for file in config.readable_files for each in file.monitors}))
    proved = ", ".join(sorted(map(str, require_ceph(cluster).monitors)))
    other = Finding(
        "values.yaml does not name the monitors that F1 has asked",
        details=[f"values.yaml has {excerpt(given)}", f"the inventory's `ceph: monitors` {proved}"],
        hint="on a Ceph host: ceph mon dump",
    )
    if not given:
        raise InconclusiveError(other)
    return () if given == proved else (other,)


def check_dedicated_ceph_user(user: CephUser) -> Findings:
    """The Secret has a user and its key, and the user is not Ceph's administrator."""
    found = [Finding(f"the Ceph Secret has no {key}, or an empty one") for key in user.missing_keys]
    if user.is_admin:
        look = "make a user of its own with the caps of README, and the Secret anew"
        found.append(Finding("the Ceph Secret's user is admin", hint=look))
    return tuple(found)


def require_attested_fsid_and_pool(
    statement: Attestation, config: CsiConfig, cluster: Cluster
) -> None:
    """`InconclusiveError` unless the statement names the clusterID at HEAD and the pool."""
    ids = dict.fromkeys(each for file in config.readable_files for each in file.cluster_ids)
    pool, text = require_ceph(cluster).pool, statement.text.casefold()
    if absent := ", ".join(
        excerpt(each) for each in [*ids, pool] if not _mentions_name(text, each)
    ):
        words = f"clusterID {sanitize(' '.join(ids), 200)} is the fsid, pool {pool} is dedicated"
        look = (
            "compare the clusterID with `ceph fsid`, and see that the pool is nobody else's, then\n"
            f'--attest="{statement.gate}={words}"'
        )
        rows = [excerpt(statement.text)]
        raise InconclusiveError(
            Finding(f"the statement does not name {absent}", details=rows, hint=look)
        )


def _mentions_name(text: str, name: str) -> bool:
    """Whether the name stands there whole: `client.kubernetes-csi` names no pool `kubernetes`."""
    whole = rf"(?<![\w.-]){re.escape(name.casefold())}(?![\w-]|\.\w)"
    return re.search(whole, text) is not None


def summarize_cluster_ids(config: CsiConfig) -> dict[str, list[str]]:
    """The clusterIDs that the files name, for the record."""
    return {file.path: list(file.cluster_ids) for file in config.readable_files}
