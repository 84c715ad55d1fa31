// Package bounded reads untrusted files, such as a downloaded model's files.
package bounded

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/dustin/go-humanize"
)

// The limits for each kind of file, in bytes. They apply when a file is read, and before it is downloaded.
const (
	// Config is the limit for a file of settings. The largest that we know has 2 MB.
	Config = 64 << 20
	// Tokenizer is the limit for tokenizer.json, vocab.txt and merges.txt. The largest that we know has 33 MB.
	Tokenizer = 128 << 20
	// SentencePiece is the limit for a model of SentencePiece.
	SentencePiece = 32 << 20
	// Words is the limit for the file of a bag-of-words classifier. It is enough for the weights of a hundred classes.
	Words = 1 << 30
)

// ReadFile returns the content of a file, or an error if it is longer than limit bytes.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}

	// The reported size is only a hint, because path may be a symlink to a device such as /dev/zero.
	b := bytes.NewBuffer(make([]byte, 0, min(info.Size(), limit)+bytes.MinRead))
	if _, err := b.ReadFrom(io.LimitReader(f, limit+1)); err != nil {
		return nil, err
	}
	if int64(b.Len()) > limit {
		return nil, fmt.Errorf("%s is longer than %s, the limit for such a file", path, humanize.IBytes(uint64(limit)))
	}

	return b.Bytes(), nil
}
