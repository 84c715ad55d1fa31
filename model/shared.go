package model

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/edsrzf/mmap-go"
	"github.com/gofrs/flock"
	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"

	"carillon/backend"
	"carillon/internal/diskspace"
	"carillon/internal/floatbytes"
	"carillon/model/precision"
	"carillon/nn"
)

// sharedWeights is a memory-mapped file with the frozen parameters. All processes that compute on a machine's
// CPU map it, so that the parameters are in memory only once. The first process writes the file. If sharing
// fails, each process has its own copy.
//
// The file holds the base model's parameters as float32, each aligned for the backend, followed by the SHA-256 of
// those bytes. Each process checks the hash before it maps the file. The directory keeps only one such file.
type sharedWeights struct {
	memory mmap.MMap
	layout fileLayout
}

// fileLayout describes the file of sharedWeights.
type fileLayout struct {
	decls []nn.Decl
	at    []int  // offset of each parameter, in bytes
	size  int    // total size of the parameters, in bytes
	name  string // the file's name, derived from model and layout
}

const (
	sharedExt = ".weights"
	// spareDisk is how much disk space must stay free for other files.
	spareDisk = 1 << 30
)

func (m *Model) layout() (l fileLayout, err error) {
	base, err := m.Hash()
	if err != nil {
		return l, err
	}

	id := sha256.New()
	fmt.Fprintf(id, "weights 1: base %x\n", base)

	for _, d := range m.params {
		if d.Key != "" || d.PerToken {
			continue
		}

		fmt.Fprintf(id, "%s at %d: %v\n", d.Name, l.size, d.Shape)
		l.decls = append(l.decls, d)
		l.at = append(l.at, l.size)
		l.size = aligned(l.size + 4*d.Size())
	}

	l.name = hex.EncodeToString(id.Sum(nil)) + sharedExt
	return l, nil
}

// aligned rounds n up to the alignment that the backend needs.
func aligned(n int) int {
	return (n + backend.ViewAlignment - 1) / backend.ViewAlignment * backend.ViewAlignment
}

// canShare reports whether the frozen parameters can be used directly from the shared file, which stores float32.
func (m *Model) canShare(bf16 bool) bool {
	isFloat32 := !bf16 && m.options.Bits == 0
	canView := m.engine != nil && m.engine.CanView()
	return m.options.ShareDir != "" && isFloat32 && canView
}

// ShareError returns why this model has its own copy of the frozen parameters although
// Options.ShareDir is set. It returns nil if they are mapped, or if the backend cannot use mapped memory.
func (m *Model) ShareError() error {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.shareErr
}

// viewFrozen creates buffers for frozen parameters that point into the shared file, without copying. It returns the
// parameters that the caller must still load, even after an error. The caller must hold m.mu.
func (m *Model) viewFrozen(decls []nn.Decl) (rest []nn.Decl, err error) {
	if len(decls) == 0 {
		return nil, m.shareErr
	}

	s, err := m.mapShared()
	if err != nil {
		return decls, err
	}

	for i, d := range decls {
		x := s.value(d)
		shape := shapes.Make(dtypes.Float32, d.Shape...)
		if x == nil {
			rest = append(rest, d)
			continue
		}

		b, err := m.engine.View(x, shape)
		if err != nil {
			return append(rest, decls[i:]...), fmt.Errorf("map %s into the backend: %w", d.Name, oneLine{error: err})
		}
		m.buffers[bufferKey{name: d.Name, format: precision.Float32}] = []compute.Buffer{b}
	}
	return rest, nil
}

// value returns the mapped values of a parameter, or nil.
func (s *sharedWeights) value(d nn.Decl) []float32 {
	i := slices.IndexFunc(s.layout.decls, func(o nn.Decl) bool { return o.Name == d.Name && slices.Equal(o.Shape, d.Shape) })
	if i < 0 {
		return nil
	}

	at := s.layout.at[i]
	return floatbytes.Numbers[float32](s.memory[at : at+4*d.Size()])
}

