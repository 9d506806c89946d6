"""Peak memory and CPU time of a health run on many pods: `python -m bench.health_pods`.

Give the path of another checkout to measure that one, against this checkout's lab.
"""

from __future__ import annotations

import argparse
import asyncio
import multiprocessing
import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

import yaml

from bench.figures import format_markdown_table, report_goals
from rke2_acceptance.lab.api.objects import copy_json
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import Scenario
from rke2_acceptance.lab.server import Lab, LabSettings

if TYPE_CHECKING:
    from multiprocessing.connection import Connection

    from rke2_acceptance.lab.model.world import World

_MAX_MEGABYTES = 250
# The lab takes seconds to list so many pods, which must not end the run early.
_TIMEOUTS = dict.fromkeys(("connect", "command", "etcd", "kubectl", "api_request"), 120.0)


def main() -> int:
    """Run all health checks once, print what they used, and return 1 if it is too much."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", nargs="?", type=Path, default=Path(__file__).parents[1])
    parser.add_argument("--pods", type=int, default=50_000)
    options = parser.parse_args()
    receiver, sender = multiprocessing.Pipe(duplex=False)
    with TemporaryDirectory(prefix="rke2-bench-") as reports:
        lab = multiprocessing.Process(target=_serve, args=(Path(reports), options.pods, sender))
        lab.start()
        sender.close()
        try:
            target = [f"--inventory={receiver.recv()}", f"--reports={reports}"]
            command = [sys.executable, "-m", "pytest", "-m", "health", *target]
            runner = subprocess.Popen(command, cwd=options.checkout, stdout=sys.stderr)
            _, status, usage = os.wait4(runner.pid, 0)
            runner.returncode = os.waitstatus_to_exitcode(status)
        finally:
            lab.terminate()
            lab.join()
    if runner.returncode:
        sys.exit(f"the health run exited {runner.returncode}, so its figures do not count")
    megabytes = usage.ru_maxrss / (1024**2 if sys.platform == "darwin" else 1024)
    seconds = usage.ru_utime + usage.ru_stime
    row = (f"{options.pods:,} pods", f"{megabytes:.0f} MB", f"{seconds:.1f} s")
    print(format_markdown_table(["Health run on", "Peak memory", "CPU time"], [row]))
    goal = f"a health run needs at most {_MAX_MEGABYTES} MB"
    return report_goals([goal] if megabytes > _MAX_MEGABYTES else [])


def _serve(reports: Path, pods: int, sender: Connection) -> None:
    """Run a lab with that many extra pods, and send the path of its inventory to `sender`."""

    def add_pods(world: World) -> None:
        model = world.objects.select("Pod", "kube-system", {"k8s-app": "kube-dns"})[0]
        del model["metadata"]["ownerReferences"]
        for number in range(pods):
            pod = copy_json(model)
            pod["metadata"] |= {"name": f"app-{number}", "namespace": "default"}
            pod["metadata"] |= {"uid": f"00000000-0000-4000-8000-{number:012}", "labels": {}}
            world.objects.put(pod)

    async def serve() -> None:
        scenario = Scenario(Path("pods"), "many pods", {}, Phase.G, (), (), (add_pods,), ())
        inventory = await Lab(LabSettings(reports, (scenario,))).start()
        # An earlier release refuses the limits that it does not know.
        document = yaml.safe_load(inventory.read_text()) | {"limits": _TIMEOUTS}
        inventory.write_text(yaml.safe_dump(document))
        sender.send(inventory)
        await asyncio.Event().wait()

    asyncio.run(serve())


if __name__ == "__main__":
    raise SystemExit(main())
