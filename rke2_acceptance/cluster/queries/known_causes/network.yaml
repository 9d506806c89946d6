# Known causes: the CNI, kube-proxy, DNS and ingress.
# __init__.py describes the format.

default_logs: [cluster]

cni-token:
  match:
    - 'clusterinformation.*connection is unauthorized: unauthorized|^(?!.*pull).*multus.*: unauthorized(?!.* is forbidden: )'
    # Calico also says "unauthorized" if it lacks a permission, and so may the registry of the sandbox's image.
    - '^failed(createpodsandbox|killpod): (?!.*pull image).*(\bunauthorized\b(?!.* is forbidden: )|provide credentials)'
  meaning: the API server rejects the token that the CNI's plugin has on this node, which has probably expired
  cni_fault: the API server rejects the CNI's token
  repair: Check the clocks of the node and the servers. If this recurs, use a version of the CNI that renews its token.
  effects: [harmless]
  source: projectcalico/calico#9428
  disruptive:
    steps: Delete the pod of the quoted plugin (canal, calico-node or multus) on that node only. Its replacement writes a new token.
    effects: [stops, replaces-pods]
    requires: [pod-lacks-network, cni-pod-is-replaceable]
host-iptables-missing:
  match: ['"ip6?tables": executable file not found']
  meaning: iptables is not installed on the node, and the CNI needs it for host ports
  repair: Install the package iptables or xtables-nft on every node.
  effects: [harmless]
  source: rancher/rke2-docs:docs/known_issues.md
pod-addresses-exhausted:
  match: ['no ip addresses available in range']
  meaning: the node's range of pod addresses is used up
  cni_fault: the CNI has no free pod address
  repair: Check that iptables is installed on the node, because each failed start of a pod with a host port leaks an address. Compare the files in /var/lib/cni/networks with the addresses of the node's pods.
  effects: [harmless]
  source: rancher/rke2-docs:docs/known_issues.md
  disruptive:
    steps: Cordon the node, move aside only the files of addresses that no pod has, and uncordon it.
    effects: [changes-etcd, deletes]
    requires: [pod-lacks-network, addresses-have-leaked]
    otherwise: If pods really hold all addresses of the quoted range, run fewer pods on the node.
  is_symptom: true
pod-address-pool-exhausted:
  match: ['no ip addresses available|assigned 0 out of \d+ requested ipv[46] addresses|all (pod )?cidr ranges are exhausted|no more ips available', 'sandbox.*range is full']
  meaning: the CNI has no free pod address for this node
  cni_fault: the CNI has no free pod address
  repair: Look for addresses that deleted pods still hold, or run fewer pods on the node. If the whole pool is used up, add a range to it. Do not change a range that is in use.
  effects: [changes-etcd]
  source: projectcalico/calico:libcalico-go/lib/ipam/ipam.go
  is_symptom: true
cni-directory-denied:
  match: ['/(opt/cni/bin|etc/cni/net\.d)\S* (is (non-|not )writeable|permission denied|read-only file)', 'found no writeable directory', '/(hostbin|host/opt/cni/bin)/\S+ permission denied']
  meaning: the CNI may not install its files on the node
  repair: Check that /opt/cni/bin and /etc/cni/net.d are writable and belong to root.
  by_premise:
    selinux: install the current rke2-selinux, and run `restorecon -R /opt/cni /etc/cni`.
  effects: [harmless]
  source: rancher/rke2#3561
host-namespace-denied:
  match: ['nsenter: (cannot open \S+/ns/\w+|reassociate to namespace \S+ failed): (permission denied|operation not permitted)']
  meaning: the container may not enter a namespace of the host, because it is confined or lacks a capability
  repair: Compare the pod's securityContext and annotations with those that its chart renders for this version of Kubernetes.
  by_premise:
    apparmor: check that this container's AppArmor profile is Unconfined. `sudo journalctl -k -g DENIED` on the node shows any denial.
    selinux: look for a denial with `sudo ausearch -m avc -ts recent`, and check the container's seLinuxOptions.
  effects: [harmless]
  source: rancher/rancher#46726
cni-plugin-missing:
  match: ['failed to find plugin']
  meaning: the node's CNI configuration names a plugin that is not installed
  cni_fault: the CNI's agent has not set up the node
  repair: Check that the first file in /etc/cni/net.d belongs to the present CNI. Then read the log of the CNI's init containers on that node.
  by_premise:
    selinux: run `restorecon -R /opt/cni`, so that they may write there.
  effects: [harmless]
  source: rancher/rke2-selinux#65
  is_symptom: true
flannel-interface:
  match: ['failed to find (any valid )?interface to use']
  meaning: flannel finds no interface for the overlay on this node
  repair: Give the node a default route for each IP family of the cluster, or name an interface that every node has in the CNI's values, which is `flannel.iface` for Canal.
  by_premise:
    packaged-cni: set the values in the CNI's HelmChartConfig.
  effects: [changes-etcd]
  source: flannel-io/flannel:main.go
