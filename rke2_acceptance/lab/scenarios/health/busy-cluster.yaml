# Everything here is normal on a working day, so `health` exits 0. Only the last part gives warnings.
# A running drill is not included: it needs a second live run, which a scenario cannot describe.
name: a busy cluster
phase: g
faults:
  - node-stranger: {name: rke-new01}
  - file-on-host: {host: rke-cp01, path: /var/lib/rancher/rke2/server/db/snapshots/before-the-rotation, text: snapshot, mode: "0600"}
  # The lab shortens its timeouts for scenarios. A loaded machine needs the usual ones.
  - limit: {name: connect, value: 10}
  - limit: {name: command, value: 15}
  - limit: {name: etcd, value: 15}
  - limit: {name: kubectl, value: 20}
  - limit: {name: api_request, value: 5}
objects:
  # The new node's Cilium agent is Ready, so it has registered its CiliumNode.
  - kind: CiliumNode
    name: rke-new01
    merge: {spec: {ipam: {podCIDRs: [10.64.200.0/24]}}}
  # A rollout of each kind of controller, which began a few minutes ago.
  - kind: Deployment
    namespace: shop
    name: web
    merge:
      metadata: {generation: 7, creationTimestamp: now-90d}
      spec: {replicas: 3}
      status:
        {observedGeneration: 7, replicas: 4, updatedReplicas: 1, availableReplicas: 2,
         conditions: [{type: Progressing, status: "True", reason: ReplicaSetUpdated, lastUpdateTime: now-3m}]}
  - kind: StatefulSet
    namespace: shop
    name: db
    merge:
      metadata: {generation: 2, creationTimestamp: now-90d}
      spec: {replicas: 3}
      status: {observedGeneration: 2, readyReplicas: 2, updatedReplicas: 1, currentRevision: db-1, updateRevision: db-2}
  - kind: Pod
    namespace: shop
    name: db-2
    merge:
      metadata:
        creationTimestamp: now-10m
        ownerReferences: [{kind: StatefulSet, name: db, uid: db, controller: true}]
      spec: &on-a-worker {nodeName: rke-platform01, containers: [{name: app, image: "registry.example/app:1"}]}
      status:
        phase: Pending
        conditions: [{type: Ready, status: "False", lastTransitionTime: now-10m}]
        containerStatuses: [{name: app, ready: false, restartCount: 0, state: {waiting: {reason: ContainerCreating}}}]
  - kind: DaemonSet
    namespace: shop
    name: logs
    merge:
      metadata: {generation: 3, creationTimestamp: now-90d, managedFields: [{manager: kube-controller-manager, time: now-1m}]}
      spec: {}
      status: {observedGeneration: 3, desiredNumberScheduled: 3, currentNumberScheduled: 3, updatedNumberScheduled: 1, numberAvailable: 2}
  # A pod that has been terminating for half of its two-hour grace period.
  - kind: Pod
    namespace: shop
    name: draining
    merge:
      metadata: {creationTimestamp: now-9d, deletionTimestamp: now+1h, deletionGracePeriodSeconds: 7200}
      spec: *on-a-worker
      status: {phase: Running, conditions: [{type: Ready, status: "False", lastTransitionTime: now-1h}]}
  # A pod that waits in a queue.
  - kind: Pod
    namespace: shop
    name: queued
    merge:
      metadata: {creationTimestamp: now-5h}
      spec: {schedulingGates: [{name: example.com/queue}], containers: [{name: app, image: "registry.example/app:1"}]}
      status: {phase: Pending, conditions: [{type: PodScheduled, status: "False", reason: SchedulingGated}]}
  # A Job at work. One of its containers is done, so its pod is not Ready.
  - {kind: Job, namespace: shop, name: export, merge: {status: {active: 1, startTime: now-3h}}}
  - kind: Pod
    namespace: shop
    name: export-x1b2c
    merge:
      metadata: {ownerReferences: [{kind: Job, name: export, uid: export, controller: true}]}
      spec: *on-a-worker
      status:
        phase: Running
        conditions: [{type: Ready, status: "False", lastTransitionTime: now-2h}]
        containerStatuses:
          - {name: app, ready: true, restartCount: 0, state: {running: {}}}
          - {name: fetch, ready: false, restartCount: 0, state: {terminated: {reason: Completed, exitCode: 0}}}
  # A pod that completed after many attempts.
  - kind: Pod
    namespace: shop
    name: migrate-k9d8s
    merge:
      spec: *on-a-worker
      status:
        phase: Succeeded
        startTime: now-1h
        containerStatuses: [{name: app, ready: false, restartCount: 9, state: {terminated: {reason: Completed, exitCode: 0}}}]
  # A chart that is being installed, a new claim, and a namespace that was just deleted.
  - {kind: Job, namespace: kube-system, name: helm-install-extra, merge: {status: {active: 1, startTime: now-2m}}}
  - {kind: PersistentVolumeClaim, namespace: shop, name: new, merge: {metadata: {creationTimestamp: now-1m}, spec: {}, status: {phase: Pending}}}
  - {kind: Namespace, name: preview, merge: {metadata: {deletionTimestamp: now-4m}, status: {phase: Terminating}}}
  # Cilium regenerates endpoints, and Argo CD deploys.
  - {kind: CiliumEndpoint, namespace: shop, name: db-2, merge: {status: {state: regenerating}}}
  - kind: Application
    namespace: argocd
    name: shop
    merge:
      spec: {destination: {namespace: shop}}
      status:
        reconciledAt: now-1m
        sync: {status: OutOfSync}
        health: {status: Progressing, lastTransitionTime: now-3m}
        operationState: {phase: Running, startedAt: now-1s}
  # Warnings: three Applications, a CronJob, a namespace, a volume, a snapshot, and the node above.
  - {kind: Application, namespace: argocd, name: manual, merge: {spec: {}, status: {reconciledAt: now-1m, sync: {status: OutOfSync}, health: {status: Healthy}}}}
  - {kind: Application, namespace: argocd, name: paused, merge: {spec: {}, status: {reconciledAt: now-1m, sync: {status: Synced}, health: {status: Suspended}}}}
  - kind: Application
    namespace: argocd
    name: recovered
    merge:
      spec: {}
      status:
        reconciledAt: now-1m
        sync: {status: Synced}
        health: {status: Healthy}
        operationState: {phase: Failed, startedAt: now-2h, finishedAt: now-2h}
        conditions: [{type: OrphanedResourceWarning, message: Application has 2 orphaned resources}]
  - kind: Job
    namespace: shop
    name: report-29970000
    merge:
      metadata: {ownerReferences: [{kind: CronJob, name: report, uid: report, controller: true}]}
      status: {startTime: now-2h, conditions: [{type: Failed, status: "True"}]}
  - {kind: Namespace, name: old, merge: {metadata: {deletionTimestamp: now-3h}, status: {phase: Terminating}}}
  - {kind: PersistentVolume, name: released, merge: {spec: {persistentVolumeReclaimPolicy: Delete}, status: {phase: Released, lastPhaseTransitionTime: now-3h}}}
  # The token was rotated. The newest snapshots use the current token, and an old one does not.
  - kind: ETCDSnapshotFile
    name: local-before-the-rotation
    merge:
      metadata:
        labels: {etcd.rke2.cattle.io/snapshot-storage-node: rke-cp01}
        annotations: {etcd.rke2.cattle.io/snapshot-token-hash: aaaaaaaaaaaa}
      spec: {snapshotName: before-the-rotation, nodeName: rke-cp01, location: "file:///var/lib/rancher/rke2/server/db/snapshots/before-the-rotation"}
      status: {size: "8", readyToUse: true, creationTime: now-2d}
