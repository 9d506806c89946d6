# Known causes: the settings of RKE2, the kubelet and the API server.
# __init__.py describes the format.

default_logs: [node]

audit-policy:
  match: ['loading audit policy file']
  meaning: the API server cannot load its audit policy
  repair: Correct the quoted file, whose apiVersion must be audit.k8s.io/v1.
  effects: [harmless]
  restart: Then restart {unit}.
  source: rancher/rke2#3813
admission-settings:
  match: ['admission-plugins plugin \S+ is unknown', 'failed to read plugin config', 'failed to (initialize|apply) admission']
  meaning: the API server refuses an admission plugin or its configuration
  repair: Correct `kube-apiserver-arg` or the admission configuration for this version.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: kubernetes/apiserver:pkg/server/options/admission.go
encryption-settings:
  match: ['(error|failed|invalid|unable).*encryption provider config', 'identity transformer tried to read encrypted', 'no matching (key was|prefix) found', 'unable to transform key.*invalid padding']
  meaning: the API server's encryption configuration is invalid or lacks a key
  repair: Keep a copy of every server's server/cred/encryption-config.json, and compare this one with that of a working server.
  effects: [harmless]
  restart: If the keys were rotated on another server, restart {unit} here, which fetches them. Restart no other server until this one works.
  source: kubernetes/apiserver:pkg/server/options/encryptionconfig/config.go
feature-gate:
  match: ['unrecognized feature gate', 'cannot set feature gate']
  meaning: '{program} is given a feature gate that this version does not accept'
  repair: Remove the quoted feature gate from {settings}.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: rancher/rke2#5107
cloud-provider-removed:
  match: ['unknown cloud provider "', 'built-in cloud providers are disabled']
  meaning: '{program} is set to use a built-in cloud provider that this version of Kubernetes does not have'
  repair: 'Set `cloud-provider-name: external`, and remove cloud-provider from the components'' arguments. Install the cloud''s own controller manager and CSI driver, without which new nodes stay tainted.'
  effects: [changes-etcd]
  edits: in-part
  restart: Then restart {unit}.
  source: kubernetes/cloud-provider:plugins.go
  when: fatal
node-name:
  match: ['(spec\.nodename|node "[^"]*" is invalid: \[?metadata\.name): invalid value']
  meaning: the node's name is not valid in Kubernetes, which allows only lower-case letters, digits, hyphens and dots
  repair: Set `node-name` to a valid name, or correct the host name.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: rancher/rke2#7978
service-range:
  match: ['service-cluster-ip-range.* (is too large|must|invalid|not valid)', 'error determining service ip ranges', 'service ip family .* must match public address family']
  meaning: the API server refuses the range of Service addresses that RKE2 takes from `service-cidr`
  repair: Correct `service-cidr` on every server. If the range is too large, use a prefix of at least /12 for IPv4 and /108 for IPv6, such as /112. Its first IP family must be that of `node-ip`. A cluster that has run before has to keep the range that it had.
  effects: [harmless]
  edits: server-setting
  restart: Then restart {unit}.
  source: rancher/rke2#8793
  when: fatal
node-label:
  match: ['labels specified with --node-labels', 'invalid node labels']
  meaning: '`node-label` has a label that a kubelet may not give itself'
  repair: Remove it from `node-label`, and set the label through the API.
  effects: [changes-etcd]
  edits: setting
  restart: Then restart {unit}.
  source: kubernetes/kubernetes:cmd/kubelet/app/options/options.go
flag:
  match: ['unknown (shorthand )?flag:', 'flag provided but not defined', 'invalid (argument|value|boolean value) "[^"]*" for ', 'bad flag syntax', 'for --\S+ flag: must be one of']
  meaning: '{program} refuses one of its flags'
  repair: Remove or correct the quoted flag in {settings}.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: kubernetes/kubernetes:cmd/kubelet/app/server.go
  when: fatal
kubelet-configuration:
  match: ['failed to (load|validate|merge) kubelet config']
  meaning: the kubelet's configuration is missing or invalid
  repair: Correct `kubelet-arg`, the file that it names or the kubelet's drop-ins.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: kubernetes/kubernetes:cmd/kubelet/app/server.go
kubelet-checkpoint:
  match: ['could not restore state from checkpoint', 'remove policy state file']
  meaning: a state file of the kubelet is unreadable, or does not fit the present CPUs, memory or policy
  repair: If the policy, the CPUs or the memory were changed by mistake, change them back.
  effects: [harmless]
  source: kubernetes/kubernetes:pkg/kubelet/cm/cpumanager/state/state_checkpoint.go
  disruptive:
    steps: Otherwise drain the node, move that state file out of /var/lib/kubelet, and restart {unit}.
    effects: [stops, deletes, stops-node]
    requires: [node-is-down, etcd-can-spare-node]
