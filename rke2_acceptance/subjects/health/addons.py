"""H25 to H27 and H29: Cilium, Hubble, Argo CD, and the encryption of Secrets."""

from __future__ import annotations

import re
from typing import Any, Final

from rke2_acceptance.asking import fields
from rke2_acceptance.asking.answers import Unknown, excerpt
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.kube import objects
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.asking.requests import Output
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.cilium.status import CiliumStatus, good
from rke2_acceptance.subjects.health.look import Found, Look, Remark, at, describe, named
from rke2_acceptance.subjects.secrets.encryption import Encryption, protected

_FULL: Final = 0.8
_IDENTITIES: Final = 65_535


def cilium(look: Look) -> Found:
    """As D2.status at one look; and a node without free addresses starts no pod."""
    cluster, asker = look.cluster, look.asker
    status, nodes = CiliumStatus(cluster, asker).told(), Nodes(cluster, asker).listed()
    yield from look.as_a_gate("cilium", lambda: good(status, nodes, cluster))
    for pod, agent in _agents(look).items():
        if not (told := re.search(r"IPv4: (\d+)/(\d+)", at(agent, "ipam.status", ""))):
            yield Unknown(f"agent {excerpt(pod)} does not tell how many addresses it has given out")
        elif int(told[1]) >= _FULL * int(told[2]):
            said = f"{told[1]} of {told[2]} addresses are taken"
            yield Finding(said, where=pod, look="fewer pods on its node")


def identities(look: Look) -> Found:
    """One is asked for; the API counts the rest."""
    request = look.request("identities")
    page = objects.got(look.answer(request), fields.parsed)
    count = len(at(page, "items")) + at(page, "metadata.remainingItemCount", 0)
    if count >= _FULL * _IDENTITIES:
        said = f"{count} of {_IDENTITIES} identities"
        yield Finding(said, where="cilium", look="which label makes so many?")


def lost_events(look: Look) -> Found:
    """Those that an agent's monitor missed; what Hubble's ring overwrites is no loss."""
    for pod, agent in _agents(look).items():
        if grown := look.grown(pod, at(agent, "nodeMonitor.lost", 0)):
            said = f"events lost in 24 hours: {grown}"
            yield Remark(said, where=pod, look="flows are missing there")


def _agents(look: Look) -> dict[str, Any]:
    CiliumStatus(look.cluster, look.asker).told()
    (output,) = look.asker.ask(CiliumStatus.told.requests(look.cluster)).values()
    assert isinstance(output, Output)
    agents = at(fields.parsed(output.text), "cilium_status", {})
    if not agents or not all(agents.values()):
        then = f"on {output.request.host}: {output.request.command}"
        raise Undecided(Finding("`cilium status` has not heard from every agent", look=then))
    return dict(agents)


def applications(look: Look) -> Found:
    """Every one, not the root alone."""
    if getattr(look.answer(look.request("applications")), "status", None) == 404:
        yield Remark("not installed", where="argocd")
        return
    for each in look.items("applications"):
        state = [at(each, f"status.{part}.status", "Unknown") for part in ("sync", "health")]
        state += [row["type"] for row in at(each, "status.conditions", [])]
        if state != ["Synced", "Healthy"]:
            then = describe("application", named(each))
            yield Finding(", ".join(state), where=named(each), look=then)


def encryption(look: Look) -> Found:
    """As G.3."""
    seen = Encryption(look.cluster, look.asker).everywhere
    yield from look.as_a_gate("encryption", lambda: protected(seen(), look.cluster))
