"""H1 to H4: when certificates end."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.asking import fields
from rke2_acceptance.asking.answers import Unknown, ran, succeeded, understood
from rke2_acceptance.asking.commands import RKE2, TLS
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host.units import service_of
from rke2_acceptance.asking.question import Asking, Observer, question
from rke2_acceptance.asking.rows import Row, json_of, typed
from rke2_acceptance.inventory.cluster import Node, Role
from rke2_acceptance.reach.kube import config
from rke2_acceptance.subjects.ceph.site import named
from rke2_acceptance.subjects.health.look import Found, Look, Remark

if TYPE_CHECKING:
    from collections.abc import Iterator

_SOON, _RENEWED, _OF_A_CA = 30, 120, 365
"""Days: too few for a leaf; so few that RKE2 renews it when it starts; too few for an authority."""
_NEEDED: Final = {
    Role.WORKER: {"client-kubelet.crt", "serving-kubelet.crt"},
    Role.CONTROL_PLANE: {
        "client-admin.crt",
        "serving-kube-apiserver.crt",
        "peer-server-client.crt",
    },
}
_CHECK: Final = f"sudo -n {RKE2} certificate check --output json"
AUTHORITIES: Final = ("server", "client", "request-header", "etcd/server", "etcd/peer")


class _Leaf(Row, frozen=True, rename="pascal"):
    filename: str
    status: str
    expiry_time: Any = None


class _Checked(Row, frozen=True, rename="pascal"):
    certificates: list[Any] | None = None


class Certificates(Observer):
    """The certificates of a node."""

    @question
    def leaves(self, node: Node) -> Asking[Iterator[_Leaf]]:
        """Those that RKE2 can read."""
        told = understood(succeeded((yield self.command_on(node.name, _CHECK))), json_of(_Checked))
        return (typed(each, _Leaf) for each in told.certificates or ())

    @question
    def served(self, node: Node) -> Asking[datetime]:
        """When that of a server's supervisor ends."""
        own = f"127.0.0.1:{self.cluster.network.supervisor_port}"
        fetch = f"timeout 5 openssl s_client -connect {own} </dev/null 2>/dev/null"
        return self._end(node, f"{fetch} | openssl x509 -noout -enddate")

    @question
    def authority(self, node: Node, name: str) -> Asking[datetime]:
        """When one of `AUTHORITIES` ends."""
        return self._end(node, f"sudo -n openssl x509 -noout -enddate -in {TLS}/{name}-ca.crt")

    def _end(self, node: Node, command: str) -> Asking[datetime]:
        text = succeeded((yield self.command_on(node.name, command))).text.strip()
        return datetime.strptime(text, "notAfter=%b %d %H:%M:%S %Y GMT").replace(tzinfo=UTC)

    @question
    def of_kubeconfig(self) -> Asking[datetime]:
        """When that of the kubeconfig on the bastion ends."""
        key = f"operations: {config.NAME}"
        answer = yield named(config.reading(self.cluster), key, self.cluster)
        return config.Kubeconfig.parse(ran(answer)).admin.not_after


def leaves(look: Look, node: Node) -> Found:
    """RKE2 ends with 0 whatever it finds, and leaves out what it cannot read."""
    missing = set(_NEEDED[node.role])
    ends: dict[datetime, list[str]] = {}
    for row in look.beside(Certificates).leaves(node):
        missing.discard(row.filename)
        if row.status == "NOT YET VALID":
            said = f"{row.filename} is not valid yet"
            yield Finding(said, where=node.name, look=f"on {node.name}: timedatectl")
        else:
            end = fields.is_time(row.expiry_time, "ExpiryTime").replace(minute=0, second=0)
            ends.setdefault(end, []).append(row.filename)
    for end, (first, *more) in ends.items():
        what = f"{first} and {len(more)} more" if more else first
        yield from _leaf(look, node.name, what, end, _restart(node))
    if missing:
        seen, then = "RKE2 cannot read some certificates", f"on {node.name}: {_CHECK}"
        yield Unknown(Finding(seen, where=node.name, rows=sorted(missing), look=then))


def served(look: Look, node: Node) -> Found:
    """RKE2's own list lacks the one that agents meet."""
    end = look.beside(Certificates).served(node)
    yield from _leaf(look, node.name, "the supervisor's certificate", end, _restart(node))


def authorities(look: Look, node: Node) -> Found:
    """Nothing renews them."""
    for name in AUTHORITIES:
        if ((end := look.beside(Certificates).authority(node, name)) - look.now).days < _OF_A_CA:
            said = f"{name}-ca.crt ends {end:%Y-%m-%d}"
            yield Finding(said, where=node.name, look="plan `rke2 certificate rotate-ca`")


def kubeconfig(look: Look) -> Found:
    """A copy is not renewed with its original."""
    host, end = look.cluster.bastion.name, look.beside(Certificates).of_kubeconfig()
    if (end - look.now).days < _SOON:
        yield from _leaf(look, host, "the kubeconfig", end, "copy it anew from a server")


def _leaf(look: Look, where: str, what: str, end: datetime, then: str) -> Found:
    days = (end.date() - look.now.date()).days
    if days <= _RENEWED:
        left = f"{days} days left" if end > look.now else "expired"
        kind = Remark if days >= _SOON else Finding
        yield kind(f"{what}: {left}, valid until {end:%Y-%m-%d}", where=where, look=then)


def _restart(node: Node) -> str:
    return (
        f"renew it, one node at a time; on {node.name}: sudo systemctl restart {service_of(node)}"
    )
