"""Checks of the CSI driver's configuration and Secret (F2.pre), and a query of its StorageClass.

The content of the Secret never leaves this module; only conclusions about it do.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

import yaml

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Level,
    check_all,
)
from rke2_acceptance.cluster.queries.host.git import build_git_command
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.configuration import Secret
from rke2_acceptance.cluster.queries.kube.model import decode
from rke2_acceptance.cluster.queries.kube.storage import StorageClass
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand, KubeGet
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    excerpt,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.ceph.ceph_cluster import (
    CephCluster,
    NoAccess,
    check_osds_reachable,
    check_pool_usable,
    query_ceph_cluster,
)
from rke2_acceptance.components.ceph.inventory_keys import require_ceph, require_inventory_key
from rke2_acceptance.components.ceph.problems import Problems, collect_findings
from rke2_acceptance.components.secrets.at_rest import get_ceph_secret_ref

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Cluster
    from rke2_acceptance.common.findings.attestations import Attestation

CSI_CONFIG_PATHS: Final = (
    "kubernetes/ceph-csi/values.yaml",
    "kubernetes/ceph-csi/storageclass.yaml",
)

_GIT_FATAL_STATUS = 128
_PATH_NOT_IN_COMMIT = re.compile(
    r"^fatal: path '[^\n]*' (?:does not exist in|exists on disk, but not in)", re.MULTILINE
)
_CLUSTER_ID = re.compile(r"(?:^|[\s,{-])['\"]?clusterID['\"]?\s*:\s*(?P<value>[^\s#,}][^#,}]*)")
# An entry of the list can have brackets of its own, as in `[v2:ADDRESS:3300,v1:ADDRESS:6789]`.
_MONITORS = re.compile(r"""monitors['"]?:\s*(\[(?>[^][]|\[[^][]*\])*+\]|(?:-[ \t]+\S+\s*)+)""")
_IPV4 = re.compile(r"\b\d{1,3}(?:\.\d{1,3}){3}\b")
_ENDPOINT = re.compile(rf"({_IPV4.pattern}):(\d{{1,5}})\b")
_YAML_NULL = re.compile(r"^(?:~|null|Null|NULL)$")
_COMMENT = re.compile(r"(?:^|\s)#.*$")
_PLACEHOLDER = re.compile(
    r"<[^<>]*>|\$\{[^}]*\}|\{\{[^}]*\}\}|\b(?:x{4,}|X{4,})\b"
    r"|\b(?:replace|change|fill)[-_ ]?(?:me|this|in)\b|placeholder|\bto[-_ ]?do\b|\btbd\b"
    r"|\byour[-_]|\bexample\b|00000000-0000-0000-0000-000000000000|\b(?:192\.0\.2|203\.0\.113)\.",
    re.IGNORECASE,
)
# A key of the type aes or aes256k as Ceph prints it, and in base64, as a Secret's `data` has it.
_PLAIN_KEY = re.compile(r"AQ[A-Za-z0-9+/]{36}==|Ag[A-D][A-Za-z0-9+/]{56}=")
_ENCODED_KEY = (
    r"QVF[A-Za-z0-9+/]{51,52}=|QWd[B-E][A-Za-z0-9+/]{72}\s*[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]9"
)
_CEPH_KEY = re.compile(rf"(?<![A-Za-z0-9+/])(?:{_PLAIN_KEY.pattern}|{_ENCODED_KEY})")
_KEY_SETTING = re.compile(
    r"""\b(?:user|admin)Key['"]?[ \t]*:\s*+(?:[|>][-+]?\s++)?['"]?(?P<value>[^\s'",}#:]++)(?!:)"""
)
# Words such as `unused` or `SET_BY_HAND` are not a key.
_GENERATED_VALUE = re.compile(r"(?![a-z_-]+\Z|[A-Z_-]+\Z)[\w+/=-]{12,}")
_YAML_FALSE: Final = ("false", "no", "off")


class CsiConfigFile(NamedTuple):
    """The settings in one configuration file at HEAD, without comments and unused sections."""

    path: str
    placeholders: tuple[tuple[int, str], ...]  # number and text of each line with a placeholder
    cluster_ids: tuple[str, ...]  # a YAML null becomes an empty string
    monitors: tuple[str, ...]
    exposed_key_lines: tuple[int, ...] = ()  # the lines with a key, in any section or comment
    key_setting_lines: tuple[int, ...] = ()  # the lines that set `userKey` in a section in use
    monitor_ports: tuple[tuple[str, int], ...] = ()  # the monitors that are given with a port
    pools: tuple[str, ...] = ()
    data_pools: tuple[str, ...] = ()


class CsiConfig(NamedTuple):
    """The configuration files by path. A file that HEAD does not contain is None."""

    files: tuple[tuple[str, CsiConfigFile | Unknown | None], ...]

    @property
    def readable_files(self) -> list[CsiConfigFile]:
        """Return the files that exist and could be read."""
        return [file for _, file in self.files if isinstance(file, CsiConfigFile)]


class CephUser(NamedTuple):
    """The Secret's missing or empty keys, and whether its user is Ceph's administrator."""

    missing_keys: tuple[str, ...]
    is_admin: bool
    id_problem: str = ""  # why Ceph would deny the user ID, without quoting it
    is_key_wrapped: bool = False  # whether the key is encoded again, or has other text before it


class CephSettings(Observer):
    """Queries about the configuration that the CSI driver is installed with."""

    @query
    def committed_config(self) -> Query[CsiConfig]:
        """Return the CSI configuration files at HEAD of the workstation's checkout."""
        key = "controller: {infrastructure: …}"
        directory = str(
            require_inventory_key(self.cluster.controller.get("infrastructure"), key, self.cluster)
        )
        files = yield {
            path: or_unknown(self._read_committed_file(directory, path))
            for path in CSI_CONFIG_PATHS
        }
        return CsiConfig(tuple(files.items()))

    def _read_committed_file(self, directory: str, path: str) -> Query[CsiConfigFile | None]:
        """Return the parsed file at HEAD, or None if HEAD does not contain it."""
        command = build_git_command(directory, f"show HEAD:{path}")
        # Someone may have committed the key, so the file is never saved as evidence.
        request = HostCommand(
            WORKSTATION, command, self.cluster.limits.command, secret=True, is_batched=True
        )
        output = require_executed((yield request))
        absent = output.rc == _GIT_FATAL_STATUS and _PATH_NOT_IN_COMMIT.search(output.stderr_text)
        return None if absent else parse_csi_config_file(path, require_success(output).text)

    @query
    def ceph_cluster(self) -> Query[CephCluster | NoAccess]:
        """Return Ceph's fsid, monitors, pools and OSDs, and whether the workers reach the OSDs."""
        return query_ceph_cluster(self)

    @query
    def user(self) -> Query[CephUser]:
        """Return whether the Ceph user's Secret is complete and whether the user is admin."""
        secret = get_ceph_secret_ref(self.cluster)
        path = f"/api/v1/namespaces/{secret.namespace}/secrets/{secret.name}"
        result = yield KubeGet(path, self.cluster.limits.kubectl, secret=True)
        parsed = objects.parse_response_or_none(result, lambda text: (parse_ceph_user(text),))
        if parsed is None:
            hint = (
                "once F2.enc-i passes, create it from the Ceph user's keyring (secret.example.yaml)"
            )
            raise InconclusiveError(Finding(f"Secret {secret} does not exist", hint=Fix(hint)))
        if (user := parsed[0]) is None:
            raise InconclusiveError(Finding(f"the keys of Secret {secret} cannot be read"))
        return user


def parse_csi_config_file(path: str, text: str) -> CsiConfigFile:
    """Extract the settings from a YAML file. Of a key, keep only the number of its line."""
    keys = [match.span() for match in _CEPH_KEY.finditer(text)]
    keys += [
        match.span("value")
        for match in _KEY_SETTING.finditer(text)
        if _GENERATED_VALUE.fullmatch(match["value"]) and not _PLACEHOLDER.search(match["value"])
    ]
    used_text = _blank_out(text, [*keys, *_find_unused_sections(text)])
    lines = [_COMMENT.sub("", line) for line in used_text.split("\n")]
    key_setting_lines = []
    placeholders = []
    for number, line in enumerate(lines, 1):
        setting = _KEY_SETTING.search(line)
        if setting and not _YAML_NULL.match(setting["value"]):
            key_setting_lines.append(number)
        elif _PLACEHOLDER.search(line):
            placeholders.append((number, line.strip()))
    ids = [match["value"].strip() for match in map(_CLUSTER_ID.search, lines) if match]
    settings = "\n".join(lines)
    monitors = " ".join(_MONITORS.findall(settings))
    return CsiConfigFile(
        path,
        placeholders=tuple(placeholders),
        cluster_ids=tuple(_YAML_NULL.sub("", value).strip("'\"") for value in ids),
        monitors=tuple(_IPV4.findall(monitors)),
        monitor_ports=tuple((host, int(port)) for host, port in _ENDPOINT.findall(monitors)),
        pools=_find_class_parameter(settings, "pool"),
        data_pools=_find_class_parameter(settings, "dataPool"),
        exposed_key_lines=tuple(sorted({text.count("\n", 0, start) + 1 for start, _ in keys})),
        key_setting_lines=tuple(key_setting_lines),
    )


def _find_class_parameter(text: str, name: str) -> tuple[str, ...]:
    """Return the parameter's values in StorageClasses, and in the chart's section for its class.

    Elsewhere the same name can mean something else, such as the label `pool` in a node selector.
    """
    try:
        documents = list(yaml.load_all(text, Loader=yaml.BaseLoader))
    except (yaml.YAMLError, ValueError, RecursionError):
        # The inventory's pool is checked in any case.
        return ()
    sections = [
        document.get(key)
        for document in documents
        if isinstance(document, dict)
        for key in ("parameters", "storageClass")
    ]
    values = [section.get(name) for section in sections if isinstance(section, dict)]
    return tuple(
        value
        for value in values
        if value and isinstance(value, str) and not _YAML_NULL.match(value)
    )


def _find_unused_sections(text: str) -> list[tuple[int, int]]:
    """Return the start and the end of each top-level section that has `create: false`."""
    try:
        root = yaml.compose(text, Loader=yaml.SafeLoader)
    except (yaml.YAMLError, ValueError, RecursionError):
        # A placeholder can make the file invalid. In that case every line is checked.
        return []
    if not isinstance(root, yaml.MappingNode):
        return []
    return [
        (section.start_mark.index, section.end_mark.index)
        for _, section in root.value
        if isinstance(section, yaml.MappingNode)
        and any(key.value == "create" and _is_false(value) for key, value in section.value)
    ]


def _is_false(node: yaml.Node) -> bool:
    """Return whether the node is the boolean false. For Helm, the string "false" is true."""
    return node.tag == "tag:yaml.org,2002:bool" and str(node.value).lower() in _YAML_FALSE


def _blank_out(text: str, spans: Iterable[tuple[int, int]]) -> str:
    """Replace these parts of the text with spaces, so that every line keeps its number."""
    for start, end in spans:
        text = text[:start] + re.sub(r"[^\n]", " ", text[start:end]) + text[end:]
    return text


def parse_ceph_user(text: str) -> CephUser | None:
    """Summarize a Secret without keeping its content. Return None if it cannot be decoded."""
    try:
        secret = decode(text, Secret, strict=True)
        values = {key: secret.read_text(key) for key in ("userID", "userKey")}
    except ValueError:
        return None
    user_id = values["userID"].strip()
    missing_keys = tuple(key for key, value in values.items() if not value.strip())
    if user_id.removeprefix("client.").casefold() == "admin":
        return CephUser(missing_keys, is_admin=True)
    id_problem = ""
    if user_id.startswith("client."):
        id_problem = "starts with `client.`, which Ceph adds itself"
    elif user_id and re.search(r"\s", values["userID"]):
        # Ceph ignores a newline after the key, but not one after the ID.
        id_problem = "contains white space, such as a final newline"
    # A key of an unknown shape is accepted, because Ceph may gain more types of key.
    user_key = values["userKey"].strip()
    is_wrapped = bool(_CEPH_KEY.search(user_key)) and not _PLAIN_KEY.match(user_key)
    return CephUser(missing_keys, is_admin=False, id_problem=id_problem, is_key_wrapped=is_wrapped)


def check_csi_config_complete(config: CsiConfig) -> Findings:
    """Return a finding for each missing file, key, placeholder, or wrong clusterID."""
    hint = "merge a reviewed pull request and pull it; never edit these files at apply time"
    return check_all(
        lambda: collect_findings(_check_no_keys(config)),
        lambda: collect_findings(_check_config_files(config), hint=Fix(hint)),
    )


def _check_no_keys(config: CsiConfig) -> Problems:
    """Yield a problem for each committed key, and for each setting that would need one."""
    removal = "remove it in a reviewed pull request, and keep `secret.create: false`"
    for file in config.readable_files:
        for number in file.exposed_key_lines:
            yield Finding(
                f"{file.path}:{number} contains a Ceph key",
                expected="must never be committed",
                fix=(
                    "have Ceph's administrator replace the key, because it stays in Git's history",
                    removal,
                    "put the new key only into the Secret",
                ),
            ).copy_with(shows=Cause.EXPOSED_KEY)
        for number in file.key_setting_lines:
            yield Finding(
                f"{file.path}:{number} has a setting for the Ceph key",
                expected="the key belongs only in the Secret",
                hint=Fix(f"never put the key there: {removal}"),
            )


def _check_config_files(config: CsiConfig) -> Problems:
    """Yield a problem for each missing file, placeholder, or missing or differing clusterID."""
    for path, file in config.files:
        if not isinstance(file, CsiConfigFile):
            yield file or f"the checked-out commit has no {path}"
            continue
        for number, line in file.placeholders:
            yield Finding(f"{path}:{number} still has a placeholder", details=[excerpt(line)])
        if not file.cluster_ids:
            yield f"{path} has no clusterID"
        elif not all(file.cluster_ids):
            yield f"{path} has an empty clusterID"
    ids = sorted({value for file in config.readable_files for value in file.cluster_ids if value})
    if len(ids) > 1:
        yield Finding("the files have different clusterIDs", details=map(excerpt, ids))


def check_csi_monitors_match(
    config: CsiConfig, cluster: Cluster, recorded: Sequence[Sequence[str] | None] = ()
) -> Findings:
    """Return a finding if the driver has a monitor that F1 did not test. A subset is enough.

    Args:
        config: The driver's settings.
        cluster: The inventory, whose monitors stand in for those that a gate has not recorded.
        recorded: The monitors that each gate of F1 has tested. Releases up to 0.7 recorded none.

    Raises:
        InconclusiveError: the files contain no monitor address.
    """
    configured = {value for file in config.readable_files for value in file.monitors}
    if not configured:
        hint = Diagnose("on a Ceph host: ceph mon dump")
        raise InconclusiveError(Finding("values.yaml lists no monitor's IPv4 address", hint=hint))
    listed = [str(monitor) for monitor in require_ceph(cluster).monitors]
    tested = set.intersection(*(set(monitors or listed) for monitors in recorded or [listed]))
    if untested := sorted(configured - tested):
        mismatch = Finding(
            f"values.yaml lists monitors that F1 did not test: {excerpt(', '.join(untested))}",
            details=[f"F1 tested {', '.join(sorted(tested)) or 'different ones in each gate'}"],
            diagnose=["on a Ceph host: ceph mon dump"],
            fix=[
                (
                    "correct values.yaml, or list them in the inventory's `ceph.monitors` and run "
                    "the gates of F1 again"
                )
            ],
        )
        return (mismatch,)
    if None in recorded:
        message = (
            "the log does not list the monitors that F1 tested, so the inventory's were assumed; "
            "run F1.3300 and F1.6789 again to record them"
        )
        return (Finding(message, level=Level.WARN),)
    return ()


def check_ceph_fits_settings(
    ceph: CephCluster | NoAccess, config: CsiConfig, cluster: Cluster
) -> Iterator[Finding]:
    """Yield what would keep the driver from using this Ceph, or a warning if it was not queried."""
    if isinstance(ceph, NoAccess):
        message = f"Ceph's fsid, monitors, pool and OSDs were not checked, because {ceph.reason}"
        yield Finding(message, level=Level.WARN)
        return
    files = config.readable_files
    hint = Fix("if `rbd_host` uses the right Ceph, correct the settings in a reviewed pull request")
    for cluster_id in sorted({value for file in files for value in file.cluster_ids}):
        if cluster_id.casefold() != ceph.osd_map.fsid.casefold():
            details = [f"clusterID {excerpt(cluster_id)}", f"fsid {excerpt(ceph.osd_map.fsid)}"]
            yield Finding("the clusterID is not Ceph's fsid", details=details, hint=hint)
    addresses = {address for address, _ in ceph.monitors}
    unknown = {address for file in files for address in file.monitors} - addresses
    unknown |= {
        f"{address}:{port}"
        for file in files
        for address, port in file.monitor_ports
        if address in addresses and (address, port) not in ceph.monitors
    }
    if unknown:
        listeners = ", ".join(f"{address}:{port}" for address, port in ceph.monitors)
        message = f"Ceph has no monitor at {excerpt(', '.join(sorted(unknown)))}"
        yield Finding(message, details=[f"its monitors are at {excerpt(listeners)}"], hint=hint)
    pools = {require_ceph(cluster).pool, *(pool for file in files for pool in file.pools)}
    for pool in sorted(pools):
        yield from check_pool_usable(ceph, pool)
    for pool in sorted({pool for file in files for pool in file.data_pools} - pools):
        yield from check_pool_usable(ceph, pool, is_data_pool=True)
    yield from check_osds_reachable(ceph, cluster)


def check_dedicated_ceph_user(user: CephUser) -> Findings:
    """Return a finding if the Secret's user or key is missing or invalid, or if it names admin."""
    findings = [
        Finding(f"the Ceph Secret has no {key}, or an empty one") for key in user.missing_keys
    ]
    if user.is_admin:
        hint = "create a dedicated user with the caps from the README, then recreate the Secret"
        findings.append(Finding("the Ceph Secret's user is admin", hint=Fix(hint)))
    if user.id_problem:
        hint = "recreate the Secret with only the user's name as its userID, then run F2.enc-ii"
        findings.append(Finding(f"the Ceph Secret's userID {user.id_problem}", hint=Fix(hint)))
    if user.is_key_wrapped:
        message = "the Ceph Secret's userKey is encoded twice, or contains more than the key"
        hint = (
            "recreate the Secret with exactly what `ceph auth get-key` prints for the user, then "
            "run F2.enc-ii"
        )
        findings.append(Finding(message, hint=Fix(hint)))
    return tuple(findings)


def require_attested_fsid_and_pool(
    statement: Attestation, config: CsiConfig, cluster: Cluster
) -> None:
    """Raise `InconclusiveError` unless the attestation names HEAD's clusterID and the pool."""
    ids = dict.fromkeys(value for file in config.readable_files for value in file.cluster_ids)
    pool, text = require_ceph(cluster).pool, statement.text.casefold()
    if missing := ", ".join(
        excerpt(value) for value in [*ids, pool] if not _mentions_name(text, value)
    ):
        example = f"clusterID {sanitize(' '.join(ids), 200)} is the fsid, pool {pool} is dedicated"
        hint = (
            "compare the clusterID with `ceph fsid`, check that nothing else uses the pool, then\n"
            f'--attest="{statement.gate}={example}"'
        )
        details = [excerpt(statement.text)]
        raise InconclusiveError(
            Finding(
                f"the attestation does not mention {missing}",
                details=details,
                hint=hint,
                code=FindingCode.ATTESTATION_REJECTED,
            )
        )


def _mentions_name(text: str, name: str) -> bool:
    """Return whether the text contains the name as a whole word.

    For example, `client.kubernetes-csi` does not mention the pool `kubernetes`.
    """
    pattern = rf"(?<![\w.-]){re.escape(name.casefold())}(?![\w-]|\.\w)"
    return re.search(pattern, text) is not None


def summarize_cluster_ids(config: CsiConfig) -> dict[str, list[str]]:
    """Return the clusterIDs in each file, to record in the apply log."""
    return {file.path: list(file.cluster_ids) for file in config.readable_files}


class StorageClasses(Observer):
    """Queries about the RBD StorageClass."""

    @query
    def rbd_class(self) -> Query[StorageClass | None]:
        """Return the StorageClass that the inventory names, or None if it does not exist."""
        name = require_ceph(self.cluster).storage_class
        return objects.query_object(self.cluster, StorageClass, name)
