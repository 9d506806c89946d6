"""H1 to H4: when certificates end."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

from rke2_acceptance.asking import fields
from rke2_acceptance.asking.answers import Unknown, ran
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host.units import service_of
from rke2_acceptance.inventory.cluster import Node, Role
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.kube import config
from rke2_acceptance.subjects.health import questions as ask
from rke2_acceptance.subjects.health.look import Found, Look, Remark, at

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


def leaves(look: Look, node: Node) -> Found:
    """RKE2 ends with 0 whatever it finds, and leaves out what it cannot read."""
    rows = at(fields.parsed(look.text(node, ask.CERTIFICATES)), "Certificates", [])
    ends: dict[datetime, list[str]] = {}
    for row in rows:
        if row["Status"] == "NOT YET VALID":
            said = f"{row['Filename']} is not valid yet"
            yield Finding(said, where=node.name, look=f"on {node.name}: timedatectl")
        else:
            end = fields.is_time(row["ExpiryTime"], "ExpiryTime").replace(minute=0, second=0)
            ends.setdefault(end, []).append(row["Filename"])
    for end, (first, *more) in ends.items():
        what = f"{first} and {len(more)} more" if more else first
        yield from _leaf(look, node.name, what, end, _restart(node))
    if missing := _NEEDED[node.role] - {row["Filename"] for row in rows}:
        seen = f"RKE2 could not read {', '.join(sorted(missing))}"
        yield Unknown(Finding(seen, where=node.name, look=f"on {node.name}: {ask.CERTIFICATES}"))


def served(look: Look, node: Node) -> Found:
    """RKE2's own list lacks the one that agents meet."""
    end = _end(look.text(node, ask.served(look.cluster)))
    yield from _leaf(look, node.name, "the supervisor's certificate", end, _restart(node))


def authorities(look: Look, node: Node) -> Found:
    """Nothing renews them."""
    for name, command in ask.AUTHORITIES.items():
        if ((end := _end(look.text(node, command))) - look.now).days < _OF_A_CA:
            said = f"{name} ends {end:%Y-%m-%d}"
            yield Finding(said, where=node.name, look="plan `rke2 certificate rotate-ca`")


def kubeconfig(look: Look) -> Found:
    """A copy is not renewed with its original."""
    if (request := config.reading(look.cluster)) is None:
        raise Undecided(f"the inventory has no `operations: {config.NAME}`")
    admin = config.Kubeconfig.parse(ran(look.answer(request))).admin
    end = admin.not_after
    if (end - look.now).days < _SOON:
        yield from _leaf(look, request.host, "the kubeconfig", end, "copy it anew from a server")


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


def _end(text: str) -> datetime:
    return datetime.strptime(text.strip(), "notAfter=%b %d %H:%M:%S %Y GMT").replace(tzinfo=UTC)
