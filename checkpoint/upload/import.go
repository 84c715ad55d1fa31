package upload

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/objstore"
)

// A file of a model on the Hugging Face Hub need not pass through the submitting machine. A coordinator imports it: it streams the
// file into the same pieces that an upload would make, and lists them under the file's hash.

// Import stores the content of a file as pieces, with one of them in memory at a time. It calls progress with the bytes that are stored.
// If the content does not have f's hash, its pieces are not listed, and are left for pruning.
func Import(ctx context.Context, store objstore.Store, f hub.WeightFile, content io.Reader, progress func(done int64)) error {
	var listed file
	whole := sha256.New()
	buffer := make([]byte, min(pieceSize, f.Size))

	for done := int64(0); done < f.Size; {
		data := buffer[:min(pieceSize, f.Size-done)]
		if _, err := io.ReadFull(content, data); err != nil {
			return err
		}
		whole.Write(data)

		p := piece{SHA256: objstore.SHA256(data), Size: int64(len(data))}
		if err := inputs.Put(ctx, store, checkpoint.ModelPieceKey(p.SHA256), bytes.NewReader(data), p.Size); err != nil {
			return fmt.Errorf("store it: %w", err)
		}

		listed.Pieces = append(listed.Pieces, p)
		done += p.Size
		progress(done)
	}

	if sum := hex.EncodeToString(whole.Sum(nil)); sum != f.SHA256 {
		return fmt.Errorf("the download has the SHA-256 %s, but the Hub has listed %s", sum, f.SHA256)
	}

	text, err := json.Marshal(listed)
	if err != nil {
		return err
	}

	key := checkpoint.ModelFileKey(f.SHA256)
	if stored, _, err := objstore.ReadAll(ctx, store, key); err == nil && !bytes.Equal(stored, text) {
		if err := store.Remove(ctx, key); err != nil {
			return err
		}
	}
	return objstore.PutOnce(ctx, store, key, text)
}

// IsImported reports whether the store has all pieces of a file from Import, and none is marked as damaged.
func IsImported(ctx context.Context, store objstore.Store, f hub.WeightFile) (bool, error) {
	listed, err := readImported(ctx, store, f)
	if errors.Is(err, errNotImported) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	for _, p := range listed.Pieces {
		stored, err := inputs.Stored(ctx, store, checkpoint.ModelPieceKey(p.SHA256), p.Size)
		if err != nil {
			return false, err
		}
		if !stored {
			return false, nil
		}
	}
	return true, nil
}

var errNotImported = errors.New("the store has no valid list of its pieces")

// readImported returns the pieces of an imported file.
func readImported(ctx context.Context, store objstore.Store, f hub.WeightFile) (listed file, _ error) {
	text, _, err := objstore.ReadAll(ctx, store, checkpoint.ModelFileKey(f.SHA256))
	if errors.Is(err, objstore.ErrNotExist) {
		return listed, errNotImported
	}
	if err != nil {
		return listed, err
	}

	if json.Unmarshal(text, &listed) != nil || listed.size() != f.Size {
		return listed, errNotImported
	}
	for _, p := range listed.Pieces {
		if !job.IsSHA256(p.SHA256) {
			return listed, errNotImported
		}
	}

	listed.Name = f.Name
	return listed, nil
}
