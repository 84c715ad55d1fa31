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
// The error for a machine that cannot be reached has its name and what ssh says. A node
// that ends is reported, and the others continue. When this process ends, even by SIGKILL,
// so does everything that it started. The job is in the store; --resume continues it.
package ssh
