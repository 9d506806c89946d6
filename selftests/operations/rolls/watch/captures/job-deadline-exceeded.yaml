apiVersion: v1
items:
- apiVersion: batch/v1
  kind: Job
  metadata:
    annotations:
      objectset.rio.cattle.io/id: system-upgrade-controller
      objectset.rio.cattle.io/owner-gvk: upgrade.cattle.io/v1, Kind=Plan
      objectset.rio.cattle.io/owner-name: rke2-agents
      objectset.rio.cattle.io/owner-namespace: system-upgrade
      upgrade.cattle.io/ttl-seconds-after-finished: "900"
    creationTimestamp: "2026-12-26T23:13:48Z"
    generation: 1
    labels:
      objectset.rio.cattle.io/hash: 4f25589837f3ce5322d3a6f902a2d5e487c13ff9
      plan.upgrade.cattle.io/rke2-agents: 6824be8ba63424d4737768cdb9311385b3e1f970cca3539971e82540
      upgrade.cattle.io/controller: system-upgrade-controller
      upgrade.cattle.io/exclusive: "false"
      upgrade.cattle.io/node: rke-platform02
      upgrade.cattle.io/plan: rke2-agents
      upgrade.cattle.io/version: v1.34.3-rke2r1
    name: apply-rke2-agents-on-rke-platform02-with-6824be8ba63424d4-bf364
    namespace: system-upgrade
    ownerReferences:
    - apiVersion: upgrade.cattle.io/v1
      blockOwnerDeletion: false
      controller: true
      kind: Plan
      name: rke2-agents
      uid: f5d92587-267f-4c38-a3bb-59828d4a1bcb
    resourceVersion: "3885"
    uid: a8bcc1cb-90fd-4f00-a57c-ce301ae0f011
  spec:
    activeDeadlineSeconds: 25
    backoffLimit: 99
    completionMode: NonIndexed
    completions: 1
    manualSelector: false
    parallelism: 1
    podReplacementPolicy: TerminatingOrFailed
    selector:
      matchLabels:
        batch.kubernetes.io/controller-uid: a8bcc1cb-90fd-4f00-a57c-ce301ae0f011
    suspend: false
    template:
      metadata:
        labels:
          batch.kubernetes.io/controller-uid: a8bcc1cb-90fd-4f00-a57c-ce301ae0f011
          batch.kubernetes.io/job-name: apply-rke2-agents-on-rke-platform02-with-6824be8ba63424d4-bf364
          controller-uid: a8bcc1cb-90fd-4f00-a57c-ce301ae0f011
          job-name: apply-rke2-agents-on-rke-platform02-with-6824be8ba63424d4-bf364
          plan.upgrade.cattle.io/rke2-agents: 6824be8ba63424d4737768cdb9311385b3e1f970cca3539971e82540
          upgrade.cattle.io/controller: system-upgrade-controller
          upgrade.cattle.io/exclusive: "false"
          upgrade.cattle.io/node: rke-platform02
          upgrade.cattle.io/plan: rke2-agents
          upgrade.cattle.io/version: v1.34.3-rke2r1
      spec:
        affinity:
          nodeAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              nodeSelectorTerms:
              - matchExpressions:
                - key: kubernetes.io/hostname
                  operator: In
                  values:
                  - rke-platform02
          podAntiAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchExpressions:
                - key: upgrade.cattle.io/plan
                  operator: In
                  values:
                  - rke2-agents
              topologyKey: kubernetes.io/hostname
        containers:
        - env:
          - name: SYSTEM_UPGRADE_NODE_NAME
            valueFrom:
              fieldRef:
                apiVersion: v1
                fieldPath: spec.nodeName
          - name: SYSTEM_UPGRADE_POD_NAME
            valueFrom:
              fieldRef:
                apiVersion: v1
                fieldPath: metadata.name
          - name: SYSTEM_UPGRADE_POD_UID
            valueFrom:
              fieldRef:
                apiVersion: v1
                fieldPath: metadata.uid
          - name: SYSTEM_UPGRADE_PLAN_NAME
            value: rke2-agents
          - name: SYSTEM_UPGRADE_PLAN_LATEST_HASH
            value: 6824be8ba63424d4737768cdb9311385b3e1f970cca3539971e82540
          - name: SYSTEM_UPGRADE_PLAN_LATEST_VERSION
            value: v1.34.3-rke2r1
          image: rancher/rke2-upgrade:v1.34.3-rke2r1
          imagePullPolicy: IfNotPresent
          name: upgrade
          resources: {}
          securityContext:
            capabilities:
              add:
              - CAP_SYS_BOOT
            privileged: true
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
          volumeMounts:
          - mountPath: /host
            name: host-root
          - mountPath: /run/system-upgrade/pod
            name: pod-info
            readOnly: true
        dnsPolicy: ClusterFirstWithHostNet
        hostIPC: true
        hostNetwork: true
        hostPID: true
        initContainers:
        - args:
          - drain
          - rke-platform02
          - --pod-selector
          - '!upgrade.cattle.io/controller'
          - --ignore-daemonsets
          - --delete-emptydir-data
          - --force
          env:
          - name: SYSTEM_UPGRADE_NODE_NAME
            valueFrom:
              fieldRef:
                apiVersion: v1
                fieldPath: spec.nodeName
          - name: SYSTEM_UPGRADE_POD_NAME
            valueFrom:
              fieldRef:
                apiVersion: v1
                fieldPath: metadata.name
          - name: SYSTEM_UPGRADE_POD_UID
            valueFrom:
              fieldRef:
                apiVersion: v1
                fieldPath: metadata.uid
          - name: SYSTEM_UPGRADE_PLAN_NAME
            value: rke2-agents
          - name: SYSTEM_UPGRADE_PLAN_LATEST_HASH
            value: 6824be8ba63424d4737768cdb9311385b3e1f970cca3539971e82540
          - name: SYSTEM_UPGRADE_PLAN_LATEST_VERSION
            value: v1.34.3-rke2r1
          image: rancher/kubectl:v1.30.3
          imagePullPolicy: IfNotPresent
          name: drain
          resources: {}
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
          volumeMounts:
          - mountPath: /host
            name: host-root
          - mountPath: /run/system-upgrade/pod
            name: pod-info
            readOnly: true
        restartPolicy: Never
        schedulerName: default-scheduler
        securityContext: {}
        serviceAccount: system-upgrade
        serviceAccountName: system-upgrade
        terminationGracePeriodSeconds: 30
        tolerations:
        - effect: NoSchedule
          key: node.kubernetes.io/unschedulable
          operator: Exists
        - operator: Exists
        volumes:
        - hostPath:
            path: /
            type: Directory
          name: host-root
        - downwardAPI:
            defaultMode: 420
            items:
            - fieldRef:
                apiVersion: v1
                fieldPath: metadata.labels
              path: labels
            - fieldRef:
                apiVersion: v1
                fieldPath: metadata.annotations
              path: annotations
          name: pod-info
    ttlSecondsAfterFinished: 900
  status:
    conditions:
    - lastProbeTime: "2026-12-26T23:14:13Z"
      lastTransitionTime: "2026-12-26T23:14:13Z"
      message: Job was active longer than specified deadline
      reason: DeadlineExceeded
      status: "True"
      type: FailureTarget
    - lastProbeTime: "2026-12-26T23:14:14Z"
      lastTransitionTime: "2026-12-26T23:14:14Z"
      message: Job was active longer than specified deadline
      reason: DeadlineExceeded
      status: "True"
      type: Failed
    failed: 1
    ready: 0
    startTime: "2026-12-26T23:13:48Z"
    terminating: 0
    uncountedTerminatedPods: {}
kind: List
metadata:
  resourceVersion: ""
