package records

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"carillon/job"
)

func TestMissing(t *testing.T) {
	for value, want := range map[any]bool{
		nil: true, "": true, " NA ": true, "#N/A": true, "nan": true, "None": false, "na": false, "0": false, json.Number("0"): false,
		false: false,
	} {
		if Missing(value) != want {
			t.Errorf("%#v: missing is %v", value, !want)
		}
	}
}

func TestNumbersFollowTheirColumn(t *testing.T) {
	for _, tt := range []struct{ delimiter, cells, want string }{
		{",", "1.5/ -2e3 /.5/NA/inf/0x10/1,2,3/$5", "1.5 -2000 0.5 - - - - -"},
		{",", "3,5/1,234/1.234/1.234,5/1 234,5/1,5E-03", "3.5 1.234 1234 1234.5 1234.5 0.0015"},
		{",", "1,234/1.234/950", "1234 1.234 950"},
		{";", "1,234/1.234/950", "1.234 1234 950"},
		{";", "1,234/1.234/0.125/1,234,567/1'234.5", "1234 1.234 0.125 1.234567e+06 1234.5"},
		{",", "$1,234/$0.50/-$2/($3.00)/$-4/5/6 €/$", "1234 0.5 -2 -3 -4 5 - -"},
		{";", "5.102,61\u00a0€/1.234 €", "5102.61 1234"},
		{",", "12 %/7.5%/0.5", "12 7.5 -"},
		{";", "3,5/3.5/1,234/1.234", "3.5 3.5 - 1.234"},
	} {
		text := "n" + tt.delimiter + "b\n"
		for cell := range strings.SplitSeq(tt.cells, "/") {
			text += `"` + cell + `"` + tt.delimiter + "x\n"
		}

		rows, errs := readRecords(t, job.Dataset{Path: file(t, "x.csv", text), Header: new(true)})
		var got []string
		for _, r := range rows {
			if x, ok := r.Number("n"); ok {
				got = append(got, fmt.Sprint(x))
			} else {
				got = append(got, "-")
			}
		}

		if errs != nil || strings.Join(got, " ") != tt.want {
			t.Errorf("%s between %q: %q, errors %v; want %s", tt.cells, tt.delimiter, got, errs, tt.want)
		}
	}
}
