name: the API rejects a manifest, and Argo CD keeps `operation` while it retries
phase: g
expect: {G.6: FAIL, G.7: FAIL}
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge:
      operation: {initiatedBy: {automated: true}, retry: {limit: 5}, sync: {prune: true}}
      status:
        sync: {status: OutOfSync}
        operationState:
          phase: Running
          retryCount: 2
          message: >-
            one or more synchronization tasks completed unsuccessfully, reason: Service "web" is
            invalid: spec.ports: Required value. Retrying attempt #2 at 3:10AM.
