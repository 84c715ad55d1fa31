# The commands of deploy/kubernetes/README.md run against a real API server. There is no kubelet, so no container starts.
source test/infrastructure/common.sh

create_network
export KUBECONFIG=$PWD/kubeconfig KUBECACHEDIR=$PWD/cache
openssl genrsa -out accounts.key 2048 2>/dev/null
echo 'secret,admin,1,system:masters' >tokens
cat >kubeconfig <<END
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: admin, user: {token: secret}}]
contexts: [{name: test, context: {cluster: test, user: admin, namespace: carillon}}]
current-context: test
END

etcd --data-dir /run/etcd >etcd.log 2>&1 &
kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certs --advertise-address=10.9.0.9 --token-auth-file=tokens \
	--service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key --service-account-issuer=https://head \
	--service-cluster-ip-range=10.96.0.0/24 >apiserver.log 2>&1 &
await curl --silent --fail --insecure --header 'Authorization: Bearer secret' https://127.0.0.1:6443/readyz
kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port=0 \
	--controllers=statefulset,deployment,replicaset,serviceaccount,endpoint >controllers.log 2>&1 &

apply_strictly() {
	kubectl label namespace carillon pod-security.kubernetes.io/{enforce,warn}=restricted
	kubectl apply --server-side --validate=strict --warnings-as-errors "$@"
}

cp "$REPO"/deploy/kubernetes/*.yaml .
sed -n '/^## Create the cluster/,/^## Submit/s/^    //p' "$REPO/deploy/kubernetes/README.md" | sed 's/kubectl apply/apply_strictly/' >readme.sh
(source ./readme.sh) >readme.log 2>&1

has_all_pods() { [ "$(kubectl get pods --output name | wc -l)" = 7 ]; }
await has_all_pods
if kubectl run unrestricted --image=none >unrestricted.log 2>&1; then
	fail "the namespace does not enforce restricted"
fi
grep -q 'violates PodSecurity' unrestricted.log
ok "the manifests apply strictly, and restricted admits their seven pods"

for i in 0 1 2; do
	echo "{apiVersion: v1, kind: Binding, metadata: {name: carillon-$i}, target: {name: host$i}}" | kubectl create --filename - >/dev/null
	kubectl patch pod carillon-$i --subresource=status --type=merge \
		--patch "{\"status\": {\"podIP\": \"10.9.1.1$i\", \"podIPs\": [{\"ip\": \"10.9.1.1$i\"}]}}" >/dev/null
done
are_published() { [ "$(kubectl get endpoints carillon --output 'jsonpath={..addresses[*].hostname}' | wc -w)" = 3 ]; }
await are_published
ok "the service publishes the coordinators before they are ready"
