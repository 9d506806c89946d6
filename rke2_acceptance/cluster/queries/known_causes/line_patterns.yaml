# How to treat log lines that name no cause. __init__.py describes the form of the patterns.

# These lines say nothing about this node's failure, unless the program exits with them.
harmless:
  # They are about other machines, or about workloads.
  - 'tls handshake error from|sending http\S* \d+ response|unable to authenticate the request'
  - 'unable to verify (password|hash) for node|proxy error: write failed'
  - 'pod="(?!kube-system/|calico-system/)|,namespace:(?!kube-system|calico-system|.*failed to find plugin)'
  - '^"?pullimage (?!.*(rancher|pause))|certificate \S+ will expire|sending 5\d\d response'
  - '^cleanup warnings|shim disconnected|secret-encrypt error id'
  - 'mountvolume(?!.*pod "(etcd|kube-apiserver)-.*hostpath type check)|orphaned pod|probe failed|execsync|nameserver limits'
  - '^operation for "(?!.*hostpath type check)|no need to create a mirror pod|^copy shim log|partial failure issuing'
  - '^error while processing event.*no such file|failed to process watch event'
  - 'openapi|metrics\.k8s\.io|error syncing '''
  - '^rejected by webhook|failing open|^error resolving \S+/|when try to find (container|sandbox)'
  - '^"unhandled error" err="failed calling webhook'
  # Every start prints them.
  - 'failed to unmarshal output for command: init|checkpoint is not found|fetch coredns config map'
  - '^\[[+-]\]|check failed: (healthz|livez|readyz)|^(healthz|livez|readyz) check failed'
  - '^\+ (?!.*nm-cloud-setup)|^running |^flag |has been deprecated|not running in cis|failed to get unit file state'
  - 'failed to load runtime image \S+ from tarball|found invalid file under data directory'
  - 'does not include a ca hash|^unknown flag \S+ found in|^modprobe: |failed to load kernel module'
  - 'failed to set sysctl|left-over process|remains running after|usually indicates unclean'
  - 'skip(ping)? (loading )?plugin|devmapper|tracing processor|failed to load cni during init'
  - 'registration of the \w+ container factory|image garbage collection failed once'
  - 'failed to read data from checkpoint|may not have completed yet|pleg has yet to be successful'
  - 'skipping api |failed to check if we have separate container filesystem|flexvolume'
  - 'runtimeconfig from runtime service|unable to find data in memory cache" mountpoint'
  - 'failed to get the info of the filesystem|\.docker/config\.json|not found in tarball'
  - 'failed to set rlimit|failed to get the kubelet''s cgroup|could not construct pre-rendered'
  - 'found stale data, removed|unable to remove old endpoints|failed to reload cni configuration'
  - 'failed to start \w+ module|snapshotter\S* ?(aufs|btrfs|zfs) (error|in metadata)|active 2562047h'
  # etcd recovers from these, or prints them whenever it is busy.
  - '^repair(ing|ed)|snap file is corrupt|failed to read a snap file|^request stats|^trace\['
  - '^apply request took too long|check file permission|failed to (detect|update) storage'
  # A healthy etcd logs this every 30 seconds while it still needs its oldest WAL file.
  - '^failed to lock file.*file already locked'

# These lines only accompany the one that has the cause.
accompanying:
  - '^\[signal sig|^unexpected fault address|^failed to start (rke2|k3s|rancher|lightweight)'
  - 'failed with result ''(?!oom-kill)|process exited, code=exited, status=\d\d?/|service failed\.$'
  - 'entered failed state|start request repeated too quickly|finished without leader elect'
  - 'shutdown request received$|context canceled["}]*$|server stopped$|server closed$'
  - '\.service changed \S+ -> |^job \S+ finished|^job for \S+ failed'
  # They explain no failed start, but a restore must not pass while they recur.
  - 'failed to process config|failed to sync etcd snapshots'

