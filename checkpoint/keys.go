package checkpoint

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"carillon/job"
	"carillon/objstore"
)

// ChunkSize is the size of all chunks but the last, in bytes. Every S3 server accepts this
// much in a single PUT, so multipart uploads are not needed. It is a part of the format, and a
// variable only so that the simulation tests can split their tiny states into several chunks.
var ChunkSize int64 = 8 << 20

// Range is the byte range [From, To) of an encoded state.
type Range struct{ From, To int64 }

// Ranges returns the byte range of each chunk of an encoded state, given the state's size in bytes.
func Ranges(size int64) []Range {
	var all []Range
	for from := int64(0); from < size; from += ChunkSize {
		all = append(all, Range{From: from, To: min(from+ChunkSize, size)})
	}
	return all
}

// ChunksOfRank returns the indices of the chunks that a rank uploads. They are dealt round-robin to the ranks [0, size).
func ChunksOfRank(chunks, rank, size int) []int {
	var mine []int
	for i := rank; i < chunks; i += max(size, 1) {
		mine = append(mine, i)
	}
	return mine
}

// HeadKey returns the object key of HEAD, the only object of a job that is ever replaced.
func HeadKey(id job.ID) string { return string(id) + "/HEAD" }

// ShardKey returns the key of a tokenized dataset's manifest, given the dataset's hash in hex.
func ShardKey(hash string) string { return "shards/" + hash + ".json" }

// ShardChunkKey returns the key of a chunk of a tokenized dataset, given the hashes of both in hex.
func ShardChunkKey(hash, chunk string) string { return "shards/" + hash + "/" + chunk }

// InitKey returns the key of the adapter that a job starts from, given its hash in hex. The object is a
// safetensors file.
func InitKey(hash string) string { return "inits/" + hash + ".safetensors" }

// ModelKey returns the key of a base model's file list, given its hash in hex.
func ModelKey(hash string) string { return "models/" + hash + ".json" }

// ModelPieceKey returns the key of a piece of a base model's file, given the piece's hash in hex.
func ModelPieceKey(hash string) string { return "models/pieces/" + hash }

// ModelFileKey returns the key of the list of a file's pieces, given the SHA-256 of the whole file.
func ModelFileKey(hash string) string { return "models/files/" + hash + ".json" }

// manifestPrefix starts the last part of a manifest's key.
const manifestPrefix = "manifest-"

func manifestKey(id job.ID, generation, step uint64, sum string) string {
	return keyPrefix(id, generation, step) + manifestPrefix + sum + ".json"
}

func chunkKey(id job.ID, generation, step uint64, sum string) string {
	return keyPrefix(id, generation, step) + sum
}

// keyPrefix returns the prefix of a checkpoint's keys. Checkpoints share no chunks, because
// every parameter changes at every step.
func keyPrefix(id job.ID, generation, step uint64) string {
	return string(id) + "/" + Name(generation, step) + "/"
}

// Name returns a checkpoint's name, such as "0-0000000050". It is part of the checkpoint's object keys.
func Name(generation, step uint64) string {
	return fmt.Sprintf("%d-%010d", generation, step)
}

// parseName is the inverse of Name.
func parseName(name string) (generation, step uint64, ok bool) {
	g, s, _ := strings.Cut(name, "-")
	generation, err := strconv.ParseUint(g, 10, 64)
	if err != nil {
		return 0, 0, false
	}
	step, err = strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, 0, false
	}

	return generation, step, Name(generation, step) == name
}

// manifestHash returns the hash in a manifest's key.
func manifestHash(key string) (sum string, ok bool) {
	base := key[strings.LastIndexByte(key, '/')+1:]
	_, file, _ := strings.Cut(base, manifestPrefix)
	sum, ok = strings.CutSuffix(file, ".json")
	return sum, ok && job.IsSHA256(sum)
}

// PutChunk stores one chunk of the state after a step, unless it is stored already, and
// returns its SHA-256 in hex.
func PutChunk(ctx context.Context, store objstore.Store, id job.ID, generation, step uint64, data []byte) (sum string, err error) {
	sum = objstore.SHA256(data)
	return sum, objstore.PutOnce(ctx, store, chunkKey(id, generation, step, sum), data)
}
