"""A simulation of the qm commands that report snapshots.

There is no capture of the real program. The formats follow Proxmox VE's source:
`print_snapshot_tree` in pve-guest-common, the printer of `qm config` in qemu-server, and
`load_config` for a missing VM.
"""

from datetime import timedelta, timezone

from rke2_acceptance.lab.tools.call import Invocation, UsageError

# Perl's die exits with errno, which is ENOENT after a missing configuration file.
_ENOENT_EXIT_CODE = 2
# Like many hosts, this one is not on UTC, so the printed times cannot be compared.
_LOCAL_TIMEZONE = timezone(timedelta(hours=2))


async def qm(call: Invocation) -> int:
    """Simulate `qm listsnapshot VMID` and `qm config VMID --snapshot NAME`."""
    match call.arguments:
        case ("listsnapshot", vm_id) | ("config", vm_id, "--snapshot", _) if vm_id.isdigit():
            vm = call.world.proxmox.vms.get(int(vm_id))
        case _:
            raise UsageError(f"ERROR: unknown command 'qm {' '.join(call.arguments[:1])}'", 255)
    if call.user != "root":
        call.print_error("ipcc_send_rec[1] failed: Unknown error -1")
        return call.fail("Unable to load access control list: Unknown error -1", 255)
    if vm is None or vm.node != call.host.name:
        config_path = f"nodes/{call.host.name}/qemu-server/{vm_id}.conf"
        return call.fail(f"Configuration file '{config_path}' does not exist", _ENOENT_EXIT_CODE)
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