// mapShared maps the file, and first writes it if it is missing or damaged. The caller must hold m.mu.
func (m *Model) mapShared() (*sharedWeights, error) {
	if m.shared != nil {
		return m.shared, nil
	}

	l, err := m.layout()
	if err != nil {
		return nil, err
	}

	dir := m.options.ShareDir
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, l.name)

	lock := flock.New(filepath.Join(dir, "lock"))
	defer lock.Close()
	if err := lock.RLock(); err != nil {
		return nil, err
	}

	oldInfo, _ := os.Stat(path)
	s, err := l.open(path)
	if err != nil {
		// Writing needs the exclusive lock, so give up the shared lock meanwhile.
		unlockErr := lock.Unlock()
		writeErr := m.replaceShared(l, path, lock, oldInfo)
		relockErr := lock.RLock()
		if err := errors.Join(unlockErr, writeErr, relockErr); err != nil {
			return nil, fmt.Errorf("write the weights for all processes of this machine: %w", err)
		}
		s, err = l.open(path)
	}

	m.shared = s
	return s, err
}

// replaceShared deletes all files of shared weights, and writes the file for this model. It does nothing if
// another process has written the file meanwhile. oldInfo describes the damaged file that the caller found, and is nil
// if the file was missing.
func (m *Model) replaceShared(l fileLayout, path string, lock *flock.Flock, oldInfo fs.FileInfo) error {
	if err := lock.Lock(); err != nil {
		return err
	}
	defer lock.Unlock()

	info, err := os.Stat(path)
	wasReplaced := err == nil && (oldInfo == nil || !os.SameFile(info, oldInfo))
	if wasReplaced {
		return nil
	}

	if err := removeShared(filepath.Dir(path)); err != nil {
		return err
	}
	if err := diskspace.Check(filepath.Dir(path), int64(l.size), spareDisk); err != nil {
		return fmt.Errorf("%w, of which %s are for other files", err, humanize.Bytes(spareDisk))
	}
	return m.write(l, path)
}

// removeShared removes all files of shared weights in dir. Existing mappings stay valid.
func removeShared(dir string) error {
	files, err := os.ReadDir(dir)
	errs := []error{err}
	for _, f := range files {
		if name := strings.TrimSuffix(f.Name(), ".part"); filepath.Ext(name) == sharedExt {
			errs = append(errs, os.Remove(filepath.Join(dir, f.Name())))
		}
	}
	return errors.Join(errs...)
}

// open checks the file's hash, and maps the file. It hashes with ordinary reads, which report a disk failure as
// an error. The same failure in mapped memory would crash the process.
func (l fileLayout) open(path string) (*sharedWeights, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	sum := sha256.New()
	if _, err := io.CopyN(sum, f, int64(l.size)); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	want := make([]byte, sha256.Size)
	if _, err := io.ReadFull(f, want); err != nil {
		return nil, errors.Join(fmt.Errorf("%s is damaged", path), err)
	}
	if !bytes.Equal(sum.Sum(nil), want) {
		return nil, fmt.Errorf("%s is damaged", path)
	}

	m, err := mmap.Map(f, mmap.RDONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", path, err)
	}
	return &sharedWeights{memory: m, layout: l}, nil
}

// write writes the file atomically.
func (m *Model) write(l fileLayout, path string) error {
	f, err := os.Create(path + ".part")
	if err != nil {
		return err
	}

	writeErr := m.writeTo(f, l)
	if err := errors.Join(writeErr, f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}

	if err := os.Rename(f.Name(), path); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// writeTo writes the parameters and their hash.
func (m *Model) writeTo(f io.Writer, l fileLayout) error {
	buf := bufio.NewWriterSize(f, 1<<20)
	sum := sha256.New()
	out := io.MultiWriter(buf, sum)

	err := m.read(l.decls, func(r reader) error {
		var x []float32
		for _, d := range l.decls {
			x = slices.Grow(x[:0], d.Size())[:d.Size()]
			if err := r.value(d, x); err != nil {
				return err
			}

			if _, err := out.Write(floatbytes.Of(x)); err != nil {
				return err
			}

			padding := make([]byte, aligned(4*d.Size())-4*d.Size())
			if _, err := out.Write(padding); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	if _, err := buf.Write(sum.Sum(nil)); err != nil {
		return err
	}
	return buf.Flush()
}
