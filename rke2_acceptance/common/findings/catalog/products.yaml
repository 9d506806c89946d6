# The findings about products that only some clusters have.

H24.vip:
  policy: []
  meaning: keepalived's VIP is on no server, on several, or on the wrong node.
  limit: Exactly one server must hold it.
  repair: >-
    If several servers hold the VIP, allow VRRP (IP protocol 112) between them. Otherwise read
    keepalived's journal on the VIP's intended holder.
  effects: [harmless]

H24.configuration:
  # keepalived's check script fails while RKE2 is stopped.
  policy: [caused-by-restart]
  meaning: keepalived's configuration differs from the inventory, or its check script does not work.
  repair: >-
    Correct keepalived's configuration or the inventory. Reload keepalived on one server at a time,
    and on the VIP's holder last.
  effects: [stops, stops-keepalived, starts]

H24.stopped:
  policy: [caused-by-restart]
  meaning: >-
    keepalived is stopped, not installed or in the FAULT state on a server, which therefore cannot
    take over the VIP.
  limit: >-
    It fails if keepalived is stopped, or if no standby remains. Until the last node of a roll has
    passed, the standby is left to `next.vip`.
  repair: Install keepalived or correct the error in its journal, and start it.
  effects: [starts]

H25.missing:
  policy: [caused-by-broken-cni]
  meaning: A workload of Cilium is missing, is scaled to zero or lacks pods.
  repair: >-
    Restore the workload from Cilium's chart, and check that its node selector and tolerations cover
    the nodes.
  effects: [changes-etcd]

H25.error:
  policy: [caused-by-restart]
  meaning: >-
    `cilium status` reports an error for a component.
  limit: A pod may take {transition} s to start.
  diagnose: Read the log of that Cilium pod, and find out what last changed in Cilium's values.
  repair: Correct the error in the log of that Cilium pod.
  effects: [changes-etcd]

H25.warning:
  policy: [caused-by-restart]
  meaning: >-
    `cilium status` reports a warning for a component.
  limit: There is no threshold, and it only warns.
  repair: Read the log of that Cilium pod.
  effects: [harmless]

H25.addresses:
  policy: []
  meaning: A node is running out of pod addresses. When none are left, new pods cannot start.
  limit: It fails at {pod_addresses_used_percent} % in use.
  repair: Move pods to other nodes.
  effects: [stops, replaces-pods]

H25.identities:
  policy: []
  meaning: >-
    The cluster is running out of Cilium identities, usually because one label has many values.
  limit: It fails at {cilium_identities_used_percent} % of 65,535.
  repair: >-
    Remove the label that differs for every pod, or exclude it in Cilium's `labels` setting and
    restart the agents.
  effects: [changes-etcd]

H25.pod-network:
  policy: [caused-by-restart]
  meaning: >-
    A node's health endpoint cannot be reached through the pod network, or the node reaches no
    other. Each node connects to the next one, and the first node connects to all.
  repair: >-
    If a firewall is between the nodes, allow the pod network's traffic in both directions. The
    finding names the port.
  effects: [harmless]

H25.probes-disabled:
  policy: []
  meaning: A node has no health endpoint, usually because health checking is off, so it is not tested.
  limit: There is no threshold, and it only warns.
  repair: >-
    Turn on health checking in Cilium's values and restart the agents, or test the pod network with
    `rke2-acceptance network`.
  effects: [changes-etcd]

H25.other-cni:
  policy: []
  meaning: A second network plugin runs beside Cilium and conflicts with it.
  repair: >-
    Give every server the same `cni` setting. Find out which plugin the pods use before you remove
    the other one.
  effects: [stops]
  edits: fixed-setting

H25.node:
  policy: [caused-by-restart]
  meaning: A node has no CiliumNode, so other nodes have no route to its pods.
  repair: >-
    Make sure that cilium-operator runs, and then restart the node's Cilium pod to recreate the
    CiliumNode.
  effects: [stops, replaces-pods]

H25.node-address:
  policy: []
  meaning: >-
    A node's CiliumNode has another address than its Node. Cilium's agent copies the Node's address,
    which has probably changed since. The other nodes send the traffic for its pods to the old one.
  limit: There is no threshold, and it only warns.
  repair: >-
    If the Node has the right address, restart the node's Cilium pod, so that the agent copies it
    again. Otherwise correct the node's `node-ip` first.
  effects: [stops, replaces-pods]

H25.pod-cidr:
  policy: []
  meaning: A node's pod range overlaps another node's, or is outside the cluster's pod network.
  repair: >-
    If only the inventory differs from `cluster-cidr`, correct the inventory. Otherwise plan an
    outage of the pods. With `ipam.mode: cluster-pool`, put
    `ipam.operator.clusterPoolIPv4PodCIDRList` inside `cluster-cidr` and upgrade the release. With
    `kubernetes`, a Node whose own `spec.podCIDR` is wrong must be replaced. Then restart the
    operator, delete the wrong CiliumNodes, restart the agents, and delete those nodes' pods. A pod
    without a controller does not come back.
  effects: [changes-etcd, stops, replaces-pods]

