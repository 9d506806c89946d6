# Known causes: the jobs that install Helm charts.
# __init__.py describes the format.

default_logs: [cluster]

helm-release-stuck:
  match: ['cannot re-?use a name that is still in use', 'another operation \(install/upgrade/rollback\)', 'has no deployed releases']
  meaning: an interrupted operation has left Helm's record of the release in a state from which the job cannot go on
  repair: Find the stuck revision with `helm history`. Do not uninstall the release. If the chart's `failurePolicy` is `retry`, leave it, and let the job try again first.
  effects: [harmless]
  source: SUSE KB 000021581
  disruptive:
    steps: 'If the policy is unset or `reinstall`, set it to `abort`, so that the job does not reinstall the chart. Save the Secret sh.helm.release.v1.NAME.vREVISION of the stuck revision and delete that Secret, and likewise the earlier ones if none is deployed. Once the job has succeeded, set the policy back.'
    effects: [changes-etcd]
    requires: [installer-is-idle]
helm-waits-for-operator:
  match: ['failure policy is ''\w+''.*waiting for operator']
  meaning: an earlier attempt has failed, and the failure policy keeps the job from trying again
  repair: Read the earlier error with `helm history`, and correct it. Do not change the policy to `reinstall`, which would uninstall the release first.
  effects: [changes-etcd]
  source: k3s-io/klipper-helm:entry
  disruptive:
    steps: Return to the last good revision with `helm rollback`, which may replace the release's pods. The job then upgrades it.
    effects: [changes-etcd, stops]
    requires: [installer-is-idle]
helm-ownership:
  match: ['cannot be imported into the current release']
  meaning: an object of the chart already exists and does not belong to this release
  repair: If another release provides it, turn that part off in one of the two charts. Otherwise give the object the quoted label and annotations, so that Helm adopts it. Do not delete a CRD, because its objects go with it.
  removal: A chart of RKE2 that was never installed can instead be listed under `disable`.
  effects: [changes-etcd]
  source: helm/helm:pkg/action/validate.go
crd-stored-version:
  match: ['status\.storedversions\S* invalid value']
  meaning: the chart's CRD lacks the quoted version, in which the cluster has stored objects of that kind
  repair: 'First save all objects of the chart''s CRDs, because a reinstall can delete them. With the earlier CRD, rewrite the objects in a version that the new one has, and then take the quoted version out of the CRD''s `status.storedVersions`. Do not delete the CRD.'
  by_premise:
    helm-controller: 'set `failurePolicy: abort` in its HelmChartConfig before you change anything else, and do not delete the HelmChart.'
  effects: [changes-etcd]
  source: rancher/rke2-charts#729
helm-apply-conflict:
  match: ['conflict occurred while applying object', '(installation|upgrade) failed: .*apply failed with \d+ conflict']
  meaning: the quoted field was changed outside Helm, and Helm 4 does not overwrite a field that another manager owns
  repair: If the change should stay, put it into the chart's values.
  by_premise:
    helm-controller: 'you can let Helm take the field back with `forceConflicts: true` in the spec of the HelmChartConfig or the HelmChart, if this release of RKE2 has that field. Do not delete the HelmChart, which would uninstall the release.'
  effects: [changes-etcd]
  source: k3s-io/helm-controller#343
helm-removed-api:
  match: ['manifest contains removed kubernetes api']
  meaning: Helm's record of the release has an API that this version of Kubernetes no longer serves
  repair: Save the release's Secret, and rewrite the record with Helm's plugin mapkubeapis.
  effects: [changes-etcd]
  source: helm/helm:pkg/action/upgrade.go
argocd-crd-missing:
  match: ['no matches for kind "?applicationset\b', 'could not find the requested resource \(\w+ applicationsets\.argoproj\.io']
  meaning: Argo CD's ApplicationSet CRD is missing, usually because it is too large for a client-side apply
  repair: Split the CRD applicationsets.argoproj.io out of the manifest of the installed version, and apply it with `kubectl apply --server-side`. The controller then starts by itself.
  effects: [changes-etcd]
  source: argoproj/argo-cd:docs/operator-manual/upgrading/3.2-3.3.md
kind-missing:
  match: ['no matches for kind']
  logs: [journal, cluster]
  meaning: the cluster does not serve the quoted kind in that version
  repair: Install its CRD first, or repair whatever should have installed it. A very large CRD needs `kubectl apply --server-side`. If the kind is optional or Kubernetes has dropped it, turn that feature off or use a newer version.
  effects: [changes-etcd]
  source: kubernetes/apimachinery:pkg/api/meta/errors.go
helm-kubernetes-version:
  match: ['chart requires kubeversion']
  meaning: the chart does not support the version of the API server that answered
  repair: During an upgrade, finish upgrading all servers, and the job then succeeds. Otherwise choose a version of the chart that supports this Kubernetes.
  effects: [changes-etcd, stops]
  source: helm/helm:pkg/action/action.go
service-address-taken:
  match: ['provided (ip|port) is already allocated']
  logs: [journal, cluster]
  meaning: another Service already has the cluster IP or the node port that this one needs
  repair: Find it with `kubectl get services -A`. If an earlier version of the chart left it behind under another name, install an RKE2 release that corrects the chart, or save that Service and delete it. Its address then does not answer until the job has run again. If it belongs to something else, give one of the two another address or port.
  effects: [changes-etcd]
  source: rancher/rke2#5492
helm-values:
  match: ['failed to parse /config/', 'values don''t meet the spec', 'yaml parse error on', '^error: (?!.*\bcrds?\b).*(execution error at|template: \S+/templates/|failed: \S+/templates/\S+:\d)', '^error: (installation|upgrade) failed: .*(cannot unmarshal|error validating data| is invalid: (?!status\.|.*field is immutable))']
  meaning: the chart's values are invalid, or do not fit this version of the chart
  repair: Correct the chart's values at their source.
  by_premise:
    helm-controller: they are the `valuesContent` of the HelmChartConfig or the HelmChart, in server/manifests on every server or in Rancher. Do not delete the HelmChart, which would uninstall the release.
  effects: [changes-etcd]
  source: helm/helm:pkg/cli/values/options.go
helm-immutable-field:
  match: ['upgrade failed: .*field is immutable']
  meaning: the new chart or its values change a field that cannot be changed on the existing object
  repair: Set the chart's values so that the quoted field keeps its present value. If it has to change, plan to replace that one object, which interrupts what it serves.
  effects: [changes-etcd, stops]
  source: kubernetes/apimachinery:pkg/api/validation/objectmeta.go
helm-hook:
  match: ['(pre|post)-upgrade hooks failed', 'failed (pre|post)-install']
  meaning: one of the chart's hook Jobs does not finish
  repair: Read the events and the log of that Job's pod in the release's namespace. It often lacks its image or a node that it tolerates.
  effects: [harmless]
  source: helm/helm:pkg/action/upgrade.go
  is_symptom: true
helm-repository:
  match: ['is not a valid chart repository']
  meaning: Helm cannot fetch the chart's repository
  repair: Check the repository's address, CA and credentials, and that pods can resolve and reach it, through the proxy if there is one.
  by_premise:
    helm-controller: those settings are `repo`, `repoCA` and `authSecret` in the HelmChart.
  effects: [harmless]
  source: helm/helm:pkg/cmd/repo_add.go
  is_wrapper: true
  inner_error: ['index\.yaml : 40\d']
