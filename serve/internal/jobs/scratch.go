package jobs

import (
	"os"
	"path/filepath"
	"slices"
	"sync"

	"carillon/internal/durable"
	"carillon/launch/isolate"
	"carillon/serve/internal/quota"
)

const (
	diskReserve = 256 << 20 // bytes that uploads and new jobs must leave free, so that job records can be written
	maxHelpers  = 2         // processes for previews and merges; each gets a quarter of a job's memory
	maxClasses  = 1000

	// A job's temporary files may take minDatasetBytes + datasetFactor*(size of its uploads) bytes. The factor is large because
	// uploads may be compressed.
	minDatasetBytes = 256 << 20
	datasetFactor   = 50

	// maxExports is how many exported checkpoints stay on the disk.
	maxExports = 4
)

// scratchSpace manages the temporary directories of child processes and of exported checkpoints.
type scratchSpace struct {
	config  Config
	files   *FileStore
	helpers *quota.Slots // limits the processes for previews and merges

	// exporting guards exports. It is held while a checkpoint is exported, or a run is removed.
	exporting sync.Mutex
	exports   []string // directories of exported checkpoints, the least recently used first
}

// newProcess prepares a child process for a job or a file, with limits and a temporary directory. The caller must
// remove its TempDir.
func (s *scratchSpace) newProcess(id string, r Request, memory int64) (process isolate.Worker, err error) {
	process = isolate.Worker{
		Env:             s.config.Env,
		MaxMemory:       memory,
		MaxDisk:         s.config.JobDisk,
		MaxDatasetBytes: minDatasetBytes,
		MaxClasses:      maxClasses,
	}
	process.Env.OnEvent = nil

	for _, f := range s.files.List() {
		if f.ID == r.TrainingFile || f.ID == r.ValidationFile {
			process.MaxDatasetBytes += datasetFactor * f.Bytes
		}
	}
	if s.config.JobDisk != 0 {
		process.MaxDatasetBytes = min(process.MaxDatasetBytes, s.config.JobDisk)
	}

	if err := durable.MkdirAll(s.config.scratchDir(), 0o700); err != nil {
		return process, err
	}
	process.TempDir, err = os.MkdirTemp(s.config.scratchDir(), filepath.Base(id)+"-")
	return process, err
}

// keepExport marks an exported checkpoint as recently used, and evicts the least recently used one beyond maxExports.
// The caller holds s.exporting.
func (s *scratchSpace) keepExport(path string) error {
	s.exports = slices.DeleteFunc(s.exports, func(p string) bool { return p == path })
	s.exports = append(s.exports, path)
	if len(s.exports) <= maxExports {
		return nil
	}

	oldest := s.exports[0]
	s.exports = s.exports[1:]
	s.config.Models.Forget(oldest)
	return os.RemoveAll(oldest)
}
