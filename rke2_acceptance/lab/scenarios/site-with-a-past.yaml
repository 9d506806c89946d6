# The cluster has been through phase G without this suite, and Ceph is its next step.
# It is healthy, so every gate that can run on a finished cluster passes.
name: the runbook's site after four months of use, before Ceph
phase: g
healthy: true
postpone_ceph: true
faults:
  - cluster-age: {days: 120}
  - past-reboot: {days: 70}
  - past-reboot: {days: 9}
  - past-warnings: {days: 9}
  - past-drops
  - past-rollouts
  - past-evictions
  - tofu-plan-untracked
  - tools-in-home
  - ceph-monitors: [192.168.96.10, 192.168.96.11, 192.168.96.12]
objects:
  - kind: Node
    name: rke-platform02
    merge: {metadata: {labels: {topology.kubernetes.io/zone: rack-2}}}
  - kind: Event
    namespace: kube-system
    name: kube-apiserver-rke-cp02.18a4c1f0
    merge:
      type: Warning
      reason: Unhealthy
      message: "Readiness probe failed: HTTP probe failed with statuscode: 500"
      involvedObject: {kind: Pod, namespace: kube-system, name: kube-apiserver-rke-cp02}
      count: 14
      firstTimestamp: now-9d
      lastTimestamp: now-50m
  # Nobody has deleted the pod of `kubectl debug node`.
  - kind: Pod
    namespace: default
    name: node-debugger-rke-platform01-x7k2p
    merge:
      metadata: {creationTimestamp: now-40d}
      spec: {nodeName: rke-platform01, restartPolicy: Never, containers: [{name: debugger, image: busybox}]}
      status:
        phase: Succeeded
        containerStatuses:
          - {name: debugger, ready: false, state: {terminated: {reason: Completed, exitCode: 0, finishedAt: now-40d}}}
  # The runbook has `cilium connectivity test` run by hand, which leaves its namespace behind.
  - {kind: Namespace, name: cilium-test-1, merge: {metadata: {creationTimestamp: now-119d}, status: {phase: Active}}}
