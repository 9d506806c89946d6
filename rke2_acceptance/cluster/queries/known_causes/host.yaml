# Known causes: the host's resources and its operating system.
# __init__.py describes the format.

default_logs: [node]

inotify-limit:
  match: ['inotify.*(too many open files|no space left)', '(watcher|failed complete).*too many open files']
  logs: [node, cluster]
  meaning: the host has reached its limit of inotify instances, watches or open files
  repair: Raise fs.inotify.max_user_instances to 8192 and fs.inotify.max_user_watches to 524288 in /etc/sysctl.d, and load that file.
  effects: [harmless]
  restart: Then restart {unit} if the error is from RKE2, the kubelet or containerd.
  source: rancher/rke2-docs:docs/install/requirements.md
  is_logged_once: true
kernel-limit:
  match:
    - 'oci runtime create failed.*(mkdir /sys/fs/cgroup|session key|unshare).*(no space left on device|disk quota exceeded)'
    # If a disk is full, runc names the operation and the file, or at least says that it was creating one.
    - 'oci runtime create failed(?!.*(\b(write|mkdir|mkdirat|open|openat|symlink|mknod|copy\w*) |creating|mountpoint)).*no space left on device'
  logs: [node, message]
  meaning: the kernel refuses to set up a container, usually because its limit on mounts, cgroups, namespaces or keys is reached, which it reports as a lack of space
  repair: Rule out a full /run with `df /run`. Then compare the lines of /proc/1/mountinfo with fs.mount-max, and read /proc/cgroups and /proc/key-users. Repair what leaks them, or raise that limit with sysctl (fs.mount-max, kernel.keys.maxkeys, user.max_*_namespaces).
  effects: [harmless]
  source: torvalds/linux:fs/namespace.c
disk-full:
  match: ['^(?!.*(/sys/fs/cgroup|session key|keyring|unshare|bpf|create map)).*(no space left on device|disk quota exceeded)', 'database or disk is full']
  logs: [node, cluster]
  meaning: a file system that {program} writes to has no space or no inodes left
  diagnose: sudo df -h /var/lib/rancher/rke2 /var/log
  repair: Free or add space on that disk or volume. Do not delete anything in server/db, which holds etcd's data and snapshots. If `df` and `df -i` show room, a kernel limit was reached instead, for example on inotify, keys or cgroups.
  effects: [harmless]
  source: kairos-io/kairos#2682
read-only:
  match: ['/(var|etc|run|opt|proc|sys)/\S+: read-only file system']
  meaning: a file system that {program} writes to is read-only
  repair: Look for disk errors in the kernel's log, and repair the file system before you make it writable. In a container, mount it writable.
  effects: [harmless]
  source: gardener/machine-controller-manager#312
memory-too-small:
  match: ['reclaim resources: .*res: (memory|cpu)']
  meaning: the host has too little memory or CPU for the kubelet to admit a system pod
  repair: Give the machine at least 4 GB of memory, without ballooning, and 2 CPUs, or more if its system pods request more.
  effects: [harmless]
  source: rancher/rke2#3859
  is_logged_once: true
  disruptive: &reboot
    steps: After a change to the host itself, reboot it.
    effects: [stops-node]
    requires: [node-is-down, etcd-can-spare-node]
reservation-too-large:
  match: ['invalid node allocatable configuration']
  meaning: the kubelet is to reserve more than the host has
  repair: Lower kube-reserved, system-reserved or the eviction thresholds in `kubelet-arg`.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: kubernetes/kubernetes:pkg/kubelet/cm/node_container_manager_linux.go
etcd-port-in-use:
  match: [':23(79|8\d): bind: address already in use']
  meaning: a port that {program} needs is in use by another process
  diagnose: sudo ss -ltnp
  repair: If the etcd of this installation holds the port, leave it running, and check whether an `etcd-arg` names the port. If it is another program, or an etcd that an earlier installation has left running, find out whether that is needed, and then stop it or give it another port.
  effects: [stops]
  edits: in-part
  source: SUSE KB 000021884
port-in-use:
  match: ['address already in use']
  meaning: a port that {program} needs is in use by another process
  diagnose: sudo ss -ltnp
  repair: Find out whether the program that holds the port is needed, and then stop it or give it another port.
  effects: [stops]
  source: SUSE KB 000021884

both-units:
  match: ['rke2-(agent|server) is running!']
  meaning: rke2-server and rke2-agent were both started on this host
  repair: Stop and disable the unit of the role that this node should not have.
  effects: [stops]
  source: rancher/rke2:bundle/lib/systemd/system/rke2-server.service
