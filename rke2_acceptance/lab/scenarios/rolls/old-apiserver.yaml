# Give this to: rke2-acceptance upgrade node SERVER
name: the old API server keeps running under a new kubelet
expect: {node.static-pods: FAIL}
faults:
  - old-apiserver-stays
