# Every fault of the lab is in exactly one section of this file. test_lab_faults.py reads it.

# Faults that break a running cluster: the finding that health must report, and the fault's
# parameters. `with` is more of the scenario, which must be green without the fault. `later` runs
# health 20 minutes later, because the state is a normal transition at first.
breaking:
  longhorn-degraded: {finds: H20.replicas, parameters: {robustness: faulted}}
  # Hosts and services.
  late-boot: {finds: H13.unknown}
  host-down: {finds: H13.unknown, parameters: rke-platform02}
  node-dead: {finds: H16.not-ready, parameters: rke-platform02}
  host-unreachable: {finds: H13.unknown, parameters: rke-platform02}
  clock-skew: {finds: H12.skew, parameters: {host: rke-cp02, seconds: 600}}
  disk-full: {finds: H11.disk, parameters: rke-cp02}
  certificates-end: {finds: H1.expiry}
  unit-restarted: {finds: H13.restarts, after_a_healthy_run: true}
  forwarding-off: {finds: H41.forwarding}
  server-stopped: {finds: H13.stopped, parameters: rke-cp02}
  start-fails: {finds: H13.stopped, parameters: rke-cp02}
  server-disabled: {finds: H13.disabled, parameters: rke-cp02}
  frozen-drill: {finds: H13.restore-guard}
  restore-guard: {finds: H13.restore-guard, parameters: rke-cp02}
  supervisor-down: {finds: H2.unknown, parameters: rke-cp02}
  applied-control-planes: {finds: H16.missing, parameters: 2}
  # The API.
  api-refused: {finds: H35.not-ready, parameters: rke-cp02}
  api-not-ready: {finds: H35.not-ready, parameters: rke-cp02}
  api-hangs: {finds: H35.unknown, parameters: rke-cp02}
  api-certificate-names: {finds: H35.down, parameters: {node: rke-cp01, names: [localhost]}}
  api-certificate-foreign: {finds: H35.unknown, parameters: rke-cp02}
  admin-certificate-expired: {finds: H35.unknown}
  api-answers: {finds: H35.down, parameters: {request: /readyz}}
  api-stuck: {finds: H16.unknown}
  api-drips: {finds: H16.unknown}
  api-cuts: {finds: H16.unknown}
  # etcd and encryption.
  etcd-member-down: {finds: H10.stopped, parameters: rke-cp02}
  etcd-quorum-lost: {finds: H10.quorum}
  etcd-learner: {finds: H10.member}
  etcd-unstarted: {finds: H10.member}
  etcd-extra-member: {finds: H10.member}
  etcd-member-missing: {finds: H10.member, parameters: rke-cp02}
  etcd-two-clusters: {finds: H10.member, parameters: {nodes: [rke-cp02]}}
  etcd-split-brain: {finds: H10.member, parameters: {nodes: [rke-cp02]}}
  etcd-alarm: {finds: H7.nospace}
  etcd-fills: {finds: H7.quota}
  encryption: {finds: H29.encryption, parameters: {enabled: false}}
  encryption-not-annotated: {finds: H29.encryption}
  at-rest: {finds: H29.plaintext, parameters: plaintext}
  # The VIP and keepalived.
  vip-held-by: {finds: H24.vip, parameters: {nodes: [rke-cp01, rke-cp02]}}
  vip-nowhere: {finds: H24.vip}
  priority-chain: {finds: H35.down, parameters: rke-cp01}
  keepalived-absent: {finds: H13.stopped, parameters: rke-cp02}
  keepalived-stopped: {finds: H13.stopped, parameters: rke-cp02}
  keepalived-failed: {finds: H13.stopped, parameters: rke-cp02}
  keepalived-killed-9: {finds: H24.vip, parameters: rke-cp01}
  keepalived-vrid: {finds: H24.configuration, parameters: rke-cp02}
  keepalived-priority: {finds: H24.configuration, parameters: {node: rke-cp02, priority: 10}}
  keepalived-weight: {finds: H24.configuration, parameters: rke-cp02}
  keepalived-nopreempt: {finds: H24.configuration, parameters: rke-cp02}
  keepalived-peers: {finds: H24.configuration, parameters: {node: rke-cp02, peers: [10.72.0.99]}}
  keepalived-timing: {finds: H24.configuration, parameters: {node: rke-cp02, interval: 30}}
  keepalived-interface: {finds: H24.configuration, parameters: rke-cp02}
  keepalived-vip-prefix: {finds: H24.configuration, parameters: rke-cp02}
  keepalived-source: {finds: H24.configuration, parameters: rke-cp02}
  keepalived-no-script-user: {finds: H24.configuration, parameters: rke-cp02}
  keepalived-script-user: {finds: H24.configuration, parameters: rke-cp02}
  keepalived-conf-missing: {finds: H24.configuration, parameters: rke-cp02}
  check-script-mode: {finds: H24.configuration, parameters: rke-cp02}
  check-script-owner: {finds: H24.configuration, parameters: rke-cp02}
  check-script-content: {finds: H24.configuration, parameters: {node: rke-cp02, content: always-well}}
  check-script-missing: {finds: H24.configuration, parameters: rke-cp02}
  # Nodes.
  node-unregistered: {finds: H16.missing, parameters: rke-platform01}
  node-ready: {finds: H16.not-ready, parameters: rke-cp02}
  node-not-ready: {finds: H16.not-ready, parameters: rke-platform01}
  # A node that is Ready whenever health runs gives a warning once it has recovered too often.
  node-flaps: {finds: H16.not-ready, parameters: {node: rke-platform01, up: 0.001, down: 600}}
  nodes-ready-after: {finds: H16.not-ready, parameters: 3600}
  lease-stale: {finds: H16.heartbeat, parameters: rke-platform01}
  taint-stays: {finds: H16.not-ready, parameters: rke-platform01}
  node-cordoned: {finds: H16.cordoned, parameters: rke-platform01}
  # Pods.
  kube-proxy-missing: {finds: H17.static-pod}
  pods-crash-loop: {finds: H17.crash-loop, parameters: k8s-app=kube-dns}
  pods-missing: {finds: H31.no-endpoint, parameters: k8s-app=kube-dns}
  pods-moved: {finds: H20.driver, parameters: {label: component=nodeplugin, source: rke-platform01, target: rke-platform02}}
  pod-terminating: {finds: H17.terminating, parameters: k8s-app=kube-dns, later: true}
  kubelet-stale: {finds: H17.ignored}
  pods-pending: {finds: H31.no-endpoint, parameters: k8s-app=kube-dns}
  # The network plugin, whichever it is.
  cni-crash-loop: {finds: H17.crash-loop}
  cni-missing: {finds: H25.missing}
  # Cilium.
  cilium-not-installed: {finds: H25.missing}
  cilium-scaled-to-zero: {finds: H25.missing}
  cilium-pool: {finds: H25.pod-cidr}
  ciliumnode-cidr: {finds: H25.pod-cidr, parameters: rke-platform01}
  ciliumnode-missing: {finds: H25.node, parameters: rke-platform01}
  foreign-cni: {finds: H25.other-cni}
  agent-down: {finds: H25.error}
  agent-ails: {finds: H25.error}
  agent-not-serving: {finds: H16.not-ready}
  tunnel-blocked: {finds: H25.pod-network}
  policies-ignored: {finds: H25.policies}
  cilium-old-setting: {finds: H25.old-settings}
  hubble-disabled: {finds: H25.missing}
  hubble-relay-down: {finds: H25.error}
  hubble-port-dropped: {finds: H25.hubble-port}
  # Ceph.
  ceph-not-flipped: {finds: H20.monitors}
  ceph-leg-missing: {finds: H20.monitors}
  ceph-leg-unplugged: {finds: H20.monitors}
  ceph-no-return-route: {finds: H20.monitors}
  ceph-packets-filtered: {finds: H20.monitors}
  ceph-monitor-silent: {finds: H20.monitors}
  ceph-ports: {finds: H20.monitors, parameters: {ports: ["3300"]}}
  # Without the rule for the way back, replies still pass as part of an established connection.
  ceph-rule-missing: {finds: H20.monitors, parameters: out}
  # Traffic passes for as long as the gateway, and not the other machine, wins the ARP race.
  ceph-address-claimed: {finds: H20.monitors, parameters: {wins: true}}
  ceph-osd-blocked: {finds: H20.claim}
  volumes-not-provisioned: {finds: H20.claim}
  volumes-not-mounted: {finds: H17.not-ready}
  # Argo CD.
  gitops-stalled: {finds: H27.stale}
  gitops-repository: {finds: H27.error, parameters: {noticed: true}}
  # With `ignored`, Argo CD is told not to compare the field, and so reports nothing.
  gitops-drift:
    finds: H27.out-of-sync
    parameters: not-healed
    with:
      faults: [gitops-manages]
      objects: [{kind: ConfigMap, namespace: platform, name: settings, merge: {data: {region: other}}}]

