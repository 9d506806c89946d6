# The HelmChart objects of the charts whose workloads rke2.yaml creates. Nothing installs them.
apiVersion: helm.cattle.io/v1
kind: HelmChart
metadata: {name: rke2-coredns, namespace: kube-system}
spec: {bootstrap: true}
---
apiVersion: helm.cattle.io/v1
kind: HelmChart
metadata: {name: rke2-metrics-server, namespace: kube-system}
spec: {}
