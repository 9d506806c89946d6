# Known causes: admission webhooks, policies and permissions.
# __init__.py describes the format.

default_logs: [cluster]

pod-security:
  match: ['violates podsecurity']
  meaning: Pod Security Admission refuses the pod, as it does in most namespaces under a CIS profile
  repair: Give the pod the quoted securityContext in its workload's manifest or chart values. If it needs those privileges, set the label pod-security.kubernetes.io/enforce=privileged on its namespace only, or exempt that namespace in a file of your own that `pod-security-admission-config-file` names.
  effects: [changes-etcd]
  source: SUSE KB 000021724
rancher-namespace-webhook:
  match: ['rancher\.cattle\.io\.namespaces" denied the request: unauthorized']
  meaning: Rancher's webhook does not let this account set a namespace's Pod Security labels
  repair: Bind the pod's service account to a ClusterRole with the verb `updatepsa` on `projects` in the group management.cattle.io.
  effects: [changes-etcd]
  source: SUSE KB 000021994
webhook-blocks-start:
  match: ['failed calling webhook|admission webhook "\S+" denied']
  logs: [journal]
  meaning: an admission webhook does not answer or refuses a change that RKE2 makes while it starts, so RKE2 exits
  repair: The webhook's pods may not run until RKE2 does, but the API server is up. Save the quoted webhook's configuration, and exempt the quoted namespace or object from it, or remove it until RKE2 has started.
  effects: [changes-etcd]
  source: rancher/rke2#1054
  when: fatal
webhook-certificate:
  match: ['failed calling webhook.*x509: ']
  logs: [journal, cluster]
  meaning: the API server does not accept an admission webhook's certificate
  repair: If the error is about a date, check the servers' clocks first. Otherwise have the tool that installed the webhook renew its certificate and the caBundle in its webhook configuration.
  effects: [changes-etcd]
  source: SUSE KB 000020415
secret-webhook:
  match: ['failed calling webhook "[^"]*secrets?"']
  logs: [journal]
  meaning: an admission webhook for Secrets does not answer, so RKE2 cannot store node passwords or its own Secrets
  repair: Repair the quoted webhook. If its pods cannot run until this node works, save its configuration, and exempt kube-system from it until then.
  effects: [changes-etcd]
  source: rancher/rke2#4266
  is_symptom: true
webhook-without-backend:
  match: ['failed calling webhook.*(no endpoints? available|service "\S+" not found|connection refused)']
  logs: [journal, cluster]
  meaning: an admission webhook has no running backend, so the requests that it covers are refused
  repair: Repair the pods behind the quoted Service. If their application was uninstalled, save its webhook configuration and then remove that.
  effects: [changes-etcd]
  source: SUSE KB 000021315
  is_symptom: true
pod-unreachable-from-api:
  match: ['(failed calling webhook|failing or missing response from).*(timeout exceeded|i/o timeout|timed out|deadline exceeded|no route|code 502)']
  meaning: the API server gets no answer from the pod behind a webhook or an aggregated API
  repair: If that pod is Ready, check that it listens on the Service's target port, because RKE2 also reports a closed port as code 502. Then check NetworkPolicies, NO_PROXY, the hosts' firewalls and the pod network from the servers to its node, which `rke2-acceptance network` tests.
  by_premise:
    tunnel: check the tunnel's UDP port between the nodes (by default 8472, 4789 with Calico, or 6081 with Geneve), and checksum offloading on its interface.
    native-routing: check that each node has a route to the other nodes' pod ranges, and that the network between them passes the pods' addresses.
  effects: [harmless]
  source: rancher/rke2-docs:docs/known_issues.md
  is_symptom: true
ingress-snippets:
  match: ['snippet directives are disabled', 'contains risky annotation']
  meaning: ingress-nginx refuses snippet annotations, which newer versions do by default
  repair: 'Replace the snippet with ordinary annotations. If you trust everyone who can create an Ingress, you can instead set `controller.allowSnippetAnnotations: true` and `controller.config.annotations-risk-level: Critical` in the chart''s values. Snippets can read the controller''s Secrets.'
  by_premise:
    packaged-nginx: set the values in the HelmChartConfig rke2-ingress-nginx.
  effects: [changes-etcd]
  source: kubernetes/ingress-nginx#13095
run-as-non-root:
  match: ['has runasnonroot and image']
  meaning: the pod must not run as root, and its image names root or a user that is not a number
  repair: Set a numeric runAsUser other than 0 in the pod's securityContext. If it needs root and a policy has added runAsNonRoot, exempt this workload from that policy.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/kubelet/kuberuntime/security_context_others.go
permission-missing:
  match: ['user "system:serviceaccount:\S+" cannot \w+ resource']
  meaning: the quoted service account lacks a permission
  repair: Check that the chart's roles and bindings exist, name the account's namespace, and are of the same version as the image. Otherwise, in the chart or manifest, grant the account only the quoted verb on the quoted resource.
  effects: [changes-etcd]
  source: kubernetes/apiserver:pkg/endpoints/handlers/responsewriters/errors.go
