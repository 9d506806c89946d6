# The HelmChart objects of the charts in rke2.yaml and placeholders.yaml. Nothing installs them.
apiVersion: helm.cattle.io/v1
kind: HelmChart
metadata: {name: rke2-coredns, namespace: kube-system}
spec: {bootstrap: true}
---
apiVersion: helm.cattle.io/v1
kind: HelmChart
metadata: {name: rke2-metrics-server, namespace: kube-system}
spec: {}
