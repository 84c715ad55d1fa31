package data

import (
	"fmt"
	"strings"
	"testing"

	"carillon/job"
)

func TestSplitByIsAdvisedOnlyIfItWorks(t *testing.T) {
	for last, want := range map[string]bool{"2024-04-01": true, "": false, "soon": false} {
		table := "text,label,date\n"
		for i := range 30 {
			table += fmt.Sprintf("order %d has arrived at my door,%d,2024-03-%02d\n", i, i%2, i+1)
		}
		table += "the last order has arrived,1," + last + "\n"

		keys := job.Data{Datasets: []job.Dataset{{Path: file(t, "orders.csv", table)}}, ValSetSize: 0.2}
		c, err := Load(t.Context(), job.Spec{Data: keys}, nil)
		if err != nil {
			t.Fatal(err)
		}

		if got := strings.Join((Report{ReadReport: c.report}).Warnings(), "\n"); strings.Contains(got, "split_by: date") != want {
			t.Errorf("with the date %q, the warnings are:\n%s", last, got)
		}
	}
}
