name: pods with an emptyDir or of an operator are evicted and recreated; a machine with an emptyDir reboots
phase: w
expect: {}
faults:
  - emptydir-pod: {node: rke-platform01, name: web}
  - emptydir-pod: {node: rke-platform02, name: db}
objects:
  - kind: Pod
    namespace: default
    name: postgres-1
    merge:
      metadata:
        ownerReferences: [{apiVersion: postgresql.cnpg.io/v1, kind: Cluster, name: postgres, uid: postgres, controller: true}]
      spec: {nodeName: rke-platform01, containers: [{name: main, image: busybox}]}
      status:
        phase: Running
        conditions: [{type: Ready, status: "True"}]
        containerStatuses: [{name: main, ready: true}]
