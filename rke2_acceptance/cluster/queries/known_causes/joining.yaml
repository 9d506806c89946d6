# Known causes: tokens, certificates and joining a cluster.
# __init__.py describes the format.

default_logs: [node]

token-of-datastore:
  match: ['encrypted with different token']
  meaning: the server's token is not the one that encrypts the cluster's bootstrap data
  repair: Set `token` to the cluster's current one in every configuration file, and keep earlier tokens for older snapshots. Do not delete the database.
  effects: [harmless]
  edits: setting
  source: rancher/rke2#6250
token-of-other-ca:
  match: ['token ca hash does not match']
  meaning: the token belongs to another cluster or CA than the server that the node contacts
  repair: Check that `server` leads only to this cluster, and copy `token` from a running server (server/token for a server, server/agent-token for an agent).
  effects: [harmless]
  edits: in-part
  restart: Then restart {unit}.
  source: k3s-io/k3s:pkg/clientaccess/token.go
token-malformed:
  match: ['invalid token (format|ca hash length)', 'token (must not be empty|is required)', 'failed to normalize (server )?token']
  logs: [journal]
  meaning: the join token is missing or incomplete
  repair: Copy `token` from a running server (server/token for a server, server/agent-token for an agent).
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: k3s-io/k3s:pkg/clientaccess/token.go
server-is-api-port:
  match: ['cacerts"?: (401 )?unauthorized', 'failed to get ca certs: unauthorized']
  meaning: '`server` leads to something that demands a login, usually the Kubernetes API (6443) instead of the supervisor (9345)'
  repair: Use port 9345 in `server` and behind the load balancer.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: rancher/rke2#165
server-speaks-http:
  match: ['failed to get ca certs.*(400 bad request|http response to https client)']
  logs: [journal]
  meaning: '`server` leads to something that handles HTTP itself instead of passing TLS on to a supervisor'
  repair: Let the load balancer pass port 9345 through as plain TCP, and check the port in `server`.
  effects: [harmless]
  edits: in-part
  source: rancher/rke2#3033
token-of-agent:
  match: ['/v1-(rke2|k3s)/(server-)?bootstrap: 403 forbidden', 'failed to bootstrap cluster data: forbidden']
  meaning: the cluster does not let this node join as a server, usually because its token is only good for agents
  repair: Set `token` to the content of server/token on a running server. The agent token and tokens from `rke2 token create` cannot join a server. If the token is right, check that no proxy answers for `server`.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: rancher/rke2-docs:docs/security/token.md
token-rejected:
  match: ['/v1-(rke2|k3s)/\S+ 401 unauthorized', '^(?!.*/v2/).*(from server|configuration|bootstrap|preparing server).*(not authorized|401:? unauthorized)']
  meaning: the server rejects the node's token or client certificate
  repair: Copy `token` from a running server (server/token for a server, server/agent-token for an agent).
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: k3s-io/k3s:pkg/clientaccess/token.go
server-url:
  match: ['only https:// urls are supported', 'invalid server url', '--server is required']
  meaning: '`server` is missing or is not an https:// URL'
  repair: Set `server` to the https:// URL of a running server with port 9345.
  effects: [harmless]
  edits: setting
  restart: Then restart {unit}.
  source: k3s-io/k3s:pkg/clientaccess/token.go
node-password:
  match: ['node password rejected', 'unable to verify local node password.*hash does not match']
  meaning: the cluster knows this node name with another password, as after a reinstall or with a duplicate host name
  repair: If another live machine has this name, set a unique `node-name`. Otherwise restore /etc/rancher/node/password.
  removal: If that file is lost, delete the node's Secret NAME.node-password.rke2 in kube-system.
  effects: [changes-etcd]
  edits: in-part
  source: k3s-io/k3s#6054
certificate-expired:
  match: ['^(?!.*webhook).*certificate has expired']
  meaning: a certificate has expired, or the host's clock is wrong
  diagnose: date -u
  repair: Check the clock first. If the certificate is RKE2's, restart RKE2 where it is, one server at a time. If port 9345 still serves it, remove the Secret rke2-serving and dynamic-cert.json, and restart again. Keep the CA files.
  effects: [changes-etcd, stops-node, deletes]
  source: rancher/rke2#8379
certificate-unreadable:
  match: ['failed to find any pem data|failed to parse certificate pem data|does not contain (a|any) valid rsa or ecdsa']
  meaning: a certificate or a key that {program} reads is empty or is not in PEM format
  repair: Look for empty files in server/tls and agent, and check the certificates that the settings name. Restore the damaged file from a backup. Do not delete or regenerate a CA.
  effects: [deletes]
  source: golang/go:src/crypto/tls/tls.go
  when: fatal
certificate-name:
  match: ['(ca cert validation failed|connect to proxy).*certificate is (valid for|not valid for)']
  meaning: the server's certificate lacks the name or address by which this node contacts it
  repair: Add it to `tls-san` on the servers.
  effects: [harmless]
  edits: server-setting
  restart: Then restart them one at a time.
  source: k3s-io/k3s:pkg/clientaccess/token.go
certificate-authority:
  match: ['(cacerts|:6443|:9345|:6444).*signed by unknown authority']
  meaning: the server's certificate is not from the CA that this node trusts
  repair: Check that `server` leads only to this cluster, that no load balancer or proxy terminates TLS, and that the node has no data of an earlier cluster.
  effects: [harmless]
  source: k3s-io/k3s:pkg/clientaccess/token.go
