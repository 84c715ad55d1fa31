package track

import (
	"bytes"
	"encoding/json"
	"io"
	"os"

	"carillon/train"
)

// tail follows a metrics file that another process writes.
type tail struct {
	path   string
	offset int64  // start of the last line that was read
	step   uint64 // step in that line
}

// read returns the lines that were added since the previous call. It also returns that call's last line again, because
// the cluster's leader, which writes the file, may since have added a validation loss to that line. If the file was
// truncated or replaced, read returns all lines.
func (t *tail) read() []train.Metrics {
	lines, last := readLines(t.path, t.offset)

	continues := len(lines) > 0 && lines[0].Step == t.step
	if t.offset > 0 && !continues {
		lines, last = readLines(t.path, 0)
	}

	if len(lines) > 0 {
		t.offset = last
		t.step = lines[len(lines)-1].Step
	}
	return lines
}

// readLines parses the lines from offset up to the first unreadable one, and also returns the offset of the last parsed
// line. It ignores errors, because the file may be half written. A lasting problem is reported when the run ends.
func readLines(path string, offset int64) (lines []train.Metrics, last int64) {
	data, _ := readOnce(path, offset)

	for text := range bytes.Lines(data) {
		if !bytes.HasSuffix(text, []byte("\n")) {
			break
		}

		var line train.Metrics
		if err := json.Unmarshal(text, &line); err != nil {
			break
		}

		lines = append(lines, line)
		last = offset
		offset += int64(len(text))
	}
	return lines, last
}

// readOnce reads a file from offset to its end with one system call. Between two calls the leader could rewrite the
// file, and the start of an old line could form valid JSON with the end of a new one.
func readOnce(path string, offset int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if _, err := file.Seek(offset, io.SeekStart); err != nil {
		return nil, err
	}

	data := make([]byte, max(0, info.Size()-offset))
	n, err := file.Read(data)
	return data[:n], err
}
