"""The host rules about the hardware, the kernel, the file systems and other software."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.model import parse_quantity
from rke2_acceptance.cluster.queries.results import ParseError, excerpt
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.nodes.setting_keys import (
    get_component_flags,
    get_items,
    get_value,
    is_enabled,
)
from rke2_acceptance.components.nodes.setting_values import HiddenToken, reveal_value
from rke2_acceptance.components.nodes.start_rules.host_facts import (
    APPARMOR_SWITCH,
    CGROUP_CONTROLLERS,
    MODULE_INDEXES,
    SELINUX_POLICIES,
    SELINUX_SWITCH,
)
lazy from rke2_acceptance.components.nodes.start_rules.host import Host
lazy from rke2_acceptance.components.nodes.start_rules.host_facts import Listener

_MIB: Final = 1024 * 1024
_RECOMMENDED_MIB: Final = 3584
"""RKE2 asks for 4 GB, and such a machine reports less, because the kernel keeps a part."""
_RECOMMENDED_CPUS: Final = 2
_MIN_FREE_MIB: Final = 512
"""Less than this cannot hold the programs that RKE2 unpacks and the first of its images."""
_RECOMMENDED_FREE_MIB: Final = 4096
_EVICTION_PERCENT: Final = 5
"""RKE2's kubelet evicts pods if less than this is free."""
_STATIC_PODS: Final = {
    "kube-apiserver": ("disable-apiserver", "250m", "1024Mi"),
    "kube-scheduler": ("disable-scheduler", "100m", "128Mi"),
    "kube-controller-manager": ("disable-controller-manager", "200m", "256Mi"),
    "kube-proxy": ("disable-kube-proxy", "250m", "128Mi"),
    "etcd": ("disable-etcd", "200m", "512Mi"),
    "cloud-controller-manager": ("disable-cloud-controller", "100m", "128Mi"),
}
"""The setting that turns each static pod off, and its default requests of CPU and memory."""
_X86_64_V2: Final = {"cx16", "lahf_lm", "pni", "popcnt", "sse4_1", "sse4_2", "ssse3"}
_CLOUD_SETUP_TOLERATED_SINCE: Final = {(1, 32): 11, (1, 33): 7, (1, 34): 3}
"""The first patch release of each minor version whose unit does not test for nm-cloud-setup."""
_OWN_PROCESSES: Final = {"rke2", "kubelet", "etcd", "kube-apiserver"}
_MAX_CLOCK_OFFSET_SECONDS: Final = 30


def check_requests_fit(host: Host) -> Iterator[Finding]:
    """Yield a finding if a server has less memory or CPU than its static pods request."""
    if not host.is_server:
        return
    millicores, mebibytes = _sum_requests(host)
    memory = host.facts.get_number("memory") // 1024
    if memory < mebibytes:
        yield Finding(f"it has {memory:,} MiB of memory, and its static pods request {mebibytes:,}")
    cpus = host.facts.get_number("cpus")
    if cpus * 1000 < millicores:
        yield Finding(
            f"it has {cpus * 1000:,}m of CPU, and its static pods request {millicores:,}m"
        )


def _sum_requests(host: Host) -> tuple[int, int]:
    """Return the millicores and the mebibytes that a server's static pods request."""
    overrides = {}
    for value in host.values.get("control-plane-resource-requests", ()):
        for name, quantity in re.findall(r"([\w-]+)=([^,\s]+)", reveal_value(value)):
            with suppress(ValueError):
                overrides[name] = parse_quantity(quantity)
    runs = {
        "etcd": host.runs_etcd,
        "kube-proxy": True,
        "cloud-controller-manager": not get_value(host.values, "cloud-provider-name"),
    }
    cores = 0.0
    size = 0.0
    for pod, (switch, cpu, memory) in _STATIC_PODS.items():
        if runs.get(pod, host.runs_api_server) and not is_enabled(host.values, switch):
            cores += overrides.get(f"{pod}-cpu", parse_quantity(cpu))
            size += overrides.get(f"{pod}-memory", parse_quantity(memory))
    return round(cores * 1000), round(size / _MIB)


