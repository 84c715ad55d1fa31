package eval

import (
	"fmt"
	"strings"
	"testing"

	"carillon/data/records"
	"carillon/data/schema"
)

func TestByCombinationsAndRanges(t *testing.T) {
	r := &Result{}
	for i := range 17 {
		fields := map[string]any{
			"age": fmt.Sprint(5 * (i + 1)), "side": []string{"l", "r"}[i%2], "stars": fmt.Sprint(i % 3), "a,b": "x",
		}
		if i == 16 {
			fields["age"] = "NA"
		}
		r.Outcomes = append(r.Outcomes, Outcome{Example: schema.Example{Record: records.Record{From: "f:1", Fields: fields}}})
	}

	for by, want := range map[string]string{
		"age":          "5 to 20=4; 25 to 40=4; 45 to 60=4; 65 to 80=4; NA=1; ",
		"age:80:12:99": "5 to 10=2; 15 to 75=13; 80=1; NA=1; ",
		"side, age:41": "l, 5 to 40=4; l, 45 to 80=4; l, NA=1; r, 5 to 40=4; r, 45 to 80=4; ",
		"age:each":     "10=1; 15=1; 20=1; ",
		"stars":        "0=6; 1=6; 2=5; ",
		"a,b":          "x=17; ",
		"side,agee":    `no record has a field "agee"`,
		"side:3":       `f:1: field "side" is "l"; expected a number`,
		"age:old":      `"age:old": expected the numbers at which ranges begin`,
	} {
		groups, err := r.By(by)
		got := ""
		for _, g := range groups {
			got += fmt.Sprint(g.Value, "=", len(g.Outcomes), "; ")
		}
		if err != nil {
			got = err.Error()
		}

		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", by, got, want)
		}
	}
}
