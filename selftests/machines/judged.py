"""Judges the plans that `machines/tofu_verification.py` made, by the suite's own code and real commands.

`python -m selftests.machines.judged FOLDER LAYER [--record]` prints a list of what is wrong with
the verdicts, and with the recordings of the selftests; or writes those.
"""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from machines import tofu
from machines.tofu_cases import CASES
from rke2_acceptance.transport import workstation
from selftests.components.ceph import real_plans

_CAP = 1 << 24


def judged(case, folder, layer, *, record):
    """What is wrong with one plan's verdict or recording."""
    workspace = tofu.Workspace.on_host(folder / case.name, layer)
    about = real_plans.cluster(case, workspace.production_dir, workspace.tofu_path)
    outputs = {}

    def run(request):
        outputs[request] = workstation.run_local_command(request, _CAP)
        return outputs[request]

    verdict, said = real_plans.decided(about, run)
    found = []
    if verdict != case.verdict or case.expected_text not in said:
        found.append(
            f"{case.name} is {verdict}, expected {case.verdict} with {case.expected_text!r}: {said}"
        )
    if tofu.HYPERVISOR_PASSWORD in said:
        found.append(f"{case.name}: the password of the hypervisor is shown")
    path = real_plans.FOLDER / f"{case.name}.json"
    text = real_plans.recorded(list(outputs.values()), workspace.production_dir)
    if record:
        path.write_text(text)
    elif not path.exists() or path.read_text() != text:
        found.append(f"{case.name}: what OpenTofu tells is not what {path.name} has")
    return found


def main(folder, layer, *, record):
    """Judge all of them, two at once."""
    if record:
        for path in real_plans.FOLDER.glob("*.json"):
            path.unlink()
    with ThreadPoolExecutor(2) as pool:
        every = pool.map(lambda case: judged(case, folder, layer, record=record), CASES)
        print(json.dumps([line for found in every for line in found]))


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), record="--record" in sys.argv)
