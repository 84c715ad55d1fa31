// Package ledger is what the coordinators of a cluster agree on: which jobs there are, who
// trains together, and which checkpoints are complete.
//
// State is a plain struct that changes by applying Entries, one after another. A Ledger
// replicates the entries to all coordinators with raft (hashicorp/raft, with raft-wal as
// its log) over TCP, so that each applies the same entries in the same order. Entries have
// a few KiB at most: large data is in the object store, and the ledger has its hash.
//
// This package decides nothing. The leader proposes the entries, and State.Apply only refuses those that
// contradict the ledger. Apply reads no clock and no random numbers: each entry carries its time.
//
// # Failure
//
// A cluster of three voters (coordinators that take part in raft) survives the loss of one. With a single voter,
// the ledger is lost with its disk.
//
// If the leader dies during a proposal, the entry may or may not be applied later. Entries are therefore
// idempotent, and can safely be proposed again. An entry that conflicts with the state, for example because it was
// based on an older state, stays in the log but has no effect (see ErrVoid).
//
// A voter that has lost its directory has also forgotten its votes, so it must rejoin under a new ID. If a
// majority of the voters is lost, a new ledger starts from the state of a survivor or a backup (recover.go). It
// takes over each job by writing a higher incarnation to the job's HEAD in the object store, after which a leader
// of the old ledger can no longer commit checkpoints.
package ledger