cloud-setup:
  match: ['^\+ .*is-enabled --quiet nm-cloud-setup']
  other_line: 'control process exited|^\+ exit 1'
  meaning: RKE2 refuses to start because nm-cloud-setup is enabled and can break the pod network
  repair: Disable nm-cloud-setup.service and nm-cloud-setup.timer.
  effects: [harmless]
  source: rancher/rke2-docs:docs/known_issues.md
  disruptive: *reboot
binary-missing:
  match: ['failed (at step exec spawning|to locate executable) \S*(rke2|k3s)', 'main process exited.*203/exec']
  meaning: systemd cannot execute the program that the unit names
  repair: Check that its disk is mounted and allows execution, or install the same version of RKE2 again.
  effects: [deletes]
  source: rancher/rke2:bundle/lib/systemd/system/rke2-server.service
cgroup-v1:
  match: ['not run on a host using cgroup v1']
  meaning: the host uses cgroup v1, on which this kubelet does not start
  repair: 'Select cgroup v2 on the kernel''s command line, or set `failCgroupV1: false` in a drop-in of the kubelet.'
  effects: [harmless]
  source: kubernetes/kubernetes:pkg/kubelet/apis/config/validation/validation_linux.go
  disruptive: *reboot
cgroup-missing:
  match: ['failed to find \w+ cgroup', 'find subsystem mount for required', 'cgroup.*missing controllers', 'cgroup subsystem not mounted', '/sys/fs/cgroup/kubepods(\.slice)?/(cpu\.weight|memory\.max|pids\.max): no such file']
  meaning: a cgroup controller that the kubelet needs is not available
  repair: Enable the missing controller on the kernel's command line. In a container, delegate it to the container.
  effects: [harmless]
  source: k3s-io/k3s:pkg/cgroups/cgroups_linux.go
  disruptive: *reboot
cgroup-driver:
  match: ['expected cgroupspath to be of format']
  logs: [node, message]
  meaning: containerd uses the cgroup driver systemd, and the kubelet uses cgroupfs
  repair: Remove cgroup-driver from `kubelet-arg` and SystemdCgroup from any custom template of containerd, so that RKE2 chooses the same driver for both.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: opencontainers/runc:libcontainer/specconv/spec_linux.go
cpu-level:
  match: ['cpu does not support x86-64-v\d', 'processors with v\d microarchitecture']
  logs: [node, cluster]
  meaning: the CPU lacks instructions that the program needs, which a VM's default CPU type can cause
  repair: Give the virtual machine the CPU type `host`, or a type with the required x86-64 level. The change applies at the next power-on.
  effects: [harmless]
  source: Finsys/dockhand#119
swap:
  match: ['running with swap on is not supported']
  meaning: swap is on, and the kubelet is set to refuse that
  repair: Turn swap off, also in /etc/fstab, or remove fail-swap-on from `kubelet-arg`.
  effects: [harmless]
  edits: in-part
  source: kubernetes/kubernetes:pkg/kubelet/cm/container_manager_linux.go
kernel-parameters:
  match: ['invalid kernel (parameter value|flag:)']
  meaning: the CIS profile or protect-kernel-defaults requires other kernel parameters
  repair: Copy RKE2's rke2-cis-sysctl.conf to /etc/sysctl.d, and load only that file.
  effects: [harmless]
  restart: Then restart {unit}.
  source: rancher/rke2:pkg/cli/cmds/profile_linux.go
kernel-access:
  match: ['open (/dev/kmsg: (no such|operation not|permission)|/proc/sys/\S+: permission denied)']
  meaning: the kubelet has no access to the quoted interface of the kernel, as in an unprivileged container
  repair: If the node is a container, give it /dev/kmsg and a writable /proc/sys, or use a virtual machine. Otherwise look for denials in the audit log.
  effects: [harmless]
  source: FootprintAI/Containarium#1452
  when: fatal
etcd-user:
  match: ['unknown (user|group) etcd']
  meaning: the CIS profile requires the user and the group etcd, which the host lacks
  repair: Create the system user and the group `etcd`.
  effects: [harmless]
  restart: Then restart {unit}.
  source: rancher/rke2:pkg/cli/cmds/profile_linux.go
apparmor-parser:
  match: ['apparmor_parser.*(not found|no such file)']
  logs: [node, cluster]
  meaning: AppArmor is on, but apparmor_parser is not installed, so no container starts
  repair: Install the package with apparmor_parser.
  effects: [harmless]
  restart: Then restart {unit}.
  source: rancher/rke2#1773
