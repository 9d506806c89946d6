name: no operator runs, and UDP 8472 does not pass
phase: e
expect: {E.2: FAIL, E.4: FAIL, E.5: FAIL}
faults:
  - tunnel-blocked: rke-cp03
objects:
  - kind: Pod
    namespace: kube-system
    labels: {io.cilium/app: operator}
    merge: {status: {phase: Pending, containerStatuses: []}}
