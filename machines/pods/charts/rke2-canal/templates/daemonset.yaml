# Runs machines/guest/real/overlay.py in the node's own mount namespace.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: rke2-canal
  labels: {k8s-app: canal}
spec:
  selector:
    matchLabels: {k8s-app: canal}
  template:
    metadata:
      labels: {k8s-app: canal}
    spec:
      hostNetwork: true
      hostPID: true
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 1
      tolerations:
        - operator: Exists
      containers:
        - name: kube-flannel
          image: busybox:1.36
          command: [nsenter, -t, "1", -m, --, /usr/local/lib/machines-lab/guest-command, overlay, {{ quote .Values.global.clusterCIDR }}]
          resources:
            requests: {cpu: 250m}
          securityContext: {privileged: true}
