# The findings of `preflight`, except those of the host rules, which the catalogue of causes has.

preflight.unknown:
  policy: []
  meaning: A host could not be checked, so nothing is known about it. This is never a pass.
  repair: >-
    Check the host's name, and that ssh and sudo work there. The report has the request that
    failed.
  effects: [harmless]

preflight.invalid-file:
  policy: []
  meaning: A file that RKE2 reads at its start, such as config.yaml or its unit, is not valid.
  repair: Correct the file. Until then, the host's settings cannot be checked.
  effects: [harmless]

preflight.invalid-setting:
  policy: []
  meaning: >-
    A setting's value would make RKE2 or one of its components exit, or keep it from serving the
    other nodes.
  repair: Correct the setting that the card names.
  effects: [harmless]

preflight.ignored-setting:
  policy: []
  meaning: RKE2 ignores a key, which is probably misspelled.
  limit: There is no threshold, and it only warns.
  repair: Rename or remove the key.
  effects: [harmless]

preflight.removed-setting:
  policy: []
  meaning: The host's RKE2 version no longer accepts a setting.
  limit: It fails, but only warns if the RKE2 version is unknown.
  repair: Remove or replace the setting.
  effects: [harmless]

preflight.cgroup-v1:
  policy: []
  meaning: >-
    The host uses cgroup v1, on which the kubelet does not start by default from v1.35 on. SLES 15
    boots with cgroup v1 up to SP5.
  limit: It fails, but only warns if the RKE2 version is unknown.
  repair: Switch the host to cgroup v2, or add `fail-cgroupv1=false` to `kubelet-arg`.
  effects: [harmless]

preflight.named-file:
  policy: []
  meaning: A file that the settings name is missing or invalid.
  repair: Create the file, or correct the setting.
  effects: [harmless]

preflight.kernel-parameters:
  policy: []
  meaning: >-
    The host's kernel parameters do not have the values that the CIS profile or
    `protect-kernel-defaults` requires.
  repair: Set the listed parameters, both now and in a sysctl file.
  effects: [harmless]

preflight.etcd-user:
  policy: []
  meaning: RKE2's `profile` setting requires a user and a group named etcd, which the server lacks.
  repair: Create the user and the group.
  effects: [harmless]

preflight.shared-setting:
  policy: []
  meaning: A setting that must be equal on all servers differs from the first server's.
  repair: Use the same value as on the first server.
  effects: [harmless]

preflight.address-family:
  policy: []
  meaning: The node's addresses, the pod ranges and the Service ranges differ in their IP versions.
  repair: Give the host an address of each version, and list them all in `node-ip`.
  effects: [harmless]

preflight.pod-range:
  policy: []
  meaning: The pod range cannot give every node its own subnet, which is a /24 or a /64 by default.
  limit: >-
    Having too few subnets is only a warning if the network plugin may assign pod addresses without
    them.
  repair: >-
    Before the first start, choose a larger `cluster-cidr`, or set `node-cidr-mask-size` in
    `kube-controller-manager-arg`. Do not change either on a cluster that already runs.
  effects: [harmless]

preflight.no-etcd:
  policy: []
  meaning: The first server has `disable-etcd`, and neither `server` nor `datastore-endpoint`.
  limit: >-
    It fails, but only warns about a cluster with a single server, which RKE2 can run on SQLite.
  repair: Remove `disable-etcd`, or set `server` to a server that runs etcd.
  effects: [harmless]

preflight.etcd-member-removed:
  policy: []
  meaning: A stopped server was removed from etcd, but still has its old etcd database.
  limit: >-
    It fails, but only warns if RKE2 has noticed the removal and `server` is set, because the server
    then joins afresh.
  repair: >-
    Set `server` to a running server and check `token`, or this one can found an empty cluster.
    `rke2-acceptance health etcd-members` prints the steps to join again, if the other servers have
    the cluster's data.
  effects: [harmless]

preflight.etcd-refuses-member:
  policy: []
  meaning: etcd adds no member while a voter is down or another member is still a learner.
  repair: >-
    Wait for the learner, or repair the voter's server. `rke2-acceptance health etcd-members` shows
    the details. If that server is lost, see "An etcd member is dead for good" in
    docs/troubleshooting.md.
  effects: [starts]

preflight.sealed:
  policy: []
  meaning: The restore drill has sealed this server. It is still running, or has left a FREEZE.
  repair: Start and stop nothing by hand, and see `rke2-acceptance restore status`.
  effects: [harmless]

