"""Programs that report the user, the host and the installed software."""

from rke2_acceptance.lab.tools.call import Invocation, UsageError, gnu_quote
from rke2_acceptance.lab.tools.ip import list_host_addresses

_USER_IDS = {"root": 0, "nobody": 65534, "keepalived_script": 997}
# A package counts as installed if its program exists.
_PROGRAM_BY_PACKAGE = {
    "coreutils": "cat",
    "iproute2": "ip",
    "nftables": "nft",
    "systemd": "systemctl",
}


async def whoami(call: Invocation) -> None:
    """Emulate `whoami`."""
    call.print_lines(call.user)


async def id(call: Invocation) -> None:  # noqa: A001
    """Emulate `id [-u|-g|-G] [-n] [USER]`."""
    options = call.parse_options("-u|-g -n -G")
    user = options.positional[0] if options.positional else call.user
    user_ids = {call.host.machine.user: 1000} | _USER_IDS
    if user not in user_ids:
        call.fail(f"id: {gnu_quote(user)}: no such user")
        return
    groups = {user: str(user_ids[user])}
    if user_ids[user] == 1000 and "-u" not in options:
        groups["sudo"] = "27"
    if options.values:
        call.print_lines(" ".join(groups if "-n" in options else groups.values()))
    else:
        entries = [f"{number}({name})" for name, number in groups.items()]
        call.print_lines(f"uid={entries[0]} gid={entries[0]} groups={','.join(entries)}")


async def hostname(call: Invocation) -> None:
    """Emulate `hostname [-s|-f|-I]`."""
    if "-I" in call.parse_options("-s|--short -f|--fqdn -I", rc=255):
        call.print_lines(
            "".join(
                f"{address.address} " for address in list_host_addresses(call.world, call.host)[1:]
            )
        )
    else:
        call.print_lines(call.host.name)


async def uname(call: Invocation) -> None:
    """Emulate `uname [-a|-r|-n|-s|-m]`."""
    options = call.parse_options("-a -r -n -s -m -v -o")
    parts = {"-s": "Linux", "-n": call.host.name, "-r": "6.8.0-60-generic"}
    parts |= {"-v": "#63-Ubuntu SMP", "-m": "x86_64", "-o": "GNU/Linux"}
    call.print_lines(
        " ".join(parts[key] for key in parts if key in options or "-a" in options) or "Linux"
    )


async def which(call: Invocation) -> int:
    """Emulate `which NAMES…`."""
    paths = [call.shell.find_executable(name) for name in call.arguments]
    call.print_lines(*filter(None, paths))
    return 0 if all(paths) else 1


async def getent(call: Invocation) -> None:
    """Emulate `getent passwd|group|hosts|ahostsv4 [KEY]`. It exits 2 for a missing key."""
    database, *keys = call.arguments or ("",)
    if database == "ahostsv4" and len(keys) == 1:
        address = call.world.layout.address_by_name.get(keys[0].lower())
        kinds = (f"STREAM {keys[0]}", "DGRAM  ", "RAW    ") if address else ()
        call.print_lines(*(f"{address:<15} {kind}" for kind in kinds))
        call.rc = 0 if address else 2
        return
    if database not in ("passwd", "group", "hosts"):
        call.print_error(f"Unknown database: {database}")
        raise UsageError("Try `getent --help' or `getent --usage' for more information.")
    lines = call.files.read(f"/etc/{database}").decode().splitlines()
    if database == "hosts":
        lines += [f"{ip:<15} {name}" for name, ip in call.world.layout.address_by_name.items()]
    names = {line: line.split() if database == "hosts" else line.split(":")[:3:2] for line in lines}
    for matches in [[line for line in lines if key in names[line]] for key in keys] or [lines]:
        call.print_lines(*matches)
        call.rc = call.rc if matches else 2


async def dpkg_query(call: Invocation) -> None:
    """Emulate `dpkg-query -f '${Status}' -W PACKAGE`."""
    if call.arguments[:-1] != ("-f", "${Status}", "-W"):
        raise UsageError("dpkg-query: the lab reports a package's status only", 2)
    name = call.arguments[-1]
    if any(
        call.files.exists(f"/usr/{directory}/{_PROGRAM_BY_PACKAGE.get(name, name)}")
        for directory in ("bin", "sbin")
    ):
        call.write("install ok installed")
    else:
        call.fail(f"dpkg-query: no packages found matching {name}")
