# Errors that mean the same in every program. They are tried only for a line that was already
# chosen and has no other cause. A meaning must claim no more than the error itself proves.
# __init__.py describes the format.

certificate-for-other-name:
  match: ['x509: (certificate is (not )?valid for|cannot validate certificate for)']
  meaning: the certificate at the quoted address is for another name, so it lacks this name or something else answers, such as a proxy
  repair: If the quoted names belong to a proxy, add the address to NO_PROXY, and to CONTAINERD_NO_PROXY if that is set, because CNI plugins inherit it. Otherwise use one of those names, or issue the certificate again with the missing one.
  effects: [changes-etcd]
  source: golang/go:src/crypto/x509/verify.go
  is_general: true
certificate-untrusted:
  match: ['x509: certificate signed by unknown authority']
  meaning: '{program} does not trust the CA of the certificate that it is shown'
  repair: Check that the right server answers, and that it sends its intermediate certificates. Then give the client the CA of that server, or of the proxy that inspects TLS.
  effects: [changes-etcd]
  source: golang/go:src/crypto/x509/verify.go
  is_general: true
certificate-out-of-date:
  match: ['x509: certificate has expired']
  meaning: the certificate in the quoted error has expired, or the node's clock is wrong
  repair: Check the node's clock first. If it is right, renew that certificate.
  effects: [changes-etcd]
  source: golang/go:src/crypto/x509/verify.go
  is_general: true
name-unresolved:
  match: ['lookup \S+( on \S+)?: (no such host|server misbehaving)']
  meaning: DNS does not resolve the quoted name
  repair: Check the name, and that its Service or DNS record exists. For a name outside the cluster, or if the server is "misbehaving", check the node's resolver, to which CoreDNS forwards. Pods do not see the node's /etc/hosts.
  effects: [changes-etcd]
  source: golang/go:src/net/net.go
  is_general: true
address-unreachable:
  match: ['dial tcp (?!127\.|\[::1\]|localhost)\S+:\d+: (i/o timeout|connect: (connection (refused|timed out)|no route|network is unreachable))']
  meaning: '{program} cannot connect to the quoted address'
  repair: Check that the address is right and that its server runs. Then check the route, firewalls and NetworkPolicies on the way, and whether the connection needs a proxy.
  effects: [changes-etcd]
  source: golang/go:src/net/dial.go
  is_general: true
storage-failing:
  match: ['/\S+: (input/output error|structure needs cleaning|stale (nfs )?file handle)']
  meaning: the disk, volume or network file system of the quoted path is failing or disconnected
  repair: Find the device or the server in the kernel's log on that node, and repair its connection. Back up its data before any check of the file system.
  effects: [stops]
  source: golang/go:src/syscall/zerrors_linux_amd64.go
  is_general: true
path-read-only:
  match: ['/\S+: read-only file system']
  meaning: the quoted path is on a read-only file system
  repair: If it is read-only by design, as on an immutable system or with readOnlyRootFilesystem, configure a writable path or volume. Otherwise look for disk errors in the kernel's log.
  effects: [changes-etcd]
  source: golang/go:src/syscall/zerrors_linux_amd64.go
  is_general: true
process-limit:
  match: ['failed to create new os thread|newosproc|(fork|pthread_create)\b.*resource temporarily unavailable']
  meaning: '{program} has reached a limit on processes and threads'
  repair: Look for a program that leaks them. If there is none, raise the limit that was reached, which is the kubelet's podPidsLimit, the unit's TasksMax or kernel.pid_max.
  effects: [harmless]
  source: golang/go:src/runtime/os_linux.go
  is_general: true
program-format:
  match: ['^exec \S+: exec format error']
  meaning: the image's program is built for another architecture than the node's, or its file is empty or damaged
  repair: Use an image for the node's architecture. If the same image works on other nodes of that architecture, this node's copy is damaged and has to be pulled again.
  effects: [changes-etcd]
  source: golang/go:src/syscall/zerrors_linux_amd64.go
  is_general: true
