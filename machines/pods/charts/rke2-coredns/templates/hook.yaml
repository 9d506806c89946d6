{{- if .Values.holdUpgrade }}
# Helm waits for this Job, so the upgrade stays under way until someone resumes it.
apiVersion: batch/v1
kind: Job
metadata:
  name: rke2-coredns-hook
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  suspend: true
  template:
    spec:
      restartPolicy: Never
      containers:
        - {name: hook, image: "busybox:1.36", command: ["true"]}
{{- end }}
