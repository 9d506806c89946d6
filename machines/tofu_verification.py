"""Every plan of `tofu_cases` made by OpenTofu, and judged by the suite."""

from __future__ import annotations

import json
import os
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final

from machines import commands, dirs, tofu
from machines.tofu import Workspace
from machines.tofu_cases import CASES

if TYPE_CHECKING:
    from pathlib import Path

    from machines.tofu import FileChange
    from machines.tofu_case import PlanCase

_MAX_PARALLEL_PLANS: Final = 2


def create_plans(folder: Path, layer_dir: Path) -> None:
    """Make the plan of each case in a folder of its name.

    Args:
        folder: where; what was there goes.
        layer_dir: the built layer, which has OpenTofu.

    Raises:
        LabError: OpenTofu does not plan as it must.
    """
    shutil.rmtree(folder, ignore_errors=True)
    dirs.make_private_dir(folder)
    begun: dict[tuple[FileChange, ...], Workspace] = {}
    for number, given in enumerate(dict.fromkeys(case.initial_changes for case in CASES)):
        begun[given] = Workspace.on_host(folder / f".begun-{number}", layer_dir)

    def begin(given: tuple[FileChange, ...]) -> None:
        workspace = begun[given]
        workspace.write_configuration()
        tofu.apply_changes(workspace.folder, given)
        workspace.apply()

    def plan(case: PlanCase) -> None:
        workspace = begun[case.initial_changes].copy_to(folder / case.name)
        tofu.apply_changes(workspace.folder, case.changes)
        workspace.plan(*case.arguments, expect_error=case.expects_error)
        if case.damage:
            case.damage(workspace.folder / tofu.PRODUCTION_DIR)

    with ThreadPoolExecutor(_MAX_PARALLEL_PLANS) as pool:
        list(pool.map(begin, begun))
        list(pool.map(plan, CASES))


def check_plan_verdicts(folder: Path, layer_dir: Path, *arguments: str) -> list[str]:
    """What is wrong with the suite's verdicts on the plans that `create_plans` made; empty when nothing is.

    The suite's own code judges, in a process of its own: the lab knows nothing of it.

    Raises:
        LabError: it could not.
    """
    # As where an operator's settings have gone: OpenTofu then warns, whatever it is asked.
    env = {**os.environ, "TF_CLI_CONFIG_FILE": "/nonexistent/.tofurc"}
    helper = [sys.executable, "-m", "selftests.machines.judged", str(folder), str(layer_dir)]
    said = commands.run_command([*helper, *arguments], cwd=dirs.PROJECT_ROOT, env=env).stdout
    found: list[str] = json.loads(said)
    return found
