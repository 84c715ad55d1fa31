package records

import (
	"io"

	"github.com/parquet-go/parquet-go"
)

// parquetLeaf reads the values of a leaf column in one row group, page by page. It panics if a page is broken.
//
// The library's row reader is not used. It skips the checksum of a dictionary page, because it starts with a seek, and it collects
// whole rows before their size can be checked.
type parquetLeaf struct {
	column *parquet.Column
	pages  parquet.Pages
	page   parquet.Page        // nil before the first page, and after the last
	reader parquet.ValueReader // of page
	levels []byte              // the repetition levels of the values in page that have not been taken; empty outside of lists

	buffer [64]parquet.Value
	ready  []parquet.Value // the values in buffer that have not been taken
}

// peek returns the next value without consuming it, or false after the last. The value's bytes are valid until the leaf moves on.
func (l *parquetLeaf) peek() (parquet.Value, bool) {
	if len(l.ready) == 0 && !l.fill() {
		return parquet.Value{}, false
	}
	return l.ready[0], true
}

// fill reads more values into l.ready. It returns false after the last.
func (l *parquetLeaf) fill() bool {
	for {
		if l.page != nil {
			n, err := l.reader.ReadValues(l.buffer[:])
			if err != nil && err != io.EOF {
				panic(err)
			}

			if n > 0 {
				l.ready = l.buffer[:n]
				return true
			}
			l.releasePage()
		}

		page, err := l.pages.ReadPage()
		if err == io.EOF {
			return false
		}
		if err != nil {
			panic(err)
		}

		l.page = page
		l.reader = page.Values()
		l.levels = page.RepetitionLevels()
	}
}

// take consumes the next value, which must have a repetition level.
func (l *parquetLeaf) take(level int) parquet.Value {
	v, ok := l.peek()
	if !ok || v.RepetitionLevel() != level {
		panic(errColumnsDiffer)
	}

	l.ready = l.ready[1:]
	if len(l.levels) > 0 {
		l.levels = l.levels[1:]
	}
	return v
}

// continues reports whether the next value has a repetition level, and so starts a further element of the list at that level.
func (l *parquetLeaf) continues(level int) bool {
	v, ok := l.peek()
	return ok && v.RepetitionLevel() == level
}

// lengthInPage returns the number of elements of the list that the next value starts, up to the end of the page. level is the list's
// repetition level.
func (l *parquetLeaf) lengthInPage(level int) int {
	length := 1
	for _, next := range l.levels[1:] {
		if int(next) < level {
			break
		}
		if int(next) == level {
			length++
		}
	}
	return length
}

// isInRow reports whether the next value belongs to the same row as the last.
func (l *parquetLeaf) isInRow() bool {
	v, ok := l.peek()
	return ok && v.RepetitionLevel() > 0
}

// skipRow drops the values of a row.
func (l *parquetLeaf) skipRow() {
	l.take(0)
	for l.isInRow() {
		l.take(l.ready[0].RepetitionLevel())
	}
}

func (l *parquetLeaf) releasePage() {
	parquet.Release(l.page)
	l.page = nil
	l.ready = nil
}

// close ends the row group.
func (l *parquetLeaf) close() {
	l.releasePage()
	if l.pages != nil {
		_ = l.pages.Close() // It only frees buffers.
		l.pages = nil
	}
}