# These errors belong to a client, a workload or an optional step, and the program goes on. They are
# never given a known cause, and are quoted only if nothing better explains a failed start.
secondary:
  - '^failed to authenticate request from|failed calling webhook(?!.*(register|nodes|secret))'
  - '^unable to reconcile with remote datastore|^skipping cluster configuration validation'
  - '^failed to get image from endpoint|s3 client|snapshot.* (to|from) s3'
  - '^"?can''t open.*port|failed to find cpuset cgroup, you may'

# These lines only say that something else is not up. They count only if they have a known cause.
waiting:
  - '(127\.0\.0\.1|\[::1\]|localhost):\d+: (connect: connection refused|read: connection reset|i/o t)'
  - '(127\.0\.0\.1|\[::1\]|localhost):\d+\S* (eof|net/http|context deadline|unexpected eof)'
  - 'containerd\.sock: connect: (no such file|connection refused)'
  - '500 internal server error|502 bad gateway|503 service unavailable|: starting"?$'
  - '(runtime core|apiserver|server) not ready|apiserver disabled|node not ready|transport is not ready'
  - '^(pod|container) for \S+ not (synced|found)|waiting for (cri connection|containerd startup)'
  - 'retrying of unary invoker|auto sync endpoints|for learner management|addrconn\.createtransport'
  - 'failed to (test|get) (data store|temporary data store|etcd).*(deadline exceeded|canceled)'
  - 'failed to get (recorded learner|apiserver address|etcd client urls)|datastore is not started'
  - 'remotedialer|failed to connect to proxy|error writing ping|tunnel (server|endpoints|authorizer)'
  - '^(shutdown request received: )?\S+ exited: (exit status \d+|<nil>|signal: terminated)"?$'
  - '^rejected connection|server is not ready$|not an metav1\.status|use of closed network conn'
  - 'nodes? "[^"]*" not found|have not yet been read|update node status exceeds retry count'
  - 'network plugin returns error|cni plugin not initialized|no network config found'
  - 'crashloopbackoff|code = notfound|failed (creating a|to get status for|deleting a) (mirror )?pod'
  - 'failed to (list|watch) \*|"failed to watch"|unable to write event|watch of \S+ ended'
  - '(retrieving|update|release) (resource )?lock|failed to renew lease|for caches to sync'
  - 'unable to handle the request|polling for api server|waiting for (control-plane node|apiserver)'
  - 'failed to publish local member|etcdserver: (request timed out|leader changed|server stopped)'
  - 'handler timeout|post-timeout activity|stats" err=|container stats|from failed (dial|health)'
  - 'timed out waiting for (the condition|read index)|failed to initialize csinode'
  - 'timeout or abort while|apiserver was unable to write|^"unhandled error".*(deadline|cancel)'
  - 'rpc not supported for learner|learner member which is in sync|object has been modified'

# No wait ends these errors, so a line that has one counts even if it is among those above.
lasting:
  - 'x509: |bad certificate|does not match any of|unauthorized|provide credentials|permission denied'
  - 'no such host|no route to host|network is unreachable|proxyconnect|unknown service runtime'
  - 'operation not permitted|input/output error|cannot allocate memory|too many open files'
  - 'is malformed|corrupted|cacher.*unexpected eof|oci runtime create failed'
  - 'database is locked|conversion webhook|failed to decrypt|unable to transform key|unable to decode'
  - 'server misbehaving|cannot assign requested address|http response to https client'
  # Another machine does not answer. RKE2's service range and pod range are left out.
  - 'dial tcp (?!127\.|\[::1\]|localhost|10\.4[23]\.)\S+ (connect: connection timed out|i/o timeout)'

# A server cannot start without these pods, so their errors come before those of other pods.
essential_pods: '(kube-system/|name:|pod ")(etcd|kube-apiserver)\b'

