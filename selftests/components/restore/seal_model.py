"""Every order of steps and faults of the restore drill's seal.

A step is atomic, or stops half way.
Timers fire at any moment, so no clock is needed. One peer on its old database after the reset began
counts as wrong; two are a second cluster.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import NamedTuple

CP = ("cp01", "cp02", "cp03")
IDLE = ("none", "dead", "well", "told")
Step = tuple[str, int]
Where = tuple[str, int, bool]  # a program, its step, and whether all was answered


@dataclass(frozen=True)
class Rules:
    """What the protocol does beyond timers and masks, which are `Rules()`."""

    lasting: bool = True  # a seal outlives reboot and power cut: in /etc and /var, and synced
    fence: bool = False  # a node refuses a run's commands once that run is over there
    start_ends: bool = False  # whoever starts a server ends the run there
    cp01_first: bool = False  # cp01 is freed first, in one step that a begun reset refuses
    commit: bool = False  # cp01 is sealed by the reset itself, and heals itself until then
    record: bool = False  # cp01's mark of the reset stays until all three are whole
    aside: bool = False  # a peer's seal moves its database aside
    evidence: bool = False  # a sealed peer's timer frees it once cp01 serves the old members


class Node(NamedTuple):
    """One server."""

    serves: str = "old"  # old, new, nothing; lost: it runs, without a database and with nobody
    db: str = "old"  # old, aside, new
    mark: str = ""  # on disk: sealed, reset, restored
    open: bool = True  # the run may act here; gone after a reboot
    timer: bool = True  # gone after a reboot


class State(NamedTuple):
    """The cluster, both runs, and the commands that nobody saw answered."""

    nodes: tuple[Node, ...] = (Node(), Node(), Node())
    run: Where = ("drill", 0, True)
    next: Where = ("none", 0, True)
    late: frozenset[Step] = frozenset()
    began: bool = False
    faults: int = 0


def programs(rules):
    """The steps of the drill, of its undo, and of the next run."""
    stops, lifts, free = ([(verb, i) for i in range(3)] for verb in ("stop", "lift", "free"))
    seals = [("seal", 1), ("seal", 2), *([] if rules.commit else [("seal", 0)])]
    look = [] if rules.cp01_first else [("look", 0)]
    return {"drill": [*stops, *seals, ("reset", 0), *lifts], "undo": free, "next": look + free}


def put(state, i, **change):
    """The state with one node changed."""
    node = state.nodes[i]._replace(**change)
    return state._replace(nodes=(*state.nodes[:i], node, *state.nodes[i + 1 :]))


def start(state, i, rules):
    """`systemctl start`, by whomever."""
    node = state.nodes[i]
    if node.mark in ("sealed", "reset") or node.serves:
        return state
    ends = {"open": False} if rules.start_ends else {}
    if node.db != "aside":
        return put(state, i, serves=node.db, **ends)
    if state.nodes[0].serves == "new":  # without a database it can only join
        return put(state, i, serves="new", db="new", **ends)
    return put(state, i, serves="lost", **ends)


def free(state, i, rules):
    """The server starts again, on the database that it had."""
    if state.nodes[i].db == "aside":
        state = put(state, i, db="old", serves="")
    mark = state.nodes[i].mark.replace("sealed", "")
    return start(put(state, i, mark=mark, open=False, timer=False), i, rules)


def do(state, step, rules):  # noqa: PLR0911
    """A command arrives: the state after it, and whether it was done."""
    verb, i = step
    node = state.nodes[i]
    if verb in ("stop", "seal") and rules.fence and not node.open:
        return state, False
    if verb == "stop":
        return put(state, i, serves=""), True
    if verb == "seal":
        db = "aside" if rules.aside and i else node.db
        timer = node.timer and rules.evidence
        return put(state, i, serves="", mark="sealed", db=db, timer=timer), True
    if verb == "look":
        return state, not state.began
    if verb == "reset":
        may = (node.open or not rules.fence) and not node.serves
        if state.began or not (may if rules.commit else node.mark == "sealed"):
            return state, False
        return put(state, 0, mark="reset", db="new")._replace(began=True), True
    if verb == "lift":
        if node.mark != ("sealed" if i else "reset"):
            return state, False
        mark = "restored" if rules.record and not i else ""
        return put(state, i, mark=mark, db="new", serves="new", timer=False), True
    if i == 0 and node.mark in ("reset", "restored"):
        return state, not rules.cp01_first
    return free(state, i, rules), True


def fire(state, i, rules):
    """The node's timer fires."""
    node, first = state.nodes[i], state.nodes[0].serves
    if node.mark in ("reset", "restored"):
        return put(state, i, timer=False)
    if (node.mark == "sealed" or node.db == "aside") and first != "old":
        return put(state, i, timer=first != "new")
    return free(state, i, rules)


