"""Checks that the files which a node's unit and settings name exist and can be parsed."""

import posixpath
import re
from collections.abc import Generator, Iterator
from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, split_into_findings
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.cluster.queries.results import (
    excerpt,
)
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.components.nodes.passwords import REGISTRIES_PATH, register_registry_passwords
from rke2_acceptance.components.nodes.private_files import (
    PrivateFile,
    PrivateFiles,
    is_plain_path,
)
from rke2_acceptance.components.nodes.setting_keys import (
    Form,
    get_component_flags,
    get_value,
)
from rke2_acceptance.components.nodes.setting_values import (
    FILE_FLAG,
    is_hidden,
    keep_if_expected,
)
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError, parse_yaml_file
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.components.nodes.startup import StartupSettings

_CODE: Final = "named-file"
_FILE_KEYS: Final = ("agent-token-file", "cloud-provider-config", "kubelet-path", "resolv-conf")
_DATASTORE_FILE_KEYS: Final = ("datastore-cafile", "datastore-certfile", "datastore-keyfile")
"""RKE2 reads these only for an external datastore."""
_API_SERVER_FILE_KEYS: Final = ("audit-policy-file", "pod-security-admission-config-file")
_API_SERVER_COMPONENTS: Final = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
_YAML_SETTING: Final = re.compile(
    "config|(.*-)?kubeconfig|audit-policy-file|.*-config-file"
    "|(authentication|authorization|encryption-provider|image-credential-provider)-config"
)
"""Matches the settings and flags that name a YAML file. A cloud provider's file may be INI."""
_TYPED_SETTINGS: Final = {"config", "audit-policy-file"}
"""Those whose files cannot be decoded without `apiVersion` and `kind`."""
_GENERATED_DROP_INS: Final = ("/00-rke2-defaults.conf", "/10-cli-config.conf")
"""The kubelet's drop-ins that RKE2 writes again at every start."""
_AGENT_FILES: Final = re.compile(
    r"agent/((client|server)-ca\.crt|(kubelet|kubeproxy|rke2controller)\.kubeconfig"
    r"|(serving-kubelet|client-(kubelet|kube-proxy|rke2-controller))\.(crt|key))"
)
_SERVER_FILES: Final = re.compile(
    r"server/tls/(((client|server|request-header)-ca|serving-kube-apiserver"
    r"|client-(admin|auth-proxy|controller|kube-apiserver|scheduler|supervisor)"
    r"|etcd/(client|server-client|peer-server-client|(peer|server)-ca)"
    r"|kube-(scheduler|controller-manager)/kube-(scheduler|controller-manager))\.(crt|key)"
    r"|(client|server)-ca\.nochain\.crt|service(\.current)?\.key)"
    r"|server/cred/((admin|api-server|cloud-controller|controller|scheduler|supervisor)"
    r"\.kubeconfig|encryption-config\.json)|server/etc/egress-selector-config\.yaml"
)
"""These two match what RKE2 writes into its data directory before it starts the components."""
_DEFAULT_AUDIT_POLICY: Final = "/etc/rancher/rke2/audit-policy.yaml"
_DEFAULT_ADMISSION_CONFIG: Final = "/etc/rancher/rke2/rke2-pss.yaml"


def check_named_files(
    ctx: Context, node: Node, startup: StartupSettings, *, is_first_start: bool = False
) -> Generator[Any, Any]:
    """Yield a finding for each file that the start needs and that is missing or invalid."""
    unit = startup.unit
    sources = dict.fromkeys(
        (unit.program, unit.binary, *unit.environment_files), get_rke2_unit_name(node)
    )
    if not startup.files:
        sources[unit.named_config_path] = "`config`"
    documents = {}
    for path, key, setting in _list_named_files(
        node, startup.values, is_first_start=is_first_start
    ):
        sources[path] = f"`{key}`"
        if is_hidden(path):
            yield Finding(
                f"its `{key}` names a file by something other than a plain, absolute path",
                hint=startup.advise(key, f"correct it for {node.name}"),
                code=_CODE,
                level=Level.UNKNOWN,
            )
        elif path and _YAML_SETTING.fullmatch(setting):
            documents[path] = setting in _TYPED_SETTINGS
    registries = get_value(startup.values, "private-registry") or REGISTRIES_PATH
    find_missing = ctx.query(Startup).missing_paths
    missing, files, drop_ins = yield (
        find_missing.subquery(node, sources),
        ctx.query(PrivateFiles).read.subquery(node, [*documents, registries]),
        read_kubelet_drop_ins(ctx, node, startup.values),
    )
    for file in (*(files[path] for path in documents), *drop_ins):
        if file.exists:
            yield from _check_document(file, needs_type=documents.get(file.path, True))
    if not files[registries].exists and registries != REGISTRIES_PATH:
        observed = f"its `private-registry`, {excerpt(registries)}, does not exist"
        yield Finding(observed, expected="so it will use no mirror", level=Level.WARN, code=_CODE)
    try:
        certificates = _list_registry_certificates(files[registries])
    except InvalidFileError as error:
        yield from split_into_findings(error)
    else:
        sources |= dict.fromkeys(certificates, registries)
        missing |= yield find_missing.subquery(node, certificates)
    policy = _get_audit_policy(node, startup.values)
    for path in sorted(missing & sources.keys()):
        is_expected = is_first_start and path == policy == _DEFAULT_AUDIT_POLICY
        if is_expected or _is_generated(node, startup.values, path):
            continue
        yield Finding(
            f"{excerpt(path)}, which {sources[path]} names, does not exist",
            expected="so RKE2 would write a policy that logs nothing" if path == policy else "",
            hint=Fix(
                "restore the file, or remove the setting that names it",
                Effect.HARMLESS,
                edits=Edit.IN_PART,
            ),
            code=_CODE,
            # A node that has run would lose its policy without notice, but a new one has none yet.
            level=Level.WARN if is_first_start and path == policy else Level.FAIL,
        )


