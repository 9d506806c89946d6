"""Helpers that record, replay and check real OpenTofu output for `machines/tofu_cases.py`.

`python -m machines plans --record` rewrites `plans/`, and `make machines-full` compares with it.
"""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from machines import tofu, tofu_builtin
from rke2_acceptance.cluster.queries.findings import combine_findings
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.new_nic import check_plan_adds_one_nic, summarize_tofu_plan
from rke2_acceptance.components.ceph.tofu_plan import TofuPlans
from selftests.components.world import wetopi

PLANS_DIRECTORY: Final = Path(__file__).parent / "plans"
PRODUCTION: Final = "/infrastructure/tofu/proxmox/environments/prod"
"""The path that replaces, in recordings, the directory in which a plan was created."""

_DIGEST: Final = f"{'ab' * 32}  {PRODUCTION}/{tofu.PLAN_FILE}\n"
_UNUSED_KEYS: Final = ("prior_state", "relevant_attributes", "output_changes", "timestamp")
_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(frozen=True, slots=True)
class CommandClient:
    """A client that can only run commands."""

    run: Callable[[HostCommand], CommandResult]

    def send(self, requests):
        """Run each request and return the results."""
        results = {}
        for request in requests:
            assert isinstance(request, HostCommand)
            results[request] = self.run(request)
        return results

    refresh = send


def cluster(case, production, program="tofu"):
    """Return a cluster whose saved plan, on the workstation, is that of the test case.

    Args:
        case: the test case.
        production: the directory that contains the plan.
        program: the OpenTofu executable.
    """
    base = wetopi()
    assert base.tofu is not None
    resource = tofu.INVENTORY_VALUES["resource"]
    facts = replace(base.tofu, on_workstation=True, program=program, chdir=production)
    facts = replace(facts, plan=tofu.PLAN_FILE, resource=resource)
    if case.uses_builtin_provider:
        nics = tuple(tofu_builtin.NICS_ATTRIBUTE_PATH.split("."))
        facts = replace(facts, resource=tofu_builtin.GATEWAY_RESOURCE, nics=nics, ip_config=())
    return replace(base, tofu=facts)


def check_saved_plan(inventory, run):
    """Return the verdict on the saved plan, with its message or, for PASS, its facts."""
    try:
        plan = TofuPlans(inventory, CommandClient(run)).saved_plan()
        findings = check_plan_adds_one_nic(plan, inventory, None)
    except InconclusiveError as error:
        return "UNKNOWN", str(error)
    if combine_findings(findings, ()):
        return "FAIL", "; ".join(findings)
    return "PASS", "; ".join([str(summarize_tofu_plan(plan, inventory)), *findings])


def serialize_results(outputs, production):
    """Serialize the results, without the parts that no gate reads or that vary between runs."""
    parts = {
        _get_command_name(output.request): _format_json_object(_serialize_result(output))
        for output in outputs
    }
    text = _format_json_object(parts) + "\n"
    return _UUID.sub("-".join("0" * n for n in (8, 4, 4, 4, 12)), text).replace(
        production, PRODUCTION
    )


def load_recording(path):
    """Return a function that replays the recorded command results."""
    parts = json.loads(path.read_text())

    def run(request):
        part = parts[_get_command_name(request)]
        text = json.dumps(part["document"]) if "document" in part else part["stdout"]
        at = datetime(2026, 12, 1, tzinfo=UTC)
        return CommandResult(request, part["rc"], text.encode(), part["stderr"].encode(), at, 0.1)

    return run


def _get_command_name(request):
    return "sha256sum" if request.command.startswith("sha256sum ") else "show"


def _serialize_result(output):
    part = {"rc": json.dumps(output.rc), "stderr": json.dumps(output.stderr.decode())}
    try:
        document = json.loads(output.text)
    except ValueError:
        stdout = (
            _DIGEST
            if output.rc == 0 and _get_command_name(output.request) != "show"
            else output.text
        )
        return part | {"stdout": json.dumps(stdout)}
    for name in _UNUSED_KEYS:
        document.pop(name, None)
    if "planned_values" in document:
        document["planned_values"] = {}
    if "configuration" in document:
        root = _strip_expressions(document["configuration"]["root_module"])
        document["configuration"] = {"root_module": root}
    encoded = {key: json.dumps(value) for key, value in document.items()}
    return part | {"document": _format_json_object(encoded)}


def _strip_expressions(module):
    """Reduce a module's configuration to the names of the attributes that its resources set."""
    resources = [
        resource | {"expressions": {key: {} for key in resource.get("expressions", {})}}
        for resource in module.get("resources", [])
    ]
    calls = {
        name: {"module": _strip_expressions(call["module"])}
        for name, call in module.get("module_calls", {}).items()
    }
    return {"resources": resources, "module_calls": calls}


def _format_json_object(parts):
    """Format already encoded JSON values as an object with one member per line."""
    return "{\n" + ",\n".join(f"{json.dumps(key)}: {text}" for key, text in parts.items()) + "\n}"