def check_recommended_size(host: Host) -> Iterator[Finding]:
    """Yield a finding if the host is smaller than RKE2's manual asks, although its pods fit."""
    memory = host.facts.get_number("memory") // 1024
    cpus = host.facts.get_number("cpus")
    is_small = memory < _RECOMMENDED_MIB or cpus < _RECOMMENDED_CPUS
    if is_small and not any(check_requests_fit(host)):
        observed = f"it has {memory:,} MiB of memory and {format_count(cpus, 'CPU')}"
        yield Finding(observed, expected="but RKE2 asks for 4 GB and 2 CPUs")


def check_cpu_level(host: Host) -> Iterator[Finding]:
    """Yield a finding if an x86 CPU lacks x86-64-v2. Other architectures list no `flags`."""
    flags = host.facts.get_text("cpu-flags", 1).split()
    if flags and (missing := _X86_64_V2.difference(flags)):
        observed = "its CPU lacks x86-64-v2, which some images need, such as Calico's"
        yield Finding(observed, details=[f"missing: {', '.join(sorted(missing))}"])


def check_cgroup_controllers(host: Host) -> Iterator[Finding]:
    """Yield a finding if cgroup v2 lacks a controller. Only a reboot can take one away."""
    if not host.facts.find_paths(CGROUP_CONTROLLERS) or host.is_running:
        return
    present = host.facts.get_matches("kernel").get(CGROUP_CONTROLLERS, "").split()
    if missing := [name for name in ("cpu", "cpuset", "memory", "pids") if name not in present]:
        yield Finding(f"its cgroups lack {', '.join(missing)}, without which RKE2 exits")


def check_apparmor_parser(host: Host) -> Iterator[Finding]:
    """Yield a finding if AppArmor is enabled, and its parser is missing."""
    is_on = host.facts.get_matches("kernel").get(APPARMOR_SWITCH) == "Y"
    if is_on and not host.facts.get_text("apparmor_parser"):
        yield Finding("AppArmor is on, but apparmor_parser is not installed")


def check_selinux_policy(host: Host) -> Iterator[Finding]:
    """Yield a finding if SELinux enforces, and RKE2 is installed without its policy."""
    is_enforcing = host.facts.get_matches("kernel").get(SELINUX_SWITCH) == "1"
    if is_enforcing and host.is_installed and not host.facts.find_paths(SELINUX_POLICIES):
        yield Finding("SELinux is enforcing, and RKE2 is installed without rke2-selinux")


def check_modules(host: Host) -> Iterator[Finding]:
    """Yield a finding for the modules that are neither loaded, built in nor loadable."""
    missing: dict[str, Level] = {}
    unknown = []
    for name, level in _list_needed_modules(host).items():
        if re.search(r"(?m)^install \S*(true|false)\b", host.facts.get_text(f"module-{name}", 1)):
            yield Finding(f"a file in modprobe.d disables the kernel module {name}", level=level)
        elif host.facts.get_status(f"module-{name}", 1):
            if host.facts.find_paths(MODULE_INDEXES):
                missing[name] = level
            else:
                unknown.append(name)
    if missing:
        noun = "modules" if len(missing) > 1 else "module"
        level = Level.FAIL if Level.FAIL in missing.values() else Level.WARN
        yield Finding(f"its kernel lacks the {noun} {', '.join(missing)}", level=level)
    if unknown:
        # The kernel of a container may still load the module from outside.
        raise ParseError(f"{unknown[0]} is not loaded, and the host has no index of modules")


def _list_needed_modules(host: Host) -> dict[str, Level]:
    """Return the modules that the node uses. It may do without those that only warn."""
    modules = {"nf_conntrack": Level.FAIL}
    if not {"snapshotter", "container-runtime-endpoint"} & host.values.keys():
        modules["overlay"] = Level.FAIL
    if host.configured_cni != "none":
        modules["vxlan"] = Level.FAIL
    mode = reveal_value(get_component_flags(host.values, "kube-proxy-arg").get("proxy-mode", ""))
    has_proxy = not is_enabled(host.shared_values or {}, "disable-kube-proxy")
    needs_iptables = has_proxy and mode != "nftables"
    # A cluster that does without iptables in kube-proxy may have told its plugin to do so too.
    level = Level.FAIL if needs_iptables else Level.WARN
    if needs_iptables or host.cni in {"canal", "calico", "flannel"}:
        # The legacy backend of iptables works without nft_compat.
        modules |= {"xt_comment": level, "nft_compat": Level.WARN}
    if host.cni in {"canal", "flannel"}:
        modules["br_netfilter"] = level
    if host.cni in {"canal", "calico"} or (has_proxy and mode == "ipvs"):
        modules["ip_set"] = level
    return modules


