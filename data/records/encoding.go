package records

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"

	"carillon/data/cache"
)

const byteOrderMark = "\xEF\xBB\xBF"

// detection selects the encodings that are recognized when the recipe names none.
type detection int

const (
	detectUnicode detection = iota // UTF-8 and UTF-16, from the first bytes
	detectLegacy                   // also Windows-1252, which requires reading the whole file
)

// toUTF8 returns the text of a file in UTF-8, without a byte order mark.
//
// r reads the decompressed content of file. If encoding is "", it is detected. With detectLegacy, toUTF8 also sets f.text. It
// appends a function that frees its copy of the text to cleanup, which the caller must close after reading the text.
func toUTF8(f *File, file *io.SectionReader, r *bufio.Reader, encoding string, detect detection, cleanup *closers) (*bufio.Reader, error) {
	if encoding == "" {
		var err error
		if encoding, err = encodingOfStart(f, r); err != nil {
			return nil, err
		}
	}

	if encoding != "" || detect == detectLegacy {
		if _, compression := cutCompression(f.Name); compression != "" {
			decompressed := &cache.TempFile{}
			*cleanup = append(*cleanup, decompressed.Close)
			if _, err := r.WriteTo(decompressed); err != nil {
				return nil, err
			}
			file = decompressed.Reader()
		}

		whole, err := decodeFile(f, file, encoding)
		if err != nil {
			return nil, err
		}

		f.text = textOfFile(f, whole)
		r = bufio.NewReaderSize(whole, bufferSize)
	} else if startsWith(r, byteOrderMark) {
		_, _ = r.Discard(len(byteOrderMark)) // The bytes are buffered, so this cannot fail.
	}

	_, err := r.Peek(1)
	return r, emptyAtEOF(f.Name, err)
}

// decodeFile returns the content of a file as decode does, and without a byte order mark. A file in UTF-8 stays on disk.
func decodeFile(f *File, file *io.SectionReader, encoding string) (*io.SectionReader, error) {
	from := func(offset int64) *io.SectionReader { return io.NewSectionReader(file, offset, file.Size()-offset) }

	isUTF8 := false
	if namesUTF8 := strings.HasPrefix(without(strings.ToLower(encoding), "-_"), "utf8"); encoding == "" || namesUTF8 {
		count, err := countUTF8(from(0))
		if err != nil {
			return nil, err
		}
		isUTF8 = count.invalid == 0 || (count.isMostlyValid() && !namesUTF8)
	}

	if !isUTF8 {
		data, err := io.ReadAll(from(0))
		if err != nil {
			return nil, err
		}
		if data, err = decode(f, data, encoding); err != nil {
			return nil, err
		}
		file = io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data)))
	}

	if startsWith(bufio.NewReader(from(0)), byteOrderMark) {
		return from(int64(len(byteOrderMark))), nil
	}
	return from(0), nil
}

func startsWith(r *bufio.Reader, text string) bool {
	start, _ := r.Peek(len(text))
	return string(start) == text
}

// encodingOfStart detects UTF-16 from the first bytes of a file, and returns its name or "". It returns an error if
// the file is empty or not text.
func encodingOfStart(f *File, r *bufio.Reader) (encoding string, err error) {
	start, err := r.Peek(4)
	if notEOF(err) != nil {
		return "", err
	}

	isZero := func(i int) bool { return i < len(start) && start[i] == 0 }
	switch {
	case len(start) == 0:
		return "", emptyAtEOF(f.Name, err)
	case startsWith(r, "PAR1\x15"):
		return "", fmt.Errorf("%s:1: a Parquet file: expected a name that ends in .parquet, or ds_type: parquet", f.Name)
	case startsWith(r, zipMagic):
		return "", fmt.Errorf("%s:1: a zip file, perhaps of Excel: expected a name that ends in .xlsx, or ds_type: xlsx", f.Name)
	case isZero(0) && isZero(1), isZero(2) && isZero(3):
		return "", fmt.Errorf("%s:1: zero bytes (UTF-32, or not text): expected UTF-8", f.Name)
	case startsWith(r, "\xFF\xFE"), isZero(1):
		f.note("read as UTF-16")
		return "utf-16le", nil
	case startsWith(r, "\xFE\xFF"), isZero(0):
		f.note("read as UTF-16")
		return "utf-16be", nil
	}
	return "", nil
}

// decode converts a file to UTF-8. If encoding is "", it guesses between UTF-8 and Windows-1252. A file that is mostly
// valid UTF-8 is returned unchanged, so that a few damaged bytes affect only the records that contain them.
func decode(f *File, data []byte, encoding string) ([]byte, error) {
	if encoding != "" {
		return decodeAs(f, data, encoding)
	}

	var count utf8Count
	count.add(data)
	if count.isMostlyValid() {
		return data, nil
	}

	at := indexInvalidUTF8(data)
	if !isWestern(data) {
		return nil, fmt.Errorf("%s:%d: neither UTF-8 nor Windows-1252: expected UTF-8, or the file's encoding, such as encoding: "+
			"windows-1251, gbk or shift_jis", f.Name, lineAt(data, at))
	}

	text, err := decodeAs(f, data, "windows-1252")
	if err != nil {
		return nil, err
	}

	// The whole file could be decoded, so decoding one word of it cannot fail.
	word, _ := decodeAs(f, wordAt(data, at), "windows-1252")
	f.GuessedEncoding = true
	f.note("not UTF-8: read as Windows-1252, which gives %q in line %d (encoding sets another)", word, lineAt(data, at))
	return text, nil
}

