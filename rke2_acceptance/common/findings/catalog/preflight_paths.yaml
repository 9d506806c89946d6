# The findings of the test of paths in `preflight`.

preflight.port-blocked:
  policy: []
  meaning: Packets for a port that RKE2 will use do not get from one machine to another.
  limit: >-
    It fails if the port is blocked in two attempts. The check only warns about the ports for the
    kubelet's metrics, for Cilium's health checks, and for a network plugin whose settings are
    unknown.
  repair: >-
    Allow the port in the firewalls of both hosts, and in any firewall or security group between
    them.
  effects: [harmless]

preflight.mtu:
  policy: []
  meaning: The network between two machines does not carry packets as large as their MTU.
  limit: It fails if such packets are lost, and warns if the sender is told to fragment them.
  repair: Raise the network's MTU, or lower the MTU of the machines' interfaces.
  effects: [harmless]

preflight.path-unknown:
  policy: []
  meaning: The test could not tell whether a path between two machines is open.
  repair: >-
    Run the test again. If the result is the same, check the firewall rules for the listed ports.
  effects: [harmless]
