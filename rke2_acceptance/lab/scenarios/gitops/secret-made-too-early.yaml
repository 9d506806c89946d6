name: the credential was created before the encryption was checked
phase: g
expect: {G.3: UNKNOWN, G.9: BLOCKED}
objects:
  - kind: Secret
    namespace: argocd
    name: repo-infra-https
    merge:
      metadata:
        creationTimestamp: "2026-08-29T10:00:00Z"
        labels: {argocd.argoproj.io/secret-type: repository}
        uid: 0c5d7f5e-1111-4222-8333-944455566677
      data:
        type: Z2l0
        url: aHR0cHM6Ly9naXRodWIuY29tL3dldG9waS1wbGF0Zm9ybS9pbmZyYXN0cnVjdHVyZS5naXQ=
        username: Ym94LWRheHRlcg==
        password: bGFiLW9ubHk=
