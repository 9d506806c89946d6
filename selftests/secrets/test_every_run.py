"""No kind of run lets a secret from any kind of input reach any of its outputs."""

import re

import pytest

from rke2_acceptance.cli.usage import SUBCOMMANDS
from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.procedures.model.run_kinds import RUN_KINDS
from selftests.passed import pass_all_before
from selftests.records.monitoring.conftest import hook as webhook_fixture
from selftests.secrets.inputs import write_inputs
from selftests.secrets.planting import PLAIN, TIMEOUT_SECONDS, Planted
from selftests.secrets.runs import SEQUENCES
from selftests.session.suite import begin

hook = webhook_fixture
SUMMARIES_OF_EARLIER_RUNS = ("apply-log.html", "apply-log.checkpoint")


def test_every_subcommand_step_and_kind_of_run_is_searched():
    """Add a run to `SEQUENCES` for whatever this test reports."""
    required = {marker.replace("_", " ") for kind in RUN_KINDS for marker in kind.markers}
    for name, subcommand in SUBCOMMANDS.items():
        required |= {name, *(f"{name} {step}" for step in subcommand.get_help().step_names)}
    searched = {
        " ".join(run.words[:length])
        for runs in SEQUENCES.values()
        for run in runs
        for length in (1, 2)
    }
    # `lab run` ends only on Ctrl-C. It is the lab of `lab serve`, and it queries no cluster.
    assert required - searched == {"lab run"}


@pytest.mark.thorough
@pytest.mark.parametrize("runs", SEQUENCES.values(), ids=SEQUENCES)
def test_no_output_has_a_secret(runs, tmp_path, hook):
    planted = Planted(tmp_path)
    planted.plant_the_labs()
    pass_all_before(planted.reports, Phase.B)
    inputs = write_inputs(planted, f"{hook.url}/{planted.plant('the webhook', PLAIN)}")
    directory = tmp_path / "work"
    directory.mkdir()
    earlier = {}
    problems = []
    for run in runs:
        arguments = [word.format(**inputs) for word in run.words]
        with planted.watch_environment() as variables:
            wait = begin(
                *arguments, cwd=directory, limit=TIMEOUT_SECONDS, is_command=True, **variables
            )
            result = wait()
        outputs = planted.read_outputs(result)
        outputs["the webhook"] = "\n".join(hook.texts).encode()
        new = {name: text.removeprefix(earlier.get(name, b"")) for name, text in outputs.items()}
        earlier = outputs | {"the console": b""}
        problems += [f"{run.line}: {problem}" for problem in check_run(run, result, new, planted)]
    assert not problems, "\n".join(problems)


def check_run(run, result, outputs, planted):
    """Yield each leak, and each sign that the run did not get as far as the secrets."""
    yield from planted.search(outputs)
    for name, content in outputs.items():
        if name.endswith("commands.jsonl") and b"[redacted]" in content:
            yield f"a command line had a secret, which the lab has redacted in {name}"
    if result.status != run.status:
        yield f"it exited with {result.status}, expected {run.status}:\n{result.text}"
    for label in set(run.quotes.split()) - list_quoted_inputs(outputs):
        yield f"no output has `seen-in-{label}`"
    for name in run.outputs:
        if not list_quoted_inputs({name: outputs[name]}):
            yield f"{name} quotes no input"


def list_quoted_inputs(outputs):
    """Return the names in the labels, such as `seen-in-event`, that a run's own outputs have."""
    return {
        label.decode()
        for name, text in outputs.items()
        if not name.endswith(SUMMARIES_OF_EARLIER_RUNS)
        for label in re.findall(rb"seen-in-([a-z_]+)", text)
    }
