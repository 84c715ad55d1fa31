package upload

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/internal/hub"
	"carillon/objstore"
)

// Model is a local base model that has been split into pieces and hashed, ready for upload to an object store.
type Model struct {
	dir      string
	manifest manifest
	text     []byte // the manifest, encoded as JSON
	imported []hub.WeightFile
}

// Read hashes the named files of a model's directory. For those that were imported, it reads the lists of their pieces from the store.
func Read(ctx context.Context, store objstore.Store, dir string, names []string, imported []hub.WeightFile) (m Model, err error) {
	m = Model{dir: dir, manifest: manifest{Version: 1}, imported: imported}
	for _, name := range names {
		if i := m.importedIndex(name); i >= 0 {
			f, err := readImported(ctx, store, imported[i])
			if err != nil {
				return m, fmt.Errorf("the base model's %s: %w", name, err)
			}
			m.manifest.Files = append(m.manifest.Files, f)
			continue
		}

		f := file{Name: name}
		err := eachPiece(filepath.Join(dir, name), func(data []byte) error {
			f.Pieces = append(f.Pieces, piece{SHA256: objstore.SHA256(data), Size: int64(len(data))})
			return nil
		})
		if err != nil {
			return m, fmt.Errorf("read the base model: %w", err)
		}
		m.manifest.Files = append(m.manifest.Files, f)
	}

	m.text, err = json.Marshal(m.manifest)
	return m, err
}

func (m Model) importedIndex(name string) int {
	return slices.IndexFunc(m.imported, func(f hub.WeightFile) bool { return f.Name == name })
}

// Hash returns the SHA-256 in hex that names the model in a store.
func (m Model) Hash() string { return objstore.SHA256(m.text) }

// Keys returns the object keys of the model's manifest, of all its pieces, and of their lists.
func (m Model) Keys() []string {
	keys := []string{checkpoint.ModelKey(m.Hash())}
	for _, f := range m.imported {
		keys = append(keys, checkpoint.ModelFileKey(f.SHA256))
	}
	for _, f := range m.manifest.Files {
		for _, p := range f.Pieces {
			keys = append(keys, checkpoint.ModelPieceKey(p.SHA256))
		}
	}
	return keys
}

// Put uploads the pieces of the files that were not imported, and then the manifest. It skips objects that are already in the store,
// unless a download has marked them as damaged.
func (m Model) Put(ctx context.Context, store objstore.Store, progress Progress) error {
	local := manifest{Files: slices.DeleteFunc(slices.Clone(m.manifest.Files), func(f file) bool { return m.importedIndex(f.Name) >= 0 })}

	done := int64(0)
	total := local.size()
	for _, f := range local.Files {
		for i, p := range f.Pieces {
			if err := p.put(ctx, store, filepath.Join(m.dir, f.Name), int64(i)*pieceSize); err != nil {
				return fmt.Errorf("store the base model: %s: %w", f.Name, err)
			}
			done += p.Size
			progress(done, total)
		}
	}

	return inputs.Put(ctx, store, checkpoint.ModelKey(m.Hash()), bytes.NewReader(m.text), int64(len(m.text)))
}

// put uploads the piece, which begins at offset in the file at path. It does nothing if the piece is already stored.
func (p piece) put(ctx context.Context, store objstore.Store, path string, offset int64) error {
	key := checkpoint.ModelPieceKey(p.SHA256)
	stored, err := inputs.Stored(ctx, store, key, p.Size)
	if err != nil {
		return err
	}
	if stored {
		return nil
	}

	data, err := p.read(path, offset)
	if err != nil {
		return err
	}
	return inputs.Put(ctx, store, key, bytes.NewReader(data), p.Size)
}

// read reads the piece from the file at path. It returns an error if the bytes have changed since they were hashed.
func (p piece) read(path string, offset int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	data := make([]byte, p.Size)
	if _, err := f.ReadAt(data, offset); err != nil && err != io.EOF {
		return nil, err
	}

	if objstore.SHA256(data) != p.SHA256 {
		return nil, fmt.Errorf("%s has changed during the upload; submit the job again", path)
	}
	return data, nil
}
