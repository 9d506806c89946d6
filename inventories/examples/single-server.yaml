# One server that was installed from the RPM package, with Flannel and no shared endpoint.
# Every key is described in docs/inventory.md.

name: single-server
parts: []

ssh:
  user: root
  port: 2222
  sudo: false

rke2:
  prefix: /usr

network:
  cni: flannel

nodes:
  - {name: solo, role: server, address: 198.51.100.10}
