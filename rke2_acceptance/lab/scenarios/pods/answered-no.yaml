name: a name does not resolve, nothing keeps pods off the control planes, policies are ignored
phase: d2
expect: {D2.dns: FAIL, D2.dns-utils: FAIL, D2.sched: FAIL, D2.netpol: FAIL}
faults:
  - policies-ignored
objects:
  # With the runbook's pod alone, which asks for the label, nobody would notice.
  - {kind: Node, name: rke-cp01, merge: {spec: {taints: null}}}
  - {kind: Node, name: rke-platform01, merge: {spec: {unschedulable: true}}}
  - {kind: Node, name: rke-platform02, merge: {spec: {unschedulable: true}}}
  - {kind: Node, name: rke-platform03, merge: {spec: {unschedulable: true}}}
replies:
  # The resolver's own address is inside the services' network, but is not the lookup's result.
  - pod: rke2-acceptance-dns-*/rke2-dns-check-*
    command: '^nslookup '
    stdout: |
      Server:		10.68.0.10
      Address:	10.68.0.10#53

      ** server can't find kubernetes.default.svc.cluster.local: NXDOMAIN

    rc: 1
  - pod: rke2-acceptance-dns-utils-*/dns-utils-*
    command: '^nslookup '
    stdout: |
      ;; connection timed out; no servers could be reached

    rc: 1
