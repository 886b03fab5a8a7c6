#!/usr/bin/env bash
# Takes a secured release of the chart through its life, and reads all keys after each step. Runs inside kubernetes.sh.
set -euo pipefail
root=$(dirname "$0")/../../..
options=("$@")
trap '[ $? -eq 0 ] || { kubectl get pods; kubectl get events | tail; kubectl logs --prefix -l app.kubernetes.io/name=anneal; }' EXIT

step() { echo "=== $SECONDS s: $*"; }
anneal() { kubectl exec -i anneal-0 -- anneal "$@"; }
eventually() { for _ in $(seq 90); do "$@" >/dev/null 2>&1 && return; sleep 2; done; "$@"; }
apply() {
  helm upgrade --install anneal "${CHECKOUT:-$root}/deploy/helm/anneal" --set image.repository=anneal,onePodPerMachine=false \
    --set tls.enabled=true,tls.certManager=false,auth.enabled=true,redis.enabled=true \
    --set resources.requests.cpu=100m,resources.requests.memory=256Mi "${options[@]}" "$@" >/dev/null
}
rollout() { kubectl rollout status statefulset/anneal --timeout 300s | tail -n 1; }
deploy() { apply "$@" && rollout; }
# is_refused TEXT OPTION...: succeeds if Helm refuses these options with this text.
is_refused() { local said; ! said=$(apply "${@:2}" 2>&1) && grep -F "$1" <<<"$said"; }
# Sends requests for all keys through the service, as an application does.
keys() {
  curl --silent --show-error --cacert "$WORK/certs/ca.crt" --oauth2-bearer "$token" --write-out ' %{http_code}\n' \
    --resolve "anneal.anneal:8801:$(kubectl get service anneal -o 'jsonpath={.spec.clusterIP}')" "${@:2}" \
    "https://anneal.anneal:8801/kv/life/k[1-50]$1"
}
is_whole() {
  anneal node status --json | node -e '
    const { members, change } = JSON.parse(fs.readFileSync(0))
    const hosts = new Set(members.filter(({ waiting }) => !waiting).map(({ host }) => host))
    assert.deepEqual([change, hosts.size], [null, Number(process.argv[1])])' "$1" &&
    anneal status && [ "$(keys '?r=all' | grep -cx 'kept 200')" -eq 50 ]
}
# Runs a command, and fails if a key cannot be read meanwhile.
while_reading() {
  "$@" &
  local job=$!
  while kill -0 $job 2>/dev/null; do
    [ "$(keys '' --retry 3 --retry-all-errors --fail --fail-early | grep -c 'kept 200$')" -eq 50 ]
    sleep 1
  done
  wait $job
}
# The first pod stays pending until the machine is uncordoned. A rollout begins at the last pod.
take_first_pod_down() {
  kubectl cordon machine
  kubectl delete pod anneal-0
}

ctr --namespace k8s.io images import "$WORK/images.tar" >/dev/null
kubectl create namespace anneal
kubectl config set-context --current --namespace anneal
kubectl label namespace anneal pod-security.kubernetes.io/enforce=restricted
kubectl create secret generic anneal-cluster --from-literal={cluster-secret,root-token}="$(openssl rand -hex 32)"
node "$root/bin/anneal.js" cert create --dir "$WORK/certs" "pod=localhost,anneal.anneal$(printf ',anneal-%s.anneal-peers' 0 1 2 3)" >/dev/null
kubectl create secret generic anneal-tls --from-file={tls.crt="$WORK/certs/pod.crt",tls.key="$WORK/certs/pod.key","$WORK/certs/ca.crt"}
for volume in 0 1 2 3 4; do
  mkdir "$WORK/volume-$volume"
  kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-$volume }
spec:
  capacity: { storage: 10Gi }
  accessModes: [ReadWriteOnce]
  local: { path: $WORK/volume-$volume }
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }] }] } }
END
done

step 'three pods of the last release found a cluster'
CHECKOUT=$WORK/last-release deploy --set image.tag=last-release
token=$(anneal token create life --role write)
[ "$(keys '' --request PUT --data kept | grep -c 204)" -eq 50 ]
eventually is_whole 3

step 'the new chart refuses to cut off the clients of an open cluster'
is_refused networkPolicy.clients --dry-run=server --set auth.enabled=false
apply --dry-run=server --set auth.enabled=false --set-json 'networkPolicy.clients=[]'

step 'the update of the chart upgrades one pod at a time, and all keys can be read meanwhile'
while_reading deploy
eventually is_whole 3
has_latest_level() { anneal status --all | grep 'feature level 5'; }
eventually has_latest_level

step 'a fourth pod joins'
deploy --set replicas=4
eventually is_whole 4

step 'the fourth pod leaves in its hook'
deploy
kubectl wait --for delete pod/anneal-3 --timeout 300s
eventually is_whole 3

step 'an update waits for a pod that is down, keeps the members, and all keys can be read meanwhile'
take_first_pod_down
apply --set podAnnotations.update=one
# A pod that does not wait stops within 20 seconds.
while_reading sleep 45
kubectl logs anneal-2 | grep 'pre-stop: .* waits for anneal-0' | tail -n 1
kubectl uncordon machine
while_reading rollout
eventually is_whole 3

step 'a pod that has lost its volume is refilled'
kubectl delete pvc/data-anneal-1 pod/anneal-1
eventually is_whole 3

step 'one forced upgrade takes the number of pods back from kubectl'
options+=(--set podAnnotations.update=one)
kubectl scale statefulset/anneal --replicas 4
deploy --set replicas=4
eventually is_whole 4
if [[ $(helm version --short) != v3.* ]]; then
  is_refused .spec.replicas
  apply --force-conflicts
fi
deploy
kubectl wait --for delete pod/anneal-3 --timeout 300s
eventually is_whole 3

step 'all pods stop at once without waiting, and start again'
deploy --set replicas=0
kubectl wait --for delete pod/anneal-{0,1,2} --timeout 120s
deploy
eventually is_whole 3
step passed
