"""A simulation of `keepalived -t`, with the messages and exit statuses of version 2.2."""

import re
from pathlib import PurePosixPath

from rke2_acceptance.lab.tools.call import Invocation, UsageError


async def keepalived(call: Invocation) -> int:
    """Simulate `keepalived -t -f FILE`.

    It reports only insecure scripts and scripts that are tracked before they are defined.
    """
    if call.arguments[:2] != ("-t", "-f"):
        raise UsageError("keepalived: the lab supports only `-t -f FILE`")
    path = call.arguments[2]
    if not call.files.exists(path):
        return call.fail(f"Failed to find config file '{path}'", 4)
    text = re.sub(r"[#!].*", "", call.files.read(path).decode(errors="replace"))
    rc, has_script_security = 0, "enable_script_security" in text
    for match in re.finditer(r'vrrp_script\s+(\S+)\s*\{[^}]*?script\s+"?([^\s"]+)', text):
        name, script = match[1], PurePosixPath(match[2])
        entries = map(
            call.files.get_entry, filter(call.files.exists, map(str, (script, *script.parents)))
        )
        insecure = any(
            entry.owner != "root" or entry.mode & (0o002 if entry.group == "root" else 0o022)
            for entry in entries
        )
        if re.search(rf"track_script\s*\{{[^}}]*{re.escape(name)}", text[: match.start()]):
            call.print_error(f"({path}) (VI_1) track script {name} not found, ignoring...")
            rc = 5
        elif not has_script_security:
            message = (
                "SECURITY VIOLATION - scripts are being executed but script_security not enabled."
            )
            call.print_error(message + " There are insecure scripts." * insecure)
            rc = 6
        elif insecure:
            call.print_error(f"Disabling track script {name} due to insecure")
            rc = 5
    return rc
