"""Extracts the credentials from a kubeconfig, or says exactly why its form is not supported.

No message quotes the file, because any part of it may be a secret.
"""

from __future__ import annotations

import base64
from typing import Any, Final, NamedTuple

import yaml

from rke2_acceptance.inventory.document import load_yaml
from rke2_acceptance.transport.kube.certificate import parse_certificate

_EMBED_HINT: Final = "embed it: kubectl config view --raw --minify --flatten"
_USE_CERTIFICATE_HINT: Final = (
    "use a client certificate: copy /etc/rancher/rke2/rke2.yaml from a server"
)
_UNSUPPORTED_LOGINS: Final = {
    "exec": "an exec credential plugin",
    "auth-provider": "an auth-provider",
    "token": "a bearer token",
    "tokenFile": "a token file",
    "username": "a username and password",
}


class UnsupportedKubeconfigError(Exception):
    """The kubeconfig cannot be used. `problem` completes "The file …"; `fix` may be empty."""

    def __init__(self, problem: str, fix: str = "") -> None:
        super().__init__(problem)
        self.problem, self.fix = problem, fix


class KubeconfigCredentials(NamedTuple):
    """The current context's server URL, and its CA, client certificate and key as PEM."""

    server: str
    authority: str
    certificate: str
    key: str


def extract_credentials(content: bytes) -> KubeconfigCredentials:
    """Return the credentials of the current context, or raise `UnsupportedKubeconfigError`."""
    config = _load_yaml(content)
    if not config.get("current-context"):
        raise _build_malformed_error("it has no current-context")
    context = _find_named_entry(config, "context", config["current-context"], "current-context")
    cluster = _find_named_entry(config, "cluster", context.get("cluster"), "the current context")
    user = _find_named_entry(config, "user", context.get("user"), "the current context")
    if not cluster.get("server"):
        raise _build_malformed_error("its cluster has no server")
    _reject_other_logins(user)
    if cluster.get("insecure-skip-tls-verify") and not cluster.get("certificate-authority-data"):
        problem = "sets insecure-skip-tls-verify, but the API's certificate is always verified"
        raise UnsupportedKubeconfigError(problem, "replace it with certificate-authority-data")
    authority = _read_certificate(cluster, "certificate-authority")
    certificate = _read_certificate(user, "client-certificate")
    key = _read_embedded_data(user, "client-key")
    if "PRIVATE KEY-----" not in key:
        raise _build_malformed_error("its client-key-data is not a PEM private key")
    if "ENCRYPTED" in key:
        # OpenSSL would prompt for the passphrase on the terminal.
        problem = "has an encrypted client key, which is not supported"
        raise UnsupportedKubeconfigError(problem, _USE_CERTIFICATE_HINT)
    return KubeconfigCredentials(str(cluster["server"]), authority, certificate, key)


def _load_yaml(content: bytes) -> dict[str, Any]:
    """Parse a kubeconfig as a YAML mapping, without quoting its content in errors."""
    try:
        config = load_yaml(content)
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        line = f" at line {mark.line + 1}" if mark else ""
        raise _build_malformed_error(f"it is not valid YAML{line}") from None
    if not isinstance(config, dict):
        raise _build_malformed_error(
            "it is empty" if config is None else "it is not a YAML mapping"
        )
    return config


def _find_named_entry(
    config: dict[str, Any], kind: str, name: object, named_by: str
) -> dict[str, Any]:
    """Return the fields of the kubeconfig's context, cluster or user with that name."""
    entries = config.get(f"{kind}s")
    for entry in entries if isinstance(entries, list) and isinstance(name, str | int) else ():
        if isinstance(entry, dict) and entry.get("name") == name:
            fields = entry.get(kind)
            return fields if isinstance(fields, dict) else {}
    raise _build_malformed_error(f"the {kind} that {named_by} names is not in its list of {kind}s")


def _reject_other_logins(user: dict[str, Any]) -> None:
    """Raise if the user impersonates someone or logs in without a client certificate."""
    if user.get("as") or user.get("as-groups"):
        problem = "impersonates another user, which is not supported"
        raise UnsupportedKubeconfigError(problem, "remove `as` and `as-groups` from its user")
    if user.get("client-certificate-data") or user.get("client-certificate"):
        return
    for field, description in _UNSUPPORTED_LOGINS.items():
        if user.get(field):
            problem = f"logs in with {description}, which is not supported"
            raise UnsupportedKubeconfigError(problem, _USE_CERTIFICATE_HINT)


def _read_certificate(fields: dict[str, Any], name: str) -> str:
    """Return the PEM certificate in the field `<name>-data`, or raise if it is invalid."""
    pem = _read_embedded_data(fields, name)
    try:
        parse_certificate(pem)
    except ValueError:
        raise _build_malformed_error(f"its {name}-data is not a PEM certificate") from None
    return pem


def _read_embedded_data(fields: dict[str, Any], name: str) -> str:
    """Return the base64-decoded field `<name>-data`, or raise if it is missing or invalid."""
    encoded = fields.get(f"{name}-data")
    if not encoded and fields.get(name):
        problem = f"refers to a separate file for {name}, which is not supported"
        raise UnsupportedKubeconfigError(problem, _EMBED_HINT)
    if not encoded or not isinstance(encoded, str):
        raise _build_malformed_error(f"it has no {name}-data")
    try:
        # kubectl accepts line breaks in base64, and comments in any encoding between PEM blocks.
        return base64.b64decode("".join(encoded.split()), validate=True).decode("ascii", "ignore")
    except ValueError:
        raise _build_malformed_error(f"its {name}-data is not valid base64") from None


def _build_malformed_error(reason: str) -> UnsupportedKubeconfigError:
    """Return the error that a file is not a kubeconfig as RKE2 writes it."""
    return UnsupportedKubeconfigError(f"is not the kubeconfig that RKE2 writes: {reason}")
