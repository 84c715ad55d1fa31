// Package allreduce adds up a vector across the nodes of a roster. All nodes get the same
// integers, whatever their number and the order of the additions.
//
// # Quantization
//
// A gradient is a flat []float32, split into blocks of 256 values. First the nodes agree on
// one exponent for each block, the largest in any lane of any node (MaxExponents, Agree).
// Then each lane is quantized to integers on that shared scale (SumLanes). Sums of integers
// do not depend on the order. With the codecs q8, q10 and q12, the finished sum is rounded to that many bits
// again (Requantize). Finally, it is converted to float32 (Dequantize).
//
// A block whose exponent is 0 is absent: it is all zeros, and is not sent. All other blocks
// are present. The comments of Quantizer, Packed and Counters define every bit, and tests
// compare them with golden values (cluster/PROTOCOL.md#exact-definitions).
//
// # Algorithms
//
// The present blocks are divided into N pieces, and each of the N ranks owns one piece.
//   - Ring passes partial sums to the next rank N-1 times, then finished pieces N-1 times. It
//     has the fewest bytes in flight.
//   - TwoShot sends each piece directly to its owner, which sends the finished piece to all.
//   - FanOut sends the whole vector to all ranks in one hop. It suits tiny vectors.
//
// A large vector is first split into segments, several of which are all-reduced concurrently
// (see Channels). Neither the segments nor the algorithm change the bits. The caller provides
// the transport and the set of ranks, as a Mesh.
//
// # Failure
//
// Nothing here retries, skips a rank, or waits longer than its context. The first error on
// a rank ends its call, and its vector must be discarded. A message that cannot be parsed
// is an error, too. Other ranks may have finished, and then they have the true sum.
package allreduce
