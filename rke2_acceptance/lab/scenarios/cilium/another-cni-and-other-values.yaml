name: another CNI beside Cilium, pods that Cilium does not manage, and values that differ from the design
phase: e
expect: {E.1: FAIL, E.6: FAIL, E.7: FAIL}
faults:
  - foreign-cni: {name: rke2-canal, image: rancher/hardened-flannel:v0.27.4}
  - foreign-cni: {name: node-network, image: docker.io/calico/node:v3.30.2, namespace: default}
objects:
  - {kind: Pod, namespace: default, name: early, merge: {spec: {nodeName: rke-cp02, containers: [{name: a, image: x}]},
     status: {phase: Running, podIP: 10.64.1.200, podIPs: [{ip: 10.64.1.200}], containerStatuses: [{name: a, ready: true}]}}}
  - {kind: CiliumEndpoint, namespace: default, name: early, merge: {status: {networking: {addressing: [{ipv4: 10.64.1.201}]}}}}
  - kind: ConfigMap
    namespace: kube-system
    name: cilium-config
    merge: {data: {tunnel-protocol: geneve, kube-proxy-replacement: "true"}}
