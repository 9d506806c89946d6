"""H25 to H27 and H29: Cilium, Hubble, Argo CD, and the encryption of Secrets."""

from __future__ import annotations

import re
from typing import Any, Final

from rke2_acceptance.asking import fields
from rke2_acceptance.asking.answers import Unknown, excerpt
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.kube import objects
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.asking.rows import Row
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.cilium.status import CiliumStatus, by_hand, good
from rke2_acceptance.subjects.health.look import Found, Look, Remark
from rke2_acceptance.subjects.health.objects import Item, Listed, Lists, row
from rke2_acceptance.subjects.secrets.encryption import Encryption, protected

_FULL: Final = 0.8
_IDENTITIES: Final = 65_535


class _Ipam(Row, frozen=True):
    status: str = ""


class _Monitor(Row, frozen=True):
    lost: int = 0


class _Agent(Row, frozen=True):
    ipam: _Ipam = _Ipam()
    node_monitor: _Monitor = _Monitor()


class _Rest(Row, frozen=True):
    remaining_item_count: int = 0


class _Page(Row, frozen=True):
    items: list[Any]
    metadata: _Rest = _Rest()


class _State(Row, frozen=True):
    status: str = "Unknown"


class _Status(Row, frozen=True):
    sync: _State = _State()
    health: _State = _State()
    conditions: tuple[dict[str, Any], ...] = ()


class _Application(Item, frozen=True):
    status: _Status = _Status()


def cilium(look: Look) -> Found:
    """As D2.status at one look; and a node without free addresses starts no pod."""
    status, nodes = look.beside(CiliumStatus).told(), look.beside(Nodes).listed()
    yield from look.as_a_gate("cilium", lambda: good(status, nodes, look.cluster))
    for pod, agent in _agents(look).items():
        if not (told := re.search(r"IPv4: (\d+)/(\d+)", row(agent, _Agent).ipam.status)):
            said = f"agent {excerpt(pod)} does not tell how many addresses it has given out"
            yield Unknown(Finding(said, look=by_hand(look.cluster)))
        elif int(told[1]) >= _FULL * int(told[2]):
            said = f"{told[1]} of {told[2]} addresses are taken"
            yield Finding(said, where=pod, look="move pods off its node")


def identities(look: Look) -> Found:
    """One is asked for; the API counts the rest."""
    page = row(objects.got(look.beside(Lists).answer(Listed.IDENTITIES), fields.parsed), _Page)
    count = len(page.items) + page.metadata.remaining_item_count
    if count >= _FULL * _IDENTITIES:
        said = f"{count} of {_IDENTITIES} identities are taken"
        then = "which label makes so many? kubectl get ciliumidentities --show-labels"
        yield Finding(said, where="cilium", look=then)


def lost_events(look: Look) -> Found:
    """Those that an agent's monitor missed; what Hubble's ring overwrites is no loss."""
    for pod, agent in _agents(look).items():
        if grown := look.grown(pod, row(agent, _Agent).node_monitor.lost):
            said = f"events lost in 24 hours: {grown}"
            yield Remark(said, where=pod, look="expect gaps in Hubble's flows of its node")


def _agents(look: Look) -> dict[str, Any]:
    agents = look.beside(CiliumStatus).told().cilium_status
    if not agents or not all(agents.values()):
        then = by_hand(look.cluster)
        raise Undecided(Finding("`cilium status` has not heard from every agent", look=then))
    return agents


def applications(look: Look) -> Found:
    """Every one, not the root alone."""
    if getattr(look.beside(Lists).answer(Listed.APPLICATIONS), "status", None) == 404:
        yield Remark("not installed", where="argocd")
        return
    for each in look.items(Listed.APPLICATIONS, _Application):
        now = each.status
        state = [now.sync.status, now.health.status, *(e["type"] for e in now.conditions)]
        if state != ["Synced", "Healthy"]:
            seen = f"the Application is {', '.join(state[:2])}"
            found = each.finding(seen, "application", *state[2:])
            yield Finding(found, right="must have no conditions" if state[2:] else "")


def encryption(look: Look) -> Found:
    """As G.3."""
    seen = look.beside(Encryption).everywhere
    yield from look.as_a_gate("encryption", lambda: protected(seen(), look.cluster))
