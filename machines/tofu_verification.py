"""Creates every plan in `tofu_cases` with OpenTofu and checks the suite's verdict on it."""

import json
import os
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from machines import commands, dirs, tofu
from machines.tofu import Workspace
from machines.tofu_cases import CASES
lazy from machines.tofu import FileChange
lazy from machines.tofu_case import PlanCase

_MAX_PARALLEL_PLANS: Final = 2


def create_plans(folder: Path, layer_dir: Path) -> None:
    """Create the plan of each case in a directory that is named after the case.

    Args:
        folder: The parent directory. Its previous content is removed.
        layer_dir: The built layer, which contains OpenTofu.

    Raises:
        LabError: OpenTofu exited with an unexpected status.
    """
    shutil.rmtree(folder, ignore_errors=True)
    dirs.make_private_dir(folder)
    workspaces: dict[tuple[FileChange, ...], Workspace] = {}
    for number, changes in enumerate(dict.fromkeys(case.initial_changes for case in CASES)):
        workspaces[changes] = Workspace.on_host(folder / f".begun-{number}", layer_dir)

    def initialize(changes: tuple[FileChange, ...]) -> None:
        workspace = workspaces[changes]
        workspace.write_configuration()
        tofu.apply_changes(workspace.folder, changes)
        workspace.apply()

    def plan(case: PlanCase) -> None:
        workspace = workspaces[case.initial_changes].copy_to(folder / case.name)
        tofu.apply_changes(workspace.folder, case.changes)
        workspace.plan(*case.arguments, expect_error=case.expects_error)
        if case.damage:
            case.damage(workspace.folder / tofu.PRODUCTION_DIR)

    with ThreadPoolExecutor(_MAX_PARALLEL_PLANS) as pool:
        list(pool.map(initialize, workspaces))
        list(pool.map(plan, CASES))


def check_plan_verdicts(folder: Path, layer_dir: Path, *arguments: str) -> list[str]:
    """Return a message for each unexpected result on the plans from `create_plans`.

    The suite evaluates the plans in a separate process, so the lab does not import it.

    Raises:
        LabError: That process failed.
    """
    # With a missing CLI configuration file, OpenTofu prints a warning for every command.
    env = {**os.environ, "TF_CLI_CONFIG_FILE": "/nonexistent/.tofurc"}
    helper = [sys.executable, "-m", "selftests.machines.judged", str(folder), str(layer_dir)]
    stdout = commands.run_command([*helper, *arguments], cwd=dirs.PROJECT_ROOT, env=env).stdout
    problems: list[str] = json.loads(stdout)
    return problems
