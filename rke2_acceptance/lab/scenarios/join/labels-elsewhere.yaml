name: another node carries the workers' label, a control plane has one more taint
phase: d
expect: {D.2: FAIL}
objects:
  - {kind: Node, name: rke-cp01, merge: {metadata: {labels: {wetopi.io/role: platform}}}}
  - kind: Node
    name: rke-cp03
    merge:
      spec:
        taints:
          - {key: CriticalAddonsOnly, value: "true", effect: NoExecute}
          - {key: node-role.kubernetes.io/control-plane, value: "true", effect: NoSchedule}
