# What the log lines of a failed node mean. known_causes.py describes the fields.
# line_patterns.yaml lists the lines that name no cause.
#
# Each pattern is a regular expression, and is searched for in a line's text in lower case, without
# its time, its level and its backslashes. The first cause that matches a line wins, so specific
# causes come before general ones. A source is a GitHub issue, or a repository and a file in it.
# The meanings and repairs are model-written from these sources, and were not tried on RKE2.
#
# A step that moves data, removes a Node or a member, or kills pods belongs under `disruptive`, with
# the measurements that it requires. A selftest enforces that.

causes:
  # The host's resources

  inotify-limit:
    match: ['inotify.*(too many open files|no space left)', 'watcher.*too many open files']
    meaning: the host has reached its limit of inotify instances, watches or open files
    repair: Raise fs.inotify.max_user_instances to 8192 and fs.inotify.max_user_watches to 524288 in /etc/sysctl.d, load that file, and restart {unit}.
    source: rancher/rke2-docs:docs/install/requirements.md
    is_logged_once: true
  disk-full:
    match: ['^(?!.*(/sys/fs/cgroup|session key|keyring|unshare)).*(no space left on device|disk quota exceeded)', 'database or disk is full']
    meaning: a file system that {program} writes to has no space or no inodes left
    diagnose: sudo df -h /var/lib/rancher/rke2 /var/log
    repair: Free or add space. Do not delete anything in server/db, which holds etcd's data and snapshots.
    source: kairos-io/kairos#2682
  read-only:
    match: ['/(var|etc|run|opt|proc|sys)/\S+: read-only file system']
    meaning: a file system that {program} writes to is read-only
    repair: Look for disk errors in the kernel's log, and repair the file system before you make it writable. In a container, the quoted path must be mounted writable.
    source: gardener/machine-controller-manager#312
  memory-too-small:
    match: ['reclaim resources: .*res: (memory|cpu)']
    meaning: the host has too little memory or CPU for the kubelet to admit a system pod
    repair: Give the machine more of the quoted resource, without ballooning.
    source: rancher/rke2#3859
    is_logged_once: true
    disruptive: &reboot
      steps: After a change to the host itself, reboot it.
      requires: [node-is-down, etcd-can-spare-node]
  reservation-too-large:
    match: ['invalid node allocatable configuration']
    meaning: the kubelet is to reserve more than the host has
    repair: Lower kube-reserved, system-reserved or the eviction thresholds in `kubelet-arg`, and restart {unit}.
    source: kubernetes/kubernetes:pkg/kubelet/cm/node_container_manager_linux.go
  port-in-use:
    match: ['address already in use']
    meaning: a port that {program} needs is in use by another process
    diagnose: sudo ss -ltnp
    repair: Find out what holds the port and whether it is needed, and then stop it or give it another port. If it is RKE2's own etcd, leave it running and remove the `etcd-arg` that names the port.
    source: SUSE KB 000021884

  # The operating system

  both-units:
    match: ['rke2-(agent|server) is running!']
    meaning: rke2-server and rke2-agent were both started on this host
    repair: Stop and disable the unit of the role that this node should not have.
    source: rancher/rke2:bundle/lib/systemd/system/rke2-server.service
  cloud-setup:
    match: ['^\+ .*is-enabled --quiet nm-cloud-setup']
    other_line: 'control process exited|^\+ exit 1'
    meaning: the unit refuses to start while nm-cloud-setup is enabled, which breaks the pod network
    repair: Disable nm-cloud-setup.service and nm-cloud-setup.timer.
    source: rancher/rke2-docs:docs/known_issues.md
    disruptive: *reboot
  binary-missing:
    match: ['failed (at step exec spawning|to locate executable) \S*(rke2|k3s)', 'main process exited.*203/exec']
    meaning: systemd cannot execute the program that the unit names
    repair: Check that its disk is mounted and allows execution, or install the same version of RKE2 again.
    source: rancher/rke2:bundle/lib/systemd/system/rke2-server.service
  cgroup-v1:
    match: ['not run on a host using cgroup v1']
    meaning: the host uses cgroup v1, on which this kubelet does not start
    repair: 'Select cgroup v2 on the kernel''s command line, or set `failCgroupV1: false` in a drop-in of the kubelet.'
    source: kubernetes/kubernetes:pkg/kubelet/apis/config/validation/validation_linux.go
    disruptive: *reboot
  cgroup-missing:
    match: ['failed to find \w+ cgroup', 'find subsystem mount for required', 'cgroup.*missing controllers']
    meaning: a cgroup controller that the kubelet needs is not available
    repair: Enable the quoted controller on the kernel's command line. In a container, delegate it to the container.
    source: k3s-io/k3s:pkg/cgroups/cgroups_linux.go
    disruptive: *reboot
  cgroup-driver:
    match: ['expected cgroupspath to be of format']
    meaning: containerd uses the cgroup driver systemd, and the kubelet uses cgroupfs
    repair: Remove cgroup-driver from `kubelet-arg` and SystemdCgroup from any custom template of containerd, so that RKE2 chooses the same driver for both, and restart {unit}.
    source: opencontainers/runc:libcontainer/specconv/spec_linux.go
  cpu-level:
    match: ['cpu does not support x86-64-v\d']
    meaning: the CPU lacks instructions that the program needs, as the default CPU type of some hypervisors does
    repair: Give the virtual machine the CPU type `host`, or one with at least the quoted level. It takes effect when the machine is next powered on.
    source: Finsys/dockhand#119
  swap:
    match: ['running with swap on is not supported']
    meaning: swap is on, and the kubelet is set to refuse that
    repair: Turn swap off, also in /etc/fstab, or remove fail-swap-on from `kubelet-arg`.
    source: kubernetes/kubernetes:pkg/kubelet/cm/container_manager_linux.go
  kernel-parameters:
    match: ['invalid kernel (parameter value|flag:)']
    meaning: the CIS profile or protect-kernel-defaults requires other kernel parameters
    repair: Copy RKE2's rke2-cis-sysctl.conf to /etc/sysctl.d, load only that file, and restart {unit}.
    source: rancher/rke2:pkg/cli/cmds/profile_linux.go
  kernel-access:
    match: ['open (/dev/kmsg: (no such|operation not|permission)|/proc/sys/\S+: permission denied)']
    meaning: the kubelet has no access to the quoted interface of the kernel, as in an unprivileged container
    repair: If the node is a container, give it /dev/kmsg and a writable /proc/sys, or use a virtual machine. Otherwise look for denials in the audit log.
    source: FootprintAI/Containarium#1452
    when: fatal
  etcd-user:
    match: ['unknown (user|group) etcd']
    meaning: the CIS profile requires the user and the group etcd, which the host lacks
    repair: Create the system user and the group `etcd`, and restart {unit}.
    source: rancher/rke2:pkg/cli/cmds/profile_linux.go
  apparmor-parser:
    match: ['apparmor_parser.*(not found|no such file)']
    meaning: AppArmor is on, but apparmor_parser is not installed, so no container starts
    repair: Install the package with apparmor_parser, and restart {unit}.
    source: rancher/rke2#1773
  fapolicyd:
    match: ['(fork/exec|^exec) \S+: operation not permitted', 'error while loading shared libraries.*operation not permitted']
    meaning: a policy of the host forbids one of RKE2's programs, which is what fapolicyd does without rules for RKE2
    diagnose: systemctl is-active fapolicyd
    repair: 'If fapolicyd runs, give /etc/fapolicyd/rules.d/80-rke2.rules a line `allow perm=any all : dir=DIRECTORY` for each of /var/lib/rancher/, /opt/cni/, /run/k3s/ and /var/lib/kubelet/, and for any other data directory. Run `sudo fagenrules --load`, and restart fapolicyd and {unit}. Otherwise allow those directories in the host''s security agent.'
    source: rancher/rke2#3454
  execution-denied:
    match: ['(fork/exec|^exec) \S+( failed)?: permission denied']
    meaning: the host denies the execution of one of RKE2's programs, usually because of a noexec mount or SELinux
    diagnose: findmnt -T /var/lib/rancher/rke2
    repair: If the file system of the quoted file has the option noexec, remount it with exec, also in /etc/fstab. If `getenforce` says Enforcing, install rke2-selinux, and run `restorecon` on that file. Check that the file is executable, and restart {unit}.
    source: k3s-io/k3s#7372
  execution-blocked:
    match: ['(fork/exec|^exec) \S+: exec format error']
    meaning: the host refuses to execute one of RKE2's programs
    repair: Compare the host's architecture with that of the installed RKE2 and its image archives, and check that the quoted file is not empty or cut off. If both are right, exempt RKE2's data directory from the host's IMA policy. Then restart {unit}.
    source: rancher/rke2#5469
  no-default-route:
    match: ['no default routes? found', 'unable to (select an ip from|find) default route']
    meaning: the host has no usable default route, from which RKE2 takes the node's address
    diagnose: ip route
    repair: Add a default route. If the node has run before, first set `node-ip` to the address that it had, which an etcd member has to keep. Without a gateway, a route through a dummy interface is then enough.
    source: rancher/rke2-docs:docs/install/airgap.md
  address-not-on-host:
    match: ['bind: cannot assign requested address', 'node ip: \S+ not found in the host', 'failed to find interface with specified node ip']
    meaning: '{program} is set to use an address that the host does not have'
    diagnose: ip addr
    repair: Give the host its address back, or correct `node-ip` and `bind-address`. An etcd member has to keep its address.
    source: kubernetes/kubernetes:pkg/kubelet/kubelet_node_status.go
  localhost-unknown:
    match: ['lookup localhost( on \S+)?: ']
    meaning: the host cannot resolve the name localhost
    diagnose: getent hosts localhost
    repair: Add the line `127.0.0.1 localhost` to /etc/hosts, and restart {unit}.
    source: canonical/microk8s#1394
  resolv-conf:
    match: ['could not open resolv conf', 'resolv\.conf: no such file']
    meaning: the resolver file that the kubelet gives to pods is missing
    repair: Restore the file, or name an existing one in `resolv-conf` and restart {unit}.
    source: kubernetes/kubernetes:pkg/kubelet/network/dns/dns.go

  # containerd and images

  containerd-template:
    match: ['template: compiled_template', 'failed to (load|unmarshal) toml', 'invalid plugin config']
    meaning: containerd's configuration or its custom template is not valid for this release
    repair: Rebuild the template in agent/etc/containerd from this release's, and keep a copy of the old one. Without a template, check registries.yaml. Then restart {unit}.
    source: k3s-io/k3s#4571
    ended_by: &containerd-works 'start subscribing containerd event|containerd is now running'
    is_logged_once: true
  containerd-damaged:
    match: ['^panic: .*(page|freelist)', 'metadata.*invalid database', 'failed to recover state']
    logs: [containerd]
    meaning: containerd cannot load its own database, which is damaged or inconsistent
    repair: Make sure that the node can pull or import all of its images again. If agent/images/.cache.json exists, empty it, or no archive is imported again.
    source: k3s-io/k3s#5669
    disruptive:
      steps: Run rke2-killall.sh, which stops all pods of this node, move agent/containerd aside, and start {unit}.
      requires: [node-is-down, etcd-can-spare-node]
  container-without-sandbox:
    match: ['no podsandbox found with id']
    meaning: the runtime lists a container whose pod sandbox is gone, and the kubelet exits because of it
    repair: Find the container of the quoted sandbox with `crictl ps -a`.
    source: k3s-io/k3s#4356
    when: fatal
    disruptive:
      steps: If it has exited, remove only that container with `crictl rm`.
      requires: [node-is-down, etcd-can-spare-node]
  selinux:
    match: ['/proc/\S*attr/\w+: (invalid argument|permission denied)']
    meaning: the host's SELinux or AppArmor policy keeps containers from starting
    repair: With SELinux, install the packages container-selinux and rke2-selinux. Otherwise look for denials in the audit log.
    source: rancher/rke2-docs:docs/security/selinux.md
    disruptive: *reboot
  runtime-blocked:
    match: ['copy bootstrap data to pipe: write init-p: broken']
    meaning: runc's first process ends before it can start a container, usually because security software or SELinux blocks it
    repair: Exempt RKE2's data directory and /run/k3s from any antivirus or security agent on the host. With SELinux, install rke2-selinux, and look for denials in the audit log.
    source: SUSE KB 000021691
  overlayfs:
    match: ['snapshotter cannot be enabled', 'does not support d_type', 'failed to mount rootfs.*invalid arg']
    meaning: containerd cannot mount its snapshots in RKE2's data directory
    repair: Load the module overlay, and keep the data directory on ext4, or on XFS with ftype=1.
    source: containerd/containerd:plugins/snapshots/overlay/overlay.go
    ended_by: *containerd-works
    is_logged_once: true
  cri-plugin:
    match: ['failed to create cri service']
    meaning: containerd runs without its CRI plugin, which has failed for the quoted reason
    repair: Check `snapshotter`, registries.yaml and containerd's template against that reason, and restart {unit}.
    source: containerd/containerd:plugins/cri/cri.go
    ended_by: *containerd-works
    is_logged_once: true
  runtime-image:
    match: ['failed to get runtime image']
    meaning: RKE2's runtime image is in no local archive and cannot be pulled from the registry
    repair: Check the registry's address, scheme, CA and credentials in registries.yaml, and the host's DNS and proxy. Without a registry, put this version's archive into agent/images.
    source: rancher/rke2:pkg/bootstrap/bootstrap.go
  system-image:
    match: ['failed to get sandbox image', '(failed to pull( and unpack)?|back-off pulling) image "\S*(hardened-(etcd|kubernetes)|pause)']
    meaning: an image that the static pods need is not on the host and cannot be pulled
    repair: Check registries.yaml, DNS and the proxy. Without a registry, put this version's archive into agent/images, and empty the .cache.json there if it exists. Then restart {unit}.
    source: containerd/containerd:internal/cri/server/podsandbox/sandbox_run.go

  # Tokens, certificates and joining

  token-of-datastore:
    match: ['encrypted with different token']
    meaning: the server's token is not the one that encrypts the cluster's bootstrap data
    repair: Set `token` to the cluster's current one in every configuration file, and keep earlier tokens for older snapshots. Do not delete the database.
    source: rancher/rke2#6250
  token-of-other-ca:
    match: ['token ca hash does not match']
    meaning: the token belongs to another cluster or CA than the server that the node contacts
    repair: Check that `server` leads only to this cluster, copy `token` from a running server (server/token for a server, server/agent-token for an agent), and restart {unit}.
    source: k3s-io/k3s:pkg/clientaccess/token.go
  token-malformed:
    match: ['invalid token (format|ca hash length)', 'token (must not be empty|is required)', 'failed to normalize (server )?token']
    meaning: the join token is missing or incomplete
    repair: Copy `token` from a running server (server/token for a server, server/agent-token for an agent), and restart {unit}.
    source: k3s-io/k3s:pkg/clientaccess/token.go
    logs: [journal]
  server-is-api-port:
    match: ['cacerts"?: (401 )?unauthorized', 'failed to get ca certs: unauthorized']
    meaning: '`server` leads to something that demands a login, usually the Kubernetes API (6443) instead of the supervisor (9345)'
    repair: Use port 9345 in `server` and behind the load balancer, and restart {unit}.
    source: rancher/rke2#165
  token-of-agent:
    match: ['/v1-(rke2|k3s)/(server-)?bootstrap: 403 forbidden', 'failed to bootstrap cluster data: forbidden']
    meaning: the cluster does not let this node join as a server, usually because its token is only good for agents
    repair: Set `token` to the content of server/token on a running server, and restart {unit}. The agent token and tokens from `rke2 token create` cannot join a server. If the token is right, check that no proxy answers for `server`.
    source: rancher/rke2-docs:docs/security/token.md
  token-rejected:
    match: ['/v1-(rke2|k3s)/\S+ 401 unauthorized', '^(?!.*/v2/).*(from server|configuration|bootstrap|preparing server).*(not authorized|401:? unauthorized)']
    meaning: the server rejects the node's token or client certificate
    repair: Copy `token` from a running server (server/token for a server, server/agent-token for an agent), and restart {unit}.
    source: k3s-io/k3s:pkg/clientaccess/token.go
  server-url:
    match: ['only https:// urls are supported', 'invalid server url', '--server is required']
    meaning: '`server` is missing or is not an https:// URL'
    repair: Set `server` to the https:// URL of a running server with port 9345, and restart {unit}.
    source: k3s-io/k3s:pkg/clientaccess/token.go
  node-password:
    match: ['node password rejected', 'unable to verify local node password.*hash does not match']
    meaning: the cluster knows this node name with another password, as after a reinstall or with a duplicate host name
    repair: If another live machine has this name, set a unique `node-name`. Otherwise restore /etc/rancher/node/password, or delete the node's Secret NAME.node-password.rke2 in kube-system. If there is no such Secret, the servers cannot create it, and their journals say why.
    source: k3s-io/k3s#6054
    if_password_is_not_stored: node-password-not-stored
  # No line shows this one. It replaces the cause above if the Secret is measured to be missing.
  node-password-not-stored:
    match: []
    meaning: the cluster has no password for this node name, so the servers fail to create its Secret, usually because an admission webhook for Secrets is down or refuses it
    repair: Leave the node's name and password as they are. Search the servers' journals for "webhook" and for this node's name. Repair the webhook that they name, or exempt kube-system from it until the node has joined. If they name none, repair the error of the API that they show. The node tries again by itself.
    source: rancher/rke2#4266
  clock-behind:
    match: ['not yet valid: current time \S+ is before']
    meaning: a certificate is not valid yet, so this host's clock or its issuer's is wrong
    diagnose: date -u
    repair: Synchronize the clocks of this host and of the servers, and restart {unit}.
    source: golang/go:src/crypto/x509/verify.go
  certificate-expired:
    match: ['^(?!.*webhook).*certificate has expired']
    meaning: a certificate has expired, or the host's clock is wrong
    diagnose: date -u
    repair: Check the clock first. If the certificate is RKE2's, restart RKE2 where it is, one server at a time. If port 9345 still serves it, remove the Secret rke2-serving and dynamic-cert.json, and restart again. Keep the CA files.
    source: rancher/rke2#8379
  certificate-unreadable:
    match: ['failed to find any pem data|failed to parse certificate pem data|does not contain (a|any) valid rsa or ecdsa']
    meaning: a certificate or a key that {program} reads is empty or is not in PEM format
    repair: Look for empty files in server/tls and agent, and check the certificates that the settings name. Restore the damaged file from a backup. Do not delete or regenerate a CA.
    source: golang/go:src/crypto/tls/tls.go
    when: fatal
  certificate-name:
    match: ['(ca cert validation failed|connect to proxy).*certificate is (valid for|not valid for)']
    meaning: the server's certificate lacks the name or address by which this node contacts it
    repair: Add it to `tls-san` on the servers, and restart them one at a time.
    source: k3s-io/k3s:pkg/clientaccess/token.go
  certificate-authority:
    match: ['(cacerts|:6443|:9345|:6444).*signed by unknown authority']
    meaning: the server's certificate is not from the CA that this node trusts
    repair: Check that `server` leads only to this cluster, that no load balancer or proxy terminates TLS, and that the node has no data of an earlier cluster.
    source: k3s-io/k3s:pkg/clientaccess/token.go
  server-name-unknown:
    match: ['failed to get ca certs.*lookup ']
    meaning: the host cannot resolve the name in its `server` or of its proxy
    repair: Correct the name, its DNS record or the host's resolver.
    source: k3s-io/k3s:pkg/clientaccess/token.go
  proxy-in-the-way:
    match: ['failed to get ca certs.*(proxyconnect|": forbidden|proxy authentication)']
    meaning: the node's requests to the servers go to an HTTP proxy, which does not pass them on
    repair: Add the servers' names and addresses to NO_PROXY in the environment file of {unit}, and restart it.
    source: rancher/rke2-docs:docs/advanced.md
  etcd-through-proxy:
    match: [':23(79|80)\S*: (forbidden|proxyconnect)', 'retrying of unary invoker.*failed to do connect handshake', 'health check for peer \w+ could not connect: forbidden']
    logs: [journal, etcd]
    meaning: the connections to the other servers' etcd go to an HTTP proxy, which does not pass them on
    repair: Add the network of the servers to NO_PROXY in the environment file of {unit} on every server. Restart it here first, and then on one server at a time while etcd can do without that server.
    source: k3s-io/k3s#9227
  supervisor-unreachable:
    match: ['failed to get ca certs(?!.*(127\.0\.0\.1|\[::1\]|localhost):(9345|6443)).*(reset by peer|refused|no route|timeout|deadline|eof|unreachable)', ':6444/(cacerts|v1-).*client\.timeout exceeded']
    meaning: the node cannot reach a supervisor on port 9345 at the address in its `server`
    repair: Check that `server` names a running server, and that the firewall and the load balancer pass port 9345.
    source: rancher/rke2#3275
    can_follow_from_closed_port: true
  critical-settings:
    match: ['critical configuration']
    meaning: a setting that must be equal on all servers differs on this one
    repair: Give this server the value that the others have, and restart {unit}. Do not change the others.
    source: k3s-io/k3s#6448
  newer-than-datastore:
    match: ['newer than datastore']
    meaning: the quoted files differ from the cluster's copies, and are newer
    repair: Keep a copy of them. If encryption-config.json is among them, first make sure that no Secret depends on a key that only this file has.
    source: rancher/rke2#4034
    disruptive:
      steps: Move them out of the data directory, and restart {unit}, which writes the cluster's copies.
      requires: [node-is-down]
  reset-setting-left:
    match: ['remove the cluster-reset flag', 'restart without --cluster-reset']
    meaning: RKE2 is still started with `cluster-reset`
    repair: Remove `cluster-reset` and its restore path from the configuration and the unit. The reset has made this server a cluster of its own. Before you start {unit}, decide whose data to keep. To keep this server's, the other etcd servers must be down and then join it without their old server/db, or there will be two clusters. Do not delete the file reset-flag.
    source: k3s-io/k3s:pkg/cluster/managed.go

  # etcd

  etcd-address-changed:
    match: ['not a member of the etcd cluster']
    meaning: etcd has no member with the name and address that this server has now
    repair: If the quoted list has this server under an earlier address, give the host that address, set it as `node-ip`, and restart {unit}.
    source: kingsd041/kingsd041.github.io:_posts/k3s/2022-04-11-k3s-change-ip.md
  etcd-duplicate-name:
    match: ['duplicate node names?', 'peer urls already exists']
    meaning: etcd still has a member with this server's name or address
    repair: If that member is another live machine, give this one a unique `node-name`, or its own `node-ip` if both use the same address, and do nothing else.
    source: k3s-io/k3s#4803
    logs: [journal, etcd]
    disruptive:
      steps: &rejoin-steps 'The other members have quorum and this one is down, so it can join again: take a snapshot on another server, run rke2-killall.sh on this one, check that nothing listens on port 2380, and delete its Node. If `etcdctl member list` still has its member, remove that member by its ID. Move its server/db aside, make sure that `server` and `token` lead to the others, and start RKE2.'
      requires: [member-is-down, peers-have-quorum, ports-are-not-blocked, node-is-not-ready]
      otherwise: &keep-etcd Leave etcd's data and members as they are, and bring back any other server that is down. Only if none has intact data, see `rke2-acceptance restore --help`.
  etcd-member-removed:
    match: ['member has been permanently removed', 'this node has been removed from the cluster']
    meaning: this server's etcd member was removed from the cluster, and its data is out of date
    repair: Find out whether the server was meant to be removed.
    source: etcd-io/etcd:server/etcdserver/server.go
    logs: [journal, etcd]
    disruptive: &rejoin
      steps: *rejoin-steps
      requires: [member-is-down, peers-have-quorum, ports-are-not-blocked]
      otherwise: *keep-etcd
    if_member_runs: etcd-member-runs
  etcd-learners:
    match: ['too many learner members']
    meaning: etcd already has a learner that has not finished joining, and admits one at a time
    repair: Let that server finish, or repair it first. Add servers one at a time.
    source: k3s-io/k3s#7000
    can_follow_from_closed_port: true
  etcd-unhealthy-cluster:
    match: ['etcdserver: unhealthy cluster', 'not enough started members']
    meaning: etcd refuses to change its members while one of them is not connected
    repair: Compare `etcdctl member list` with the servers. If the missing member's server exists, bring it back and check ports 2379 and 2380. A member is stale if its machine is gone for good, or if it has this server's address under an earlier name.
    source: rancher/rke2#5080
    disruptive:
      steps: If one is stale, take a snapshot, and remove only that member by its ID.
      requires: [member-is-down, peers-have-quorum, ports-are-not-blocked]
      otherwise: *keep-etcd
    can_follow_from_closed_port: true
  etcd-members-changed:
    match: ['error validating peerurls']
    meaning: etcd's members are not those that this server expects
    repair: Let no other server join meanwhile, and restart {unit}.
    source: etcd-io/etcd:server/etcdserver/bootstrap.go
    can_follow_from_closed_port: true
  etcd-peers-not-found:
    match: ['cannot fetch cluster info from peer urls']
    meaning: this server's etcd cannot reach the other members at the addresses that they advertise, as when RKE2 has chosen the wrong one of several interfaces
    diagnose: ip addr
    repair: Compare the addresses in `etcdctl member list` with the network that the servers share. If they differ, each server needs `node-ip` with its own address in that network before it joins, because RKE2 otherwise takes the interface of the default route. Do not change it on a working member, which has to keep its address. If the addresses are right, check port 2380, the MTU and NO_PROXY between the servers.
    source: rancher/rke2#3383
    can_follow_from_closed_port: true
  etcd-other-cluster:
    match: ['cluster id mismatch']
    meaning: the servers' databases belong to different etcd clusters, as after a reset of one of them
    repair: Both sides log this. Take a snapshot of each, and find out which has the data that you want to keep. Only the servers of the other side have to join again.
    source: etcd-io/etcd:server/etcdserver/api/rafthttp/http.go
  etcd-data-lost:
    match: ['is out of range \[lastindex', 'has already been bootstrapped']
    meaning: this etcd member has lost data that its peers know it had, as after the rollback of a disk
    repair: Check that the right disk is mounted at the data directory.
    source: etcd-io/raft:log.go
    logs: [journal, etcd]
    disruptive: *rejoin
    if_member_runs: etcd-member-runs
  etcd-downgrade:
    match: ['invalid downgrade', 'cluster cannot be downgraded']
    meaning: this version of etcd is older than its data
    repair: Install the version of RKE2 that the server last ran, and restart {unit}.
    source: etcd-io/etcd:server/etcdserver/version/downgrade.go
  etcd-permissions:
    match: ['server/(db|tls)/etcd\S*: permission denied']
    meaning: etcd may not open its own files, as after the CIS profile or SELinux was turned on
    diagnose: sudo ls -l /var/lib/rancher/rke2/server/db
    repair: With a CIS profile, give server/db/etcd and all files in it to the user etcd. With SELinux, restore its labels. If RKE2 was run by hand, its umask must be 0022. Do not delete or restore the data.
    source: rancher/rke2#1494
  etcd-locked:
    match: ['db file is flocked']
    meaning: another process holds etcd's database, or the database is very slow to open
    repair: &second-etcd Look for a second etcd process, or an `rke2 server` that was started by hand, and let it finish or stop it. One etcd is normal, and it runs outside the unit.
    source: etcd-io/etcd:server/storage/backend.go
    ended_by: 'opened backend db|kvstore restored|starting local member|ready to serve client'
    is_logged_once: true
  etcd-wal-locked:
    match: ['file already locked']
    meaning: another process holds etcd's write-ahead log
    repair: *second-etcd
    source: etcd-io/etcd:client/pkg/fileutil/lock.go
    when: fatal
  etcd-listen-urls:
    match: ['temporary etcd.*keyfile and certfile are not presented']
    meaning: RKE2's temporary etcd, which has no certificates, is set to listen on an https:// URL
    repair: Remove the listen and advertise URLs from `etcd-arg`, set `node-ip` to the member's present address, and restart {unit}.
    source: k3s-io/k3s#11012
  etcd-quota:
    match: ['database space exceeded', 'alarm:nospace']
    meaning: etcd's database has reached its quota, and refuses writes
    repair: Take a snapshot. Then compact etcd and defragment one member at a time, or raise quota-backend-bytes in `etcd-arg`. Disarm the alarm, and take another snapshot, because the first one contains the alarm.
    source: etcd-io/etcd:api/v3rpc/rpctypes/error.go
  etcd-damaged:
    match:
      - 'wal(pb)?: (crc mismatch|file not found|slice bounds)|max entry size limit|failed to read wal, cannot be repaired'
      - 'data inconsistency with peers|recover(ing)? (v3 )?backend from snapshot'
      - 'failed to open database.*(invalid database|checksum|file size too small|version mismatch)'
      - 'freepages: failed|invalid (freelist )?page|page \d+ already freed|page expected to be'
    logs: [journal, etcd]
    meaning: the etcd database on this server is damaged
    repair: &check-disk Check the disk for errors.
    source: etcd-io/etcd:server/etcdserver/bootstrap.go
    disruptive: *rejoin
    if_member_runs: etcd-copy-unreadable
  etcd-panic-on-opening:
    match: ['^panic: .*(out of range|page)|^fatal error: fault']
    other_line: 'startembeddedtemporary|go\.etcd\.io/(bbolt|etcd/server\S*/(mvcc|wal|backend))'
    logs: [journal, etcd]
    meaning: etcd crashes while it reads its database, which is probably damaged
    repair: *check-disk
    source: rancher/rke2#5094
    disruptive: *rejoin
    if_member_runs: etcd-copy-unreadable

  # No line shows these two. They replace a cause above if the member is measured to run.

  etcd-copy-unreadable:
    match: []
    meaning: this server's etcd is running, so RKE2 has probably crashed on the copy of the busy database that it makes at each start
    repair: Leave etcd's data and members as they are. Each start of {unit} makes a new copy, so let it try again.
    source: k3s-io/k3s:pkg/etcd/etcd.go
    disruptive:
      steps: If it keeps crashing, take a snapshot on another server, run rke2-killall.sh on this one so that the database is at rest, and start {unit}.
      requires: [node-is-down, etcd-can-spare-node, peers-have-quorum]
  etcd-member-runs:
    match: []
    meaning: this server's etcd is running now, so the quoted error is over or etcd has only just started again
    repair: Leave etcd's data and members as they are, and repeat this check in a minute.
    source: k3s-io/k3s:pkg/etcd/etcd.go

  # Settings of RKE2, the kubelet and the API server

  audit-policy:
    match: ['loading audit policy file']
    meaning: the API server cannot load its audit policy
    repair: Correct the quoted file, whose apiVersion must be audit.k8s.io/v1, and restart {unit}.
    source: rancher/rke2#3813
  admission-settings:
    match: ['admission-plugins plugin \S+ is unknown', 'failed to read plugin config', 'failed to (initialize|apply) admission']
    meaning: the API server refuses an admission plugin or its configuration
    repair: Correct `kube-apiserver-arg` or the admission configuration for this version, and restart {unit}.
    source: kubernetes/apiserver:pkg/server/options/admission.go
  encryption-settings:
    match: ['(error|failed|invalid|unable).*encryption provider config', 'identity transformer tried to read encrypted', 'no matching (key was|prefix) found', 'unable to transform key.*invalid padding']
    meaning: the API server's encryption configuration is invalid or lacks a key
    repair: Keep a copy of every server's server/cred/encryption-config.json, and compare this one with that of a working server. If the keys were rotated on another server, restart {unit} here, which fetches them. Restart no other server until this one works.
    source: kubernetes/apiserver:pkg/server/options/encryptionconfig/config.go
  feature-gate:
    match: ['unrecognized feature gate', 'cannot set feature gate']
    meaning: '{program} is given a feature gate that this version does not accept'
    repair: Remove the quoted feature gate from {settings}, and restart {unit}.
    source: rancher/rke2#5107
  cloud-provider-removed:
    match: ['unknown cloud provider "', 'built-in cloud providers are disabled']
    meaning: '{program} is set to use a built-in cloud provider that this version of Kubernetes does not have'
    repair: 'Set `cloud-provider-name: external`, remove cloud-provider from the components'' arguments, and restart {unit}. Install the cloud''s own controller manager and CSI driver, without which new nodes stay tainted.'
    source: kubernetes/cloud-provider:plugins.go
    when: fatal
  node-name:
    match: ['(spec\.nodename|node "[^"]*" is invalid: \[?metadata\.name): invalid value']
    meaning: the node's name is not valid in Kubernetes, which allows only lower-case letters, digits, hyphens and dots
    repair: Set `node-name` to a valid name, or correct the host name, and restart {unit}.
    source: rancher/rke2#7978
  service-range:
    match: ['service-cluster-ip-range.* (is too large|must|invalid|not valid)', 'error determining service ip ranges', 'service ip family .* must match public address family']
    meaning: the API server refuses the range of Service addresses that RKE2 takes from `service-cidr`
    repair: Correct `service-cidr` on every server, and restart {unit}. If the range is too large, use a prefix of at least /12 for IPv4 and /108 for IPv6, such as /112. Its first IP family must be that of `node-ip`. A cluster that has run before has to keep the range that it had.
    source: rancher/rke2#8793
    when: fatal
  node-label:
    match: ['labels specified with --node-labels', 'invalid node labels']
    meaning: '`node-label` has a label that a kubelet may not give itself'
    repair: Remove it from `node-label`, restart {unit}, and set the label through the API.
    source: kubernetes/kubernetes:cmd/kubelet/app/options/options.go
  flag:
    match: ['unknown (shorthand )?flag:', 'flag provided but not defined', 'invalid (argument|value|boolean value) "[^"]*" for ', 'bad flag syntax', 'for --\S+ flag: must be one of']
    meaning: '{program} refuses one of its flags'
    repair: Remove or correct the quoted flag in {settings}, and restart {unit}.
    source: kubernetes/kubernetes:cmd/kubelet/app/server.go
    when: fatal
  kubelet-configuration:
    match: ['failed to (load|validate|merge) kubelet config']
    meaning: the kubelet's configuration is missing or invalid
    repair: Correct `kubelet-arg`, the file that it names or the kubelet's drop-ins, and restart {unit}.
    source: kubernetes/kubernetes:cmd/kubelet/app/server.go
  kubelet-checkpoint:
    match: ['could not restore state from checkpoint', 'remove policy state file']
    meaning: a state file of the kubelet is unreadable, or does not fit the present CPUs, memory or policy
    repair: If the policy, the CPUs or the memory were changed by mistake, change them back.
    source: kubernetes/kubernetes:pkg/kubelet/cm/cpumanager/state/state_checkpoint.go
    disruptive:
      steps: Otherwise drain the node, move that state file out of /var/lib/kubelet, and restart {unit}.
      requires: [node-is-down, etcd-can-spare-node]
  profile:
    match: ['invalid value provided for --profile', 'must be true when using --profile']
    meaning: this version does not accept the `profile`, or another setting contradicts it
    repair: 'Use `profile: cis`, do not turn off `protect-kernel-defaults`, and restart {unit}.'
    source: rancher/rke2:pkg/cli/cmds/profile_linux.go
  address-settings:
    match: ['must share the same ip version', 'invalid (cluster-cidr|service-cidr|cluster-dns|node-ip|node-external-ip)']
    meaning: the node's addresses and the cluster's ranges are invalid or do not fit together
    repair: Give `node-ip`, `cluster-cidr` and `service-cidr` valid values with the same IP families in the same order, and restart {unit}. An existing cluster has to keep its ranges.
    source: k3s-io/k3s:pkg/cli/server/server.go
  conflicting-settings:
    match: ['invalid flag use', 'while using cloud provider', 'requires --cloud-provider-name']
    meaning: two of RKE2's settings contradict each other, or one requires another
    repair: Correct the quoted settings, and restart {unit}.
    source: k3s-io/k3s:pkg/cli/server/server.go
  flag-value:
    match: ['^(?!.*(--help|usage:))(?=.*(?<![\w-])--[a-z]+-[a-z]).*\b(invalid|must|cannot|can only|requires?d?|too (large|small)|not (valid|supported|allowed)|mutually exclusive|should|bad|failed to parse)\b']
    logs: [kubelet, kube-apiserver, etcd]
    meaning: '{program} refuses the value of a flag, or a combination of flags'
    repair: Correct the quoted value in {settings}, and restart {unit}.
    source: kubernetes/kubernetes:cmd/kube-apiserver/app/options/validation.go
    when: fatal
  yaml:
    match: ['yaml: (line \d+|unmarshal errors|mapping values|found |did not find|control char)']
    meaning: a file that {program} reads is not valid YAML
    repair: Correct the quoted line. If no file is named, it is in config.yaml, a drop-in or registries.yaml.
    source: rancher/rke2#4744
    when: fatal
  datastore:
    match: ['creating storage endpoint']
    meaning: RKE2 cannot open its external or SQLite datastore
    repair: Check the database, and the address, credentials and certificates in the `datastore-` settings.
    source: rancher/rke2-docs:docs/datastore/external.md
  access-denied:
    match: ['(open|mkdir|mkdirat|stat|chmod|chown|rename|unix) /\S+: (\w+: )?permission denied']
    meaning: '{program} may not use the quoted path, because of SELinux or of the path''s owner and mode'
    diagnose: sudo ausearch -m avc -ts recent
    repair: 'If the audit log shows a denial, install container-selinux and rke2-selinux, set `selinux: true`, and run `restorecon` on the quoted path. Otherwise correct its owner and mode; root may be denied on NFS. Then restart {unit}.'
    source: rancher/rke2-docs:docs/security/selinux.md
    when: fatal
  file-is-directory:
    match: ['/rancher/\S+: is a directory']
    meaning: there is a directory where {program} expects a file
    repair: If a setting names the quoted directory, make it name the file. If the directory is empty and a file belongs there, `rmdir` it. Leave a directory that has content where it is. Then restart {unit}.
    source: golang/go:src/syscall/zerrors_linux_amd64.go
  file-missing:
    match: ['(open|stat) /\S+: no such file or directory']
    meaning: a file that {program} needs is missing
    repair: Check that its disk is mounted. Then restore the quoted file, or correct the setting that names it.
    source: golang/go:src/syscall/zerrors_linux_amd64.go
    when: fatal

  # Symptoms, the most telling one first

  secret-webhook:
    match: ['failed calling webhook "[^"]*secrets?"']
    logs: [journal]
    meaning: an admission webhook for Secrets does not answer, so RKE2 cannot store node passwords or its own Secrets
    repair: Repair the quoted webhook. If its pods cannot run until this node works, save its configuration, and exempt kube-system from it until then.
    source: rancher/rke2#4266
    is_symptom: true
  etcd-peer-address:
    match: ['rejected connection.*does not match any of dnsnames']
    meaning: a peer connects to etcd from an address that its certificate does not have
    repair: Check the routes and any NAT between the servers. Each has to reach the others from its `node-ip`.
    source: etcd-io/etcd:client/pkg/transport/listener_tls.go
    is_symptom: true
  etcd-peers-unreachable:
    match: ['(?<!127\.0\.0\.1)(?<!\[::1\]):(2380|2379): (connect: (no route|connection|network)|i/o timeout)', 'prober detected unhealthy status (eof|read)']
    meaning: this server cannot reach the etcd of another server
    repair: Start the other servers, and check that ports 2379 and 2380 are open between them. If the quoted address is on an interface that the servers do not share, its server has joined without the right `node-ip`. Do not remove a member or reset the cluster.
    source: etcd-io/etcd:server/etcdserver/api/rafthttp/probing_status.go
    is_symptom: true
    can_follow_from_closed_port: true
  etcd-slow-disk:
    match: ['slow fdatasync', 'overloaded likely from slow disk']
    meaning: etcd is delayed by a slow disk or an overloaded host
    repair: Take other load off that disk, or give etcd a faster one.
    source: etcd-io/etcd:server/storage/wal/wal.go
    is_symptom: true
  runtime-unresponsive:
    match: ['pleg was last seen active', 'container runtime is down', 'container runtime sanity check failed']
    meaning: containerd does not answer the kubelet in time
    repair: Look for an overloaded host or a hung mount. A restart of {unit} also restarts containerd.
    source: kubernetes/kubernetes:pkg/kubelet/pleg/generic.go
    is_symptom: true
  api-unreachable:
    match: ['(?<!127\.0\.0\.1)(?<!\[::1\]):(6443|9345): (connect: (no route|connection|network)|i/o timeout)']
    meaning: '{program} cannot reach the server at the quoted address'
    repair: If that server still exists, start it and open ports 6443 and 9345. Otherwise correct `server`, and restart {unit}.
    source: rancher/rke2-docs:docs/install/requirements.md
    is_symptom: true
    can_follow_from_closed_port: true
  registration-refused:
    match: ['unable to register node.*(is forbidden|is invalid|unauthorized)']
    meaning: the API server refuses to register the node
    repair: Check the node's name, labels and clock, and restart {unit}, which fetches new credentials.
    source: kubernetes/kubernetes:pkg/kubelet/kubelet_node_status.go
    is_symptom: true
  resource-pressure:
    match: ['eviction manager: (attempting to reclaim|must evict)']
    meaning: the node is so short of the quoted resource that the kubelet evicts pods
    repair: Free or add disk space or memory.
    source: kubernetes/kubernetes:pkg/kubelet/eviction/eviction_manager.go
    is_symptom: true
  etcd-joins-itself:
    match: ['failed to get etcd memberlist for']
    meaning: this server cannot list etcd's members for a joining server, which is itself if `server` leads back to it
    repair: Let the load balancer send port 9345 only to servers that have started, or name a running server in `server`. Then restart {unit}.
    source: rancher/rke2#5804
    is_symptom: true
  static-pod-manifest:
    match: ['could not process manifest file']
    meaning: the kubelet cannot read the manifest of a static pod
    repair: Correct the settings from which RKE2 writes it. Backups and other foreign files do not belong in agent/pod-manifests.
    source: kubernetes/kubernetes:pkg/kubelet/config/file.go
    is_symptom: true
  image-archive:
    match: ['error encountered while importing', 'failed to process image event: failed to import', 'failed to extract runtime image']
    meaning: an image archive could not be imported, which matters only if the node needs its images
    repair: Compare the archive in agent/images with its published checksum, replace it, and restart {unit}.
    source: rancher/rke2#5944
    is_symptom: true
  iptables-missing:
    match: ['"ip6?tables": executable file not found']
    meaning: iptables is not installed, and the CNI needs it for host ports
    repair: Install the package iptables or xtables-nft.
    source: rancher/rke2-docs:docs/known_issues.md
    is_symptom: true
  cni-not-ready:
    match: ['container runtime network not ready']
    meaning: the CNI has not been set up on this node
    repair: Read the events and the log of the CNI's pod on this node, or install a CNI if `cni` is none.
    source: kubernetes/kubernetes:pkg/kubelet/kubelet.go
    is_symptom: true
    when: started
  etcd-no-leader:
    match: ['sent msg(pre)?vote request']
    ended_by: 'elected leader|changed leader'
    meaning: this etcd member asks the others for votes, and has no leader
    repair: Start the other servers, and check port 2380 between them. Do not remove a member or reset the cluster while they can be brought back.
    source: etcd-io/raft:raft.go
    is_symptom: true
    can_follow_from_closed_port: true
  etcd-unavailable:
    match: ['error creating (leases|storage factory)', 'unable to create storage backend', '^error: context deadline exceeded$']
    logs: [kube-apiserver]
    meaning: the API server exits because etcd does not answer
    repair: Repair etcd first. The API server then starts by itself.
    source: kubernetes/kubernetes:pkg/controlplane/instance.go
    is_symptom: true
  leader-election-lost:
    match: ['leader ?election lost']
    meaning: RKE2 exited because it could not renew its lease, usually because etcd or the API server was too slow
    repair: Check etcd's quorum, its disk's latency and the host's load.
    source: kubernetes/kubernetes:cmd/kube-controller-manager/app/controllermanager.go
    is_symptom: true
