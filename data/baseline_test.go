package data

import (
	"strings"
	"testing"
	"time"

	"carillon/data/records"
	"carillon/job"
)

func TestBefore(t *testing.T) {
	for _, tt := range []struct {
		from string
		n    int
		unit string
		want string
	}{
		{"2024-03-15", 6, "month", "2023-09-15"}, {"2024-09-30", 6, "month", "2024-03-31"}, {"2023-03-30", 1, "month", "2023-02-28"},
		{"2024-02-29", 1, "year", "2023-02-28"}, {"2024-01-03", 2, "week", "2023-12-20"}, {"2024-03-01", 1, "day", "2024-02-29"},
	} {
		if got := subtractPeriod(dateOf(tt.from), tt.n, tt.unit).Format(time.DateOnly); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestBaselineFromEarlierOutputs(t *testing.T) {
	const days = "day,text,y\n2024-05-20,e,5.5\n2024-01-10,a,1.5\n2024-02-10,b,2.5\n2024-02-10,c,2.5\n2024-03-10,d,3.5\n"
	for _, tt := range []struct{ name, text, typ, splitBy, want string }{
		{"numbers", days, "regression", "day", "3.5||||1.5"},
		{"classes", days, "classification", "day", "3.5||||1.5"},
		{"with a time", strings.ReplaceAll(days, "0,", "0 09:30,"), "regression", "day", "3.5||||1.5"},
		{"a column of this name", "day,text,y,2 months earlier\n2024-01-10,a,1,7\n2024-05-10,b,2,8\n", "regression", "day", "7|8"},
		{"two series", days + "2024-03-10,f,9\n", "regression", "day", "x.csv:7 have the same date, but the outputs 3.5 and 9"},
		{"no dates", days, "regression", "", "split_by has dates"},
		{"texts", days, "prompt_completion", "day", "expected classes or numbers"},
	} {
		d := job.Dataset{Path: file(t, "x.csv", tt.text), Type: tt.typ, Input: []string{"text"}, Output: "y"}
		c, err := Load(t.Context(), job.Spec{Data: job.Data{Datasets: []job.Dataset{d}, SplitBy: tt.splitBy, ValSetSize: 1}}, nil)
		if err != nil {
			t.Fatal(tt.name, err)
		}

		var cells []string
		examples, err := c.WithBaseline("2 months earlier")
		for _, x := range examples {
			if value, ok := x.Record.Fields["2 months earlier"]; ok {
				cells = append(cells, records.Text(value))
			} else {
				cells = append(cells, "")
			}
		}

		got := strings.Join(cells, "|")
		matches := got == tt.want
		if err != nil {
			matches = strings.Contains(err.Error(), tt.want)
		}
		if !matches {
			t.Errorf("%s: %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
}