// pythonEncodings holds the encodings whose names in Python differ from those in browsers. The keys omit - and _.
// Latin-1 is listed because browsers treat it as Windows-1252, which leaves five bytes undefined.
var pythonEncodings = map[string]encoding.Encoding{
	"latin1":   charmap.ISO8859_1,
	"iso88591": charmap.ISO8859_1,
	"macroman": charmap.Macintosh,
	"cp437":    charmap.CodePage437,
	"cp850":    charmap.CodePage850,
	"cp932":    japanese.ShiftJIS,
	"cp936":    simplifiedchinese.GBK,
	"cp949":    korean.EUCKR,
	"cp950":    traditionalchinese.Big5,
	"utf8sig":  encoding.Nop,
}

// findEncoding looks up an encoding by its name in Python or in https://encoding.spec.whatwg.org.
func findEncoding(name string) (encoding.Encoding, error) {
	bare := without(strings.ToLower(name), "-_")
	if e := pythonEncodings[bare]; e != nil {
		return e, nil
	}

	for _, spelling := range []string{name, strings.ReplaceAll(name, "_", "-"), bare} {
		if e, err := htmlindex.Get(spelling); err == nil {
			return e, nil
		}
	}

	return nil, fmt.Errorf("encoding %q is unknown: expected a name such as utf-8, latin-1, utf-16le, windows-1251, gbk or shift_jis", name)
}

// decodeAs converts data from the named encoding to UTF-8. Bytes that are invalid in that encoding are an error.
func decodeAs(f *File, data []byte, name string) ([]byte, error) {
	e, err := findEncoding(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name, err)
	}

	text, err := e.NewDecoder().Bytes(data)
	if err != nil {
		return nil, fmt.Errorf("%s: not %s: %w", f.Name, name, err)
	}

	// Decoders silently replace invalid bytes with U+FFFD, but a valid file can contain that character too. To tell the
	// two apart, encode the text again: only a valid file gives back its original bytes.
	if at := bytes.Index(text, []byte("\uFFFD")); at >= 0 {
		if back, _ := e.NewEncoder().Bytes(text); !bytes.Equal(back, data) {
			return nil, fmt.Errorf("%s:%d: bytes that are not %s: expected UTF-8, or the file's encoding in the key encoding",
				f.Name, lineAt(text, at), name)
		}
	}

	return text, nil
}

// utf8Count counts the characters beyond ASCII in a text.
type utf8Count struct {
	multiByte int // valid characters
	invalid   int // bytes
}

func (c utf8Count) isMostlyValid() bool { return c.multiByte >= c.invalid }

func (c *utf8Count) add(data []byte) {
	for at := 0; at < len(data); at++ {
		if data[at] < utf8.RuneSelf {
			continue
		}

		_, size := utf8.DecodeRune(data[at:])
		if size == 1 {
			c.invalid++
		} else {
			c.multiByte++
			at += size - 1
		}
	}
}

func countUTF8(in io.Reader) (count utf8Count, _ error) {
	r := bufio.NewReaderSize(in, bufferSize)
	for {
		block, err := r.Peek(bufferSize)
		if err != nil {
			count.add(block)
			return count, notEOF(err)
		}

		// Leave the last character, which may be incomplete, for the next block.
		end := len(block) - 1
		for end > len(block)-utf8.UTFMax && !utf8.RuneStart(block[end]) {
			end--
		}

		count.add(block[:end])
		_, _ = r.Discard(end) // The bytes are buffered, so this cannot fail.
	}
}

// isWestern reports whether data looks like text in the Latin alphabet: most bytes beyond ASCII stand alone or in
// short runs. In Cyrillic, Greek or Chinese text they make whole words.
func isWestern(data []byte) bool {
	const longRun = 4

	var run, inShortRuns, inLongRuns int // numbers of bytes beyond ASCII
	endRun := func() {
		if run >= longRun {
			inLongRuns += run
		} else {
			inShortRuns += run
		}
		run = 0
	}

	for _, b := range data {
		if b >= utf8.RuneSelf {
			run++
		} else {
			endRun()
		}
	}
	endRun()

	return inShortRuns >= inLongRuns && bytes.IndexByte(data, 0) < 0
}

func lineAt(data []byte, at int) int { return 1 + bytes.Count(data[:at], []byte("\n")) }

// wordAt returns the word that contains the byte data[at]. A long word is shortened.
func wordAt(data []byte, at int) []byte {
	const reach = 15
	start := max(0, at-reach)
	end := min(len(data), at+reach)
	isLetter := func(i int) bool { return data[i] >= utf8.RuneSelf || unicode.IsLetter(rune(data[i])) }

	from := at
	for from > start && isLetter(from-1) {
		from--
	}
	to := at
	for to < end && isLetter(to) {
		to++
	}
	return data[from:to]
}
