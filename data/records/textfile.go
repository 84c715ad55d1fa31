package records

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"carillon/data/cache"
	"carillon/job"
)

// textOpener opens a file of a text-based format. r is already decompressed and converted to UTF-8.
type textOpener func(f *File, r *bufio.Reader, d job.Dataset) (rowReader, error)

// passes says how often a format reads its text.
type passes int

const (
	onePass       passes = iota
	severalPasses        // through File.text
)

// opensText returns an opener that decompresses a file, converts it to UTF-8 and passes it to newReader.
func opensText(newReader textOpener, reads passes) opener {
	return func(f *File, in *io.SectionReader, d job.Dataset) (rowReader, io.Closer, error) {
		var cleanup closers
		r, err := openText(f, in, d.Encoding, reads, &cleanup)
		if err != nil {
			return nil, nil, errors.Join(err, cleanup.Close())
		}

		reader, err := newReader(f, r, d)
		if err := cmp.Or(f.readErr, err); err != nil {
			return nil, nil, errors.Join(err, cleanup.Close())
		}
		return reader, cleanup, nil
	}
}

// openText returns the text of a file in UTF-8, without a byte order mark. With severalPasses, it also sets f.text. It appends
// what must be closed afterwards to cleanup.
func openText(f *File, in *io.SectionReader, encoding string, reads passes, cleanup *closers) (*bufio.Reader, error) {
	encoding, err := f.earlier.encodingOf(f.Name, in, encoding)
	if err != nil {
		return nil, err
	}

	decompressed, err := f.budget.decompress(f.Name, in)
	if err != nil {
		return nil, err
	}
	*cleanup = append(*cleanup, decompressed.Close)

	r := bufio.NewReaderSize(decompressed, bufferSize)
	if err := checkIsText(f.Name, r, encoding); err != nil {
		return nil, err
	}

	_, markSize := byteOrderMarkOf(r)
	copied, err := toUTF8(f.Name, r, encoding)
	if err != nil {
		return nil, err
	}

	if _, compression := cutCompression(f.Name); copied == nil && compression != "" && reads == severalPasses {
		copied = &cache.TempFile{}
		if _, err := r.WriteTo(copied); err != nil {
			return nil, errors.Join(err, copied.Close())
		}
	}

	whole := io.NewSectionReader(in, int64(markSize), in.Size()-int64(markSize))
	if copied != nil {
		*cleanup = append(*cleanup, copied.Close)
		whole = copied.Reader()
		r.Reset(whole)
	}
	if reads == severalPasses {
		f.text = textOfFile(f, whole)
	}

	_, err = r.Peek(1)
	return r, emptyAtEOF(f.Name, err)
}

// checkIsText returns an error if the first bytes of a file show that it cannot be read as text.
func checkIsText(file string, r *bufio.Reader, encoding string) error {
	start, err := r.Peek(4)
	if notEOF(err) != nil {
		return err
	}

	marked, _ := byteOrderMarkOf(r)
	isUTF16 := strings.HasPrefix(without(strings.ToLower(cmp.Or(marked, encoding)), "-_"), "utf16")

	switch {
	case startsWith(r, "PAR1\x15"):
		return fmt.Errorf("%s:1: a Parquet file: expected a name that ends in .parquet, or ds_type: parquet", file)
	case startsWith(r, arrowFileMagic+"\x00"), startsWith(r, arrowMessageMark):
		return fmt.Errorf("%s:1: an Arrow file: expected a name that ends in .arrow, or ds_type: arrow", file)
	case startsWith(r, zipMagic):
		return fmt.Errorf("%s:1: a zip file, perhaps of Excel: expected a name that ends in .xlsx, or ds_type: xlsx", file)
	case bytes.HasPrefix(start, []byte{0, 0}), len(start) == 4 && bytes.HasSuffix(start, []byte{0, 0}):
		return fmt.Errorf("%s:1: zero bytes (UTF-32, or not text): expected UTF-8", file)
	case !isUTF16 && bytes.Contains(start, []byte{0}):
		// Zero bytes are valid in the other encodings, so no later check would notice them.
		err := fmt.Errorf("%s:1: zero bytes (UTF-16 without a byte order mark, or not text): expected UTF-8, "+
			"or the file's encoding in the key encoding", file)
		return job.FixableInDataset(err, "encoding", "utf-16le", "utf-16be")
	}
	return nil
}
