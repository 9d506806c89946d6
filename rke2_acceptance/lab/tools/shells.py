"""Programs that run other commands, and `true` and `false`."""

import asyncio

from rke2_acceptance.lab.components.network.bursts import send_bursts
from rke2_acceptance.lab.tools.call import INVALID_OPTION_TEMPLATE, Invocation, gnu_quote

_SECURE_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin"


async def true(_call: Invocation) -> None:
    """Emulate `true`."""


async def false(call: Invocation) -> int:
    """Emulate `false`, which also stands in for programs that the suite only looks for."""
    if call.name != "false":
        call.record_absent(f"command {call.name}")
    return 1


async def bash(call: Invocation) -> int:
    """Emulate `bash -c LINE [NAME ARGS…]`, `bash FILE` or a script on stdin.

    `sh` behaves the same except for its error messages.
    """
    flags = "-e -u -x -l|--login --norc --noprofile -s"
    options = call.parse_options(
        flags, "-c -o", "{name}: {flag}: invalid option", 2, stop_at_first=True
    )
    shell = call.shell.fork(name="bash: line 1" if call.name == "bash" else f"{call.name}: 1")
    shell.errexit, shell.pipefail = "-e" in options, options.get("-o") == "pipefail"
    shell.nounset = "-u" in options
    arguments = (
        options.positional
        if options.positional and "-s" not in options
        else [call.name, *options.positional]
    )
    shell.script_name, *shell.arguments = arguments
    if shell.script_name == "pin-deadline":
        return 0  # A reload does not restart a simulated timer.
    if shell.script_name == "send-bursts":
        send_bursts(call, shell.arguments)
        return 0
    profile = f"{shell.variables.get('HOME', '')}/.profile"
    if "-l" in options and "--noprofile" not in options and call.files.exists(profile):
        await shell.run_line(call.files.read(profile).decode(errors="replace"), call.streams)
    if "-c" in options:
        return await shell.run_line(options.values["-c"], call.streams)
    with call.report_file_errors(shell.script_name, 127):
        text = (
            call.read_file(shell.script_name)
            if arguments == options.positional
            else await call.streams.stdin.read()
        )
    return call.rc or await shell.run_line(text.decode(errors="replace"), call.streams)


dash = bash


async def env(call: Invocation) -> int:
    """Emulate `env [-0] [NAME=VALUE…] [COMMAND …]`."""
    options = call.parse_options("-0", rc=125, stop_at_first=True)
    arguments, end = options.positional, "\0" if "-0" in options else "\n"
    shell = call.shell.fork(variables=call.shell.variables | _pop_assignments(arguments))
    if not arguments:
        call.write("".join(f"{key}={value}{end}" for key, value in shell.variables.items()))
        return 0
    if path := shell.find_executable(arguments[0]):
        return await shell.execute_path(path, arguments, call.streams)
    return call.fail(f"env: {gnu_quote(arguments[0])}: No such file or directory", 127)


def _pop_assignments(arguments: list[str]) -> dict[str, str]:
    """Remove the leading KEY=VALUE arguments from the list and return them as a dictionary."""
    assignments = {}
    while arguments and "=" in arguments[0]:
        key, _, value = arguments.pop(0).partition("=")
        assignments[key] = value
    return assignments


async def sudo(call: Invocation) -> int:
    """Emulate sudo 1.9's `sudo [-n|-S] [-u USER] COMMAND …`.

    The login user needs no password unless a fault requires one.
    """
    flags = "-n|--non-interactive -E -H -S -i -l -v -k"
    usage = "\nusage: sudo -h | -K | -k | -V"
    options = call.parse_options(
        flags, "-u|--user -p", INVALID_OPTION_TEMPLATE + usage, stop_at_first=True
    )
    user = options.get("-u") or "root"
    arguments = options.positional
    needs_password = not call.host.sudo and call.user != "root"
    if needs_password and "-S" in options:
        password = (await call.streams.stdin.read_line()).decode(errors="replace").rstrip("\n")
        if not password or password != call.host.sudo_password:
            return call.fail("sudo: 1 incorrect password attempt")
    elif needs_password:
        if "-n" not in options:
            call.print_error(
                "sudo: a terminal is required to read the password; either use the -S option to "
                "read from standard input or configure an askpass helper"
            )
        return call.fail("sudo: a password is required")
    if f"\n{user}:" not in "\n" + call.files.read("/etc/passwd").decode():
        call.print_error(f"sudo: unknown user {user}")
        return call.fail("sudo: error initializing audit plugin sudoers_audit")
    if "-l" in options:
        call.print_lines(f"User {call.user} may run the following commands on {call.host.name}:")
        call.print_lines("    (ALL) NOPASSWD: ALL")
    if "-l" in options or "-v" in options or ("-k" in options and not arguments):
        return 0
    home, before = "/root" if user == "root" else f"/home/{user}", call.shell.variables
    variables = {"HOME": home, "USER": user, "LOGNAME": user, "PATH": _SECURE_PATH}
    variables |= {key: before[key] for key in before if key.startswith(("LANG", "LC_"))}
    variables |= {"SUDO_USER": call.user} | _pop_assignments(arguments)
    shell = call.shell.fork(user=user, variables=variables, name="bash: line 1")
    if arguments and (path := shell.find_executable(arguments[0])):
        return await shell.execute_path(path, arguments, call.streams)
    return call.fail(f"sudo: {arguments[0]}: command not found") if arguments else 1


async def runuser(call: Invocation) -> int:
    """Emulate `runuser -u USER -- COMMAND …`, which only root may use."""
    options = call.parse_options("", "-u|--user", stop_at_first=True)
    user = options.get("-u") or "root"
    if call.user != "root":
        return call.fail("runuser: may not be used by non-root users")
    if f"\n{user}:" not in "\n" + call.files.read("/etc/passwd").decode():
        return call.fail(f"runuser: user {user} does not exist")
    return await call.shell.fork(user=user).execute(options.positional, call.streams)


async def xargs(call: Invocation) -> None:
    """Emulate `xargs [-r] [-0] [-n N|-I MARK] [COMMAND …]`."""
    options = call.parse_options("-r -0", "-n -I -P", stop_at_first=True)
    text = (await call.streams.stdin.read()).decode(errors="surrogateescape")
    mark = options.get("-I")
    items = list(filter(None, text.split("\0" if "-0" in options else "\n" if mark else None)))
    size, command = int(options.get("-n") or len(items) or 1), options.positional or ["echo"]
    starts = range(0, len(items) or (0 if "-r" in options else 1), size)
    lines = [command + items[start : start + size] for start in starts]
    if mark:
        lines = [[word.replace(mark, item) for word in command] for item in items]
    for line in lines:
        if await call.shell.execute(line, call.streams):
            call.rc = 123


async def flock(call: Invocation) -> int:
    """Emulate `flock [-o] [-w SECONDS] [-E STATUS] FILE COMMAND…`."""
    options = call.parse_options("-o", "-w -E", stop_at_first=True)
    lock = call.host.jobs.locks.setdefault(
        call.make_absolute(options.positional[0]), asyncio.Lock()
    )
    try:
        async with asyncio.timeout(float(options.get("-w") or 0) or None):
            await lock.acquire()
    except TimeoutError:
        return int(options.get("-E") or 1)
    try:
        return await call.shell.execute(options.positional[1:], call.streams)
    finally:
        lock.release()
