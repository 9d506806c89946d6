# Calico's chart keeps failing and has removed the operator, while the old calico-node pods still
# run. No agent may restart now.
cluster: edge
setup: ["upgrade before --to=v1.36.4+rke2r1 --accept='next.outage: announced'", pass server-1]
then: [upgrade next agent-1]
with:
  faults:
    - chart-fails: rke2-calico
    - pods-missing: {label: k8s-app=tigera-operator, namespace: tigera-operator}
    - pods-missing: {label: k8s-app=calico-typha, namespace: calico-system}
    - pods-missing: {label: k8s-app=calico-kube-controllers, namespace: calico-system}
  objects:
    - {kind: Deployment, namespace: tigera-operator, name: tigera-operator, delete: true}
    - {kind: Deployment, namespace: calico-system, name: calico-typha, delete: true}
    - {kind: Deployment, namespace: calico-system, name: calico-kube-controllers, delete: true}
stops: {next.addons: FAIL}
says: [rke2-calico is not installed]
