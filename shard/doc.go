// Package shard stores a job's tokenized examples in one file and assembles the batches: it
// decides which example is in which row of which lane at which step.
//
// A shard has the training examples, then the validation examples, then the SHA-256 of all
// preceding bytes, which is called the data hash. Index writes the file. Open maps it into memory and checks the
// hash and every number in one pass.
//
// # Sampling
//
// A job draws one long sequence of examples, and a position is an index into that sequence. The
// example at a position is a pure function of the seed and the position: each epoch is shuffled with a
// pseudorandom permutation, any element of which can be computed on its own (position.go). Batch therefore needs
// no shuffled list and no saved state. A batch costs the same at step ten million as at step 0, and is the same on
// every node.
//
// A shard may divide its examples into subsets, called pools, and mix them in fixed proportions. The position then
// selects a pool first, and each pool is shuffled separately (mix.go).
//
// A step takes the next positions (a fork begins at job.Fork.Position), and sorts their examples by length, so that the rows of a lane need
// little padding (order.go). The length of a batch depends on the lane's examples and the job's length
// buckets, never on the number of nodes or their memory.
//
// The random numbers for class-balanced sampling, token dropout and masked language modelling (mask.go) are also
// derived from the example's position, so they do not depend on the row in which it ends up. The masked tokens of a
// validation example depend only on the example, so that evaluations can be compared.
//
// Heap memory does not grow with the number of training examples. The file stores them sorted by class, so
// even balanced sampling needs only one range per class.
//
// # Failure
//
// If a file is truncated, damaged or of another version, Open returns an error that names
// the file and the place. Index.Write writes a temporary file and renames it, so there is never a
// partial shard.
package shard
