# Give this to: rke2-acceptance upgrade before --to=v1.34.5+rke2r1
name: etcd is too old for the upgrade to 3.6
expect: {before.etcd-version: FAIL}
faults:
  - rke2-version: v1.33.5+rke2r1
  - etcd-version: "3.5.21"
