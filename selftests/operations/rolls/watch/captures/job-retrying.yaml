apiVersion: v1
items:
- apiVersion: batch/v1
  kind: Job
  metadata:
    annotations:
      objectset.rio.cattle.io/id: system-upgrade-controller
      objectset.rio.cattle.io/owner-gvk: upgrade.cattle.io/v1, Kind=Plan
      objectset.rio.cattle.io/owner-name: rke2-servers
      objectset.rio.cattle.io/owner-namespace: system-upgrade
      upgrade.cattle.io/ttl-seconds-after-finished: "900"
    creationTimestamp: "2026-12-26T23:02:54Z"
    generation: 1
    labels:
      objectset.rio.cattle.io/hash: b04ca136622d6c0f5231ad9ed2b1b594aa4c435d
      plan.upgrade.cattle.io/rke2-servers: 6824be8ba63424d4737768cdb9311385b3e1f970cca3539971e82540
      upgrade.cattle.io/controller: system-upgrade-controller
      upgrade.cattle.io/exclusive: "false"
      upgrade.cattle.io/node: rke-cp01
      upgrade.cattle.io/plan: rke2-servers
      upgrade.cattle.io/version: v1.34.3-rke2r1
    name: apply-rke2-servers-on-rke-cp01-with-6824be8ba63424d473776-a03a6
    namespace: system-upgrade
    ownerReferences:
    - apiVersion: upgrade.cattle.io/v1
      blockOwnerDeletion: false
      controller: true
      kind: Plan
      name: rke2-servers
      uid: fb836ee2-e3d3-4367-b65f-67eb7c7c7710
    resourceVersion: "1716"
    uid: 3b25f2de-9f18-4172-a17f-bb36aaa99c21
  spec:
    activeDeadlineSeconds: 900
    backoffLimit: 99
    completionMode: NonIndexed
    completions: 1
    manualSelector: false
    parallelism: 1
    podReplacementPolicy: TerminatingOrFailed
    selector:
      matchLabels:
        batch.kubernetes.io/controller-uid: 3b25f2de-9f18-4172-a17f-bb36aaa99c21
    suspend: false
    template:
      metadata:
        labels:
          batch.kubernetes.io/controller-uid: 3b25f2de-9f18-4172-a17f-bb36aaa99c21
          batch.kubernetes.io/job-name: apply-rke2-servers-on-rke-cp01-with-6824be8ba63424d473776-a03a6
          controller-uid: 3b25f2de-9f18-4172-a17f-bb36aaa99c21
          job-name: apply-rke2-servers-on-rke-cp01-with-6824be8ba63424d473776-a03a6
          plan.upgrade.cattle.io/rke2-servers: 6824be8ba63424d4737768cdb9311385b3e1f970cca3539971e82540
          upgrade.cattle.io/controller: system-upgrade-controller
          upgrade.cattle.io/exclusive: "false"
          upgrade.cattle.io/node: rke-cp01
          upgrade.cattle.io/plan: rke2-servers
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
                  - rke-cp01
          podAntiAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchExpressions:
                - key: upgrade.cattle.io/plan
                  operator: In
                  values:
                  - rke2-servers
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
            value: rke2-servers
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
          - cordon
          - rke-cp01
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
            value: rke2-servers
          - name: SYSTEM_UPGRADE_PLAN_LATEST_HASH
            value: 6824be8ba63424d4737768cdb9311385b3e1f970cca3539971e82540
          - name: SYSTEM_UPGRADE_PLAN_LATEST_VERSION
            value: v1.34.3-rke2r1
          image: rancher/kubectl:v1.30.3
          imagePullPolicy: IfNotPresent
          name: cordon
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
    failed: 3
    ready: 0
    startTime: "2026-12-26T23:02:54Z"
    terminating: 0
    uncountedTerminatedPods: {}
kind: List
metadata:
  resourceVersion: ""
