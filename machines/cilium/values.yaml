# The runbook's values.
routingMode: tunnel
tunnelProtocol: vxlan
kubeProxyReplacement: false
ipam: {operator: {clusterPoolIPv4PodCIDRList: [$pods]}}
hubble:
  enabled: true
  relay:
    enabled: true
    # Only the lab needs what follows.
    gops: {enabled: false}
    image: {useDigest: false}
image: {useDigest: false}
operator: {image: {useDigest: false}}
envoy: {enabled: false}
l7Proxy: false
cni: {binPath: /usr/lib/cni}
# It would attach to a control group, and so act on the host's own sockets.
socketLB: {enabled: false}
# The nodes may neither load modules nor raise limits.
securityContext:
  capabilities:
    ciliumAgent: [CHOWN, KILL, NET_ADMIN, NET_RAW, IPC_LOCK, SYS_ADMIN, DAC_OVERRIDE, FOWNER, SETGID, SETUID, SYSLOG]
    cleanCiliumState: [NET_ADMIN, SYS_ADMIN]
