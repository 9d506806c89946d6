"""A simulation of `tofu show` for a saved plan on ops01."""

from rke2_acceptance.lab.components.ceph import tofu_plan
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_UNREADABLE_PLAN_ERROR = """
Error: Failed to read the given file as a state or plan file

State read error: Error {state}

Plan read error: couldn't load the provided path as either a local plan file
({plan}) or a saved cloud plan ({plan})
"""


async def tofu(call: Invocation) -> int:
    """Simulate `tofu -chdir=DIRECTORY show -no-color -json PLAN`."""
    arguments = list(call.arguments)
    directory = call.make_absolute(".")
    if arguments and arguments[0].startswith("-chdir="):
        directory = call.make_absolute(arguments.pop(0).removeprefix("-chdir="))
    if len(arguments) != 4 or arguments[:3] != ["show", "-no-color", "-json"]:
        raise UsageError("Usage: tofu [global options] show [options] [path]")
    name = arguments[3]
    try:
        content = call.files.read(f"{directory}/{name}", call.user)
    except FileError:
        reason = f"open {name}: no such file or directory"
        return call.fail(
            _UNREADABLE_PLAN_ERROR.format(state=f"loading statefile: {reason}", plan=reason)
        )
    plan_json = tofu_plan.extract_plan_json(content)
    if plan_json is None:
        state = f"reading {name} as a statefile: 2 problems"
        return call.fail(
            _UNREADABLE_PLAN_ERROR.format(state=state, plan="zip: not a valid zip file")
        )
    call.write(plan_json)
    return 0
