// Package allreduce adds up a vector across the nodes of a roster. All nodes get the same
// integers, whatever their number and the order of the additions.
//
// # Numbers
//
// A gradient is a flat []float32, split into blocks of 256 values. First the nodes agree on
// one exponent for each block, the largest in any lane of any node (MaxExponents, Agree).
// Then each lane is rounded to integers on that shared scale (SumLanes). Sums of integers
// do not depend on the order. The finished sum is rounded once more to the width of the
// codec (Requantize, only for q8) and converted to float32 (Dequantize). A block whose
// exponent is 0 is absent: it is all zeros, and is not sent. The comments of Quantizer,
// Canonical and Counters define every bit, and tests compare them with golden values
// (cluster/PROTOCOL.md#exact-definitions).
//
// # Algorithms
//
// The present blocks are divided into one piece for each rank (Partition).
//   - Ring passes partial sums to the next rank N-1 times, then finished pieces N-1 times. It
//     has the fewest bytes in flight.
//   - TwoShot sends each piece directly to its owner, which sends the finished piece to all.
//   - FanOut sends everything to all in one hop, for tiny vectors.
//
// A large vector is first split into segments, of which Channels are added up at the same time.
// Neither that nor the algorithm changes the bits.
//
// # Failure
//
// Nothing here retries, skips a rank, or waits longer than its context. The first error on
// a rank ends its call, and its vector must be discarded. A message that cannot be parsed
// is an error, too. Other ranks may have finished, and then they have the true sum.
//
// # Who decides
//
// The caller decides who takes part and which step follows. Mesh decides how the bytes
// travel.
package allreduce
