package records

import (
	"archive/zip"
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"
)

// spendUnzipped charges the parts of an Excel file to the budget. A part cannot be longer than it declares. A broken file is left to
// excelize, which explains it.
func spendUnzipped(b *budget, in *io.SectionReader) error {
	archive, _ := zip.NewReader(in, in.Size())
	if archive == nil {
		return nil
	}

	for _, part := range archive.File {
		size := min(part.UncompressedSize64, uint64(b.limit())+1)
		if err := b.spendDecompressed(int64(size)); err != nil {
			return err
		}
	}
	return nil
}

// checkRows returns an error if a row of a workbook exceeds the limits of a record. excelize returns only whole rows, with a copy of a
// shared text in each cell that refers to it, so its result would come too late.
func checkRows(file *excelize.File) error {
	parts := map[string][]byte{}
	for name, content := range file.Pkg.Range {
		parts[name.(string)], _ = content.([]byte)
	}

	lengths := sharedLengths(xmlTokens(file, parts["xl/sharedStrings.xml"]))
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		if !bytes.Contains(parts[name], []byte("sheetData")) {
			continue
		}
		if err := checkRowsOfSheet(xmlTokens(file, parts[name]), lengths); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// xmlTokens yields the tokens of a part up to the first error, where excelize stops too.
func xmlTokens(file *excelize.File, part []byte) iter.Seq[xml.Token] {
	d := xml.NewDecoder(bytes.NewReader(part))
	d.CharsetReader = file.CharsetReader

	return func(yield func(xml.Token) bool) {
		for token, _ := d.RawToken(); token != nil && yield(token); token, _ = d.RawToken() {
		}
	}
}

// sharedLengths returns the length of each shared text.
func sharedLengths(tokens iter.Seq[xml.Token]) (lengths []int) {
	for token := range tokens {
		switch t := token.(type) {
		case xml.StartElement:
			if t.Name.Local == "si" {
				lengths = append(lengths, 0)
			}
		case xml.CharData:
			if lengths != nil {
				lengths[len(lengths)-1] += len(t)
			}
		}
	}
	return lengths
}

func checkRowsOfSheet(tokens iter.Seq[xml.Token], sharedLengths []int) error {
	var cells, sharedBytes int // of the current row
	isShared := false          // whether the current cell's value is the index of a shared text
	marksShared := func(a xml.Attr) bool { return a.Name.Local == "t" && a.Value == "s" }

	for token := range tokens {
		switch t := token.(type) {
		case xml.StartElement:
			switch t.Name.Local {
			case "row":
				cells = 0
				sharedBytes = 0
			case "c":
				cells++
				isShared = slices.ContainsFunc(t.Attr, marksShared)
			}
		case xml.CharData:
			if !isShared {
				continue
			}
			if i, err := strconv.Atoi(strings.TrimSpace(string(t))); err == nil && i >= 0 && i < len(sharedLengths) {
				sharedBytes += sharedLengths[i]
			}
		}

		if sharedBytes > maxRecord {
			return tooLong("row")
		}
		if err := checkColumns(cells); err != nil {
			return err
		}
	}
	return nil
}
