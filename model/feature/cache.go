package feature

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/edsrzf/mmap-go"

	"carillon/backend"
	"carillon/internal/floatbytes"
	"carillon/job"
	"carillon/model"
	"carillon/nn"
	"carillon/shard"
)

// Cache stores the vectors of each text that a frozen model has encoded. Several processes may share it.
type Cache struct {
	Dir      string
	Encoder  Encoder
	Progress func(what string, done, total int)
}

// Encoder describes a frozen model. The settings that affect its vectors form the cache key.
type Encoder struct {
	model.Config
	BaseHash string // hash of the base model, in hexadecimal
	BaseBits int
	Pooling  string
	Backend  string // kind of the backend

	// Features computes the vectors of a batch, as model.Encoder.Features does.
	Features func(shard.Batch) ([]float32, error)
}

// batchTokens is the approximate number of tokens in a batch. Texts are batched by length, and the last batch of each
// length is padded to full size, so larger batches would waste more work.
const batchTokens = 512

// BatchRows returns the batch size for texts that are padded to the given length. The Go backend rounds the last rows
// of a matmul differently from the others, so a text's vector would depend on its position in the batch. On that
// backend, the batch size is therefore 1.
func (e Encoder) BatchRows(length int) int {
	if e.Backend == backend.Go {
		return 1
	}
	return max(1, batchTokens/length)
}

// textID identifies a text in the cache. It hashes the tokens and, for a pair of texts, where each one starts.
type textID = [sha256.Size]byte

func idOf(x shard.Example) textID {
	numbers := slices.Concat([]int32{int32(len(x.Tokens))}, x.Tokens, x.Starts)
	return sha256.Sum256(floatbytes.Of(numbers))
}

// Encoded holds the vectors of some texts, in memory-mapped files.
type Encoded struct {
	// Texts holds one vector for each text. With nn.NoPooling, it holds a matrix [tokens, width] instead. It is read-only.
	Texts    [][]float32
	Computed int // the number of texts that were not in the cache

	ids   []textID
	files []mmap.MMap
}

// Close unmaps the files. Texts must not be used after that.
func (e *Encoded) Close() (err error) {
	for _, file := range e.files {
		err = errors.Join(err, file.Unmap())
	}
	return err
}

// Encode returns the vectors of the examples' texts. It computes and stores those that the cache lacks.
func (c Cache) Encode(ctx context.Context, examples []shard.Example) (*Encoded, error) {
	e := &Encoded{Texts: make([][]float32, len(examples))}
	for _, x := range examples {
		e.ids = append(e.ids, idOf(x))
	}

	// Errors are ignored: a new cache has no directory yet, and the texts of a damaged file are encoded again.
	entries, _ := os.ReadDir(c.encoderDir())
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) == extension {
			_ = e.read(filepath.Join(c.encoderDir(), entry.Name()))
		}
	}

	if err := c.complete(ctx, e, examples); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

// encoderDir returns the directory with the cached vectors of c.Encoder.
func (c Cache) encoderDir() string {
	e := c.Encoder
	key := sha256.Sum256(fmt.Appendf(nil, "carillon features 6\nbase %s\npooling %s\nbackend %s\nflags %s\nbits %d\nwidth %d\n",
		e.BaseHash, e.Pooling, e.Backend, backend.UserFlags(), e.BaseBits, e.Width))
	return filepath.Join(c.Dir, fmt.Sprintf("%x", key[:16]))
}

// complete encodes the texts that are still missing from e, writes them to a new cache file, and reads that file into e.
func (c Cache) complete(ctx context.Context, e *Encoded, examples []shard.Example) error {
	var missing []shard.Example
	seen := map[textID]bool{}
	name := sha256.New()
	for i, id := range e.ids {
		if e.Texts[i] == nil && !seen[id] {
			seen[id] = true
			missing = append(missing, examples[i])
			name.Write(id[:])
		}
	}
	if missing == nil {
		return nil
	}

	e.Computed = len(missing)
	path := filepath.Join(c.encoderDir(), fmt.Sprintf("%.16x%s", name.Sum(nil), extension))
	if err := writeFile(path, func(add addText) error { return c.compute(ctx, missing, add) }); err != nil {
		return err
	}
	return e.read(path)
}

// compute encodes texts, and passes their vectors to add. The shape of a batch affects how sums are rounded, so the
// shape is derived only from the text's own length. A text then gets the same bits whichever texts share its batch.
func (c Cache) compute(ctx context.Context, examples []shard.Example, add addText) error {
	byLength := map[int][]shard.Example{}
	for _, x := range examples {
		length := min(job.PaddedLength(len(x.Tokens)), c.Encoder.Context)
		byLength[length] = append(byLength[length], x)
	}

	done := 0
	for _, length := range slices.Backward(slices.Sorted(maps.Keys(byLength))) {
		rows := c.Encoder.BatchRows(length)
		for batch := range slices.Chunk(byLength[length], rows) {
			if c.Progress != nil {
				c.Progress("encoding", done, len(examples))
			}

			flat, err := c.Encoder.Features(shard.PadInputs(batch, rows, length))
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				return err
			}

			for r, x := range batch {
				start := r * len(flat) / rows
				size := c.Encoder.Numbers(1, len(x.Tokens))
				if err := add(idOf(x), flat[start:][:size]); err != nil {
					return err
				}
			}
			done += len(batch)
		}
	}

	return nil
}

// Numbers returns how many float32 values encode the given number of texts. tokens is their total length.
func (e Encoder) Numbers(texts, tokens int) int {
	if e.Pooling == nn.NoPooling {
		return tokens * e.Width
	}
	return texts * e.Width
}
