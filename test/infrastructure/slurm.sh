# One job on three machines is requeued, preempted, cancelled and resumed, and then loses a machine.
source test/infrastructure/common.sh

for program in "$OUT"/slurm/usr/sbin/*-wlm; do # Debian's installation would create these links
	[ ! -e "$program" ] || ln -sf "${program##*/}" "${program%-wlm}"
done
mount -t overlay -o "lowerdir=$OUT/slurm/usr:/usr" none /usr
mkdir -p /run/munge state home
export SLURM_CONF=$PWD/slurm.conf XDG_CACHE_HOME=${XDG_CACHE_HOME:-$HOME/.cache} HOME=$PWD/home
create_network

# No NodeName is a host name.
cat >slurm.conf <<END
ClusterName=test
SlurmctldHost=head
SlurmUser=root
StateSaveLocation=$PWD/state
SlurmdSpoolDir=$PWD/spool-%n
SlurmdPidFile=$PWD/%n.pid
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_Core_Memory
SlurmdParameters=config_overrides
SchedulerParameters=sched_interval=2
AuthInfo=cred_expire=10
PreemptType=preempt/partition_prio
PreemptMode=REQUEUE
NodeName=g[1-3] NodeHostname=host[1-3] NodeAddr=10.9.0.[1-3] CPUs=8 RealMemory=64000
PartitionName=low Nodes=ALL Default=YES PriorityTier=1
PartitionName=high Nodes=ALL PriorityTier=2
END
echo CgroupPlugin=cgroup/v1 >cgroup.conf

(umask 077 && head -c 128 /dev/urandom >munge.key)
munged --force --key-file="$PWD/munge.key" --log-file="$PWD/munge.txt" --seed-file="$PWD/seed" 2>/dev/null
slurmctld -D >slurmctld.log 2>&1 &

mkdir scratch scratch{1,2,3} # each machine sees its own directory as scratch
for i in 1 2 3; do
	nsenter --net=/run/netns/host$i unshare --mount --uts \
		sh -c "hostname host$i; mount --bind scratch$i scratch; exec slurmd -D -N g$i" >slurmd$i.log 2>&1 &
done
disown -a

all_idle() { [ "$(sinfo --noheader --partition low --states idle --format %D)" = 3 ]; }
submit() { TMPDIR=$PWD/scratch sbatch --parsable --nodes=3 --output=job.log "$REPO/deploy/slurm/carillon.sbatch" tiny.yaml --out result "$@"; }
job_is() { scontrol show job "$job" | grep "JobState=$1"; }
saved_step() { grep -soP '"step":\K\d+' store/tiny/HEAD || echo 0; }
last_step() { { echo 0; grep -shoP '"step":\K\d+' scratch?/carillon-*/private/coordinator/jobs/*.jsonl || true; } | sort -n | tail -n 1; }
has_passed() { [ "$(last_step)" -gt "$1" ]; }

check_clean() {
	[ -z "$(find "$@" -mindepth 1)" ] || fail "files are left: $(find "$@" -mindepth 1 | head)"
}

# interrupt STATE COMMAND... runs a command while the job trains. The job must reach the state, with its steps saved.
interrupt() {
	await has_passed $(($(saved_step) + 3))
	local finished
	finished=$(last_step)

	"${@:2}"
	await job_is "$1"
	[ "$(saved_step)" -ge "$finished" ] || fail "step $finished was finished, and step $(saved_step) is saved"
	check_clean scratch{1,2,3}
}

await all_idle
write_recipe 2000 5000
echo "store: $PWD/store" >>tiny.yaml
job=$(submit)

interrupt PENDING scancel --batch --signal=TERM "$job"
ok "after the time limit's signal, step $(saved_step) is saved in the recipe's store, and the job is requeued"

interrupt PENDING sbatch --quiet --partition=high --nodes=3 --exclusive --output=/dev/null --wrap=true
ok "after a preemption, step $(saved_step) is saved, and no file is left"

interrupt CANCELLED scancel "$job"
ok "after scancel, step $(saved_step) is saved, and no file is left"

job=$(submit --resume)
await has_passed $(($(saved_step) + 3))
lost_at=$(last_step)
kill -KILL $(ip netns pids host3)
scontrol update nodename=g3 state=down reason=lost

await job_is COMPLETED
[[ $(scontrol show job "$job") = *Restarts=0* ]] || fail "the lost machine has ended the allocation"
[ "$lost_at" -lt 1900 ] || fail "the job was nearly finished when the machine was lost; it needs more steps"
check_clean scratch{1,2}
ok "a machine is lost at step $lost_at, and the others finish"

check_hash result
