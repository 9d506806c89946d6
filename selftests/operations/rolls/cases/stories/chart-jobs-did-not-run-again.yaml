# The HelmCharts of CoreDNS and Canal are new, but their completed Jobs are from long before the
# roll, so both add-ons still run their old versions.
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1, pass server-1 server-2 server-3 agent-1 agent-2]
then: [upgrade after]
with:
  objects:
    - {kind: HelmChart, namespace: kube-system, name: rke2-coredns, merge: {metadata: {generation: 2, annotations: {helm.cattle.io/chart-url: "https://rke2-charts.rancher.io/assets/rke2-coredns/rke2-coredns-1.47.000.tgz"}}}}
    - {kind: HelmChart, namespace: kube-system, name: rke2-canal, merge: {metadata: {generation: 2, annotations: {helm.cattle.io/chart-url: "https://rke2-charts.rancher.io/assets/rke2-canal/rke2-canal-v3.32.2-build2026081000.tgz"}}}}
    - {kind: Job, namespace: kube-system, name: helm-install-rke2-coredns, merge: {metadata: {creationTimestamp: now-20d}, status: {startTime: now-20d, completionTime: now-20d, succeeded: 1, conditions: [{type: Complete, status: "True", lastTransitionTime: now-20d}]}}}
    - {kind: Job, namespace: kube-system, name: helm-install-rke2-canal, merge: {metadata: {creationTimestamp: now-20d}, status: {startTime: now-20d, completionTime: now-20d, succeeded: 1, conditions: [{type: Complete, status: "True", lastTransitionTime: now-20d}]}}}
stops: {after.charts: FAIL}
says: [its new version has not been installed]
