# RKE2 bundles the vSphere charts, although their names do not start with rke2-.
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1, pass server-1 server-2 server-3 agent-1 agent-2]
then: [upgrade after]
with:
  objects:
    - kind: HelmChart
      namespace: kube-system
      name: rancher-vsphere-csi
      merge: {spec: {}, status: {jobName: helm-install-rancher-vsphere-csi, conditions: [{type: JobCreated, status: "True"}]}}
    - {kind: Job, namespace: kube-system, name: helm-install-rancher-vsphere-csi, merge: {status: {active: 1, startTime: now-2m}}}
stops: {after.charts: FAIL, after.health: FAIL}
says: [rancher-vsphere-csi is not installed]