def check_free_space(host: Host) -> Iterator[Finding]:
    """Yield a finding if the data directory has too little room for RKE2's programs and images."""
    match = re.search(r"\n *([0-9]{1,18}) +([0-9]{1,18})\Z", host.facts.get_text("free-space"))
    if not match:
        raise ParseError("df has not printed the size and the free space")
    size = int(match[1]) // 1024
    free = int(match[2]) // 1024
    observed = f"{excerpt(host.facts.data_dir)} has only {free:,} MiB of free space"
    if free < _RECOMMENDED_FREE_MIB:
        # After an earlier start, the programs and the images may already exist.
        is_fatal = free < _MIN_FREE_MIB and not host.facts.has_data
        yield Finding(
            observed,
            expected="but RKE2's programs and images need several GiB",
            level=Level.FAIL if is_fatal else Level.WARN,
        )
    elif free * 100 < size * _EVICTION_PERCENT:
        expected = f"and the kubelet evicts pods below {_EVICTION_PERCENT} %"
        yield Finding(observed, expected=expected, level=Level.WARN)


def check_data_dir_executable(host: Host) -> Iterator[Finding]:
    """Yield a finding if RKE2 could not run the programs in its data directory."""
    return _check_mount_option(host, "noexec", "with noexec")


def check_data_dir_writable(host: Host) -> Iterator[Finding]:
    """Yield a finding if RKE2 could not write to its data directory."""
    return _check_mount_option(host, "ro", "read-only")


def _check_mount_option(host: Host, option: str, description: str) -> Iterator[Finding]:
    """Yield a finding if the data directory's mount has the option. The last mount hides others."""
    last_line = host.facts.get_text("mount").rpartition("\n")[2]
    target, _, options = last_line.partition(" ")
    if not options:
        raise ParseError("the mount of the data directory was not listed")
    if option in options.split(","):
        yield Finding(f"RKE2's data directory is on {excerpt(target)}, mounted {description}")


def check_ports_free(host: Host) -> Iterator[Finding]:
    """Yield a finding for each foreign process that holds a port which RKE2 has yet to bind."""
    listeners = host.facts.listeners
    bound = {listener.port for listener in listeners if not _is_foreign(host, listener)}
    ports_by_holder: dict[tuple[str, Level], dict[str, None]] = {}
    for listener in listeners:
        if listener.port not in bound and _is_in_the_way(host, listener):
            service = f" of {excerpt(listener.service)}" if listener.service else ""
            holder = f"{excerpt(listener.process)} (pid {listener.pid}{service})"
            level = Level.WARN if _may_start_despite(host, listener) else Level.FAIL
            ports_by_holder.setdefault((holder, level), {})[str(listener.port)] = None
    for (holder, level), ports in ports_by_holder.items():
        yield Finding(f"{holder} holds TCP port {', '.join(ports)}, which RKE2 needs", level=level)


def _may_start_despite(host: Host, listener: Listener) -> bool:
    """Return whether RKE2 can start although this listener is on one of its ports."""
    # RKE2's load balancer sets SO_REUSEPORT, and so does HAProxy by default.
    is_api_balancer = listener.port in {6443, 6444} and not host.runs_api_server
    is_balancer_port = is_api_balancer or (listener.port == 2379 and not host.runs_etcd)
    # The kubelet only logs that it cannot bind its health port, and keeps trying.
    return listener.port == 10248 or (is_balancer_port and listener.process == "haproxy")


def _is_foreign(host: Host, listener: Listener) -> bool:
    """Return whether a listener is not RKE2's own, whose static pods outlive a failed start."""
    # With cgroup v1, a pod stays in its runtime's unit for the controllers that nothing manages.
    if listener.service not in {"", "containerd.service", "crio.service", "docker.service"}:
        return not listener.service.startswith("rke2-")
    return not (listener.process in _OWN_PROCESSES and host.facts.has_data)


