# A healthy Windows agent is not in the inventory and is upgraded separately. Its kubelet reports no
# rke2rN (rancher/rancher#40084). The roll leaves it out, names it, and is completed.
cluster: solo
always:
  faults: [node-extra: {name: win-1, address: 192.0.2.99}]
  objects:
    - {kind: Node, name: win-1, merge: {metadata: {labels: {kubernetes.io/os: windows}}, status: {nodeInfo: {operatingSystem: windows, kubeletVersion: v1.36.3}}}}
    - {kind: Pod, namespace: kube-system, "on": win-1, delete: true}
    - {kind: DaemonSet, namespace: kube-system, name: rke2-canal, merge: {spec: {template: {spec: {nodeSelector: {kubernetes.io/os: linux}}}}}}
    - {kind: DaemonSet, namespace: kube-system, name: rke2-traefik, merge: {spec: {template: {spec: {nodeSelector: {kubernetes.io/os: linux}}}}}}
setup: ["upgrade before --to=v1.36.4+rke2r1 --accept='next.outage: announced'", pass server-1]
then: [upgrade after]
says: ["win-1 skipped"]
