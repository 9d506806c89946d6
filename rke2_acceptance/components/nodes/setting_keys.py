"""The settings that decide whether RKE2 starts, and how their values are read.

Only these keys leave a node. None of them is a credential, and RKE2 ignores keys that it does not
know, so an unknown key is neither a risk nor a pending change.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.cluster import Node, Role

if TYPE_CHECKING:
    from rke2_acceptance.components.nodes.rke2_config import ConfigValues

_AGENT_KEYS: Final = (
    "config|debug|data-dir|server|token-file|profile|selinux|snapshotter|resolv-conf",
    "node-(name|label|taint|ip|external-ip)|with-node-id|lb-server-port|bind-address",
    "(kubelet|kube-proxy)-arg|kubelet-path|protect-kernel-defaults|cloud-provider-(name|config)",
    "private-registry|disable-default-registry-endpoint|container-runtime-endpoint|default-runtime",
    "image-credential-provider-(bin-dir|config)",
    "(kube-(apiserver|controller-manager|scheduler|proxy)|pause|runtime|etcd)-image",
)
_SERVER_KEYS: Final = (
    "cluster-(cidr|dns|domain|reset|reset-restore-path)|service-(cidr|node-port-range)",
    "cni|ingress-controller|egress-selector-mode|embedded-registry|supervisor-metrics",
    "tls-san|advertise-address|agent-token-file|system-default-registry|enable-servicelb",
    "disable(-(apiserver|cloud-controller|controller-manager|etcd|kube-proxy|scheduler))?",
    "(kube-(apiserver|controller-manager|cloud-controller-manager|scheduler)|etcd)-arg",
    "kube-(apiserver|controller-manager|scheduler)-extra-mount",
    "control-plane-resource-(requests|limits)|write-kubeconfig(-mode)?",
    "audit-policy-file|pod-security-admission-config-file|datastore-(cafile|certfile|keyfile)",
    "etcd-(disable-snapshots|expose-metrics|snapshot-(dir|name|retention|schedule-cron|compress))",
    "etcd-s3(-(bucket|endpoint|folder|region))?",
    # Without the brackets, the transport would take the command for `rke2 secrets-encrypt`.
    "secrets[-]encryption-provider",
)
BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("0", "f", "F", "false", "False", "FALSE"), False),
}
"""The spellings that RKE2 accepts for a Boolean flag."""


def get_key_pattern(node: Node) -> str:
    """Return a pattern for the keys that apply to the node's role."""
    is_server = node.role is Role.CONTROL_PLANE
    return "|".join((*_AGENT_KEYS, *_SERVER_KEYS) if is_server else _AGENT_KEYS)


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
