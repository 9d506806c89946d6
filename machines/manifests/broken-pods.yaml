# Four workloads that a real kubelet fails in four ways.
apiVersion: v1
kind: Namespace
metadata: {name: broken}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: crashes, namespace: broken}
spec:
  selector:
    matchLabels: {app: crashes}
  template:
    metadata:
      labels: {app: crashes}
    spec:
      containers:
        - {name: app, image: "busybox:1.36", command: [sh, -c, "exit 3"]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: needs-memory, namespace: broken}
spec:
  selector:
    matchLabels: {app: needs-memory}
  template:
    metadata:
      labels: {app: needs-memory}
    spec:
      containers:
        - name: app
          image: busybox:1.36
          # dd allocates one block, and the container may not have that much.
          command: [sh, -c, "sleep 2; exec dd if=/dev/zero of=/dev/null bs=128M count=1"]
          resources:
            limits: {memory: 32Mi}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: has-no-image, namespace: broken}
spec:
  selector:
    matchLabels: {app: has-no-image}
  template:
    metadata:
      labels: {app: has-no-image}
    spec:
      containers:
        - {name: app, image: "example/missing:1.0"}
---
apiVersion: v1
kind: Pod
metadata: {name: writes-too-much, namespace: broken}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: app
      image: busybox:1.36
      command: [sh, -c, "dd if=/dev/zero of=/data/filler bs=1M count=2; exec sleep inf"]
      volumeMounts: [{name: data, mountPath: /data}]
  volumes:
    - {name: data, emptyDir: {sizeLimit: 1Mi}}
