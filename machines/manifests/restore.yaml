# A NodePort that must answer throughout a restore, and a namespace that the restore brings back.
apiVersion: v1
kind: Service
metadata: {name: web, namespace: machines-lab}
spec:
  type: NodePort
  selector: {app: web}
  ports:
    - {port: 8080, nodePort: 30080}
---
apiVersion: v1
kind: Namespace
metadata: {name: deleted-by-mistake}
---
apiVersion: v1
kind: Secret
metadata: {name: deleted-by-mistake, namespace: deleted-by-mistake}
stringData: {key: value}
---
apiVersion: v1
kind: Service
metadata: {name: deleted-by-mistake, namespace: deleted-by-mistake}
spec:
  selector: {app: shop}
  ports:
    - {port: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: deleted-by-mistake, namespace: deleted-by-mistake}
spec:
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: shop
          image: busybox:1.36
          command: [httpd, -f, -p, "8080", -h, /etc]
