// Package inputs stores, repairs and prunes the inputs of jobs: the shards, initial adapters and
// base models in a store. Inputs are named by their content, so jobs share them.
//
// An input is needed while a manifest or a hold names it. A hold is a small object in a job's
// directory, which the submitter writes before it uploads the inputs (Holder). Prune removes all other inputs.
//
// Submitters and Prune need no clock. A submitter writes its hold, and then reads the announcements of
// removals. Prune writes its announcement, and then reads the holds. So at least one sees the other:
// Prune keeps the input, or the submitter waits for Prune to finish and uploads the input again.
//
// # Failure
//
// A submitter that is killed leaves its hold, which keeps too much, never too little. A Prune that is
// killed leaves its announcement, which stops the submissions that need one of its inputs.
//
// A reader that finds an input damaged may not be allowed to remove it, so it leaves a report
// (ReportDamage). The next Put of that input compares the bytes, and replaces them if they differ.
//
// A hold ends when its submitter releases it, or when HEAD shows that its job has finished. Only a
// person can say that any other hold, or an announcement, was abandoned. checkpoint/FORMAT.md defines the
// objects.
package inputs
