// Package ssh starts a cluster for one job on machines that the user can reach over
// ssh or with srun, and removes it afterwards.
//
// The program copies itself to each machine (once for each version), creates a certificate
// authority for this cluster, and starts a node on each machine and coordinators on the
// first three (on the first, if there are fewer than three). The caller then submits the job.
// Each remote process ends when its ssh or srun connection does, and its shell then removes
// its keys and data from $TMPDIR.
//
// # Failure
//
// The error for an unreachable machine includes its name and ssh's message. A node that exits is reported, and the
// others continue. When this process ends, even by SIGKILL, all remote processes end too. The job's checkpoints stay
// in the store, so --resume can continue it.
package ssh