def _is_in_the_way(host: Host, listener: Listener) -> bool:
    """Return whether RKE2 binds that port and address. If a setting may move it, it does not."""

    def is_moved(key: str, *flags: str) -> bool:
        return not get_component_flags(host.values, key).keys().isdisjoint(flags)

    is_local = listener.address in {"*", "0.0.0.0", "::", "127.0.0.1"}  # noqa: S104
    addresses = get_items(host.values, "node-ip") or [str(host.node.address), host.default_address]
    is_on_node = is_local or listener.address in addresses
    binds = is_on_node or "bind-address" not in host.values
    has_etcd = host.runs_etcd and is_on_node
    has_balancer = not host.runs_api_server and is_local and "lb-server-port" not in host.values
    moves_api = is_moved("kube-apiserver-arg", "bind-address", "secure-port")
    return {
        2379: (has_etcd and not is_moved("etcd-arg", "listen-client-urls"))
        or (is_local and _has_etcd_balancer(host)),
        2380: has_etcd and not is_moved("etcd-arg", "listen-peer-urls"),
        6443: has_balancer or (host.runs_api_server and not moves_api),
        6444: has_balancer,
        9345: host.is_server and binds,
        10248: is_local and not is_moved("kubelet-arg", "healthz-port"),
        10250: binds and not is_moved("kubelet-arg", "address", "port"),
    }.get(listener.port, False)


def _has_etcd_balancer(host: Host) -> bool:
    """Return whether RKE2 listens on 127.0.0.1:2379 to forward to the etcd of other servers."""
    # See NewETCDProxy in k3s. With a datastore, or without `server`, RKE2 uses kine instead.
    is_joining = host.is_server and bool(get_value(host.values, "server"))
    has_datastore = get_value(host.values, "datastore-endpoint")
    return is_joining and is_enabled(host.values, "disable-etcd") and not has_datastore


def check_other_unit(host: Host) -> Iterator[Finding]:
    """Yield a finding if the unit of the other role is active."""
    other = "rke2-agent" if host.is_server else "rke2-server"
    if host.facts.get_unit(other).active == "active":
        yield Finding(f"{other} is active, so {host.unit} does not start")


def check_cloud_setup(host: Host) -> Iterator[Finding]:
    """Yield a finding if nm-cloud-setup is enabled, and RKE2's unit refuses to start then."""
    if not host.facts.get_unit("nm-cloud-setup").enabled:
        return
    observed = "nm-cloud-setup.service is enabled"
    if version := host.version:
        minor = (version.major, version.minor)
        is_refused = minor < min(_CLOUD_SETUP_TOLERATED_SINCE) or (
            version.patch < _CLOUD_SETUP_TOLERATED_SINCE.get(minor, 0)
        )
    elif host.is_installed:
        is_refused = host.facts.get_status("cloud-setup-test", 1) == 0
    else:
        yield Finding(f"{observed}, which older releases of RKE2 refuse", level=Level.WARN)
        return
    if is_refused:
        yield Finding(f"{observed}, so {host.unit} refuses to start")


def check_same_authority(host: Host) -> Iterator[Finding]:
    """Yield a finding if the host has data from an earlier start in another cluster."""
    token = host.values.get("token", ("",))[-1]
    in_token = token.digest.authority if isinstance(token, HiddenToken) and token.digest else ""
    expected = host.ca_hash or in_token
    if expected and host.facts.has_data and host.facts.ca_hash not in {"", expected}:
        yield Finding(f"{excerpt(host.facts.data_dir)} has the CA and the data of another cluster")


def check_no_earlier_data(host: Host) -> Iterator[Finding]:
    """Yield a finding if RKE2 is stopped, and would reuse the data of an earlier start."""
    if host.facts.has_data and not host.is_running and not any(check_same_authority(host)):
        yield Finding(f"{excerpt(host.facts.data_dir)} has data from an earlier start of RKE2")


def check_clock(host: Host) -> Iterator[Finding]:
    """Yield a finding if the clock differs from the workstation's, or is not synchronized."""
    before, after = host.facts.read_between
    now = host.facts.get_number("time")
    offset = max(before - now, now - after)
    if offset > _MAX_CLOCK_OFFSET_SECONDS:
        yield Finding(f"its clock differs from this workstation's by {offset:,.0f} s")
    elif (answer := host.facts.get_text("synchronized")) == "no":
        yield Finding("its clock is not synchronized")
    elif answer != "yes":
        raise ParseError("timedatectl does not say whether the clock is synchronized")
