# Give this to: rke2-acceptance upgrade next, after the first server
name: the first server's charts break CoreDNS
expect: {next.addons: FAIL}
faults:
  - charts-break-dns
