name: one address of several is elsewhere; no worker has the label; the control probe fails
phase: d2
expect: {D2.dns: FAIL, D2.sched: FAIL, D2.netpol: UNKNOWN}
objects:
  - {kind: Node, name: rke-platform01, merge: {metadata: {labels: {wetopi.io/role: worker}}}}
  - {kind: Node, name: rke-platform02, merge: {metadata: {labels: {wetopi.io/role: worker}}}}
  - {kind: Node, name: rke-platform03, merge: {metadata: {labels: {wetopi.io/role: worker}}}}
replies:
  - pod: rke2-acceptance-dns-*/rke2-dns-check-*
    command: '^nslookup '
    stdout: |
      Server:		10.68.0.10
      Address:	10.68.0.10#53

      Name:	kubernetes.default.svc.cluster.local
      Address: 10.68.0.1
      Name:	kubernetes.default.svc.cluster.local
      Address: 10.69.0.1

  - pod: rke2-acceptance-netpol-*/probe-*
    command: '^wget '
    stderr: |
      wget: bad address 'web'
    rc: 1
