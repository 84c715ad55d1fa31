# Three hosts with a systemd each install their bundles, as in docs/cluster/setup.md. The store is a group's folder.
source test/infrastructure/common.sh

# Each systemd gets a control group below that of this script.
mkdir /run/cgroup
mount --bind "$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)" /run/cgroup
cgroup=$(mktemp -d /run/cgroup/carillon-test-XXXXXX)
clean_up() {
	echo 1 >"$cgroup/cgroup.kill"
	await find "$cgroup" -depth -type d -delete
}

# boot makes this process the systemd of a host. The host has its own /etc, /var and /usr/local, cannot change the kernel's
# settings, and knows none of this machine's units.
boot() {
	set -eu
	hostname "$1"
	mkdir -p /run/"$1"/{upper,work,dev,run/work}
	sed "s/.* $1\$/127.0.1.1 $1/" hosts >"/run/$1/upper/hosts" # as in Debian and Ubuntu
	mount -t overlay -o "lowerdir=/etc,upperdir=/run/$1/upper,workdir=/run/$1/work" none /etc
	cp -a /dev/{null,zero,full,random,urandom,tty} "/run/$1/dev"
	mknod -m 666 "/run/$1/dev/ptmx" c 5 2
	mkdir "/run/$1/dev/"{pts,shm}
	mount --bind "/run/$1/dev" /dev
	mount -t devpts none /dev/pts
	mount --bind /run/work "/run/$1/run/work"
	mount --rbind "/run/$1/run" /run

	for dir in /var /tmp /usr/local /etc/systemd; do
		mount -t tmpfs -o mode=755 none $dir
	done
	mount --bind -o ro /proc/sys /proc/sys
	mount -t sysfs -o ro none /sys
	mount -t cgroup2 none /sys/fs/cgroup

	mkdir -p /var/tmp /usr/local/lib/carillon /etc/systemd/system/service.d
	mount --bind /run/work/plugins /usr/local/lib/carillon
	for target in sysinit basic multi-user; do
		echo '[Unit]' >/etc/systemd/system/$target.target
	done
	printf '[Service]\nStandardOutput=append:/run/work/%s.log\n' "$1" >/etc/systemd/system/service.d/log.conf

	exec setpriv --bounding-set=-sys_time,-sys_module,-sys_boot \
		env -i container=test SYSTEMD_UNIT_PATH=/etc/systemd/system SYSTEMD_GENERATOR_PATH=/nowhere \
		/lib/systemd/systemd --unit=multi-user.target
}
export -f boot

declare -A unshare_pid
on() { nsenter --all --target "$(pgrep --parent "${unshare_pid[$1]}")" "${@:2}"; }
as_john() { HOME=$PWD/john XDG_CACHE_HOME='' CARILLON_TLS=john/bundle setpriv --reuid 4001 --regid 4001 --groups 4000 "$@"; }

# The hosts have no network from which to download XLA's plugin.
mkdir -p plugins/xla /run/lib
cp -r "${XDG_CACHE_HOME:-$HOME/.cache}"/carillon/xla/xla_cpu* plugins/xla
chmod -R a+rX plugins
ln -s "$PWD/plugins" /run/lib/carillon

create_network
for host in host1 host2 host3; do
	mkdir "$cgroup/$host"
	(
		echo 0 >"$cgroup/$host/cgroup.procs"
		exec nsenter --net=/run/netns/$host unshare --mount --uts --ipc --cgroup --pid --kill-child --mount-proc bash -c "boot $host"
	) >>$host.log 2>&1 &
	unshare_pid[$host]=$!
done
disown -a

install -d -m 2770 -g 4000 store
carillon cluster init team --coordinators host1,host2,10.9.0.3 --hosts host1 --admins ops --store "$PWD/store" >init.log 2>&1
carillon cluster add team --hosts host2 --users john.doe >>init.log 2>&1
mv team/hosts/{10.9.0.3,host3}

for host in host1 host2 host3; do
	await on $host test -S /run/systemd/private
	on $host groupadd --gid 4000 trainers
	on $host "$PWD/team/hosts/$host/install" >>install.log 2>&1 || fail "$(on $host systemctl status 'carillon-*')"
done

has_both_nodes() { [ "$(carillon cluster nodes list --tls team/admins/ops | grep -c 'host.*idle')" = 2 ]; }
await has_both_nodes
ok "three coordinators and two nodes run from their bundles"

for unit in team/hosts/host1/*.service; do
	systemd-analyze security --offline=true --threshold=25 "$unit" | tail -n 1
done
on host1 setpriv --reuid carillon-node --regid carillon-node --clear-groups test ! -r /etc/carillon/coordinator/issuer.key ||
	fail "a node can read the coordinator's keys"

echo AWS_ACCESS_KEY_ID=rotated >rotated.env
carillon cluster add team --hosts host2 --env-file rotated.env >>init.log 2>&1
on host2 "$PWD/team/hosts/host2/install" >>install.log 2>&1
on host2 grep -q rotated /etc/carillon/node.env || fail "the store's old credentials were kept"
await has_both_nodes
ok "a bundle can be installed again"

write_recipe 20 4
mkdir john
cp -r team/users/john.doe john/bundle
chown -R 4001 john
as_john timeout 240 carillon submit tiny.yaml --set min_nodes=2 --wait --out john/result >submit.log 2>&1
[ -e store/tiny@john.doe/HEAD ] || fail "the job is not john.doe's"
check_hash john/result

carillon submit tiny.yaml --tls team/admins/ops --wait --out second >second.log 2>&1
[ "$(as_john carillon jobs logs tiny | grep -c '"loss"')" -ge 20 ] || fail "the next job has removed john.doe's metrics"
ok "another account uses the same folder"

# Both recoveries, as in docs/cluster/recovery.md.
lose_disks() {
	for host; do
		on "$host" systemctl stop carillon-coordinator
	done
	for host; do
		on "$host" rm -r /var/lib/carillon/coordinator
		on "$host" systemctl start carillon-coordinator
	done
}

recover() {
	on host1 /usr/local/bin/carillon cluster coordinators recover --dir /var/lib/carillon/coordinator --tls /etc/carillon/coordinator "$@"
}

has_recovered() {
	carillon cluster coordinators list --tls team/admins/ops >list.log &&
		[ "$(grep '^coordinator' list.log | grep -vc 'catching up')" = 3 ] && grep -q 'revoked *user/john.doe' list.log
}

carillon submit tiny.yaml --tls team/admins/ops --name queued --hold --out queued >queued.log 2>&1
carillon cluster revoke user/john.doe --tls team/admins/ops
await grep -rq user/john.doe store/_ledger

lose_disks host2 host3
await grep -q 'coordinators recover on the machine of host1' host2.log
recover --force
await has_recovered
ok "the ledger is recovered from one coordinator"

lose_disks host1 host2 host3
await grep -q 'the store has a backup' host1.log
recover --store "$PWD/store" --force
await has_recovered
ok "the ledger is recovered from the store"

carillon jobs release queued --tls team/admins/ops
timeout 240 carillon submit tiny.yaml --tls team/admins/ops --name queued --wait --resume --out queued >>queued.log 2>&1
cmp {john/result,queued}/adapter/adapter_model.safetensors
ok "the job that was in the queue ends with the same hash"