preflight.shared-address:
  policy: []
  meaning: RKE2 would use the same address on several hosts.
  limit: >-
    It fails, but only warns if `node-external-ip` is set, or if a host's RKE2 configuration is not
    known yet.
  repair: On each of these hosts, set `node-ip` to the address at which the others reach it.
  effects: [harmless]

preflight.token:
  policy: []
  meaning: The node's token is missing or malformed, or the first server would reject it.
  limit: It fails, but only warns if the first server has no token yet.
  repair: Give the node the first server's token. Agents need the server's `agent-token`, if set.
  effects: [harmless]

preflight.node-name:
  policy: []
  meaning: The node's name, in lower case, is invalid or is also used by another host.
  limit: >-
    It fails, but only warns while the host's RKE2 configuration, which may set `node-name`, is
    unknown.
  repair: Change the host name, or set `node-name` or `with-node-id`.
  effects: [harmless]

preflight.name-taken:
  policy: []
  meaning: Another machine has already registered a Node or a node password under this host's name.
  limit: >-
    It fails, but only warns while the host's RKE2 configuration, which may set `node-name`, is
    unknown.
  repair: Set another `node-name`, or replace the old node with `maintenance`.
  effects: [harmless]

preflight.all-tainted:
  policy: []
  meaning: Every node has a taint, so pods such as the ingress controller's cannot be scheduled.
  limit: There is no threshold, and it only warns.
  repair: Add a node without a taint, or remove `node-taint` from one.
  effects: [harmless]

preflight.version:
  policy: []
  meaning: The host and the first server have different minor versions of RKE2.
  limit: >-
    It warns if a server differs by one minor version, or an agent is up to three minor versions
    older. Any other difference fails the check.
  repair: Install the first server's version.
  effects: [deletes]

preflight.server-url:
  policy: []
  meaning: >-
    A joining node's `server` setting is missing, points to the node itself, or uses the Kubernetes
    API's port.
  limit: It fails, but only warns about a stopped server that has this cluster's etcd database.
  repair: Set `server` to https://ADDRESS:9345, with the address of a server or of the endpoint.
  effects: [harmless]

preflight.server-port:
  policy: []
  meaning: The port in `server` is not 9345, through which nodes join.
  limit: It only warns, because a load balancer may forward that port.
  repair: Use port 9345 in `server`, unless a load balancer forwards to 9345.
  effects: [harmless]

preflight.server-unreachable:
  policy: []
  meaning: The host cannot fetch /cacerts from its `server`, which is the first step of a join.
  limit: >-
    The request times out after {connect} s. If no server runs yet, the name in `server` only has to
    resolve.
  repair: >-
    Correct the address and the port in `server`, or repair the DNS record, load balancer,
    firewall or proxy on the way.
  effects: [harmless]

preflight.server-ca:
  policy: []
  meaning: >-
    The address in `server` presents a CA that differs from the first server's CA, or from the CA
    hash in the token.
  repair: >-
    Point `server`, or the load balancer behind it, at this cluster's servers only, and copy the
    token from one of them.
  effects: [harmless]

preflight.tls-san:
  policy: []
  meaning: >-
    The address in `server` presents a certificate that does not cover that address, or is not from
    the cluster's CA.
  limit: >-
    If the address is not reachable yet, the suite checks the servers' `tls-san` instead. A missing
    name is then a failure for a joining server, and a warning for an agent.
  repair: >-
    Correct `server`, or add its name to `tls-san` on every server. A load balancer must pass TCP
    through, and must not terminate TLS.
  effects: [harmless]

preflight.no-proxy:
  policy: []
  meaning: RKE2 would send its traffic to other nodes through the HTTP proxy of its systemd unit.
  limit: There is no threshold, and it only warns.
  repair: >-
    Add the nodes' network and the name in `server` to NO_PROXY, in /etc/default/rke2-server or
    /etc/default/rke2-agent.
  effects: [harmless]

preflight.registry:
  policy: []
  meaning: >-
    The host has no image archive, and cannot reach any registry or mirror with RKE2's images.
  limit: >-
    A request times out after {connect} s. On a host where RKE2 is not installed yet, the finding is
    only a warning.
  repair: >-
    Repair the host's DNS, route or proxy, correct registries.yaml, or put the release's image
    archives into agent/images in the data directory.
  effects: [harmless]
