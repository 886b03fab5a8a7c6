#!/usr/bin/env bash
# `npm run suite -- kubernetes [HELM_OPTION...]`: runs the chart on a real Kubernetes of one machine, which lives in
# namespaces of its own and needs no network. Needs root, the programs below, the CNI plugins in $CNI_PATH or
# /usr/lib/cni, and the image that `npm run release -- image` builds. It builds the last release from the Git history.
set -euo pipefail
here=$(dirname "$(readlink -f "$0")")
for program in containerd coredns ctr docker etcd helm ip iptables kube-{apiserver,controller-manager,proxy,scheduler} \
  kubectl kubelet openssl runc; do
  command -v "$program" >/dev/null || { echo "NO TESTS RAN: $program is not installed" >&2; exit 2; }
done
VERSION=$(node -p "require('$here/../../../package.json').version")
WORK=$(mktemp -d)
export VERSION WORK

# The sandbox of a pod needs an image that does nothing.
printf 'FROM anneal:%s\nENTRYPOINT ["sleep", "infinity"]\n' "$VERSION" | docker build --quiet --network=host --tag anneal.test/pause:1 -
commit=$(node -p "require('$here/../../processes/upgrade/last-release.ts').lastRelease.commit")
mkdir "$WORK/last-release"
git -C "$here/../../.." archive "$commit" | tar -x -C "$WORK/last-release"
docker build --quiet --network=host --file "$WORK/last-release/deploy/Dockerfile" --tag anneal:last-release "$WORK/last-release"
docker save --output "$WORK/images.tar" "anneal:$VERSION" anneal:last-release anneal.test/pause:1
bash "$here/isolate.sh" bash "$here/kubernetes.sh" bash "$here/life.sh" "$@" || { echo "FAILED: the logs are in $WORK" >&2; exit 1; }
rm -r "$WORK"
