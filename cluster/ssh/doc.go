// Package ssh keeps a temporary cluster for one job running on hosts that the user can reach over ssh or with srun.
//
// One loop (reconcile.go) compares the hosts of the host file with the machines that the leader hears from. It visits each host that
// differs (converge.go): it copies the program there, and starts or stops the host's daemon (package daemon). The first start is only
// the loop's first rounds. The keys with which a later process attaches to the cluster stay on this machine (state.go).
//
// # Failure
//
// A host that cannot be reached is reported, skipped, and tried again. If the coordinators lose their majority, or are about to
// (coordinators.go), the loop starts new ones, with a new ledger and a new certificate authority, and submits the job again. The new ledger
// claims the job's HEAD, so the old coordinators can no longer save (cluster/PROTOCOL.md#launch-replaces-its-coordinators).
//
// The daemons outlive this process, and remove themselves after the job. Only in a Slurm allocation do they end with this process.
package ssh
