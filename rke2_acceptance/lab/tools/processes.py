"""ss and pgrep, which list listening ports and running processes."""

import re

from rke2_acceptance.lab.model.world import AGENT_UNIT, KEEPALIVED_UNIT, PROCESS_BY_PORT
from rke2_acceptance.lab.tools.call import INVALID_OPTION_TEMPLATE, Invocation, UsageError

_PID_AND_COMMAND_BY_PROCESS = {
    "etcd": (3011, "etcd --config-file={paths.data_dir}/server/db/etcd/config"),
    "kube-apiserver": (3102, "kube-apiserver --advertise-address={address} --anonymous-auth=false"),
    "kube-controller-manager": (3160, "kube-controller-manager --allocate-node-cidrs=true"),
    "kube-scheduler": (3187, "kube-scheduler --bind-address=127.0.0.1"),
    "kubelet": (2960, "kubelet --node-ip={address} --read-only-port=0"),
    "containerd": (2931, "containerd -c {paths.data_dir}/agent/etc/containerd/config.toml"),
    "supervisor": (2877, "{paths.prefix}/bin/rke2 server"),
    "kube-proxy": (3240, "kube-proxy --cluster-cidr={pods}"),
}
_COMMAND_BY_UNIT = {
    "ssh.service": "/usr/sbin/sshd -D",
    KEEPALIVED_UNIT: "/usr/sbin/keepalived --dont-fork",
    AGENT_UNIT: "{paths.prefix}/bin/rke2 agent",
}


async def ss(call: Invocation) -> None:
    """Emulate `ss -Hltn ['( sport = :A or sport = :B )']`."""
    options = call.parse_options(
        "-H -l|--listening -t|--tcp -n|--numeric -p -4", error_template=INVALID_OPTION_TEMPLATE
    )
    if {"-l", "-t", "-n"} - options.values.keys():
        raise UsageError("ss: the lab lists with -ltn only")
    port_filter = " ".join(options.positional).strip("() ")
    if port_filter and not re.fullmatch(r"sport = :\d+( +or +sport = :\d+)*", port_filter):
        raise UsageError('ss: bison bellows (while parsing filter): "syntax error!"')
    if "-H" not in options:
        call.print_lines("State  Recv-Q Send-Q Local Address:Port Peer Address:PortProcess")
    for port in [
        call.host.machine.port,
        *sorted(port for port in PROCESS_BY_PORT if PROCESS_BY_PORT[port] in call.host.processes),
    ]:
        if not port_filter or f":{port}" in port_filter.split():
            bound = PROCESS_BY_PORT.get(port) == "etcd"
            peer = "0.0.0.0:*" if bound else "*:*"
            for address in ("127.0.0.1", call.host.machine.address) if bound else ("*",):
                call.print_lines(f"LISTEN 0      4096   {f'{address}:{port}':>18} {peer:>13}")


async def pgrep(call: Invocation) -> int:
    """Emulate `pgrep [-a|-l] [-x] [-f] PATTERN`, which exits with status 1 without a match."""
    options = call.parse_options("-a -x -f -l", error_template=INVALID_OPTION_TEMPLATE, rc=2)
    if len(options.positional) != 1:
        raise UsageError("pgrep: no matching criteria specified", 2)
    matches = re.fullmatch if "-x" in options else re.search
    rc = 1
    running = [
        _PID_AND_COMMAND_BY_PROCESS[process]
        for process in call.host.processes & set(_PID_AND_COMMAND_BY_PROCESS)
    ]
    units = [
        unit for unit in call.host.units.values() if unit.pid and unit.name in _COMMAND_BY_UNIT
    ]
    for pid, command in sorted(
        running + [(unit.pid, _COMMAND_BY_UNIT[unit.name]) for unit in units]
    ):
        machine, pods = call.host.machine, call.world.layout.pod_cidr
        line = command.format(address=machine.address, paths=machine.paths, pods=pods)
        name = line.split()[0].rpartition("/")[2][:15]
        if matches(options.positional[0], line if "-f" in options else name):
            suffix = f" {line}" if "-a" in options else f" {name}" if "-l" in options else ""
            call.print_lines(f"{pid}{suffix}")
            rc = 0
    return rc
