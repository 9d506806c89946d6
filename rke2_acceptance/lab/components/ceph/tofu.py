"""tofu on ops01: what a saved plan holds."""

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
    """`tofu -chdir=FOLDER show -no-color -json PLAN`."""
    words = list(call.arguments)
    folder = call.make_absolute(".")
    if words and words[0].startswith("-chdir="):
        folder = call.make_absolute(words.pop(0).removeprefix("-chdir="))
    if len(words) != 4 or words[:3] != ["show", "-no-color", "-json"]:
        raise UsageError("Usage: tofu [global options] show [options] [path]")
    name = words[3]
    try:
        content = call.files.read(f"{folder}/{name}", call.user)
    except FileError:
        why = f"open {name}: no such file or directory"
        return call.fail(_UNREADABLE_PLAN_ERROR.format(state=f"loading statefile: {why}", plan=why))
    shown = tofu_plan.extract_plan_json(content)
    if shown is None:
        state = f"reading {name} as a statefile: 2 problems"
        return call.fail(
            _UNREADABLE_PLAN_ERROR.format(state=state, plan="zip: not a valid zip file")
        )
    call.write(shown)
    return 0
