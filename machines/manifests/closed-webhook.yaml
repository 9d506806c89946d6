# A required webhook for all pods. Its own pods are Ready, but nothing listens on their port 8443.
apiVersion: v1
kind: Service
metadata: {name: pod-policy, namespace: machines-lab}
spec:
  selector: {app: web}
  ports:
    - {port: 443, targetPort: 8443}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: pod-policy}
webhooks:
  - name: pod-policy.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Fail
    clientConfig:
      service: {name: pod-policy, namespace: machines-lab}
    rules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