# These lines of the journal say in which log the cause is, the most definite one first.
pointers:
  containerd: 'containerd exited|waiting for containerd startup'
  kubelet: 'kubelet exited'
  etcd: 'waiting for etcd|failed to test (data store|etcd)|(pod|container) for etcd not'
  kube-apiserver: 'waiting for api ?server|(pod|container) for kube-apiserver not'

# With these lines a program gets past a stage of its start, so its earlier errors are over.
progress:
  journal: 'containerd is now running|data store connection ok|(etcd|api) server is now running'
  containerd: 'containerd successfully booted'
  kubelet: 'successfully registered node|event="nodeready"|just became ready'
  etcd: 'ready to serve client requests'
  kube-apiserver: 'serving securely on'

# The remaining patterns are for pods' logs, for messages, and for the journal of a running RKE2.

# These lines record a client's request or query, which may be personal data. They are never quoted.
requests:
  - '\b(get|head|post|put|patch|delete|options|connect) \S+ http/\d|^\S+ - \S+ \[|^\S+ - \[\S+\] - '
  - ', client: \S+,|\[client [\da-f.:]+|, request: "|modsecurity: |"[a-z0-9]+ in \S+ (udp|tcp) '
  - '\b(remote|client)[_-]?(addr|address|ip|host|user)"?[=:]|\b(request[_-]?(uri|path|method)|(http_)?user[_-]?agent)"?[=:]'
  - '^(?=.*\bmethod"?[=:])(?=.*\b(uri|url|path)"?[=:])|tls handshake error from'
  - '^\[?(\d+\.){3}\d+(:\d+)?\]? |\b(get|head|post|put|patch|delete) /\S*"? \d{3}\b'

# Pods that work print these lines too, or print them whenever they are stopped.
harmless_in_pods:
  - '^(uninstalling|resetting|upgrading) .*(chart|failed.?|failed state)$|^previous helm job was'
  - '^error: exit status \d+$|^nginx: configuration file \S+ test failed'
  - '^error: no repo(sitories| named)|^error: release: not found|^error: plugin "\S+" exited'
  - 'neither --kubeconfig nor --master|^flag:? --|(is|has been) deprecated|no files matching import glob'
  - 'context canceled["}]*$|server closed$|use of closed network conn|object has been modified'
  - '^goroutine \d|^\[signal sig|^created by |^\S+\((0x|\{|\.\.\.|\)$)|^exit status \d+$|^usage:|^traceback '
  - '^[\w-]+: (true|false|\d+|""|null)$|^--[\w-]+=|^info: (environment|arguments): |\b0 (errors?|failed)\b|nameserver limits'
  - 'configuration may be incomplete or incorrect|failed to load kernel module|using iptables proxy|error cleaning up nftables rules'
  - '^calico node failed to start|^terminating$|does not have any active endpoint'
  # Every replica that is not the leader logs these.
  - '^"?(failed to acquire lease|lock is held by)(?!.*err)'

# A wrapper that has one of these errors has failed to reach something.
connection_errors:
  - 'dial (tcp|udp)|no such host|server misbehaving|(could not|couldn''t) resolve|failed to connect'
  - 'timeout|timed out|deadline exceeded|connection (refused|reset)|no route|unreachable|\beof\b'
  - 'x509: |\btls: |\bssl\b|http response to https client'

# These messages only repeat that something has failed.
vague:
  - '^back-off (\S+ )?restarting failed container|^back-off pulling image "[^"]*"$'
  - '^(error: )?(imagepullbackoff|errimagepull|crashloopbackoff|error)$'
  - '^containers with (unready|incomplete) status|^pod sandbox changed|nameserver limits'
  - 'does not have minimum availability|has timed out progressing|reached the specified backoff limit'

# The errors in the journal of a running RKE2 that belong to each topic.
topics:
  snapshots: '^(?!.*(snapshotter|snapshot-(controller|validation)|volumesnapshot)).*(snapshot|\bs3\b)'
  manifests: 'failed to process (config|\S+/manifests/)|error syncing .*helm-controller'