def _get_audit_policy(node: Node, settings: ConfigValues) -> str:
    """Return the path of the audit policy that RKE2 writes if it is missing, or ""."""
    default = _DEFAULT_AUDIT_POLICY if get_value(settings, "profile").startswith("cis") else ""
    return (get_value(settings, "audit-policy-file") or default) if node.runs_api_server else ""


def _is_generated(node: Node, settings: ConfigValues, path: str) -> bool:
    """Return whether RKE2 writes the file itself, before any component reads it."""
    data_dir = (get_value(settings, "data-dir") or DATA_DIR).rstrip("/")
    name = path.removeprefix(f"{data_dir}/")
    if path == _DEFAULT_ADMISSION_CONFIG:
        return not get_value(settings, "pod-security-admission-config-file")
    is_server = node.role is Role.CONTROL_PLANE
    return bool(_AGENT_FILES.fullmatch(name) or (is_server and _SERVER_FILES.fullmatch(name)))


def read_kubelet_drop_ins(
    ctx: Context, node: Node, settings: ConfigValues
) -> Query[list[PrivateFile]]:
    """Return the operator's drop-ins for the kubelet, in the order in which it reads them."""
    data_dir = get_value(settings, "data-dir") or DATA_DIR
    named = get_component_flags(settings, "kubelet-arg").get("config-dir", "")
    directories = filter(is_plain_path, (f"{data_dir}/agent/etc/kubelet.conf.d", named))
    patterns = [f"{directory}/*.conf" for directory in directories]
    files = yield from ctx.query(PrivateFiles).read.subquery(node, patterns)
    return [file for file in files.values() if not file.path.endswith(_GENERATED_DROP_INS)]


def _check_document(file: PrivateFile, *, needs_type: bool) -> Iterator[Finding]:
    """Yield a finding if one of Kubernetes' components could not decode the file."""
    try:
        document = parse_yaml_file(file)
    except InvalidFileError as error:
        yield from split_into_findings(error)
        return
    if needs_type and not (document.get_text("apiVersion") and document.get_text("kind")):
        observed = f"{file.name} lacks `apiVersion` or `kind`, so its component would not start"
        yield Finding(observed, hint=Fix(f"add both to {file.name}", Effect.HARMLESS), code=_CODE)


@without_traceback
def _list_registry_certificates(file: PrivateFile) -> list[str]:
    """Return the files that registries.yaml names, and have its credentials redacted."""
    register_registry_passwords(file)
    paths: list[str] = []
    for mapping in parse_yaml_file(file).walk():
        paths += map(mapping.get_text, ("ca_file", "cert_file", "key_file"))
    return [keep_if_expected(Form.PATH, path) for path in paths]


def _list_named_files(
    node: Node, settings: ConfigValues, *, is_first_start: bool
) -> Iterator[tuple[str, str, str]]:
    """Yield each path in the settings, its key, and its component's flag or else the key again."""
    keys = [*_FILE_KEYS, *(_API_SERVER_FILE_KEYS if node.runs_api_server else ())]
    if get_value(settings, "datastore-endpoint"):
        keys += _DATASTORE_FILE_KEYS
    # The rules about tokens report this file for any other node, and a restore replaces it.
    if is_first_start and not get_value(settings, "server"):
        keys.append("token-file")
    for key in keys:
        yield get_value(settings, key), key, key
    for component in ("kubelet", *(_API_SERVER_COMPONENTS if node.runs_api_server else ())):
        for flag, path in get_component_flags(settings, f"{component}-arg").items():
            if FILE_FLAG.fullmatch(flag):
                yield _find_host_path(settings, component, path), f"{component}-arg", flag


def _find_host_path(settings: ConfigValues, component: str, path: str) -> str:
    """Return where a path in a static pod is on the node, which an extra mount may change."""
    for mount in settings.get(f"{component}-extra-mount", ()):
        source, _, rest = mount.partition(":")
        destination = rest.partition(":")[0].rstrip("/")
        if destination and f"{path}/".startswith(f"{destination}/"):
            return posixpath.normpath(source + path.removeprefix(destination))
    return path