profile:
  match: ['invalid value provided for --profile', 'must be true when using --profile']
  meaning: this version does not accept the `profile`, or another setting contradicts it
  repair: 'Use `profile: cis`, and do not turn off `protect-kernel-defaults`.'
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: rancher/rke2:pkg/cli/cmds/profile_linux.go
standalone-ingress-nginx:
  match: ['ingress-nginx is no longer supported as a standalone']
  meaning: from v1.37 on, RKE2 does not start if ingress-nginx is the only value of `ingress-controller`
  repair: To keep ingress-nginx while you migrate, list both ingress-nginx and traefik in `ingress-controller` on every server, and first give Traefik other ports, as RKE2's guide to the migration describes. Listing only traefik uninstalls ingress-nginx. If you use neither, set it to none.
  effects: [changes-etcd]
  edits: in-part
  restart: Then restart {unit}.
  source: rancher/rke2#11156
address-settings:
  match: ['must share the same ip version', 'invalid (cluster-cidr|service-cidr|cluster-dns|node-ip|node-external-ip)']
  meaning: the node's addresses and the cluster's ranges are invalid or do not fit together
  repair: Give `node-ip`, `cluster-cidr` and `service-cidr` valid values with the same IP families in the same order. An existing cluster has to keep its ranges.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: k3s-io/k3s:pkg/cli/server/server.go
conflicting-settings:
  match: ['invalid flag use', 'while using cloud provider', 'requires --cloud-provider-name']
  meaning: two of RKE2's settings contradict each other, or one requires another
  repair: Correct the quoted settings.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: k3s-io/k3s:pkg/cli/server/server.go
flag-value:
  match: ['^(?!.*(--help|usage:))(?=.*(?<![\w-])--[a-z]+-[a-z]).*\b(invalid|must|cannot|can only|requires?d?|too (large|small)|not (valid|supported|allowed)|mutually exclusive|should|bad|failed to parse)\b']
  logs: [kubelet, kube-apiserver, etcd]
  meaning: '{program} refuses the value of a flag, or a combination of flags'
  repair: Correct the quoted value in {settings}.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: kubernetes/kubernetes:cmd/kube-apiserver/app/options/validation.go
  when: fatal
yaml:
  match: ['yaml: (line \d+|unmarshal errors|mapping values|found |did not find|control char)']
  meaning: a file that {program} reads is not valid YAML
  repair: Correct the quoted line. If no file is named, it is in config.yaml, a drop-in or registries.yaml.
  effects: [harmless]
  edits: setting
  source: rancher/rke2#4744
  when: fatal
datastore:
  match: ['creating storage endpoint']
  meaning: RKE2 cannot open its external or SQLite datastore
  repair: Check the database, and the address, credentials and certificates in the `datastore-` settings.
  effects: [harmless]
  edits: in-part
  source: rancher/rke2-docs:docs/datastore/external.md
  is_wrapper: true
access-denied:
  match: ['(open|mkdir|mkdirat|stat|chmod|chown|rename|unix) /\S+: (\w+: )?permission denied']
  meaning: '{program} may not use the quoted path'
  repair: Check the owner and mode of the path and of its directories. Root may be denied on NFS.
  by_premise:
    selinux: 'look for a denial with `sudo ausearch -m avc -ts recent`. If there is one, install container-selinux and rke2-selinux, set `selinux: true`, and run `restorecon` on the path.'
    apparmor: look for AppArmor's denials with `sudo journalctl -k -g DENIED` on the node.
  effects: [harmless]
  edits: in-part
  restart: Then restart {unit}.
  source: rancher/rke2-docs:docs/security/selinux.md
  when: fatal
file-is-directory:
  match: ['/rancher/\S+: is a directory']
  meaning: there is a directory where {program} expects a file
  repair: If a setting names the quoted directory, make it name the file. If the directory is empty and a file belongs there, `rmdir` it. Leave a directory that has content where it is.
  effects: [deletes]
  edits: in-part
  restart: Then restart {unit}.
  source: golang/go:src/syscall/zerrors_linux_amd64.go
file-missing:
  match: ['(open|stat) /\S+: no such file or directory']
  meaning: a file that {program} needs is missing
  repair: Check that its disk is mounted. Then restore the quoted file, or correct the setting that names it.
  effects: [harmless]
  edits: in-part
  source: golang/go:src/syscall/zerrors_linux_amd64.go
  when: fatal
