# Tries the suite against a real RKE2: see docs/first-contact.md.
# RKE2 gets a virtual machine on the runner, because a restore refuses to run on its own server.
# That also keeps it apart from the runner's Docker, containerd, swap and GitHub token.
name: first contact

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    # Naming the shell turns on pipefail.
    shell: bash

jobs:
  first-contact:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        channel: [stable, latest]
    env:
      PYTHON: python3.15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
          cache: pip
          cache-dependency-path: requirements/*.lock
      - run: make .venv/.stamp

      - name: Find the channel's release and the one before it
        env:
          CHANNEL: ${{ matrix.channel }}
          GH_TOKEN: ${{ github.token }}
        run: |
          # The channel server redirects to the release's page.
          page=$(curl -fsS --retry 3 -o /dev/null -w '%{redirect_url}' \
            "https://update.rke2.io/v1-release/channels/$CHANNEL")
          new=${page##*/}
          new=${new/\%2B/+}
          releases=$(gh release list --repo rancher/rke2 --exclude-drafts --exclude-pre-releases \
            --limit 200 --json tagName --jq '.[].tagName')
          old=$(grep -E '^v[0-9.]+\+rke2r[0-9]+$' <<<"$releases" | sort --version-sort |
            awk -v new="$new" '$0 == new { print previous } { previous = $0 }')
          if [ -z "$old" ]; then
            echo "The channel $CHANNEL names '$new', and no release before that was found." >&2
            exit 1
          fi
          printf 'OLD_VERSION=%s\nNEW_VERSION=%s\n' "$old" "$new" | tee -a "$GITHUB_ENV"

      - name: Install QEMU, and make room for the images of two releases
        run: |
          test -c /dev/kvm || { echo "This runner has no /dev/kvm." >&2; exit 1; }
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends qemu-system-x86 qemu-utils cloud-image-utils
          sudo rm -rf /usr/share/dotnet /usr/share/swift /usr/local/lib/android

      - name: Boot a throwaway Ubuntu
        working-directory: ${{ runner.temp }}
        timeout-minutes: 15
        run: |
          image=ubuntu-24.04-server-cloudimg-amd64.img
          curl -fsSL --retry 3 --remote-name-all \
            "https://cloud-images.ubuntu.com/releases/noble/release/{$image,SHA256SUMS}"
          sha256sum --check --ignore-missing SHA256SUMS
          qemu-img resize "$image" 30G
          ssh-keygen -q -t ed25519 -N '' -f key
          printf '#cloud-config\nhostname: throwaway\nssh_authorized_keys: ["%s"]\n' "$(cat key.pub)" >user-data
          cloud-localds seed.img user-data
          # The runner of a private repository has only 2 CPUs and 7 or 8 GB of memory.
          sudo qemu-system-x86_64 -enable-kvm -cpu host -smp "$(nproc)" -m 6G \
            -daemonize -display none -serial file:console.log \
            -drive "file=$image,format=qcow2,if=virtio,cache=unsafe" \
            -drive file=seed.img,format=raw,if=virtio \
            -nic user,model=virtio-net-pci,ipv6=off,hostfwd=tcp:127.0.0.1:2222-:22
          mkdir -p ~/.ssh
          cat >>~/.ssh/config <<END
          Host throwaway
            HostName 127.0.0.1
            Port 2222
            User ubuntu
            IdentityFile $PWD/key
            UserKnownHostsFile $PWD/known_hosts
          END
          chmod 600 ~/.ssh/config
          until ssh -o BatchMode=yes -o ConnectTimeout=10 -o StrictHostKeyChecking=accept-new \
            throwaway test -f /var/lib/cloud/instance/boot-finished; do
            if [ "$SECONDS" -gt 600 ]; then
              sudo tail -n 100 console.log
              exit 1
            fi
            sleep 5
          done

      - name: Run the script
        timeout-minutes: 65
        run: |
          # GitHub does not promise that a time server can be reached.
          # Only with `exec` does the script learn of a cancellation, and check its reports for secrets.
          exec .venv/bin/python -m first_contact throwaway --destroy-host --waive=H12.unsynchronized \
            --install='curl -fsSL https://get.rke2.io | sh -' \
            --from="$OLD_VERSION" --to="$NEW_VERSION" --reports=reports/first-contact

      # The script keeps the token, the kubeconfig and the snapshots outside this directory.
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: first-contact-${{ matrix.channel }}
          path: reports/first-contact
