"""Asks make what the stages of a target would run."""

import os
import re
import subprocess

from selftests.project.tree import ROOT


def list_commands(*targets):
    # The selftests may themselves be a stage, whose options must not apply here.
    environment = {"PATH": os.environ["PATH"]}
    command = ["make", "--dry-run", *targets]
    return subprocess.check_output(command, cwd=ROOT, env=environment, text=True, timeout=60)


def list_stage_commands(target):
    (stages,) = re.findall(r"\.ci/stages\.py(.*)", list_commands(target))
    return list_commands(*stages.split())
