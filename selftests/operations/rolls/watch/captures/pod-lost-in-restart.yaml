apiVersion: v1
kind: Pod
metadata:
  creationTimestamp: "2026-12-27T06:24:00Z"
  generateName: apply-rke2-servers-on-rke-cp01-with-6824be8ba63424d473776-a03a6-
  generation: 1
  labels:
    batch.kubernetes.io/controller-uid: 2a88839d-7faf-4e6e-a4a1-3005c9d267f1
    batch.kubernetes.io/job-name: apply-rke2-servers-on-rke-cp01-with-6824be8ba63424d473776-a03a6
    controller-uid: 2a88839d-7faf-4e6e-a4a1-3005c9d267f1
    job-name: apply-rke2-servers-on-rke-cp01-with-6824be8ba63424d473776-a03a6
    plan.upgrade.cattle.io/rke2-servers: 6824be8ba63424d4737768cdb9311385b3e1f970cca3539971e82540
    upgrade.cattle.io/controller: system-upgrade-controller
    upgrade.cattle.io/exclusive: "false"
    upgrade.cattle.io/node: rke-cp01
    upgrade.cattle.io/plan: rke2-servers
    upgrade.cattle.io/version: v1.34.3-rke2r1
  name: apply-rke2-servers-on-rke-cp01-with-6824be8ba63424d473776-47fp6
  namespace: system-upgrade
  ownerReferences:
  - apiVersion: batch/v1
    blockOwnerDeletion: true
    controller: true
    kind: Job
    name: apply-rke2-servers-on-rke-cp01-with-6824be8ba63424d473776-a03a6
    uid: 2a88839d-7faf-4e6e-a4a1-3005c9d267f1
  resourceVersion: "6999"
  uid: 34dba32a-1991-45f0-baf4-a698b50b5561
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
    - mountPath: /var/run/secrets/kubernetes.io/serviceaccount
      name: kube-api-access-x9nq7
      readOnly: true
  dnsPolicy: ClusterFirstWithHostNet
  enableServiceLinks: true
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
    - mountPath: /var/run/secrets/kubernetes.io/serviceaccount
      name: kube-api-access-x9nq7
      readOnly: true
  nodeName: rke-cp01
  preemptionPolicy: PreemptLowerPriority
  priority: 0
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
  - name: kube-api-access-x9nq7
    projected:
      defaultMode: 420
      sources:
      - serviceAccountToken:
          expirationSeconds: 3607
          path: token
      - configMap:
          items:
          - key: ca.crt
            path: ca.crt
          name: kube-root-ca.crt
      - downwardAPI:
          items:
          - fieldRef:
              apiVersion: v1
              fieldPath: metadata.namespace
            path: namespace
status:
  conditions:
  - lastProbeTime: null
    lastTransitionTime: "2026-12-27T06:27:06Z"
    observedGeneration: 1
    status: "False"
    type: PodReadyToStartContainers
  - lastProbeTime: null
    lastTransitionTime: "2026-12-27T06:24:05Z"
    observedGeneration: 1
    status: "True"
    type: Initialized
  - lastProbeTime: null
    lastTransitionTime: "2026-12-27T06:24:00Z"
    observedGeneration: 1
    reason: PodFailed
    status: "False"
    type: Ready
  - lastProbeTime: null
    lastTransitionTime: "2026-12-27T06:24:00Z"
    observedGeneration: 1
    reason: PodFailed
    status: "False"
    type: ContainersReady
  - lastProbeTime: null
    lastTransitionTime: "2026-12-27T06:24:00Z"
    observedGeneration: 1
    status: "True"
    type: PodScheduled
  containerStatuses:
  - containerID: containerd://94cf7aefa19daf4dfc4560d053b0523ccf1826ed8f71337d11218ee1cfb222d0
    image: docker.io/rancher/rke2-upgrade:v1.34.3-rke2r1
    imageID: docker.io/rancher/rke2-upgrade@sha256:caf00c5e6d8c52ed57fc6c9b41f46f3a10c735daf424dd91315e72035f23bdfe
    lastState: {}
    name: upgrade
    ready: false
    resources: {}
    restartCount: 0
    started: false
    state:
      terminated:
        containerID: containerd://94cf7aefa19daf4dfc4560d053b0523ccf1826ed8f71337d11218ee1cfb222d0
        exitCode: 255
        finishedAt: "2026-12-27T06:24:11Z"
        reason: Unknown
        startedAt: "2026-12-27T06:24:05Z"
    volumeMounts:
    - mountPath: /host
      name: host-root
    - mountPath: /run/system-upgrade/pod
      name: pod-info
      readOnly: true
      recursiveReadOnly: Disabled
    - mountPath: /var/run/secrets/kubernetes.io/serviceaccount
      name: kube-api-access-x9nq7
      readOnly: true
      recursiveReadOnly: Disabled
  hostIP: 10.72.0.21
  hostIPs:
  - ip: 10.72.0.21
  initContainerStatuses:
  - containerID: containerd://8a79805e3ff9863692b5ccf7bcde9b9ef971c85c74d0757ddedfa28b265374c6
    image: docker.io/rancher/kubectl:v1.30.3
    imageID: docker.io/rancher/kubectl@sha256:8a59bfb6b6b51c243374742b3ab4a234b3339d4a1ee8ee09f75e036fcd002ccd
    lastState: {}
    name: cordon
    ready: true
    resources: {}
    restartCount: 0
    started: false
    state:
      terminated:
        containerID: containerd://8a79805e3ff9863692b5ccf7bcde9b9ef971c85c74d0757ddedfa28b265374c6
        exitCode: 0
        finishedAt: "2026-12-27T06:24:03Z"
        reason: Completed
        startedAt: "2026-12-27T06:24:03Z"
    volumeMounts:
    - mountPath: /host
      name: host-root
    - mountPath: /run/system-upgrade/pod
      name: pod-info
      readOnly: true
      recursiveReadOnly: Disabled
    - mountPath: /var/run/secrets/kubernetes.io/serviceaccount
      name: kube-api-access-x9nq7
      readOnly: true
      recursiveReadOnly: Disabled
  observedGeneration: 1
  phase: Failed
  podIP: 10.72.0.21
  podIPs:
  - ip: 10.72.0.21
  qosClass: BestEffort
  startTime: "2026-12-27T06:24:00Z"
