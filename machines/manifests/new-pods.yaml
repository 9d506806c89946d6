# A pod on every node. It starts only where the kubelet still learns of new pods.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: new-pods, namespace: machines-lab}
spec:
  selector:
    matchLabels: {app: new-pods}
  template:
    metadata:
      labels: {app: new-pods}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations:
        - operator: Exists
      containers:
        - name: sleep
          image: busybox:1.36
          command: [sleep, inf]
