// Package diskspace says whether files will fit on a disk, before their first byte is written.
//
// It reserves nothing: another process may still fill the disk. A file system that does not
// report its size is assumed to have enough space.
package diskspace

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/dustin/go-humanize"
	"github.com/shirou/gopsutil/v4/disk"
)

// ErrNoRoom is wrapped by the error for files that do not fit.
var ErrNoRoom = errors.New("not enough disk space")

// Check returns ErrNoRoom if files of these sizes, in bytes, do not fit into a directory together.
// The directory need not exist.
func Check(dir string, sizes ...int64) error {
	need := uint64(Sum(sizes...))
	d := usage(dir)
	if d.Total == 0 || need <= d.Free {
		return nil
	}
	return fmt.Errorf("%w: %s has %s free, but %s are needed", ErrNoRoom, dir, humanize.Bytes(d.Free), humanize.Bytes(need))
}

// Total returns the size of the disk that holds a directory, in bytes; 0 if it is not known.
func Total(dir string) int64 {
	return int64(min(usage(dir).Total, math.MaxInt64))
}

// Sum adds untrusted sizes. It ignores negative sizes, and saturates at math.MaxInt64 instead of overflowing.
func Sum(sizes ...int64) (sum int64) {
	for _, n := range sizes {
		sum += min(max(n, 0), math.MaxInt64-sum)
	}
	return sum
}

// usage describes the disk of a directory, or of its nearest parent that exists. It returns zeros
// if the usage cannot be read.
func usage(dir string) disk.UsageStat {
	d, err := disk.Usage(dir)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return usage(parent)
	}
	if err != nil {
		return disk.UsageStat{}
	}
	return *d
}
