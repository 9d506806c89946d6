# The exit status comes from another record type, or from the search list.
# Reported on GitHub as docker-library/busybox#48, docker-library/busybox#61,
# docker-library/busybox#75, docker-library/busybox#98, kubernetes/kubernetes#66924: busybox ignores
# the search list, and prints NXDOMAIN and exits 1 despite a correct answer.
name: valid DNS answers mixed with errors, in the formats of BIND and old busybox; policies take effect late
phase: d2
faults:
  - policies-late: {seconds: 1}
replies:
  - pod: rke2-acceptance-dns-*/rke2-dns-check-*
    command: '^nslookup '
    stdout: |
      Server:		10.68.0.10
      Address:	10.68.0.10#53

      Name:	kubernetes.default.svc.cluster.local
      Address: 10.68.0.1
      ** server can't find kubernetes.default.svc.cluster.local: NXDOMAIN

    rc: 1
  - pod: rke2-acceptance-dns-utils-*/dns-utils-*
    command: '^nslookup .*svc'
    stdout: |
      Server:    169.254.20.10
      Address 1: 169.254.20.10

      Name:      kubernetes.default.svc.cluster.local
      Address 1: 10.68.0.1 kubernetes.default.svc.cluster.local
    stderr: |
      nslookup: can't resolve '(null)': Name does not resolve
