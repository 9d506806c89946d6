# Give this to: rke2-acceptance maintenance node rke-cp01
# The roll is opened with: rke2-acceptance maintenance before certificates
name: the kubelet still serves its old certificate
expect: {node.certificates: FAIL}
faults:
  - old-certificate-served
