# A workload on the worker that W-1 drains. A fault keeps its pod from terminating.
apiVersion: apps/v1
kind: Deployment
metadata: {name: stuck, namespace: machines-lab}
spec:
  replicas: 1
  selector:
    matchLabels: {app: stuck}
  template:
    metadata:
      labels: {app: stuck}
    spec:
      nodeSelector: {kubernetes.io/hostname: rke-platform01}
      containers:
        - {name: stuck, image: "nginx:1.27"}
