package records

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/xuri/excelize/v2"

	"carillon/job"
)

// testWorkbook has a sheet with each kind of cell, and a second one.
func testWorkbook(t *testing.T) []byte {
	f := excelize.NewFile()
	money, errStyle := f.NewStyle(&excelize.Style{CustomNumFmt: new(`#,##0 "dollars"`)})
	_, errSheet := f.NewSheet("More")
	err := errors.Join(errStyle, errSheet,
		f.SetSheetRow("Sheet1", "B2", &[]any{"text", "price", "sold", "when"}),
		f.SetSheetRow("Sheet1", "B3", &[]any{"007", 1234.56, true, time.Date(2024, 1, 2, 0, 0, 0, 0, time.UTC)}),
		f.SetSheetRow("Sheet1", "B5", &[]any{"a\nb", 0.1, false, time.Date(2024, 1, 2, 3, 4, 5, 0, time.UTC)}),
		f.SetSheetRow("Sheet1", "B6", &[]any{"é"}),
		f.SetCellStyle("Sheet1", "C3", "C3", money),
		f.SetSheetCol("More", "A1", &[]any{"other", "x"}))

	b, errWrite := f.WriteToBuffer()
	if err := errors.Join(err, errWrite); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestXLSX(t *testing.T) {
	path := file(t, "x.xlsx", string(testWorkbook(t)))
	checkRead(t, job.Dataset{Path: path}, "text|price|sold|when / 007|1234.56|TRUE|2024-01-02 / a\nb|0.1|FALSE|2024-01-02 03:04:05 / é|||",
		`only the sheet "Sheet1" of ["Sheet1" "More"]`, "1 empty column")
	checkRead(t, job.Dataset{Path: path, Sheet: "More"}, "other / x")

	if got, _ := readRecords(t, job.Dataset{Path: path}); got[1].From != "x.xlsx:5" {
		t.Errorf("the second record is from %s; want row 5", got[1].From)
	}

	_, errs := readRecords(t, job.Dataset{Path: path, Sheet: "Less"})
	if fmt.Sprint(errs) != `[x.xlsx: no sheet "Less": expected one of ["Sheet1" "More"]]` {
		t.Errorf("errors %v", errs)
	}
}

// workbookWithXML returns testWorkbook with other rows in its first sheet.
func workbookWithXML(t *testing.T, rows string) []byte {
	data := testWorkbook(t)
	r, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		t.Fatal(err)
	}

	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, f := range r.File {
		if f.Name != "xl/worksheets/sheet1.xml" {
			err = errors.Join(err, w.Copy(f))
			continue
		}
		sheet, _ := w.Create(f.Name)
		io.WriteString(sheet, "<worksheet><sheetData>"+rows+"</sheetData></worksheet>")
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}

	return b.Bytes()
}

func TestXLSXThatGrowsTooMuch(t *testing.T) {
	rows := `<row r="1"><c r="XFD1"><v>1</v></c></row>` + strings.Repeat(`<row><c><v>1</v></c></row>`, 2000)
	_, errs := readRecords(t, job.Dataset{Path: file(t, "x.xlsx", string(workbookWithXML(t, rows)))})
	if len(errs) != 1 || !strings.Contains(errs[0].Error(), "expands to more than 0.512 GB, the limit") {
		t.Errorf("errors %v; want one that names the limit", errs)
	}
}