server-name-unknown:
  match: ['failed to get ca certs.*lookup ']
  meaning: the host cannot resolve the name in its `server` or of its proxy
  repair: Correct the name, its DNS record or the host's resolver.
  effects: [harmless]
  source: k3s-io/k3s:pkg/clientaccess/token.go
proxy-in-the-way:
  match: ['failed to get ca certs.*(proxyconnect|": (forbidden|proxy authentication required|bad gateway|service unavailable|gateway time-?out))']
  meaning: the node's requests to the servers go to an HTTP proxy, which does not pass them on
  repair: Add the servers' names and addresses to NO_PROXY in the environment file of {unit}.
  effects: [harmless]
  restart: Then restart it.
  source: rancher/rke2-docs:docs/advanced.md
etcd-through-proxy:
  match: [':23(79|80)\S*: (proxyconnect|forbidden|proxy authentication required|bad gateway|service unavailable|gateway time-?out)', 'retrying of unary invoker.*failed to do connect handshake', 'health check for peer \w+ could not connect: forbidden']
  logs: [journal, etcd]
  meaning: the connections to the other servers' etcd go to an HTTP proxy, which does not pass them on
  repair: Add the network of the servers to NO_PROXY in the environment file of {unit} on every server.
  effects: [harmless]
  restart: Then restart it here first, and afterwards on one server at a time while etcd can do without that server.
  source: k3s-io/k3s#9227
proxy-unreachable:
  match: ['proxyconnect tcp|(could not|couldn''t) resolve proxy|(cannot|unable to) connect to proxy']
  logs: [cluster]
  meaning: the request is sent to an HTTP proxy, which cannot be resolved or reached
  repair: Correct HTTP_PROXY and HTTPS_PROXY, or add the quoted destination to NO_PROXY if it needs no proxy. RKE2, containerd and the static pods take them from the unit's environment file when RKE2 starts, and other pods from their own `env`.
  effects: [harmless]
  source: golang/go:src/net/http/transport.go
proxy-refuses:
  # Go reports a proxy's answer to CONNECT as a bare status text after the quoted URL.
  match: ['\b(get|head|post|put) "https://[^"]*": (forbidden|proxy authentication required|bad gateway|service unavailable|gateway time-?out)(?!:)', 'connect tunnel failed|from proxy after connect']
  logs: [cluster]
  meaning: the request is sent to an HTTP proxy, which does not pass it on
  repair: Add the quoted destination to NO_PROXY if it is internal, or else allow it on the proxy and check the proxy's credentials. RKE2, containerd and the static pods take NO_PROXY from the unit's environment file when RKE2 starts, and other pods from their own `env`.
  effects: [harmless]
  source: golang/go:src/net/http/transport.go
supervisor-unreachable:
  match: ['failed to get ca certs(?!.*(127\.0\.0\.1|\[::1\]|localhost):(9345|6443)).*(reset by peer|refused|no route|timeout|deadline|eof|unreachable)', ':6444/(cacerts|v1-).*client\.timeout exceeded']
  meaning: the node cannot reach a supervisor on port 9345 at the address in its `server`
  repair: Check that `server` names a running server, and that the firewall and the load balancer pass port 9345.
  effects: [harmless]
  source: rancher/rke2#3275
  can_follow_from_closed_port: true
# No line shows this one. It replaces a failed connection whose port is measured to be open.
ports-are-open:
  meaning: the node's requests to the servers fail although their ports are open, so the fault lies behind the connection, or is over
  repair: Every tested port of the servers accepts this node's connections now. If the error goes on, check that `server` and the load balancer lead to port 9345 of another, running server, and check the MTU and NO_PROXY in the environment file of {unit}.
  effects: [harmless]
  source: rancher/rke2-docs:docs/install/requirements.md
critical-settings:
  match: ['critical configuration']
  meaning: a setting that must be equal on all servers differs on this one
  repair: Give this server the value that the others have. Do not change the others.
  effects: [harmless]
  restart: Then restart {unit}.
  source: k3s-io/k3s#6448
newer-than-datastore:
  match: ['newer than datastore']
  meaning: the quoted files differ from the cluster's copies, and are newer
  repair: Keep a copy of them. If passwd is among them, take back any change of `agent-token`, and if no `token` is set, set it to the content of server/token. If encryption-config.json is among them, first make sure that no Secret depends on a key that only this file has.
  effects: [harmless]
  edits: in-part
  source: rancher/rke2#4034
  disruptive:
    steps: Move them out of the data directory, and restart {unit}, which writes the cluster's copies.
    effects: [deletes, stops-node]
    requires: [node-is-down]
reset-setting-left:
  match: ['remove the cluster-reset flag', 'restart without --cluster-reset']
  meaning: RKE2 is still started with `cluster-reset`
  repair: Remove `cluster-reset` and its restore path from the configuration and the unit. The reset has made this server a cluster of its own. Before you start {unit}, decide whose data to keep. The other etcd servers must be down, or there will be two clusters. "Two etcd clusters" in docs/troubleshooting.md has the steps. Do not delete the file reset-flag.
  effects: [starts]
  edits: in-part
  source: k3s-io/k3s:pkg/cluster/managed.go
