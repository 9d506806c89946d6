"""A model checker that explores every order of steps and faults in the seal protocol.

A step is either atomic or stops halfway. Timers can fire at any moment, so no clock is needed. One
peer that serves its old database after the reset began is a violation, because two would form a
second cluster.
"""

from collections import deque
from dataclasses import dataclass
from typing import NamedTuple

CP = ("cp01", "cp02", "cp03")
IDLE = ("none", "dead", "succeeded", "reported")
Step = tuple[str, int]
Position = tuple[str, int, bool]  # A program, its step index, and whether all steps responded.


@dataclass(frozen=True)
class Rules:
    """The protocol's rules in addition to timers and masks, which `Rules()` alone models."""

    persistent: bool = True  # a seal outlives reboot and power cut: in /etc and /var, and synced
    fence: bool = False  # a node refuses a run's commands once that run is over there
    start_ends: bool = False  # whoever starts a server ends the run there
    cp01_first: bool = False  # cp01 is freed first, in one step that a begun reset refuses
    commit: bool = False  # cp01 is sealed by the reset itself, and heals itself until then
    record: bool = False  # cp01's mark of the reset stays until all three have recovered
    aside: bool = False  # a peer's seal moves its database aside
    evidence: bool = False  # a sealed peer's timer frees it once cp01 serves the old members


class Node(NamedTuple):
    """The state of one server."""

    serves: str = "old"  # old, new, nothing; lost: it runs, without a database and with nobody
    db: str = "old"  # old, aside, new
    mark: str = ""  # on disk: sealed, reset, restored
    open: bool = True  # the run may act here; gone after a reboot
    timer: bool = True  # gone after a reboot


class State(NamedTuple):
    """The state of the cluster and both runs, and the commands that may still arrive late."""

    nodes: tuple[Node, ...] = (Node(), Node(), Node())
    run: Position = ("drill", 0, True)
    next: Position = ("none", 0, True)
    late: frozenset[Step] = frozenset()
    began: bool = False
    faults: int = 0


def programs(rules):
    """Return the steps of the drill, of its undo, and of the next run."""
    stops, lifts, free = ([(verb, i) for i in range(3)] for verb in ("stop", "lift", "free"))
    seals = [("seal", 1), ("seal", 2), *([] if rules.commit else [("seal", 0)])]
    inspect = [] if rules.cp01_first else [("inspect", 0)]
    return {"drill": [*stops, *seals, ("reset", 0), *lifts], "undo": free, "next": inspect + free}


def update_node(state, i, **change):
    """Return the state with one node changed."""
    node = state.nodes[i]._replace(**change)
    return state._replace(nodes=(*state.nodes[:i], node, *state.nodes[i + 1 :]))


def start(state, i, rules):
    """Return the state after anyone runs `systemctl start` on node `i`."""
    node = state.nodes[i]
    if node.mark in ("sealed", "reset") or node.serves:
        return state
    ends = {"open": False} if rules.start_ends else {}
    if node.db != "aside":
        return update_node(state, i, serves=node.db, **ends)
    if state.nodes[0].serves == "new":  # without a database it can only join
        return update_node(state, i, serves="new", db="new", **ends)
    return update_node(state, i, serves="lost", **ends)


def free(state, i, rules):
    """Return the state after node `i` is started again on its old database."""
    if state.nodes[i].db == "aside":
        state = update_node(state, i, db="old", serves="")
    mark = state.nodes[i].mark.replace("sealed", "")
    return start(update_node(state, i, mark=mark, open=False, timer=False), i, rules)


def apply_step(state, step, rules):  # noqa: PLR0911
    """Return the state after a command arrives, and whether the node executed it."""
    verb, i = step
    node = state.nodes[i]
    if verb in ("stop", "seal") and rules.fence and not node.open:
        return state, False
    if verb == "stop":
        return update_node(state, i, serves=""), True
    if verb == "seal":
        db = "aside" if rules.aside and i else node.db
        timer = node.timer and rules.evidence
        return update_node(state, i, serves="", mark="sealed", db=db, timer=timer), True
    if verb == "inspect":
        return state, not state.began
    if verb == "reset":
        allowed = (node.open or not rules.fence) and not node.serves
        if state.began or not (allowed if rules.commit else node.mark == "sealed"):
            return state, False
        return update_node(state, 0, mark="reset", db="new")._replace(began=True), True
    if verb == "lift":
        if node.mark != ("sealed" if i else "reset"):
            return state, False
        mark = "restored" if rules.record and not i else ""
        return update_node(state, i, mark=mark, db="new", serves="new", timer=False), True
    if i == 0 and node.mark in ("reset", "restored"):
        return state, not rules.cp01_first
    return free(state, i, rules), True


def fire_timer(state, i, rules):
    """Return the state after the timer on node `i` fires."""
    node, first = state.nodes[i], state.nodes[0].serves
    if node.mark in ("reset", "restored"):
        return update_node(state, i, timer=False)
    if (node.mark == "sealed" or node.db == "aside") and first != "old":
        return update_node(state, i, timer=first != "new")
    return free(state, i, rules)


