"""qm, as far as it tells of snapshots.

There is no capture of it. The forms are those of Proxmox VE's source: `print_snapshot_tree` of
pve-guest-common, the printer of `qm config` of qemu-server, and `load_config` for what is missing.
"""

from datetime import timedelta, timezone

from rke2_acceptance.lab.tools.call import Invocation, UsageError

# perl's die ends with errno: a configuration that is not there leaves ENOENT behind.
_ENOENT_EXIT_CODE = 2
# Not UTC, as on many a host: what is printed is no time that can be compared.
_LOCAL_TIMEZONE = timezone(timedelta(hours=2))


async def qm(call: Invocation) -> int:
    """`qm listsnapshot VMID`, `qm config VMID --snapshot NAME`."""
    match call.arguments:
        case ("listsnapshot", number) | ("config", number, "--snapshot", _) if number.isdigit():
            vm = call.world.proxmox.vms.get(int(number))
        case _:
            raise UsageError(f"ERROR: unknown command 'qm {' '.join(call.arguments[:1])}'", 255)
    if call.user != "root":
        call.print_error("ipcc_send_rec[1] failed: Unknown error -1")
        return call.fail("Unable to load access control list: Unknown error -1", 255)
    if vm is None or vm.node != call.host.name:
        where = f"nodes/{call.host.name}/qemu-server/{number}.conf"
        return call.fail(f"Configuration file '{where}' does not exist", _ENOENT_EXIT_CODE)
    taken = vm.snapshot_time.replace(microsecond=0) + timedelta(seconds=call.host.clock_offset)
    if call.arguments[0] == "listsnapshot":
        local = f"{taken.astimezone(_LOCAL_TIMEZONE):%Y-%m-%d %H:%M:%S}"
        call.print_lines(f"`-> {vm.snapshot_name:<27} {local:<23} {vm.description}")
        call.print_lines(f" `-> {'current':<50} You are here!")
    elif call.arguments[-1] == vm.snapshot_name:
        state = f"snapstate: {vm.snapshot_state}\n" if vm.snapshot_state else ""
        call.print_lines("boot: order=scsi0\ncores: 4\nmemory: 8192")
        call.print_lines(f"{state}snaptime: {int(taken.timestamp())}")
    else:
        return call.fail(f"snapshot '{call.arguments[-1]}' does not exist", 255)
    return 0