# The output of a probe or of a hook is about the container's own programs, and not about the host.
# So is a bare `exec` error, unless it names one of RKE2's programs.
fapolicyd:
  match: ['^(?!.*(probe failed|st(art|op) ?hook)).*(fork/exec |^exec (?=\S*(rancher|rke2|etcd|kube-|runc|containerd|pause)))\S+: operation not permitted', '^(?!.*(probe failed|st(art|op) ?hook)).*error while loading shared libraries.*operation not permitted']
  logs: [node, message]
  meaning: the host does not permit one of RKE2's programs to run, usually because of a security policy
  repair: Look for the denial in the host's audit log and in the log of any security agent, and allow RKE2's directories in the policy that it names.
  by_premise:
    red-hat: 'check whether fapolicyd runs. If so, give /etc/fapolicyd/rules.d/80-rke2.rules a line `allow perm=any all : dir=DIRECTORY` for each of /var/lib/rancher/, /opt/cni/, /run/k3s/, /var/lib/kubelet/ and any other data directory. Run `sudo fagenrules --load`, and restart fapolicyd.'
  effects: [stops]
  restart: Then restart {unit}.
  source: rancher/rke2#3454
execution-denied:
  match: ['^(?!.*(probe failed|st(art|op) ?hook)).*(fork/exec |^exec (?=\S*(rancher|rke2|etcd|kube-|runc|containerd|pause)))\S+( failed)?: permission denied']
  logs: [node, message]
  meaning: the host denies the execution of one of RKE2's programs, usually because of a noexec mount
  diagnose: findmnt -T /var/lib/rancher/rke2
  repair: If that file system has the option noexec, remount it with exec, also in /etc/fstab. Otherwise check the program's mode.
  by_premise:
    selinux: install rke2-selinux, and run `restorecon` on the program.
  effects: [harmless]
  restart: Then restart {unit}.
  source: k3s-io/k3s#7372
execution-blocked:
  match: ['^(?!.*(probe failed|st(art|op) ?hook)).*(fork/exec |^exec (?=\S*(rancher|rke2|etcd|kube-|runc|containerd|pause)))\S+: exec format error']
  logs: [node, message]
  meaning: the host refuses to execute one of RKE2's programs
  repair: Compare the host's architecture with that of the installed RKE2 and its image archives, and check that the quoted file is not empty or cut off. If both are right, check whether an IMA policy of the host rejects it.
  effects: [harmless]
  restart: Then restart {unit}.
  source: rancher/rke2#5469
no-default-route:
  match: ['no default routes? found', 'unable to (select an ip from|find) default route']
  meaning: the host has no usable default route, from which RKE2 takes the node's address
  diagnose: ip route
  repair: Add a default route. If the node has run before, first set `node-ip` to its old address, which an etcd member has to keep. Without a gateway, a route through a dummy interface is then enough.
  effects: [harmless]
  edits: in-part
  source: rancher/rke2-docs:docs/install/airgap.md
address-not-on-host:
  match: ['bind: cannot assign requested address', 'node ip: \S+ not found in the host', 'failed to find interface with specified node ip']
  meaning: '{program} is set to use an address that the host does not have'
  diagnose: ip addr
  repair: Give the host its address back, or correct `node-ip` and `bind-address`. An etcd member cannot change its address, so to keep a new one, follow "Replacing a node" in docs/preflight.md.
  effects: [harmless]
  edits: in-part
  source: kubernetes/kubernetes:pkg/kubelet/kubelet_node_status.go
localhost-unknown:
  match: ['lookup localhost( on \S+)?: ']
  logs: [node, cluster]
  meaning: the host cannot resolve the name localhost
  diagnose: getent hosts localhost
  repair: Add the line `127.0.0.1 localhost` to /etc/hosts.
  effects: [harmless]
  restart: Then restart {unit}.
  source: canonical/microk8s#1394
resolv-conf:
  match: ['could not open resolv conf', 'resolv\.conf: no such file']
  logs: [node, message]
  meaning: the resolver file that the kubelet gives to pods is missing
  repair: Restore the file, or name an existing one in `resolv-conf`.
  effects: [harmless]
  edits: in-part
  restart: Then restart {unit} if you have changed that setting.
  source: kubernetes/kubernetes:pkg/kubelet/network/dns/dns.go
clock-behind:
  match: ['not yet valid: current time \S+ is before']
  logs: [node, cluster]
  meaning: a certificate is not valid yet, so this host's clock or its issuer's is wrong
  diagnose: date -u
  repair: Synchronize the clocks of this host and of the servers.
  effects: [harmless]
  restart: Then restart {unit} if the error goes on.
  source: golang/go:src/crypto/x509/verify.go
