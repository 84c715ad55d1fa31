// Package inputs stores, repairs and prunes the inputs of jobs: the tokenized datasets (shards), initial adapters and
// base models in a store. Inputs are named by the hash of their content, so jobs share them.
//
// An input is needed while a manifest or a hold names it. A hold is a small object in a job's
// directory, which the submitter writes before it uploads the inputs (Holder). Prune removes all other inputs.
//
// Before Prune removes anything, it stores an announcement, which lists the inputs that it may remove. A submitter
// writes its hold, and then reads the announcements. Prune writes its announcement, and then reads the holds. So at
// least one sees the other, without any clock: either Prune keeps the input, or the submitter waits for Prune to
// finish and uploads the input again.
//
// # Failure
//
// A submitter that is killed leaves its hold behind, which only wastes space. A Prune that is killed leaves its
// announcement behind, which blocks every submission that needs one of the listed inputs.
//
// A node that finds an input damaged may lack the permission to remove it, so it stores a marker instead
// (ReportDamage). The next Put of that input then compares the stored bytes with its own, and replaces them if they differ.
//
// A hold ends when its submitter releases it, or when HEAD shows that its job has finished. Abandoned holds and
// announcements never expire: a user must remove them (see PruneOptions). checkpoint/FORMAT.md defines the objects.
package inputs
