"""Evaluates the plans from `machines/tofu_verification.py` with the suite's own code.

`python -m selftests.machines.judged DIRECTORY LAYER` prints a JSON list of unexpected verdicts and
outdated recordings. With `--record`, it rewrites the recordings.
"""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from machines import tofu
from machines.tofu_cases import CASES
from rke2_acceptance.cluster.transport import workstation
from selftests.components.ceph import real_plans

_MAX_OUTPUT_BYTES = 1 << 24


def check_plan(case, folder, layer, *, record):
    """Return the problems with one plan's verdict and recording."""
    workspace = tofu.Workspace.on_host(folder / case.name, layer)
    inventory = real_plans.cluster(case, workspace.production_dir, workspace.tofu_path)
    outputs = {}

    def run(request):
        outputs[request] = workstation.run_local_command(request, _MAX_OUTPUT_BYTES)
        return outputs[request]

    verdict, output = real_plans.check_saved_plan(inventory, run)
    problems = []
    if verdict != case.verdict or case.expected_text not in output:
        problems.append(
            f"{case.name} is {verdict}, expected {case.verdict} with "
            f"{case.expected_text!r}: {output}"
        )
    if tofu.HYPERVISOR_PASSWORD in output:
        problems.append(f"{case.name}: the password of the hypervisor is shown")
    path = real_plans.PLANS_DIRECTORY / f"{case.name}.json"
    text = real_plans.serialize_results(list(outputs.values()), workspace.production_dir)
    if record:
        path.write_text(text)
    elif not path.exists() or path.read_text() != text:
        problems.append(f"{case.name}: OpenTofu's output differs from {path.name}")
    return problems


def main(folder, layer, *, record):
    """Check all plans, two at a time, and print the problems."""
    if record:
        for path in real_plans.PLANS_DIRECTORY.glob("*.json"):
            path.unlink()
    with ThreadPoolExecutor(2) as pool:
        results = pool.map(lambda case: check_plan(case, folder, layer, record=record), CASES)
        print(json.dumps([line for problems in results for line in problems]))


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), record="--record" in sys.argv)