H25.policies:
  policy: []
  meaning: >-
    Cilium is configured not to enforce NetworkPolicies: `enable-policy` is `never`,
    `policy-audit-mode` is `true`, or `enable-k8s-networkpolicy` is `false`.
  repair: >-
    Review the existing policies, which will start to block traffic. Then correct
    `policyEnforcementMode`, `policyAuditMode` or `k8sNetworkPolicy.enabled` in Cilium's values,
    upgrade the release, and restart the agents.
  effects: [changes-etcd, stops, replaces-pods]

H25.old-settings:
  policy: []
  meaning: >-
    An agent runs with other settings than cilium-config has. It reads them only when its pod
    starts, and `helm upgrade` restarts no agent.
  limit: >-
    It fails for the routing mode, the tunnel protocol, the IPAM mode, the replacement of
    kube-proxy, Hubble and the enforcement of policies, and warns for any other setting.
  repair: Review cilium-config, and then restart the agents.
  effects: [stops, replaces-pods]

H25.hubble-port:
  policy: [caused-by-restart]
  meaning: Hubble's port on a node is unreachable, so the relay misses that node's flows.
  repair: >-
    If a firewall is between the nodes, allow TCP 4244. Check that Hubble is enabled in that node's
    agent.
  effects: [harmless]

H26.lost-events:
  policy: []
  meaning: >-
    A Cilium agent has lost events in the last 24 hours, so Hubble's flows have gaps. Its status
    counts the kernel's losses, and the last 1,000 lines of its log show those of Hubble's queue.
  limit: There is no threshold, and it only warns.
  repair: >-
    Give the agent more CPU, or raise Cilium's monitor aggregation or `hubble.eventQueueSize`, and
    restart the agents.
  effects: [changes-etcd]

H27.not-installed:
  policy: [keeps-grace-period]
  meaning: The cluster should have Argo CD, but the Application CRD does not exist.
  limit: It fails, but only warns before the runbook has installed Argo CD.
  repair: Install Argo CD, or remove `argocd` from `parts` in the inventory.
  effects: [changes-etcd]

H27.missing:
  policy: [keeps-grace-period]
  meaning: The root Application does not exist, or Argo CD has no Application at all.
  limit: It fails if the inventory names a root Application, and otherwise warns.
  repair: >-
    Apply the Application's manifest again, or correct `names.argocd_application` in the inventory.
  effects: [changes-etcd]

H27.stale:
  policy: [keeps-grace-period]
  meaning: Argo CD has stopped comparing an Application with Git, so its status is out of date.
  limit: It fails after {argocd_status_age} s.
  repair: >-
    Bring back Argo CD's application controller, and check that it watches the Application's
    namespace.
  effects: [changes-etcd]

H27.deleting:
  policy: [keeps-grace-period]
  meaning: An Application is being deleted.
  limit: >-
    It fails at once for the root Application. For any other Application, it warns after
    {transition} s.
  repair: >-
    Find out whether the deletion was intended, because it can delete all of the Application's
    resources. If so, repair whatever blocks the deletion.
  effects: [changes-etcd]

H27.error:
  policy: [keeps-grace-period]
  meaning: An Application has an error condition, such as ComparisonError.
  repair: >-
    Correct what the condition's message names, which can be in Git, in the Application or in Argo
    CD itself.
  effects: [changes-etcd]

H27.warning:
  policy: [keeps-grace-period]
  meaning: An Application has a warning condition, such as a resource that two Applications share.
  limit: There is no threshold, and it only warns.
  repair: In Git, fix the resource that the condition names.
  effects: [changes-etcd]

H27.unhealthy:
  policy: [keeps-grace-period]
  meaning: An Application is not Healthy.
  limit: An Application may be Progressing for {transition} s.
  repair: Repair the resource that Argo CD shows as unhealthy, or revert the commit that broke it.
  effects: [changes-etcd]

H27.suspended:
  policy: [keeps-grace-period]
  meaning: A resource of an Application is paused or suspended.
  limit: There is no threshold, and it only warns.
  repair: Resume the resource when the reason for suspending it has passed.
  effects: [changes-etcd]

H27.out-of-sync:
  policy: [keeps-grace-period]
  meaning: An Application differs from Git.
  limit: >-
    It fails if automated sync should have corrected the difference, and warns if the Application
    waits for a manual sync.
  repair: >-
    Review the difference. Commit it to Git if it is intended, and otherwise sync the Application.
  effects: [changes-etcd]

H27.sync-stuck:
  policy: [keeps-grace-period]
  meaning: A sync of an Application does not finish.
  limit: It fails after {transition} s.
  repair: >-
    Repair the hook or the resource that the sync waits for, or terminate the sync and start it
    again.
  effects: [changes-etcd]

H27.sync-failed:
  policy: [keeps-grace-period]
  meaning: An Application matches Git, but its last sync failed.
  limit: There is no threshold, and it only warns.
  repair: Correct the hook or the resource that failed, and sync the Application again.
  effects: [changes-etcd]
