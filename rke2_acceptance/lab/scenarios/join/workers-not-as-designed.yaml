name: each worker has something that the design does not have
phase: d
expect:
  D.1[rke-platform01]: FAIL
  D.1[rke-platform02]: FAIL
  D.2: FAIL
  D.3: FAIL
  D.4[rke-platform02]: FAIL
  D.4[rke-platform03]: FAIL
  D.5[rke-platform01]: FAIL
  D.5[rke-platform03]: FAIL
  D.6[rke-platform01]: FAIL
  D.6[rke-platform02]: FAIL
faults:
  - node-unregistered: rke-platform01
  - lease-stale: rke-platform03
replies:
  - {host: rke-platform02, command: 'stat .*kubelet\.kubeconfig', stdout: "640 root root regular file\n"}
  - host: rke-platform03
    command: 'stat .*kubelet\.kubeconfig'
    rc: 1
    stderr: "stat: cannot statx '/var/lib/rancher/rke2/agent/kubelet.kubeconfig': No such file or directory\n"
objects:
  - kind: Node
    name: rke-platform02
    merge:
      metadata: {labels: {wetopi.io/role: platform2}}
      spec: {taints: [{key: dedicated, value: x, effect: PreferNoSchedule}]}
      status: {addresses: [{type: InternalIP, address: 10.72.0.142}]}
  # The right key and value, another effect.
  - kind: Node
    name: rke-cp02
    merge: {spec: {taints: [{key: node-role.kubernetes.io/control-plane, value: "true", effect: PreferNoSchedule}]}}
