"""What the real OpenTofu told of the plans of `machines/tofu_cases.py`, and judging them.

`python -m machines plans --record` writes `plans/` anew; `make machines` compares.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

from machines import tofu, tofu_builtin
from rke2_acceptance.components.ceph.tofu.changes import summarize_tofu_plan
from rke2_acceptance.components.ceph.tofu.new_nic import check_plan_adds_one_nic
from rke2_acceptance.components.ceph.tofu.plan import TofuPlans
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.requests import CommandResult, HostCommand
from selftests.components.world import wetopi

if TYPE_CHECKING:
    from collections.abc import Callable


FOLDER: Final = Path(__file__).parent / "plans"
PRODUCTION: Final = "/infrastructure/tofu/proxmox/environments/prod"
"""Stands in recordings for the folder that a plan was made in."""

_DIGEST: Final = f"{'ab' * 32}  {PRODUCTION}/{tofu.PLAN_FILE}\n"
_UNREAD: Final = ("prior_state", "relevant_attributes", "output_changes", "timestamp")
_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(frozen=True, slots=True)
class Commands:
    """An asker that has nothing but commands."""

    run: Callable[[HostCommand], CommandResult]

    def send(self, requests):
        """Run each."""
        found = {}
        for request in requests:
            assert isinstance(request, HostCommand)
            found[request] = self.run(request)
        return found

    refresh = send


def cluster(case, production, program="tofu"):
    """A cluster whose saved plan is that case's, on the controller.

    Args:
        case: which one.
        production: the folder with the plan.
        program: OpenTofu.
    """
    found = wetopi()
    assert found.tofu is not None
    resource = tofu.INVENTORY_VALUES["resource"]
    facts = replace(found.tofu, on_workstation=True, program=program, chdir=production)
    facts = replace(facts, plan=tofu.PLAN_FILE, resource=resource)
    if case.uses_builtin_provider:
        nics = tuple(tofu_builtin.NICS_ATTRIBUTE_PATH.split("."))
        facts = replace(facts, resource=tofu_builtin.GATEWAY_RESOURCE, nics=nics, ip_config=())
    return replace(found, tofu=facts)


def decided(about, run):
    """The verdict on the saved plan, and what is said or, of a PASS, recorded."""
    try:
        plan = TofuPlans(about, Commands(run)).saved_plan()
        findings = check_plan_adds_one_nic(plan, about, None)
    except InconclusiveError as undecided:
        return "UNKNOWN", str(undecided)
    return (
        ("FAIL", "; ".join(findings))
        if findings
        else ("PASS", str(summarize_tofu_plan(plan, about)))
    )


def recorded(outputs, production):
    """The answers as they are kept: what no gate reads and what differs from run to run is cut."""
    parts = {_name(output.request): _listed(_part(output)) for output in outputs}
    text = _listed(parts) + "\n"
    return _UUID.sub("-".join("0" * n for n in (8, 4, 4, 4, 12)), text).replace(
        production, PRODUCTION
    )


def replayed(path):
    """A machine that answers as recorded."""
    parts = json.loads(path.read_text())

    def run(request):
        part = parts[_name(request)]
        text = json.dumps(part["document"]) if "document" in part else part["stdout"]
        at = datetime(2026, 12, 1, tzinfo=UTC)
        return CommandResult(request, part["rc"], text.encode(), part["stderr"].encode(), at, 0.1)

    return run


def _name(request):
    return "sha256sum" if request.command.startswith("sha256sum ") else "show"


def _part(output):
    part = {"rc": json.dumps(output.rc), "stderr": json.dumps(output.stderr.decode())}
    try:
        document = json.loads(output.text)
    except ValueError:
        stdout = _DIGEST if output.rc == 0 and _name(output.request) != "show" else output.text
        return part | {"stdout": json.dumps(stdout)}
    for name in _UNREAD:
        document.pop(name, None)
    if "planned_values" in document:
        document["planned_values"] = {}
    if "configuration" in document:
        root = _named_only(document["configuration"]["root_module"])
        document["configuration"] = {"root_module": root}
    told_ = {key: json.dumps(value) for key, value in document.as_list()}
    return part | {"document": _listed(told_)}


def _named_only(module):
    """A module of the configuration: which attributes its resources set, and not to what."""
    resources = [
        each | {"expressions": {key: {} for key in each.get("expressions", {})}}
        for each in module.get("resources", [])
    ]
    calls = {
        name: {"module": _named_only(call["module"])}
        for name, call in module.get("module_calls", {}).items()
    }
    return {"resources": resources, "module_calls": calls}


def _listed(parts):
    """An object of texts that are JSON already, each on a line."""
    return "{\n" + ",\n".join(f"{json.dumps(key)}: {text}" for key, text in parts.items()) + "\n}"
