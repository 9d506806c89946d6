# From v1.37 on, a server that selects only ingress-nginx exits at its start.
cluster: ha
then:
  - "upgrade before --to=v1.37.1+rke2r1 --accept='H30.add-on=kube-system/rke2-ingress-nginx-controller: only its chart is simulated'"
with:
  faults:
    - config-line: {node: server-1, key: ingress-controller, text: "ingress-controller: ingress-nginx"}
    - config-line: {node: server-3, key: ingress-controller, text: "ingress-controller: ingress-nginx"}
  objects:
    - {kind: HelmChart, namespace: kube-system, name: rke2-ingress-nginx, merge: {}}
stops: {before.target-settings: FAIL}
says: ["server-1, server-3", set it to `traefik`, ingress-nginx was retired]
