# From v1.37 on, a server that selects only ingress-nginx exits at its start.
cluster: ha
then: [upgrade before --to=v1.37.1+rke2r1]
with:
  faults:
    - config-line: {node: server-1, key: ingress-controller, text: "ingress-controller: ingress-nginx"}
    - config-line: {node: server-3, key: ingress-controller, text: "ingress-controller: ingress-nginx"}
stops: {before.target-settings: FAIL}
says: ["server-1, server-3", set it to `traefik`]