def advance(at, step, last, done=False, answered=False):
    """Return the position of a run after a step."""
    name, index, all_answered = at
    if name == "drill" and not done:
        undoes = step[0] in ("stop", "seal") or (step[0] == "reset" and answered)
        return ("undo" if undoes else "reported", 0, True)  # The run reports FROZEN.
    if name == "next" and step[1] == 0 and not done:
        return ("reported", 0, True)  # FROZEN or unknown: leave the peers alone.
    if last:
        return ("succeeded" if all_answered and answered else "reported", 0, True)
    return (name, index + 1, all_answered and answered)


def run_moves(state, at, rules, fault):
    """Yield a label, a state and the run's position for each outcome of its next step."""
    plan = programs(rules)[at[0]]
    step, last = plan[at[1]], at[1] + 1 == len(plan)
    label = f"{at[0]}: {step[0]} {CP[step[1]]}"
    new, done = apply_step(state, step, rules)
    yield label if done else f"{label} is refused", new, advance(at, step, last, done, True)
    if fault:
        late = fault._replace(late=state.late | {step})
        yield f"{label} is not answered", late, advance(at, step, last)
        dead = "none" if at[0] == "next" else "dead"
        yield f"{label} is sent, and the run dies", late, (dead, 0, True)
        if step[0] in ("seal", "reset") and done:  # Killed right after setting the mark.
            half = update_node(fault, step[1], serves="", mark=step[0].replace("seal", "sealed"))
            yield f"{label} fails half way", half, advance(at, step, last)


def next_states(state, rules, max_faults, *, disks):
    """Yield a label and a state for everything that can happen next."""
    fault = state._replace(faults=state.faults + 1) if state.faults < max_faults else None
    for at in (state.run, state.next):
        for label, new, where in run_moves(state, at, rules, fault) if at[0] not in IDLE else ():
            yield label, new._replace(**{"next" if at[0] == "next" else "run": where})
    if state.next[0] == "none" and state.run[0] in ("dead", "reported"):
        yield "the next run begins", state._replace(next=("next", 0, True))
    elif state.next[0] == "none" and fault and state.run[0] not in IDLE:
        yield "the next run takes a slow one for dead", fault._replace(next=("next", 0, True))
    for late in state.late:
        arrived = apply_step(state, late, rules)[0]
        yield f"late: {late[0]} {CP[late[1]]}", arrived._replace(late=state.late - {late})
    for i, node in enumerate(state.nodes):
        if node.timer:
            yield f"the timer of {CP[i]} fires", fire_timer(state, i, rules)
        if fault:
            yield from manual_faults(fault, i, rules, disks=disks)


def manual_faults(fault, i, rules, *, disks):
    """Yield a label and a state for each manual action or reboot on node `i`."""
    node = fault.nodes[i]
    yield f"{CP[i]} is started by hand", start(fault, i, rules)
    if node.timer and node.serves:
        yield f"{CP[i]} is stopped by hand", update_node(fault, i, serves="")
    if i and node.mark:
        yield (
            f"{CP[i]} is unsealed and started by hand",
            start(update_node(fault, i, mark=""), i, rules),
        )
    off = update_node(
        fault, i, serves="", open=False, timer=False, mark=node.mark if rules.persistent else ""
    )
    yield f"{CP[i]} reboots", start(off, i, rules)
    if i and disks:
        yield (
            f"{CP[i]} gets an old disk back",
            update_node(fault, i, serves="old", db="old", mark=""),
        )


def find_violation(state, rules):
    """Describe the invariant that the state violates, or return an empty string."""
    if state.began and "old" in (state.nodes[1].serves, state.nodes[2].serves):
        return "A: a peer serves the old database after the reset began"
    if {state.run[0], state.next[0]} - set(IDLE) or state.nodes[0].mark in ("reset", "restored"):
        return ""  # A run is in progress, or cp01's mark shows that a reset began.
    if any(
        node.timer and fire_timer(state, i, rules) != state for i, node in enumerate(state.nodes)
    ):
        return ""  # A timer has yet to act.
    healed = state
    for step in programs(rules)["next"]:
        healed = apply_step(healed, step, rules)[0]
    if any(node.serves != "old" for node in healed.nodes) and not state.began:
        return "B: stopped, and not even another run heals it"
    reported = "reported" in (state.run[0], state.next[0])
    down = [node for node in state.nodes if node.serves in ("", "lost") and not reported]
    if any(not node.mark and not node.serves for node in down) or (down and state.run[0] != "dead"):
        return "B: stopped, and nothing starts it or says so"
    return "C: no quorum until somebody begins a run" if len(down) > 1 else ""


def search(rules, max_faults, *, disks=False):
    """Return the numbers of states and moves, and the shortest trace to each violation."""
    predecessors = {State(): None}
    queue, count, violations = deque(predecessors), 0, dict[str, str]()
    while queue:
        state = queue.popleft()
        if kind := find_violation(state, rules):
            trace, at = "", predecessors[state]
            while at:
                trace, at = f"{at[1]}; {trace}", predecessors[at[0]]
            violations.setdefault(f"{kind}, by hand" if "unsealed" in trace else kind, trace)
        for label, new in next_states(state, rules, max_faults, disks=disks):
            count += 1
            if new not in predecessors:
                predecessors[new] = (state, label)
                queue.append(new)
    return len(predecessors), count, violations
