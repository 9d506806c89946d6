"""What the examination of a failed subject has found, and its form in the log.

A logged explanation may have `chain`, `causes`, `is_about_tenant`, `is_waiting` and `shows_bug`. If
it has `chain`, its `node` names the last object of that chain of causes.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, Self

import msgspec

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import describe_bug
from rke2_acceptance.records.applylog.legacy_text import infer_explained_nodes
from rke2_acceptance.records.applylog.record import (
    GateRecord,
    LineKind,
    LogLine,
    dict_or_empty,
    list_or_empty,
)
from rke2_acceptance.records.applylog.state.drills import UNDO_SUFFIX
from rke2_acceptance.records.applylog.step_effects import EFFECTS, serialize_effects

EXPLANATIONS: Final = "explanations"
"""The key in the `facts` of a gate or a check that holds its explanations.

Those of drills are in the field of this name in the `run-end` line.
"""
CAUSES: Final = "causes"
"""The key in the `facts` of a gate that holds the faults that explain its findings."""


class Explanation(msgspec.Struct, frozen=True, omit_defaults=True):
    """Why a node or an object has failed, as far as that is known. It is no part of any verdict.

    Attributes:
        node: The node's name, or the object at the end of `chain`.
        logged: The decisive lines of its logs, each after the name of its log.
        examined: What else was observed, and what could not be examined.
        suspect: The cause that these observations suggest, if they suggest one.
        diagnose: The commands that show the evidence.
        fix: The repair for the suspected cause.
        is_conclusive: Whether a quoted line is a known cause or the reason for an exit, or a host
            rule has found what keeps RKE2 from working.
        findings: The ids of the health findings that it explains.
        chain: The objects that were followed from the failure to its cause. It is empty if a
            node's host was examined.
        causes: The causes and ids that the findings about those objects have, the deepest first.
        is_about_tenant: Whether the failed object is outside the platform's namespaces.
        hosts: The nodes on which the failure occurs, and those at the other end of a connection.
        failed_node: The node with which `chain` starts, if it starts with one.
        server: The node whose etcd or API server is at the end of `chain`, if one is.
        is_waiting: Whether `chain` ends at a pod that only waits, while another pod of its
            namespace crashes. Such an explanation is shown after the others.
        shows_bug: Whether an unexpected error has ended the examination. `examined` names it.
    """

    node: str
    logged: tuple[str, ...] = ()
    examined: tuple[str, ...] = ()
    suspect: str = ""
    diagnose: tuple[str, ...] = ()
    fix: tuple[str, ...] = ()
    is_conclusive: bool = False
    findings: tuple[str, ...] = ()
    chain: tuple[str, ...] = ()
    causes: tuple[str, ...] = ()
    is_about_tenant: bool = False
    hosts: tuple[str, ...] = ()
    failed_node: str = ""
    server: str = ""
    is_waiting: bool = False
    shows_bug: bool = False

    @classmethod
    def from_bug(cls, node: str, error: Exception, chain: tuple[str, ...] = ()) -> Self:
        """Return the explanation for an examination that an unexpected error has ended."""
        note = f"not examined: {describe_bug(error)}"
        return cls(node, examined=(note,), chain=chain, shows_bug=True)

    @property
    def shared_suspect(self) -> str:
        """Return a key that is equal for the pods of one workload that have the same suspect."""
        return self.suspect.replace(self.node, self.causes[0]) if self.causes else self.suspect


def serialize_explanations(explanations: Iterable[Explanation]) -> Any:
    """Return the explanations as the log stores them, with plain steps and their effects."""
    rows = []
    for explanation in explanations:
        lines = join_restart(explanation.fix)
        row = msgspec.to_builtins(
            msgspec.structs.replace(explanation, fix=lines), enc_hook=str.__str__
        )
        if lines:
            row[EFFECTS] = serialize_effects(explanation.fix)
        if lines != tuple(explanation.fix):
            # `status` shows a correction without the restart that shares its line.
            row["steps"] = explanation.fix
        rows.append(row)
    return msgspec.json.decode(msgspec.json.encode(rows, enc_hook=str.__str__))


def only_restarts(step: str) -> bool:
    """Return whether a step does nothing but restart RKE2."""
    return isinstance(step, Fix) and step.effects == {Effect.STOPS_NODE} and not step.requires


def join_restart(steps: Iterable[str]) -> tuple[str, ...]:
    """Put a restart on the line of the correction that it follows, if both are sentences."""
    lines: list[str] = []
    for step in steps:
        # After a step with a premise, the restart would seem to depend on that premise too.
        can_join = lines and lines[-1].endswith(".") and not getattr(lines[-1], "premise", None)
        if can_join and only_restarts(step) and step.endswith("."):
            lines[-1] += f" {step}"
        else:
            lines.append(step)
    return tuple(lines)


def get_explanations(records: Iterable[GateRecord]) -> list[Explanation]:
    """Return the explanations in these records, except those of an unknown form."""
    explanations = []
    for record in records:
        for row in list_or_empty(record.facts.get(EXPLANATIONS)):
            with suppress(msgspec.ValidationError):
                explanations.append(_fill_in_nodes(msgspec.convert(row, Explanation)))
    return explanations


def _fill_in_nodes(row: Explanation) -> Explanation:
    """Return the explanation with the fields that earlier releases did not log."""
    if row.failed_node or row.server or not row.chain:
        return row
    failed_node, server = infer_explained_nodes(row.chain[0], row.node)
    return msgspec.structs.replace(row, failed_node=failed_node, server=server)


def attach_drill_explanations(
    records: Iterable[GateRecord], lines: Iterable[LogLine]
) -> list[GateRecord]:
    """Return the records, giving each drill and undo what was examined after its verdict."""
    by_run = {
        line.run: dict_or_empty(line.fields.get(EXPLANATIONS))
        for line in lines
        if line.kind is LineKind.RUN_END
    }

    def attach(record: GateRecord) -> GateRecord:
        rows = [
            row
            for key, logged in by_run.get(record.run or "", {}).items()
            if key == record.key or key.partition("[")[0] + UNDO_SUFFIX == record.gate
            for row in list_or_empty(logged)
        ]
        return replace(record, facts={**record.facts, EXPLANATIONS: rows}) if rows else record

    return list(map(attach, records))


def get_health_code(finding: Finding) -> str:
    """Return the finding's code if a health check has found it, or else ""."""
    return finding.code if re.fullmatch(r"H\d+\.[\w-]+", finding.code) else ""
