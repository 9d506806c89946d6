# The causes that no log names, and which only the host rules find.

module-missing:
  meaning: a kernel module that RKE2 or its network plugin needs cannot be loaded
  repair: Install the running kernel's extra modules, such as kernel-modules-extra or linux-modules-extra, and remove any `install` line for that module from /etc/modprobe.d.
  effects: [harmless]
  restart: Then restart {unit}.
  source: k3s-io/k3s:pkg/agent/syssetup/setup.go
small-host:
  meaning: the host has less than the 4 GB of memory and the 2 CPUs that RKE2 asks for
  repair: Give the machine at least 4 GB of memory and 2 CPUs.
  effects: [harmless]
  source: rancher/rke2-docs:docs/install/requirements.md
clock:
  meaning: the host's clock is wrong or not synchronized, so certificates may seem not to be valid yet
  repair: Sync the host's clock, for example with chrony. If it is right, correct the workstation's clock.
  effects: [harmless]
  source: k3s-io/k3s:pkg/server/cert.go
earlier-data:
  meaning: RKE2 has been started on this host before, and will reuse that data and those certificates
  repair: Check first that other servers have this data, or that nobody needs it. Only then use a freshly installed host, if the data is from another cluster or this server was removed from etcd. Otherwise keep the data.
  effects: [deletes]
  source: rancher/rke2-docs:docs/install/uninstall.md
other-cluster:
  meaning: the host has the data of another cluster, which RKE2 would use instead of joining this one
  repair: Check `server` and the token. If they are right, make sure that the other cluster no longer needs this host, and install the host afresh.
  effects: [deletes]
  source: rancher/rke2-docs:docs/install/uninstall.md
firewalld:
  meaning: firewalld is active, and conflicts with the rules of the network plugin
  repair: Disable firewalld, as RKE2's manual asks. If it has to stay, open RKE2's ports, and trust the pod and Service ranges.
  effects: [stops]
  source: rancher/rke2-docs:docs/known_issues.md
selinux:
  meaning: SELinux is enforcing without RKE2's policy, so containers may not start
  repair: Install the packages container-selinux and rke2-selinux.
  effects: [harmless]
  source: rancher/rke2-docs:docs/security/selinux.md
network-manager:
  meaning: NetworkManager may change the routes of the network plugin's interfaces
  repair: Put `unmanaged-devices=interface-name:flannel*;interface-name:cali*;interface-name:tunl*;interface-name:vxlan*.calico` under `[keyfile]` in /etc/NetworkManager/conf.d/rke2-canal.conf, and reload NetworkManager.
  effects: [harmless]
  source: rancher/rke2-docs:docs/known_issues.md
forwarding-file:
  meaning: a sysctl file turns forwarding off again whenever it is loaded after RKE2 has started
  repair: Set forwarding to 1 in that file.
  effects: [harmless]
  source: rancher/rke2-docs:docs/known_issues.md
vmxnet3:
  meaning: with some versions of VMware and of the kernel, vmxnet3 corrupts the checksums of VXLAN
  repair: If pods on different nodes cannot reach each other, turn tx-checksum-ip-generic off on the VXLAN interface with ethtool.
  effects: [harmless]
  source: rancher/rke2#6307
address-not-chosen:
  meaning: without `node-ip`, RKE2 uses the address of the default route, which may be in the wrong network
  repair: Set `node-ip` to the address at which the other nodes should reach this one.
  effects: [harmless]
  edits: setting
  source: k3s-io/k3s:pkg/util/net.go
cluster-dns:
  meaning: the address of the cluster's DNS is outside the Service range, so Kubernetes refuses its Service
  repair: On every server, remove `cluster-dns` or set it to an address in `service-cidr`.
  effects: [harmless]
  edits: server-setting
  source: kubernetes/kubernetes:pkg/registry/core/service/ipallocator/interfaces.go
ranges-overlap:
  meaning: the pod or Service range overlaps addresses that are in use, which pods then cannot reach
  repair: Before the cluster's first start, set `cluster-cidr` and `service-cidr` to unused ranges on every server. They cannot be changed afterwards, so a host that joins needs an address outside them.
  effects: [harmless]
  edits: fixed-setting
  source: k3s-io/k3s:contrib/util/check-config.sh
ipv6-range:
  meaning: the IPv6 Service range is larger than the API server accepts
  repair: Use a /108 or a smaller IPv6 range, such as a /112, in `service-cidr` on every server.
  effects: [harmless]
  edits: server-setting
  source: rancher/rke2#4057
kube-proxy-not-replaced:
  meaning: kube-proxy is disabled, and the network plugin is not told to replace it
  repair: Remove `disable-kube-proxy`, or put a HelmChartConfig into server/manifests that makes the plugin replace kube-proxy and gives it the API server's address.
  effects: [harmless]
  edits: in-part
  source: rancher/rke2-docs:docs/networking/basic_network_options.md
fixed-template:
  meaning: containerd's custom template replaces all of the configuration that RKE2 would give it
  repair: Keep a copy of the template. Then begin it with `{{{{ template "base" . }}}}`, and keep only your additions below that line.
  effects: [harmless]
  restart: Then restart {unit}.
  source: rancher/rke2-docs:docs/advanced.md
