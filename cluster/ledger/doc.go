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
// With three voters one may die. With one voter, the ledger is lost with its disk. If the
// leader dies during a proposal, the entry may or may not be applied later. So every entry
// can be proposed again: the second time it changes nothing. An entry that no longer fits,
// because it was decided on an older state, is void: it stays in the log and changes
// nothing. A voter that lost its directory also lost its votes, so it must come back under
// another id. If a majority is lost, a new ledger begins with the state of a survivor or a backup (recover.go),
// and claims a higher incarnation from the object store.
package ledger
