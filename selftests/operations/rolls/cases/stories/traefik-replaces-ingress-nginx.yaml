# A minor upgrade replaces ingress-nginx with Traefik. The cluster still has an ingress controller.
cluster: solo
setup:
  - run: "upgrade before --to=v1.37.0+rke2r1 --accept='next.outage: announced'"
    with: &nginx
      faults: [pods-missing: {label: app.kubernetes.io/name=rke2-traefik}]
      objects:
        - {kind: DaemonSet, namespace: kube-system, name: rke2-traefik, delete: true}
        - {kind: HelmChart, namespace: kube-system, name: rke2-traefik, delete: true}
        - {kind: HelmChart, namespace: kube-system, name: rke2-traefik-crd, delete: true}
        - {kind: DaemonSet, namespace: kube-system, name: rke2-ingress-nginx-controller, merge: {metadata: {creationTimestamp: now-20d, generation: 1}, spec: {selector: {matchLabels: {app: nginx}}}, status: {observedGeneration: 1, desiredNumberScheduled: 1, currentNumberScheduled: 1, updatedNumberScheduled: 1, numberAvailable: 1, numberReady: 1}}}
        - {kind: Pod, namespace: kube-system, name: rke2-ingress-nginx-controller-x7k2p, merge: {metadata: {creationTimestamp: now-20d, labels: {app: nginx}, ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: rke2-ingress-nginx-controller, uid: 21fe92ae-08b8-4db1-a6eb-5eb905fff360, controller: true}]}, spec: {nodeName: server-1, containers: [{name: app, image: nginx}]}, status: {phase: Running, startTime: now-20d, conditions: [{type: Ready, status: "True", lastTransitionTime: now-20d}], containerStatuses: [{name: app, ready: true, restartCount: 0, state: {running: {startedAt: now-20d}}}]}}}
  - {run: upgrade next server-1, with: *nginx}
then: [upgrade node server-1, upgrade after]
says: [has taken its role]
