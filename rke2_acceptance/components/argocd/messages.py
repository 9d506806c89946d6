"""Shorten Argo CD's error messages, and build `argocd` commands for the operator."""

from __future__ import annotations

import json
import re
import shlex
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.host import bastion_tools
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster

_ERROR_PREFIXES: Final = re.compile(
    r"rpc error: code = \w+ desc = |Unable to connect to repository: "
    r"|error testing repository connectivity: |unable to ls-remote HEAD on repository: "
    r"|one or more synchronization tasks completed unsuccessfully, reason: "
)
_FATAL_AS_TEXT: Final = re.compile(r'level=fatal msg=("(?:[^"\\]|\\.)*")')
# Together they fit into one excerpt.
_HEAD_LENGTH, _TAIL_LENGTH = 140, 150


def get_argocd_namespace(cluster: Cluster) -> str:
    """Return the namespace in which Argo CD runs."""
    return cluster.names.get("argocd_namespace", "argocd")


def build_argocd_command(cluster: Cluster, arguments: str) -> str:
    """Return an `argocd` command line. Even after a login, each call needs the port-forward."""
    forward = f"--port-forward --port-forward-namespace {get_argocd_namespace(cluster)}"
    return f"KUBECONFIG={bastion_tools.get_kubeconfig_path(cluster)} argocd {arguments} {forward}"


def format_argocd_hint(cluster: Cluster, *arguments: str) -> str:
    """Return advice to run `argocd` with these arguments on the bastion."""
    return f"on {cluster.admin_host}: {build_argocd_command(cluster, shlex.join(arguments))}"


def quote_error(message: str) -> str:
    """Quote an error message, keeping both ends of a long one.

    Each layer of Argo CD adds a prefix, so the cause comes last. Words are never cut in two,
    because redaction could not recognize half of a credential.
    """
    text = _ERROR_PREFIXES.sub("", message).strip()
    if len(text) > _HEAD_LENGTH + _TAIL_LENGTH:
        head, tail = text[:_HEAD_LENGTH].rpartition(" ")[0], text[-_TAIL_LENGTH:].partition(" ")[2]
        text = f"{head} … {tail}"
    return excerpt(text)


def find_fatal_message(stderr: str) -> str:
    """Return the message of the CLI's last fatal log line, or "" if there is none.

    The other lines are noise from its port-forward, and also appear when a call succeeds.
    """
    for line in reversed(stderr.splitlines()):
        with suppress(ValueError, RecursionError):
            if text_match := _FATAL_AS_TEXT.search(line):
                return str(json.loads(text_match[1]))
            match json.loads(line):
                case {"level": "fatal", "msg": str(message)}:
                    return message
    return ""
