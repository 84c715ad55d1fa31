# Every part begins with this file. It works in /run/work, a path that is short and that every account can reach.
set -euo pipefail
[ $$ = 1 ] || { echo "start this script with test/infrastructure/run"; exit 2; }

umask 022
mount -t tmpfs -o mode=755 none /run
mkdir /run/work /run/bin
mount --bind "$OUT/work/$PART" /run/work
mount --bind "$OUT/bin" /run/bin
cd /run/work
export PATH=/run/bin:$OUT/$PART/bin:$PATH
unset TMPDIR CARILLON_COORDINATORS CARILLON_TLS "${!AWS_@}" {http,https}_proxy {HTTP,HTTPS}_PROXY
ip link set lo up

# A part may replace this function.
clean_up() { :; }
trap 'status=$?; set +e; [ $status = 0 ] || { tail -n 15 ./*.log | cut -c -300; echo "FAILED: $PART${reason:-}"; }; clean_up' EXIT

fail() {
	reason=": $*"
	exit 1
}

ok() { echo "ok, after $SECONDS s: $*"; }

# await repeats a command until it succeeds, for at most PATIENCE seconds.
await() {
	local deadline=$((SECONDS + ${PATIENCE:-240}))
	until "$@" >await.log 2>&1; do
		[ $SECONDS -lt $deadline ] || fail "timed out waiting for: $*"
		sleep 0.3
	done
}

# create_network connects this machine, 10.9.0.9, with the network namespaces host1 to host3, at 10.9.0.1 to 10.9.0.3.
create_network() {
	ip link add switch type bridge
	ip address add 10.9.0.9/24 dev switch
	ip link set switch up
	hostname head
	printf '127.0.0.1 localhost\n10.9.0.9 head\n' >hosts

	for i in 1 2 3; do
		ip netns add host$i
		ip -n host$i link add docker0 up type bridge
		ip -n host$i address add 172.17.0.1/16 dev docker0
		ip link add port$i type veth peer name eth0 netns host$i
		ip link set port$i master switch up
		ip -n host$i address add 10.9.0.$i/24 dev eth0
		ip -n host$i link set eth0 up
		ip -n host$i link set lo up
		echo "10.9.0.$i host$i" >>hosts
	done
	mount --bind hosts /etc/hosts
}

# write_recipe STEPS SAVE_STEPS writes tiny.yaml, with its data and base model.
write_recipe() {
	cp -r "$REPO/demo/base" base
	for i in $(seq 40); do
		echo "{\"prompt\": \"func F$i\", \"completion\": \" is $((i * 7))\"}"
	done >data.jsonl

	cat >tiny.yaml <<-END
		base_model: $PWD/base
		datasets: [{path: $PWD/data.jsonl}]
		val_set_size: 0
		sequence_len: 16
		method: lora
		lora: {r: 2, target_modules: [c_attn]}
		lanes: 3
		micro_batch_size: 1
		max_steps: $1
		save_steps: $2
		watch: none
	END
}

# check_hash DIRECTORY compares a run's adapter with that of an undisturbed run on one node.
check_hash() {
	carillon train tiny.yaml --out undisturbed --store undisturbed-store >undisturbed.log 2>&1
	cmp {"$1",undisturbed}/adapter/adapter_model.safetensors || fail "the adapter differs from the undisturbed one"
	ok "the job has the undisturbed hash, $(sha256sum <"$1/adapter/adapter_model.safetensors" | cut -c -8)"
}
