// Package checkpoint saves, reads, checks and prunes checkpoints in a store. It maintains this invariant:
//
//	A manifest names only stored chunks, and HEAD names only a stored manifest.
//	Removal happens in the reverse order.
//
// A state (parameters and moments, see EncodeState) is split into chunks of a fixed size. Any
// node that has the state may store a chunk, under <job>/<generation>-<step>/<sha256>. When
// all chunks are stored, Commit stores the manifest, whose name contains its hash, and moves
// <job>/HEAD to it by compare-and-swap. Only the checkpoint that HEAD names counts as
// saved. checkpoint/FORMAT.md defines the bytes.
//
// An interrupted call can be repeated, because the invariant holds at every moment. A
// deposed leader gets ErrDeposed, and a checkpoint that is older than HEAD gives ErrOutdated.
// Everything that is read is verified, and an error names the damaged object.
//
// The caller's ledger, not this package, decides which checkpoints are complete, which
// generation is valid, and which checkpoints may be removed.
package checkpoint
