"""Checks that a node still has the password with which it has registered its name."""

import base64
import hashlib
import re
from collections.abc import Callable, Generator
from functools import lru_cache
from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.kube.configuration import Secret
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.kube.objects import parse_response_or_none
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import (
    ParseError,
)
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import (
    PrivateFile,
    PrivateFiles,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import Result

PASSWORD_PATH: Final = "/etc/rancher/node/password"
# RKE2 stores `$1:<salt>:<log2 of N>:<r>:<p>:<key>` of scrypt. The cost is limited to its own.
_HASH: Final = re.compile(r"\$1:((?:[0-9a-f]{2})+):([1-9]|1[0-5]):8:1:([A-Za-z0-9+/]{86})")
_SCRYPT_MEMORY_BYTES: Final = 64 * 1024 * 1024


def check_node_password(
    ctx: Context,
    node: Node,
    *,
    is_resumed: bool = False,
    read_api: Callable[[KubeGet], KubeGet | Query[Result]] = lambda request: request,
) -> Generator[Any, Any]:
    """Yield a finding if the servers would not give the node's name back to it.

    `read_api` can replace the request for the Secret with a query that reads it in another way.
    """
    name = f"{node.name}.node-password.rke2"
    files, response = yield (
        ctx.query(PrivateFiles).read.subquery(node, [PASSWORD_PATH]),
        read_api(KubeGet(Secret.path_of(name, "kube-system"), ctx.limits.kubectl, secret=True)),
    )
    file = files[PASSWORD_PATH]
    delete_secret = f"kubectl -n kube-system delete secret {name}"
    repair = f", and run this right before the restart: {delete_secret} --ignore-not-found"
    if findings := check_password_not_empty(file, repair):
        yield from findings
        return
    # A server verifies its own password against the file, and only logs that the Secret differs.
    is_server = node.role is Role.CONTROL_PLANE
    try:
        rejected = is_rejected(file, response)
    except InconclusiveError:
        # A node is resumed to repair it, and it may be the one that took the API down.
        if not (is_resumed or is_server):
            raise
        yield Finding("its node password could not be verified", level=Level.WARN)
        return
    if rejected:
        state = "is not the one that it has registered" if file.exists else "is missing"
        effect = "RKE2 would log a mismatch" if is_server else "the servers would reject the node"
        yield Finding(
            f"{PASSWORD_PATH} {state}, so {effect}",
            level=Level.WARN if is_server else Level.FAIL,
            hint=Fix(
                "restore the file; if it is lost, run this right before the restart: "
                f"{delete_secret}",
                Effect.CHANGES_ETCD,
            ),
        )


def check_password_not_empty(file: PrivateFile, further_repair: str = "") -> Findings:
    """Return a finding if the file is empty. RKE2 generates a password only if it is missing."""
    if not file.exists or file.read_bytes().strip():
        return ()
    effect = Effect.CHANGES_ETCD if further_repair else Effect.HARMLESS
    hint = Fix(f"restore the file; if it is lost, remove the empty file{further_repair}", effect)
    return (Finding(f"{PASSWORD_PATH} is empty, so the servers would reject the node", hint=hint),)


@without_traceback
def is_rejected(file: PrivateFile, response: Result) -> bool:
    """Return whether the Secret has another password's hash. Without one, any password will do."""

    def verify(text: str) -> bool:
        return matches_hash(file, parse_object(text, Secret).read_text("hash"))

    return parse_response_or_none(response, verify) is False


# A gate runs several times while its requests are collected, and scrypt is slow on purpose.
@lru_cache(maxsize=1024)
def matches_hash(file: PrivateFile, stored: str) -> bool:
    """Return whether the password in the file has the stored hash."""
    if not (match := _HASH.fullmatch(stored)):
        raise ParseError("the hash of the node password has an unknown format")
    salt, cost, expected = match.groups()
    key = hashlib.scrypt(
        file.read_bytes().strip(),
        salt=bytes.fromhex(salt),
        n=2 ** int(cost),
        r=8,
        p=1,
        maxmem=_SCRYPT_MEMORY_BYTES,
    )
    return key == base64.b64decode(f"{expected}==")
