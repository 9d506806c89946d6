# Known causes: containerd and the start of containers.
# __init__.py describes the format.

default_logs: [node]

containerd-template:
  match: ['template: compiled_template', 'failed to (load|unmarshal) toml', 'invalid plugin config']
  meaning: containerd's configuration or its custom template is not valid for this release
  repair: Rebuild the template in agent/etc/containerd from this release's, and keep a copy of the old one. Without a template, check registries.yaml.
  effects: [harmless]
  restart: Then restart {unit}.
  source: k3s-io/k3s#4571
  ended_by: &containerd-works 'start subscribing containerd event|containerd is now running'
  is_logged_once: true
containerd-damaged:
  match: ['^panic: .*(page|freelist)', 'metadata.*invalid database', 'failed to recover state']
  logs: [containerd]
  meaning: containerd cannot load its own database, which is damaged or inconsistent
  repair: Make sure that the node can pull or import all of its images again. If agent/images/.cache.json exists, empty it, or no archive is imported again.
  effects: [deletes]
  source: k3s-io/k3s#5669
  disruptive:
    steps: Run rke2-killall.sh, which stops all pods of this node, move agent/containerd aside, and start {unit}.
    effects: [runs-killall, deletes, starts]
    requires: [node-is-down, etcd-can-spare-node]
container-without-sandbox:
  match: ['no podsandbox found with id']
  meaning: the runtime lists a container whose pod sandbox is gone, and this old kubelet exits because of it
  repair: Find the container of the quoted sandbox with `crictl ps -a`. Current kubelets do not have this error.
  effects: [harmless]
  source: k3s-io/k3s#4356
  when: fatal
  disruptive:
    steps: If it has exited, remove only that container with `crictl rm`.
    effects: [deletes]
    requires: [node-is-down, etcd-can-spare-node]
security-profile:
  match: ['proc/\S*attr/\w+: (invalid argument|permission denied)']
  logs: [node, message]
  meaning: the host's SELinux or AppArmor policy refuses the label or profile of a new container
  repair: Check that the host has the label or profile that the pod's securityContext names.
  by_premise:
    selinux: install the packages container-selinux and rke2-selinux.
    apparmor: look for AppArmor's denials with `sudo journalctl -k -g DENIED` on the node.
  effects: [harmless]
  source: rancher/rke2-docs:docs/security/selinux.md
  disruptive:
    steps: After a change to the host itself, reboot it.
    effects: [stops-node]
    requires: [node-is-down, etcd-can-spare-node]
runtime-blocked:
  match: ['copy bootstrap data to pipe: write init-p: broken']
  logs: [node, message]
  meaning: runc's first process ends before it can start a container, as it does if it is killed or blocked
  repair: Check in the kernel's log whether it was OOM-killed, as happens with a very low memory limit. If an antivirus or a security agent has blocked it, exempt RKE2's data directory and /run/k3s there.
  by_premise:
    selinux: install rke2-selinux, and look for denials in the audit log.
  effects: [harmless]
  source: SUSE KB 000021691
overlayfs:
  match: ['snapshotter cannot be enabled', 'does not support d_type', 'failed to mount rootfs.*invalid arg']
  meaning: containerd cannot mount its snapshots in RKE2's data directory
  repair: Load the module overlay, and keep the data directory on ext4, or on XFS with ftype=1.
  effects: [harmless]
  source: containerd/containerd:plugins/snapshots/overlay/overlay.go
  ended_by: *containerd-works
  is_logged_once: true
cri-plugin:
  match: ['failed to create cri service']
  meaning: containerd runs without its CRI plugin, which has failed for the quoted reason
  repair: Check `snapshotter`, registries.yaml and containerd's template against that reason.
  effects: [harmless]
  edits: in-part
  restart: Then restart {unit}.
  source: containerd/containerd:plugins/cri/cri.go
  ended_by: *containerd-works
  is_logged_once: true
  is_wrapper: true
  inner_error: ['snapshotter|registry|mirror|config']
runtime-image:
  match: ['failed to get runtime image']
  meaning: RKE2's runtime image is in no local archive and cannot be pulled from the registry
  repair: Check the registry's address, scheme, CA and credentials in registries.yaml, and the host's DNS and proxy. Without a registry, put this version's archive into agent/images.
  effects: [harmless]
  source: rancher/rke2:pkg/bootstrap/bootstrap.go
  is_wrapper: true
  inner_error: &registry-errors ['unauthorized|denied|forbidden|(manifest|name).unknown|not found|back-off pulling']
system-image:
  match: ['failed to get sandbox image', '(failed to pull( and unpack)?|back-off pulling) image "\S*(hardened-(etcd|kubernetes)|pause)']
  meaning: an image that the static pods need is not on the host and cannot be pulled
  repair: Check registries.yaml, DNS and the proxy. Without a registry, put this version's archive into agent/images, and empty the .cache.json there if it exists.
  effects: [harmless]
  restart: Then restart {unit}.
  source: containerd/containerd:internal/cri/server/podsandbox/sandbox_run.go
  is_wrapper: true
  inner_error: *registry-errors

runtime-missing:
  match: ['no runtime for "\S+" is configured']
  logs: [cluster]
  meaning: containerd on this node does not have the runtime of the pod's RuntimeClass
  repair: Install the runtime in a directory on the PATH of RKE2's unit. An operator that installs it must be given the socket /run/k3s/containerd/containerd.sock.
  effects: [harmless]
  restart: Then restart RKE2, which looks for runtimes when it starts.
  source: rancher/rke2-docs:docs/add-ons/gpu_operators.md
container-flag:
  match: ['unknown (shorthand )?flag:', 'flag provided but not defined', 'unrecognized feature gate']
  logs: [pod]
  meaning: the container is given a flag or a feature gate that this version does not accept
  repair: Correct RKE2's setting for this static pod's arguments, such as `kube-proxy-arg`.
  workload_repair: Correct it in the workload's manifest or Helm values, or use an image that accepts it.
  effects: [harmless]
  edits: setting
  restart: Then restart RKE2 on that node.
  source: rancher/rke2-docs:docs/reference/server_config.md
  when: fatal
reference-missing:
  match: ['(^|^error: |mountvolume.* : )(secret|configmap) "\S+" not found', 'couldn''t find key \S+ in (secret|configmap)']
  logs: [cluster]
  meaning: the pod refers to a Secret, a ConfigMap or a key that does not exist
  repair: Create it in the pod's namespace, repair the Job or the controller that should create it, or correct the reference. The pod then starts by itself.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/kubelet/kubelet_pods.go