flannel-pod-range:
  match: ['pod cidr not assigned', 'flannel net config doesn''t contain']
  meaning: the Node has no pod range, or one outside flannel's network
  repair: Give `cluster-cidr` on all servers, and the CNI's values, the range with which the cluster was created. If the Node has no range, check that kube-controller-manager runs and has ranges left.
  effects: [changes-etcd]
  edits: in-part
  source: flannel-io/flannel:pkg/subnet/kube/kube.go
pod-range-changed:
  match: ['is out the range of cluster cidr']
  meaning: a Node has a pod range outside `cluster-cidr`, usually because that setting was changed after the cluster was created
  repair: Give `cluster-cidr` on all servers the range with which the cluster was created, because a Node's range cannot be changed.
  effects: [harmless]
  edits: server-setting
  restart: Then restart RKE2 on the servers, one at a time.
  source: kubernetes/kubernetes:pkg/controller/nodeipam/ipam/cidrset/cidr_set.go
vxlan-port-taken:
  match: ['(flannel\.1|cilium_vxlan|vxlan\.calico)\b.*address already in use']
  meaning: another VXLAN device on the node, usually one of an earlier CNI, has the overlay's port
  repair: Find it with `ip -d link show type vxlan`. If its CNI has been uninstalled, delete that device with `ip link delete`. If it is still in use, give the present CNI another port on all nodes.
  effects: [stops]
  source: cilium/cilium#8990
calico-address:
  match: ['(unable to auto-detect|couldn''t autodetect) an ipv[46] address', 'is already using the ipv[46] address']
  meaning: Calico detects no address for this node, or one that another node has
  repair: Set `installation.calicoNetwork.nodeAddressAutodetectionV4`, or V6, in Calico's values to an interface or a range in which each node has an address of its own. If the quoted other node no longer exists, its Node object still holds the address.
  by_premise:
    packaged-cni: set the values in the HelmChartConfig rke2-calico.
  effects: [changes-etcd]
  source: projectcalico/calico#1628
cilium-device:
  match: ['unable to determine direct routing device']
  meaning: Cilium finds no interface with the node's address among the devices that it has detected or was given
  repair: Compare `devices` in Cilium's values with `ip -br addr` on the node. It must be a list of names that fit every node, and include that interface. If you list several, also set `nodePort.directRoutingDevice`.
  by_premise:
    packaged-cni: set the values in the HelmChartConfig rke2-cilium.
    own-cni: make the change in your values file, and upgrade Cilium's Helm release with it.
  effects: [changes-etcd]
  source: cozystack/cozystack#1985
cilium-kernel:
  match: ['^(?!.*(operation not permitted|memlock|cannot allocate memory)).*(failed to probe helper|detect support for \S+ for program type)']
  meaning: Cilium's test of a kernel feature fails, usually because this Cilium and the node's kernel do not work together
  repair: Compare the kernel with those that this Cilium supports. If this began with a kernel update, make the earlier one the default again. That takes effect at the next boot, so plan it as maintenance of one node at a time.
  by_premise:
    packaged-cni: you can instead upgrade RKE2 for a Cilium that supports this kernel.
    own-cni: you can instead upgrade Cilium's Helm release to a version that supports this kernel.
  effects: [stops]
  source: rancher/rke2#11270
kernel-netfilter-regression:
  match: ['unknown option "--(xor|set)-x?mark"', 'extension mark revision \d+ not supported']
  meaning: the node's kernel rejects the MARK rule, which is a known regression of some kernel updates
  repair: Unless `modinfo xt_mark` shows that the module is missing, install a kernel with the fix, or make the earlier one the default again. Another kernel takes effect at the next boot, so plan that as maintenance of one node at a time. If the module is missing, install the kernel's extra modules.
  effects: [stops]
  source: rancher/rke2#7438
conntrack-read-only:
  match: ['nf_conntrack(_max|/parameters/hashsize): (permission denied|operation not supported|read-only)']
  meaning: kube-proxy may not change the size of the connection table, as on a node that is itself a container
  repair: Add `conntrack-max-per-core=0` to `kube-proxy-arg` on that node. Set net.netfilter.nf_conntrack_max on the container's host instead.
  workload_repair: Set kube-proxy's `conntrack.maxPerCore` to 0 in the workload's manifest or Helm values. Set net.netfilter.nf_conntrack_max on the container's host instead.
  effects: [harmless]
  edits: setting
  restart: Then restart RKE2 on that node.
  source: canonical/microk8s#2777
kernel-module:
  match: ['can''t initialize iptables table(?!.*permission denied)', 'not supported, missing kernel module', 'failed to check br_netfilter', 'can''t use the ipvs proxier', 'iptables is not available on this host']
  meaning: the node's kernel lacks a netfilter module that this pod needs, or has not loaded it
  repair: Load the module on the host, and list it in /etc/modules-load.d. If it is not installed, install the extra modules of the running kernel. If this began with a kernel update and the module is there, suspect that kernel.
  effects: [harmless]
  source: kubernetes/kubernetes:cmd/kube-proxy/app/server_linux.go
