package jobs

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// recordFile is the name of the record in the directory of a file or a job.
const recordFile = "record.json"

func (c Config) fileDir(id string) string    { return filepath.Join(c.Dir, "files", id) }
func (c Config) jobDir(id string) string     { return filepath.Join(c.Dir, "jobs", id) }
func (c Config) eventsFile(id string) string { return filepath.Join(c.jobDir(id), "events.jsonl") }

// RunDir returns the directory of a job's run.
func (c Config) RunDir(id string) string { return filepath.Join(c.jobDir(id), "run") }

// scratchDir returns the parent of the temporary directories, whose names begin with the id of their job or file.
// Open removes whatever is left in it.
func (c Config) scratchDir() string { return filepath.Join(c.Dir, "tmp") }

// readRecords returns the records in the subdirectories of dir, the oldest first. It removes a subdirectory without
// a record, which is left over from an interrupted upload or deletion, and ignores names that are not ids.
func readRecords[T any](dir string) (all []T, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	for _, entry := range entries {
		if !isID(entry.Name()) {
			continue
		}

		path := filepath.Join(dir, entry.Name(), recordFile)
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			if err := os.RemoveAll(filepath.Dir(path)); err != nil {
				return nil, err
			}
			continue
		}

		var record T
		isReadable := err == nil && json.Unmarshal(text, &record) == nil
		if !isReadable {
			return nil, errors.Join(fmt.Errorf("%s cannot be read: repair or remove its directory", path), err)
		}
		all = append(all, record)
	}
	return all, nil
}

// idLength is the number of base-36 digits in an id. A Unix time in nanoseconds has that many until the year 2120.
const idLength = 12

// idSource makes ids from the time in nanoseconds. It is safe for concurrent use.
type idSource struct {
	mu   sync.Mutex
	last int64
}

// next returns an id that sorts after all earlier ids of its kind.
func (s *idSource) next(kind string) string {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.last = max(s.last+1, time.Now().UnixNano())
	return kind + "-" + strconv.FormatInt(s.last, 36)
}

func isID(name string) bool {
	kind, number, _ := strings.Cut(name, "-")
	return (kind == "file" || kind == "ftjob") && len(number) == idLength
}
