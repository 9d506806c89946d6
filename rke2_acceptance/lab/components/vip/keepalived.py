"""`keepalived -t`, with the words and exit statuses of keepalived 2.2."""

import re
from pathlib import PurePosixPath

from rke2_acceptance.lab.tools.call import Invocation, UsageError


async def keepalived(call: Invocation) -> int:
    """Of its objections: a check that is tracked before it is defined, and an insecure one."""
    if call.arguments[:2] != ("-t", "-f"):
        raise UsageError("keepalived: the lab knows `-t -f FILE` only")
    path = call.arguments[2]
    if not call.files.exists(path):
        return call.fail(f"Failed to find config file '{path}'", 4)
    text = re.sub(r"[#!].*", "", call.files.read(path).decode(errors="replace"))
    rc, guarded = 0, "enable_script_security" in text
    for found in re.finditer(r'vrrp_script\s+(\S+)\s*\{[^}]*?script\s+"?([^\s"]+)', text):
        name, script = found[1], PurePosixPath(found[2])
        way = map(
            call.files.get_entry, filter(call.files.exists, map(str, (script, *script.parents)))
        )
        insecure = any(
            each.owner != "root" or each.mode & (0o002 if each.group == "root" else 0o022)
            for each in way
        )
        if re.search(rf"track_script\s*\{{[^}}]*{re.escape(name)}", text[: found.start()]):
            call.print_error(f"({path}) (VI_1) track script {name} not found, ignoring...")
            rc = 5
        elif not guarded:
            said = (
                "SECURITY VIOLATION - scripts are being executed but script_security not enabled."
            )
            call.print_error(said + " There are insecure scripts." * insecure)
            rc = 6
        elif insecure:
            call.print_error(f"Disabling track script {name} due to insecure")
            rc = 5
    return rc
