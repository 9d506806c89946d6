# After its reboot, a firewall on the first server drops the tunnel's packets. The node and its
# Cilium pod are Ready, but its pods reach no other node.
cluster: vip
setup: [maintenance before reboot, maintenance next server-1]
then: [maintenance node server-1, maintenance next server-2]
with:
  faults: [tunnel-blocked: {node: server-1}]
stops: {next.health: FAIL}
says: [H25.pod-network]
