# Without a CNI nothing serves metrics.k8s.io, and kubectl says so beside each of its answers.
# Reported on GitHub as rancher/rke2#8804.
name: the reset prints ten errors and kubectl one each time, and all of them succeed
expect: {P4: ATTESTED}
faults:
  - cluster-reset: errors-first
  - stderr-noise:
      host: rke-cp0*
      command: bin/kubectl
      text: >-
        E1130 12:58:35.959488     825 memcache.go:265] "Unhandled Error" err="couldn't get resource
        list for metrics.k8s.io/v1beta1: the server is currently unable to handle the request"
