name: beside the labelled Secret there is an empty one from `argocd repo add --password`
phase: g
expect: {G.5: FAIL, G.9: BLOCKED}
objects:
  - kind: Secret
    namespace: argocd
    name: repo-2163478231
    merge:
      metadata:
        annotations: {managed-by: argocd.argoproj.io}
        labels: {argocd.argoproj.io/secret-type: repository}
      data:
        type: Z2l0
        url: aHR0cHM6Ly9naXRodWIuY29tL3dldG9waS1wbGF0Zm9ybS9pbmZyYXN0cnVjdHVyZS5naXQ=
