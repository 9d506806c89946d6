"""The settings that RKE2 knows, the form of each one's values, and how those are read."""

import re
from collections.abc import Mapping
from enum import Enum, auto
from functools import cache
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Node, Role
from rke2_acceptance.cluster.queries.kube.nodes import SETTINGS_BY_SHORT_FLAG
from rke2_acceptance.cluster.queries.secrets import is_secret_name

type ConfigValues = Mapping[str, tuple[str, ...]]
"""The values of each setting, as RKE2 passes them to its flags."""


class Form(Enum):
    """What a setting's value looks like. Checks only compare the values of `OTHER`."""

    ADDRESSES = auto()
    ARGUMENT = auto()
    BOOLEAN = auto()
    DATASTORE = auto()
    HOSTS = auto()
    IMAGE = auto()
    LABELS = auto()
    NUMBER = auto()
    OTHER = auto()
    PATH = auto()
    SCHEDULE = auto()
    TAINTS = auto()
    TOKEN = auto()
    URL = auto()
    WORDS = auto()


_AGENT_TABLE: Final = {
    Form.BOOLEAN: (
        "alsologtostderr debug disable-default-registry-endpoint enable-pprof nonroot-devices "
        "node-name-from-cloud-provider-metadata protect-kernel-defaults selinux with-node-id"
    ),
    Form.WORDS: ("cloud-provider-name profile"),
    Form.ADDRESSES: ("bind-address node-external-ip node-ip"),
    Form.HOSTS: ("node-name"),
    Form.URL: ("server"),
    Form.PATH: (
        "cloud-provider-config config data-dir image-credential-provider-config kubelet-path "
        "private-registry resolv-conf token-file"
    ),
    Form.LABELS: ("node-label"),
    Form.TAINTS: ("node-taint"),
    Form.ARGUMENT: ("kube-proxy-arg kubelet-arg"),
    Form.IMAGE: (
        "cloud-controller-manager-image etcd-image kube-apiserver-image "
        "kube-controller-manager-image kube-proxy-image kube-scheduler-image pause-image "
        "runtime-image"
    ),
    Form.TOKEN: ("token"),
    Form.OTHER: (
        "airgap-extra-registry apiserver-lb-policy cloud-controller-manager-extra-env "
        "cloud-controller-manager-extra-mount container-runtime-endpoint "
        "control-plane-probe-configuration control-plane-resource-limits "
        "control-plane-resource-requests default-runtime etcd-extra-env etcd-extra-mount "
        "image-credential-provider-bin-dir kube-apiserver-extra-env "
        "kube-controller-manager-extra-env kube-proxy-extra-env kube-proxy-extra-mount "
        "kube-scheduler-extra-env lb-server-port log node-external-dns node-internal-dns "
        "snapshotter system-default-registry v vmodule"
    ),
}
_SERVER_TABLE: Final = {
    Form.BOOLEAN: (
        "cluster-reset disable-agent disable-apiserver disable-cloud-controller "
        "disable-controller-manager disable-etcd disable-kube-proxy disable-scheduler "
        "embedded-registry enable-servicelb etcd-disable-snapshots etcd-expose-metrics etcd-s3 "
        "etcd-s3-insecure etcd-s3-skip-ssl-verify etcd-snapshot-compress prime "
        "secrets-encryption supervisor-metrics tls-san-security"
    ),
    Form.WORDS: ("cni disable egress-selector-mode ingress-controller secrets-encryption-provider"),
    Form.ADDRESSES: ("advertise-address cluster-cidr cluster-dns service-cidr"),
    Form.HOSTS: ("cluster-domain tls-san"),
    Form.PATH: (
        "agent-token-file audit-policy-file datastore-cafile datastore-certfile "
        "datastore-keyfile etcd-snapshot-dir kube-apiserver-extra-mount "
        "kube-controller-manager-extra-mount kube-scheduler-extra-mount "
        "pod-security-admission-config-file write-kubeconfig"
    ),
    Form.ARGUMENT: (
        "etcd-arg helm-controller-arg kube-apiserver-arg kube-cloud-controller-manager-arg "
        "kube-controller-manager-arg kube-scheduler-arg"
    ),
    Form.SCHEDULE: ("etcd-snapshot-schedule-cron"),
    Form.TOKEN: ("agent-token"),
    Form.DATASTORE: ("datastore-endpoint"),
    Form.OTHER: (
        "cluster-reset-restore-path etcd-s3-access-key etcd-s3-bucket etcd-s3-bucket-lookup-type "
        "etcd-s3-config-secret etcd-s3-endpoint etcd-s3-endpoint-ca etcd-s3-folder "
        "etcd-s3-proxy etcd-s3-region etcd-s3-retention etcd-s3-secret-key "
        "etcd-s3-session-token etcd-s3-timeout etcd-snapshot-name "
        "etcd-snapshot-reconcile-interval etcd-snapshot-restrictions etcd-snapshot-retention "
        "helm-job-image service-node-port-range servicelb-namespace "
        "write-kubeconfig-group write-kubeconfig-mode write-kubeconfig-name"
    ),
}
_AGENT_FORMS: Final = {key: form for form, keys in _AGENT_TABLE.items() for key in keys.split()}
FORMS: Final = _AGENT_FORMS | {
    key: form for form, keys in _SERVER_TABLE.items() for key in keys.split()
}
"""The form of each setting that RKE2 v1.36 knows."""
_MAX_KEY_LENGTH: Final = 60
BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("0", "f", "F", "false", "False", "FALSE"), False),
}
"""The spellings that RKE2 accepts for a Boolean flag."""