ipset-version:
  match: ['kernel and userspace incompatible']
  meaning: Calico's ipset is older than the one that created the node's IP sets
  repair: Use a newer Calico. Until then, check what else creates IP sets on the node, such as kube-proxy in IPVS mode.
  by_premise:
    packaged-cni: upgrade RKE2 to get it.
  effects: [changes-etcd, stops]
  source: projectcalico/calico#9310
typha-unreachable:
  match: ['failed to connect to typha.*(timeout|timed out|deadline exceeded|no route|unreachable|refused)']
  meaning: calico-node cannot reach Typha
  repair: Check that calico-typha runs at the quoted address, and open TCP 5473 between all nodes.
  effects: [harmless]
  source: projectcalico/calico:typha/pkg/syncclient/sync_client.go
  ended_by: 'connected to typha'
calico-bgp:
  match: ['bgp not established with']
  meaning: Calico cannot reach its BGP peers
  repair: Check that calico-node runs on the quoted peers, and that TCP 179 is open between the nodes. If the quoted addresses are on the wrong interface, set nodeAddressAutodetectionV4 in Calico's values.
  effects: [changes-etcd]
  source: projectcalico/calico:node/pkg/health/health.go

corefile:
  match: ['corefile:\d+ - ']
  meaning: CoreDNS cannot parse its Corefile
  repair: Correct the quoted line in CoreDNS's values, or in its ConfigMap if that was edited directly. Leave the CoreDNS pods that still run alone until then.
  by_premise:
    packaged-dns: set CoreDNS's values in the HelmChartConfig rke2-coredns.
  effects: [changes-etcd]
  source: coredns/caddy:caddyfile/dispenser.go
dns-loop:
  match: ['plugin/loop: .*detected']
  meaning: CoreDNS forwards queries to itself, usually because the node's resolver is a local one
  repair: Name a file with reachable upstream servers in RKE2's `resolv-conf`, or give `forward` their addresses in CoreDNS's values. Only new pods get a changed file.
  by_premise:
    packaged-dns: set CoreDNS's values in the HelmChartConfig rke2-coredns.
  effects: [changes-etcd]
  edits: in-part
  restart: Then restart RKE2 if you have changed `resolv-conf`.
  source: coredns/coredns:plugin/loop/README.md
dns-without-upstream:
  match: ['plugin/forward: no nameservers found']
  meaning: the node's resolver file names no server to which CoreDNS can forward
  repair: Name a file with reachable upstream servers in RKE2's `resolv-conf`, or give `forward` their addresses in CoreDNS's values. Only new pods get a changed file.
  by_premise:
    packaged-dns: set CoreDNS's values in the HelmChartConfig rke2-coredns.
  effects: [changes-etcd]
  edits: in-part
  restart: Then restart RKE2 if you have changed `resolv-conf`.
  source: coredns/coredns:plugin/pkg/parse/host.go
dns-upstream-unreachable:
  match: ['plugin/errors: .*:53: .*(timeout|timed out|deadline exceeded|no route|unreachable|refused)']
  meaning: CoreDNS gets no answer from the quoted upstream server
  repair: If that is the right server, check that it runs, and that the firewalls and any NAT gateway let pods reach it on port 53. Otherwise correct the node's resolver or RKE2's `resolv-conf`. Only new pods get a changed file.
  effects: [harmless]
  edits: in-part
  source: coredns/coredns:plugin/errors/errors.go
  is_symptom: true

nginx-workers:
  match: ['pthread_create\(\) failed \(11:', 'failed while spawning "worker process" \((11|24):']
  meaning: nginx runs out of processes or open files, usually because it starts a worker for each of the node's cores
  repair: Give nginx a small number of workers, such as "8". In the chart ingress-nginx, that is `controller.config.worker-processes`.
  by_premise:
    packaged-nginx: set the values in the HelmChartConfig rke2-ingress-nginx.
  effects: [changes-etcd]
  source: kubernetes/ingress-nginx#11518
nginx-configuration:
  match: [' in /tmp/(nginx/)?nginx-cfg\d+:\d+']
  meaning: nginx rejects the configuration that the controller has built from the Ingresses and its own settings
  repair: Find the quoted directive or value in the annotations of an Ingress, or in `controller.config` of the chart's values, and correct it. Leave the controller's pods that still run alone until then.
  effects: [changes-etcd]
  source: kubernetes/ingress-nginx#6902

pod-port-in-use:
  match: ['(bind|listen).*address (already )?in use']
  meaning: a port that the container needs is in use
  repair: If the pod uses the host's network, find the other process with `ss -ltnup` on its node. Otherwise two of its own settings name the same port. Give one of them another port.
  effects: [changes-etcd]
  source: SUSE KB 000021261
loopback-without-ipv6:
  match: ['dial tcp \[::1\]:\d+: connect: network is unreachable']
  meaning: localhost resolves to ::1, but IPv6 is off on the loopback interface
  repair: Check first that the program behind the quoted port runs, because a client that also tries 127.0.0.1 reports only this error. If it listens only on ::1, set net.ipv6.conf.lo.disable_ipv6 to 0 on the node, also in /etc/sysctl.d.
  effects: [harmless]
  source: SUSE KB 000021366
