# Plans for system-upgrade-controller that start a node only when the suite releases it.
# Run `rke2-acceptance upgrade before --to=VERSION` first. Then replace ROLL_ID with the id that it
# prints, set both versions, apply this file, and run `upgrade watch --authorize=NAME`.
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata:
  name: rke2-servers
  namespace: system-upgrade
spec:
  version: v1.36.4+rke2r1
  concurrency: 1
  cordon: true
  nodeSelector:
    matchLabels:
      rke2-acceptance/upgrade: "ROLL_ID"
    matchExpressions:
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
  # Without this, the job's pod stays Pending on a tainted node.
  tolerations:
    - operator: Exists
  serviceAccountName: system-upgrade
  upgrade:
    image: rancher/rke2-upgrade
---
# This Plan also takes servers that run only etcd, which have no control-plane label. It needs no
# `prepare` step, because the suite releases an agent only after every server has passed.
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata:
  name: rke2-agents
  namespace: system-upgrade
spec:
  version: v1.36.4+rke2r1
  concurrency: 1
  cordon: true
  # To drain each node, enable these lines and run `upgrade before` with --drain.
  # drain:
  #   force: true
  nodeSelector:
    matchLabels:
      rke2-acceptance/upgrade: "ROLL_ID"
    matchExpressions:
      - {key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}
  tolerations:
    - operator: Exists
  serviceAccountName: system-upgrade
  upgrade:
    image: rancher/rke2-upgrade