def get_known_keys(node: Node) -> Mapping[str, Form]:
    """Return the settings that apply to the node's role."""
    return FORMS if node.role is Role.CONTROL_PLANE else _AGENT_FORMS


def get_long_key(key: str) -> str:
    """Return the name of the setting for a key or a flag, which may be a single letter."""
    return "token" if key == "t" else SETTINGS_BY_SHORT_FLAG.get(key, key)


def is_credential(key: str) -> bool:
    """Return whether a setting's value is a secret, which RKE2 masks on its Node."""
    if key.endswith("config-secret"):
        # This setting has the name of a Secret, and not its content.
        return False
    return is_secret_name(key) or key.endswith("datastore-endpoint")


def find_intended_key(key: str) -> str | None:
    """Return the known setting from which an unknown key differs by one typing mistake."""
    if key in FORMS or len(key) > _MAX_KEY_LENGTH:
        return None
    return next(filter(None, map(_index_known_keys().get, _list_variants(key))), None)


@cache
def _index_known_keys() -> dict[str, str]:
    """Return the known settings by their variants."""
    return {variant: key for key in FORMS for variant in _list_variants(key) if len(variant) > 2}


def _list_variants(key: str) -> list[str]:
    """Return the key without case and separators, and then without each of its letters.

    Two keys share a variant if a letter was added, dropped, replaced or moved.
    """
    letters = re.sub("[-_. ]", "", key.lower())
    return [letters, *(letters[:index] + letters[index + 1 :] for index in range(len(letters)))]


def get_value(settings: ConfigValues, key: str) -> str:
    """Return the value of a setting that takes one, which is the last one given, or ""."""
    values = settings.get(key)
    return values[-1].strip() if values else ""


def get_items(settings: ConfigValues, key: str) -> list[str]:
    """Return the distinct items of a setting that may be a list or have commas."""
    items = (item.strip() for value in settings.get(key, ()) for item in value.split(","))
    return list(dict.fromkeys(filter(None, items)))


def is_enabled(settings: ConfigValues, key: str) -> bool:
    """Return whether a Boolean setting is true."""
    return BOOLEANS.get(get_value(settings, key), False)


def get_component_flags(settings: ConfigValues, key: str) -> dict[str, str]:
    """Return the flags in a setting such as `kubelet-arg`, by their names without dashes."""
    arguments = (value.strip().lstrip("-").partition("=") for value in settings.get(key, ()))
    return {name: value for name, _, value in arguments}