# Faults that break a running cluster and leave health green. There may be at most five.
exceptions:
  volumes-forget: Only writing to a volume and reading it from a second pod shows this, and health creates no pod.
  volumes-are-no-rbd: The wrong device is visible only inside the workload's container, which health does not enter.
  hubble-unavailable-node: The port is open and only hubble-relay knows that it cannot connect. Asking it needs a port-forward.
  flows-frozen: Hubble's components report that they are healthy. Only two readings through a port-forward show this.
  flows-empty: Hubble's components report that they are healthy. Only observing flows through a port-forward shows this.

# Faults that do not break a running cluster.
not_breaking:
  - reason: >-
      This only adds evidence for the examination of what has failed for another reason.
      selftests/operations/diagnosis/examination covers these.
    faults: [unit-logs, pod-log, port-closed]
  - reason: >-
      This is a fact about the host that the host rules read. It does not stop a running node, and
      the tests of preflight, rolls and the examination cover it.
    faults: [unit-on-host, port-held, no-default-route, mount-on-host, path-removed, link-on-host]
  - reason: >-
      It needs a cluster that Rancher manages, which the default lab is not.
      selftests/operations/discovery/test_rancher.py covers these.
    faults: [rancher-agent-stopped, rancher-owns-plans]
  - reason: >-
      Health only reads, so it sends no traffic over the pod network. The network test reports
      these, and its own selftests cover them.
    faults:
      [overlay-blocked, overlay-blocked-one-way, underlay-mtu, service-rules-missing,
       coredns-pod-silent, pod-protocol-dropped, pod-packet-loss, cluster-policy-denies,
       network-breaks-after-change, tunnel-deleted, pod-addresses-exhausted, link-mtu]
  - reason: >-
      The operator's access is broken, not the cluster. A check that cannot run is UNKNOWN, which
      the tests of each check cover.
    faults:
      [ssh-silent, ssh-refused, ssh-auth-denied, host-key-changed, host-key-unknown, sudo-denied,
       sudo-asks, ssh-no-forwarding,
       bastion-down, bastion-rate-limited, tool-missing, api-forbids, ops-kubeconfig-server,
       ops-kubeconfig-foreign, ops-kubeconfig-expired, ops-kubeconfig-missing, gitops-logged-out,
       gitops-login-expired,
       port-forward-refused, rbd-fails, node-reports-other-cluster]
  - reason: One of the suite's own commands or requests is disturbed, to test how it reads results.
    faults:
      [command-hangs, command-slow, command-killed, exit-status, flood, stderr-flood, stderr-noise,
       invalid-utf8, link-cut, link-cut-after, exec-loses-status, list-changes-midway]
  - reason: >-
      This takes effect only during an upgrade or maintenance, whose gates report it. The scenarios
      in lab/scenarios/rolls cover that.
    faults:
      [restart-skipped, wrong-version-installed, restart-takes, old-apiserver-stays, learner-stays,
       ready-is-stale, left-cordoned, flaps-after-restart, roll-snapshot, bastion-reboots,
       servers-change-together, agent-goes-first, chart-fails, charts-break-dns, workload-stays-down,
       add-on-rollout-takes]
  - reason: >-
      This spoils an action of maintenance, whose gates report it. The tests in
      selftests/operations/rolls/maintenance cover that.
    faults:
      [config-changed-after-restart, old-certificate-served, key-rotated-on, key-not-rotated,
       encryption-not-declared,
       reencryption-hangs, secrets-unreadable, rebuilt-without-server, rebuilt-with-setting,
       rebuilt-with-new-host-key, member-left-over, node-password-left-over, founds-new-cluster]
  - reason: >-
      The cluster works, but it is at another version, or it is not safe to change one of its nodes
      now. The gates of a roll report that.
    faults:
      [rke2-version, etcd-version, node-upgraded, removed-api-in-use, drain-forbidden]
  - reason: This is a setting of the lab or the inventory, or a building block of scenarios.
    faults:
      [limit, pace, accepted, file-on-host, file-on-servers, config-on-servers, reviewed-file,
       workload-absent, gateway-ruleset, no-rbd-host]
  - reason: This is a healthy variation, which only the gates of phase F can see.
    faults: [checkout-behind, gateway-second-address, tofu-plan-guest-agent]
  - reason: This is a precondition of the bring-up, on the bastion or on Proxmox.
    faults:
      [ops-checkout, ops-hosts-json-missing, ops-tool-version, ops-kubeconfig-mode, left-in-tmp,
       vm-snapshot-missing, vm-snapshot-late, vm-snapshot-incomplete, vm-elsewhere, proxmox-untold,
       tofu-plan, tofu-plan-missing, gitops-manifest, gitops-version]
  - reason: This is the state of the suite's own locks and timers.
    faults: [lock-held, stop-file, latch-set, cleanup-stop-set, flags-unreadable, leftover-undo]
  - reason: >-
      This changes only what happens during a failover, restart, drain or reboot. The cluster works
      until then, and finding it is what the drills are for.
    faults:
      [vip-moves-to-the-wrong-peer, vip-never-comes-back, vip-two-holders-on-failover,
       vip-takes-long, vip-stays-after-stop, etcd-election-takes-long, killall-leaves-etcd,
       old-killall, database-mounted, node-needs-server,
       server-stop-fails, server-stop-takes, server-start-fails, server-writes, reboot, boot-takes,
       drained-node-stays-cordoned, eviction-accepted-but-pod-stays, pdb-forbids]
  - reason: This changes only what happens during the snapshot and restore drills.
    faults:
      [snapshot-save, snapshot-copy-damaged, snapshot-name-taken, cluster-reset, peer-rejoins,
       stray-pod, token-differs, token-missing]
  - reason: This changes only the result of `cilium connectivity test`, which creates its own pods.
    faults:
      [connectivity-fails, connectivity-skips, connectivity-without, connectivity-filtered,
       connectivity-hangs, connectivity-killed, connectivity-single-node, connectivity-silent,
       connectivity-old, connectivity-retries, connectivity-restart]
  - reason: They are the traces of ordinary use on a healthy cluster.
    faults:
      [cluster-age, past-reboot, past-warnings, past-drops, past-rollouts, past-evictions,
       tofu-plan-untracked, tools-in-home, ceph-monitors]
  - reason: >-
      RKE2's configuration files differ from the design. RKE2 reads them only when it starts, so
      the running server is unaffected.
    faults: [config-line, config-drop-in, config-folder-mode, config-missing]
  - reason: >-
      Running pods keep their images. A new pod that cannot pull its image is a pod that does not
      become Ready, which H17 reports.
    faults: [image-pull-fails]
  - reason: >-
      Pods are placed, or could be placed, against the design, but they all run. H17 reports a pod
      that cannot be scheduled.
    faults:
      [label-lost, label-differs, label-on-control-plane, cp-taint-missing, platform-pod-on-cp,
       platform-selector-on-cp, foreign-pod-on-cp]
  - reason: The gateway or the Ceph user differs from the design, but storage traffic passes.
    faults: [nat-everywhere, ceph-set-elements, strangers-filtered, ceph-user-is-admin]
  - reason: >-
      Volumes work, but deleting one leaves something behind or logs an error. H20 reports a volume
      that stays Released, and H17 counts the driver's restarts.
    faults: [images-stay, images-half-removed, volume-stays, csi-errors, csi-errors-last, csi-restarts]
  - reason: Only Helm's record of the release differs. Cilium's pods and images are unchanged.
    faults: [cilium-release]
  - reason: >-
      Cilium's own probes are off, and the pod network works. H25 warns if the agent that it asks
      has no probes.
    faults: [health-checking-off, endpoint-health-off]
  - reason: >-
      The VIP answers with any prefix length. H24 does report a wrong prefix length in keepalived's
      configuration.
    faults: [vip-prefix]
  - reason: >-
      A new chart labels its pods differently, so a gate's selector finds none. The pods and their
      endpoints remain. H31 reports CoreDNS without endpoints.
    faults: [component-label-lost]
  - reason: Only ICMP echo requests to the VIP are lost. The API at the VIP answers every request.
    faults: [ping-loses]
  - reason: It concerns system-upgrade-controller, which only the gates of an upgrade check.
    faults:
      [plans-of-earlier-roll, plan-for-os, plan-without-tolerations, plan-follows-channel,
       plan-concurrency, plan-without-selector, plan-has-wrong-version, release-label-left,
       plan-is-invalid, plan-window-closed, plan-drains, upgrade-job-fails, upgrade-job-hangs,
       upgrade-pod-stays-pending]
  - reason: This is a harmless variation of a healthy cluster. An unlisted node gives a warning.
    faults:
      [login-prints, speaks-spanish, api-slow, decoy-address, keepalived-included, policies-late,
       gitops-child-application, gitops-drift-check, gitops-hook, gitops-workload, config-short-token,
       csi-silent, gitops-manages, gitops-new-commit, volume-mounted, daemonset-pod-on-cp,
       unmanaged-pod, emptydir-pod, node-stranger, node-extra, node-reserved]
  - reason: >-
      Only what a Node says about itself is wrong. This tests that discovery does not trust it,
      and a run with an inventory does not connect to that address.
    faults: [node-reports-address]
