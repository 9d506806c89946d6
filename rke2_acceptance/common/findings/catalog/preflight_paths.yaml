# The findings of the test of paths in `preflight`.

preflight.port-blocked:
  policy: []
  meaning: Packets for a port that RKE2 will use do not get from one machine to another.
  limit: >-
    It fails if two tries agree. It only warns for the kubelet's metrics, for Cilium's health
    checks, and for a network plugin whose settings are not known.
  repair: >-
    Allow the port in the firewalls of both hosts, and in any firewall or security group between
    them.
  effects: [harmless]

preflight.mtu:
  policy: []
  meaning: The network between two machines does not carry packets as large as their MTU.
  limit: It fails if such packets are lost, and warns if the sender is told to fragment them.
  repair: Raise the MTU of the network, or lower that of the machines' interfaces.
  effects: [harmless]

preflight.path-unknown:
  policy: []
  meaning: The test could not tell whether a path between two machines is open.
  repair: >-
    Run the test again. If the result stays, compare the firewalls' rules with the ports on the
    card.
  effects: [harmless]