def after(at, step, last, done=False, answered=False):
    """Where a run stands after a step."""
    name, index, sure = at
    if name == "drill" and not done:
        undoes = step[0] in ("stop", "seal") or (step[0] == "reset" and answered)
        return ("undo" if undoes else "told", 0, True)  # told: FROZEN
    if name == "next" and step[1] == 0 and not done:
        return ("told", 0, True)  # frozen, or nobody knows: no peer is touched
    if last:
        return ("well" if sure and answered else "told", 0, True)
    return (name, index + 1, sure and answered)


def by_run(state, at, rules, fault):
    """What the next step of a run may bring, and where the run stands then."""
    plan = programs(rules)[at[0]]
    step, last = plan[at[1]], at[1] + 1 == len(plan)
    said = f"{at[0]}: {step[0]} {CP[step[1]]}"
    new, done = do(state, step, rules)
    yield said if done else f"{said} is refused", new, after(at, step, last, done, True)
    if fault:
        late = fault._replace(late=state.late | {step})
        yield f"{said} is not answered", late, after(at, step, last)
        dead = "none" if at[0] == "next" else "dead"
        yield f"{said} is sent, and the run dies", late, (dead, 0, True)
        if step[0] in ("seal", "reset") and done:  # marked, and no more: killed, power cut
            half = put(fault, step[1], serves="", mark=step[0].replace("seal", "sealed"))
            yield f"{said} fails half way", half, after(at, step, last)


def moves(state, rules, most, *, disks):
    """All that may happen next."""
    fault = state._replace(faults=state.faults + 1) if state.faults < most else None
    for at in (state.run, state.next):
        for said, new, where in by_run(state, at, rules, fault) if at[0] not in IDLE else ():
            yield said, new._replace(**{"next" if at[0] == "next" else "run": where})
    if state.next[0] == "none" and state.run[0] in ("dead", "told"):
        yield "the next run begins", state._replace(next=("next", 0, True))
    elif state.next[0] == "none" and fault and state.run[0] not in IDLE:
        yield "the next run takes a slow one for dead", fault._replace(next=("next", 0, True))
    for late in state.late:
        arrived = do(state, late, rules)[0]
        yield f"late: {late[0]} {CP[late[1]]}", arrived._replace(late=state.late - {late})
    for i, node in enumerate(state.nodes):
        if node.timer:
            yield f"the timer of {CP[i]} fires", fire(state, i, rules)
        if fault:
            yield from by_hand(fault, i, rules, disks=disks)


def by_hand(fault, i, rules, *, disks):
    """What colleagues and power cuts do to a node."""
    node = fault.nodes[i]
    yield f"{CP[i]} is started by hand", start(fault, i, rules)
    if node.timer and node.serves:
        yield f"{CP[i]} is stopped by hand", put(fault, i, serves="")
    if i and node.mark:
        yield f"{CP[i]} is unsealed and started by hand", start(put(fault, i, mark=""), i, rules)
    off = put(fault, i, serves="", open=False, timer=False, mark=node.mark if rules.lasting else "")
    yield f"{CP[i]} reboots", start(off, i, rules)
    if i and disks:
        yield f"{CP[i]} gets an old disk back", put(fault, i, serves="old", db="old", mark="")


def wrong(state, rules):
    """What is wrong with a state; nothing, mostly."""
    if state.began and "old" in (state.nodes[1].serves, state.nodes[2].serves):
        return "A: a peer serves the old database after the reset began"
    if {state.run[0], state.next[0]} - set(IDLE) or state.nodes[0].mark in ("reset", "restored"):
        return ""  # a run is at work, or cp01 says itself that a reset began
    if any(node.timer and fire(state, i, rules) != state for i, node in enumerate(state.nodes)):
        return ""  # a timer will do something yet
    healed = state
    for step in programs(rules)["next"]:
        healed = do(healed, step, rules)[0]
    if any(node.serves != "old" for node in healed.nodes) and not state.began:
        return "B: stopped, and not even another run heals it"
    told = "told" in (state.run[0], state.next[0])
    down = [node for node in state.nodes if node.serves in ("", "lost") and not told]
    if any(not node.mark and not node.serves for node in down) or (down and state.run[0] != "dead"):
        return "B: stopped, and nothing starts it or says so"
    return "C: no quorum until somebody begins a run" if len(down) > 1 else ""


def search(rules, most, *, disks=False):
    """States, moves, and the shortest trace to each kind of wrong."""
    came = {State(): None}
    queue, count, found = deque(came), 0, dict[str, str]()
    while queue:
        state = queue.popleft()
        if kind := wrong(state, rules):
            told, at = "", came[state]
            while at:
                told, at = f"{at[1]}; {told}", came[at[0]]
            found.setdefault(f"{kind}, by hand" if "unsealed" in told else kind, told)
        for said, new in moves(state, rules, most, disks=disks):
            count += 1
            if new not in came:
                came[new] = (state, said)
                queue.append(new)
    return len(came), count, found
