# Known causes: registries and images.
# __init__.py describes the format.

default_logs: [cluster]

registry-http:
  match: ['(pull|pulling|unpack|get runtime) image.*(http response to https client|does not look like a tls handshake)']
  meaning: the registry speaks plain HTTP, and the node expects HTTPS
  repair: In registries.yaml on each node, add a mirror with the registry's exact name and port whose endpoint begins with http://, or give the registry TLS.
  effects: [harmless]
  restart: Then restart RKE2 on those nodes, one at a time.
  source: rancher/rke2-docs:docs/install/private_registry.md
registry-certificate:
  match: ['(pull|pulling|unpack|get runtime) image.*x509: ']
  meaning: the node does not accept the certificate of the registry, or of a proxy before it
  repair: If the error is about a date or a name, check the node's clock and who answers at that address, and then have the certificate renewed. If it is about an unknown CA that you trust, name that CA as `tls.ca_file` in registries.yaml on each node, under `configs` and the endpoint's exact name and port.
  effects: [harmless]
  restart: Then restart RKE2, one node at a time, if you have changed registries.yaml.
  source: rancher/rke2-docs:docs/install/private_registry.md
registry-rate-limit:
  match: ['(pull|pulling|unpack|get runtime) image.*(toomanyrequests|429 too many)']
  meaning: the registry limits this address's or account's pulls
  repair: Wait for the limit to end, or give registries.yaml an account or a mirror for that registry.
  effects: [harmless]
  restart: Then restart RKE2, one node at a time, if you have changed registries.yaml.
  source: rancher/rke2-docs:docs/install/private_registry.md
registry-credentials:
  match: ['(pull|pulling|unpack|get runtime) image.*(401 unauthorized|403 forbidden|access denied|authorization failed)']
  meaning: the registry or a proxy refuses the pull, usually because the credentials are missing or wrong or the repository does not exist
  repair: Check the image's name, and whether a proxy or the registry blocks the node's address. For a private image, correct the pod's imagePullSecrets, or `auth` in registries.yaml under `configs` and the endpoint's exact name and port. RKE2 reads that file only when it starts.
  effects: [changes-etcd]
  source: rancher/rke2-docs:docs/install/private_registry.md
image-incomplete:
  match: ['failed to get reader from content store.*not found']
  meaning: containerd has a record of the image on this node, but lacks one of its layers
  repair: Fetch the image again on that node with `ctr -n k8s.io content fetch` and RKE2's containerd socket, or import its archive again. If the error is about the sandbox, the image is the pause image.
  effects: [harmless]
  source: confidential-containers/cloud-api-adaptor#2254
image-missing:
  match: ['(pull|pulling|unpack|get runtime) image(?!.*extract layer).*(: not found|manifest unknown)']
  meaning: the registry does not have that image or tag for the node's platform
  repair: Correct the image's name, or copy it to the registry. With a mirror, check `system-default-registry` and the rewrites in registries.yaml, and read containerd.log for the mirror's own error.
  effects: [harmless]
  source: rancher/rke2-docs:docs/install/private_registry.md
registry-error:
  match: ['(pull|pulling|unpack) image.*(\b50\d (internal server|bad gateway|service unavailable|gateway time)|remote error: tls)']
  meaning: the registry, or a proxy before it, answers with the quoted error
  repair: Read the log of that registry or proxy, or wait until its outage has ended. For a TLS error, check whether it requires a client certificate. The node keeps trying.
  effects: [harmless]
  source: rancher/rke2-docs:docs/install/private_registry.md
registry-resolver:
  match: ['(pull|pulling|unpack|get runtime) image.*lookup \S+( on \S+)?: (try again|temporary failure|server misbehaving|i/o timeout|(read|dial) udp)']
  meaning: the node cannot resolve the registry's name, because its DNS server fails or does not answer
  repair: Correct the DNS servers in the host's network settings, or the route to them. Pulls use the host's /etc/resolv.conf, and not CoreDNS. If a mirror or an archive should have had the image, check registries.yaml and agent/images instead.
  effects: [harmless]
  source: golang/go:src/net/net.go
registry-unreachable:
  match: ['(pull|pulling|unpack) image.*(dial tcp|failed to do request)']
  meaning: the image is not on the node, and the node cannot reach the quoted registry
  repair: Check the node's DNS, firewall and proxy. If a mirror should have answered, check registries.yaml and read containerd.log, because only the last endpoint's error is shown. Without a registry, put this version's archives, including the CNI's, into agent/images and empty the .cache.json there.
  effects: [harmless]
  restart: Then restart RKE2 if you have added archives.
  source: rancher/rke2-docs:docs/install/private_registry.md
  is_wrapper: true
