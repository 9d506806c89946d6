name: as many pods as nodes, but two on one of them
phase: d2
expect: {D2.agents: FAIL, D2.kube-proxy: FAIL}
faults:
  - pods-moved: {label: k8s-app=cilium, source: rke-platform03, target: rke-platform02}
objects:
  - kind: Pod
    namespace: kube-system
    name: kube-proxy-left-over
    merge:
      metadata: {labels: {component: kube-proxy}, deletionTimestamp: "2026-11-30T11:48:32Z"}
      spec: {nodeName: rke-cp01}
      status: {phase: Running, containerStatuses: [{name: kube-proxy, ready: true}]}
