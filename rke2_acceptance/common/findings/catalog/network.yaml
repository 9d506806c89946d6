# The findings of the network test.

network.blocked:
  policy: []
  meaning: >-
    Neither TCP nor UDP passes between pods on some nodes. If a tunnel device, route or forwarding
    entry differs between nodes, the message names it.
  limit: >-
    A probe times out after {network_probe} s, and is repeated {network_retries} times before it
    fails.
  repair: Let the pod network's traffic pass between all nodes, in both directions.
  effects: [harmless]

network.forwarding:
  policy: []
  meaning: A node does not forward packets, so its pods are cut off.
  repair: >-
    Turn on IP forwarding, and correct the sysctl file or the hardening tool that turned it off.
  effects: [harmless]

network.mtu:
  policy: []
  meaning: Small packets pass between pods, but packets as large as the pods' MTU are lost.
  limit: >-
    A probe times out after {network_probe} s, and is repeated {network_retries} times before it
    fails.
  repair: Raise the MTU of the link, or lower the pods' MTU in the network plugin's settings.
  effects: [changes-etcd]

network.tcp:
  policy: []
  meaning: TCP fails between pods, although UDP works.
  limit: >-
    A probe times out after {network_probe} s, and is repeated {network_retries} times before it
    fails.
  repair: Remove the rule that drops TCP, or turn off checksum offload.
  effects: [harmless]

network.udp:
  policy: []
  meaning: UDP fails between pods, although TCP works.
  limit: >-
    A probe times out after {network_probe} s, and is repeated {network_retries} times before it
    fails.
  repair: Remove the rule that drops UDP, or turn off checksum offload.
  effects: [harmless]

network.host:
  policy: []
  meaning: Pods reach each other, but a host does not reach them.
  limit: >-
    A probe times out after {network_probe} s, and is repeated {network_retries} times before it
    fails.
  repair: Correct the host's firewall rule or route, or turn off checksum offload.
  effects: [harmless]

network.loss:
  policy: []
  meaning: Some of the packets between pods are lost.
  limit: >-
    It fails if two consecutive bursts of at least 250 UDP packets each lose 3 % or more. It also
    fails if several probes of a node fail intermittently. A single intermittent probe is a warning.
  repair: Relieve or replace the link or the node, or enlarge the conntrack table.
  effects: [harmless]

network.services:
  policy: []
  meaning: A node cannot reach a Service, although the pod behind the Service responds.
  limit: A new Service may take {network_service} s to work.
  repair: Restart kube-proxy or its replacement on the node, and stop whatever removes its rules.
  effects: [stops]

network.api:
  policy: []
  meaning: Only the Service of the Kubernetes API fails.
  limit: >-
    A probe times out after {network_probe} s, and is repeated {network_retries} times before it
    fails.
  repair: Repair the API server, or let pods reach its port on every server.
  effects: [starts]

network.dns-pod:
  policy: []
  meaning: A DNS pod answers no query.
  limit: >-
    A probe times out after {network_probe} s, and is repeated {network_retries} times before it
    fails.
  repair: Correct its configuration or the firewall rule, or delete the pod to have it replaced.
  effects: [stops]

network.dns:
  policy: []
  meaning: Lookups fail from a node, although the DNS pods work.
  limit: >-
    A probe times out after {network_probe} s, and is repeated {network_retries} times before it
    fails.
  repair: Allow UDP 53, repair the node's DNS cache, or correct `cluster-dns`.
  effects: [harmless]

network.address:
  policy: []
  meaning: >-
    Two test pods have the same address, or a test pod lacks an IPv4 or IPv6 address that it should
    have.
  repair: >-
    Give each node a pod range of its own for every IP version. Drain a node before its range
    changes.
  effects: [stops]

network.exhausted:
  policy: []
  meaning: The network plugin has no free address for a new pod on a node.
  repair: Release the addresses that deleted pods still hold, move pods away, or add a range.
  effects: [stops]

network.lifetime:
  policy: []
  meaning: The test pods reached the end of their lifetime before the test had finished.
  limit: The pods exit after {trial_lives} s, and the result is then UNKNOWN.
  repair: Raise `limits.trial_lives` in the inventory.
  effects: [harmless]

network.policy:
  policy: []
  meaning: Traffic fails, and a cluster-wide policy may deny it.
  limit: >-
    There is no threshold: the result is UNKNOWN.
  repair: >-
    Allow traffic within the test's namespace and to DNS in the policies that the message names.
  effects: [changes-etcd]

network.node:
  policy: []
  meaning: A node was not tested, because it is not Ready.
  limit: >-
    There is no threshold: the result is UNKNOWN.
  repair: >-
    Bring the node back. `rke2-acceptance health` shows why it is not Ready. If it is gone for good,
    see "A machine is gone for good" in docs/troubleshooting.md.
  effects: [starts]

network.pod:
  policy: []
  meaning: A node was not tested, because its test pod did not start or has stopped.
  limit: The suite waits up to {network_pod_ready} s for the pod, and then reports UNKNOWN.
  repair: Make sure that the node has room for one more pod and can pull the test's image.
  effects: [harmless]

network.image:
  policy: []
  meaning: The image's wget or nslookup does not work even inside the pod.
  limit: >-
    There is no threshold: the result is UNKNOWN.
  repair: Use an unmodified busybox image for the test pods.
  effects: [harmless]

network.exec:
  policy: []
  meaning: The probes could not be run in a pod.
  limit: >-
    There is no threshold: the result is UNKNOWN.
  repair: Let the API server reach that node's kubelet, and allow exec in the test's namespace.
  effects: [harmless]

network.ssh:
  policy: []
  meaning: The probes could not be run on a host.
  limit: >-
    There is no threshold: the result is UNKNOWN.
  repair: Restore the SSH login to that host. `rke2-acceptance ping` shows why it fails.
  effects: [harmless]

network.unknown:
  policy: []
  meaning: The test could not start or finish.
  limit: >-
    There is no threshold: the result is UNKNOWN.
  repair: >-
    Make sure that the API is up, and that it lets the test create a namespace, pods and a Service.
  effects: [harmless]

network.leftover:
  policy: []
  meaning: An expired namespace of another run could not be removed.
  limit: There is no threshold, and it only warns.
  repair: Repair the finalizer or the APIService that the namespace's conditions name.
  effects: [changes-etcd]
