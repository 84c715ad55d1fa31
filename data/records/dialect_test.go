package records

import (
	"errors"
	"strings"
	"testing"

	"carillon/job"
)

// checkRecords checks the records of a file, whatever its notes.
func checkRecords(t *testing.T, d job.Dataset, want string) {
	t.Helper()
	if got, errs := readRecords(t, d); errs != nil || shown(got) != want {
		t.Errorf("%s: got %q, errors %v; want %q", d.Path, shown(got), errs, want)
	}
}

func TestDelimiterDoesNotDependOnTheExtension(t *testing.T) {
	for _, name := range []string{"x.csv", "x.tsv", "x.txt", "x.dat"} {
		for _, delimiter := range []string{",", ";", "|", "\t"} {
			check := func(text, want string) {
				t.Helper()
				checkRecords(t, job.Dataset{Path: file(t, name, strings.ReplaceAll(text, "~", delimiter))}, want)
			}

			rows := strings.Repeat("it is a fine day~4.5\nit is a bad day~1\n", 3)
			want := "Satz|Note" + strings.Repeat(" / it is a fine day|4.5 / it is a bad day|1", 3)
			check("Satz~Note\n"+rows, want)
			check("Bericht\n\nSatz~Note\n"+rows, want)
			check("Satz~Note\n  \n"+rows+" \n", want)
			check("text~label\nup~a\n", "text|label / up|a")
			check("text~ label\nup~ a\n", "text|label / up| a")
		}
	}
}

func TestOneColumnWithADelimiterIsRefused(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"x.tsv", "Satz,Note\ngut,1\n", `x.tsv: the lines have commas, but do not clearly form a table: set delimiter: ","`},
		{"x.tsv", "Satz;Note\n" + strings.Repeat("so;so;1\n", 9), "x.tsv: the lines have semicolons"},
		{"x.csv", "Satz;Note\n" + strings.Repeat("so;so;1\n", 9), "x.csv: the lines have semicolons"},
		{"x.txt", "Satz;Note\n" + strings.Repeat("gut;1\nso;so;2\nschlecht;3\n", 9), "x.txt: the lines have semicolons"},
		{"x.csv", "text^label\nup^a\ndown^b\n", `x.csv: the lines have "^"`},
		{"x.tsv", "text::label\nup::a\ndown::b\n", `x.tsv: the lines have "::"`},
		{"x.csv", "\"text,label\"\n\"up,a\"\n\"down,b\"\n", "x.csv: each line is one cell in quotes, with commas inside"},
	} {
		_, errs := readRecords(t, job.Dataset{Path: file(t, tt.name, tt.text)})
		if len(errs) != 1 || !strings.HasPrefix(errs[0].Error(), tt.want) || errors.As(errs[0], new(*Error)) {
			t.Errorf("%q: errors %v; want %s", tt.text, errs, tt.want)
		}
	}
}

func TestOneColumnStaysOne(t *testing.T) {
	prose := strings.Repeat("Yes, she said so.\n", 6)
	checkRecords(t, job.Dataset{Path: file(t, "x.tsv", prose)}, "column1"+strings.Repeat(" / Yes, she said so.", 6))
	checkRecords(t, job.Dataset{Path: file(t, "x.tsv", "text\n"+strings.Repeat("f(a,b)\n", 6))}, "text"+strings.Repeat(" / f(a,b)", 6))
	checkRecords(t, job.Dataset{Path: file(t, "x.csv", "text\n\"a,b\"\n\"\"\n \n\"c,d\"\n")}, "text / a,b /  / c,d")
	checkRecords(t, job.Dataset{Path: file(t, "x.tsv", "a,b\nc,d\n"), Delimiter: "\t"}, "a,b / c,d")
	checkRecords(t, job.Dataset{Path: file(t, "x.txt", "a,b\nc,d\n"), DsType: "text"}, "text / a,b\nc,d\n")
}

func TestLineEnds(t *testing.T) {
	for _, end := range []string{"\n", "\r\n", "\r", "\r\r\n"} {
		saved := strings.NewReplacer("\n", end).Replace

		story := strings.Repeat("The ferry leaves early.\nIt is back before dark.\n\n", 1000)
		want, _ := readRecords(t, job.Dataset{Path: file(t, "x.txt", story)})
		checkRecords(t, job.Dataset{Path: file(t, "x.txt", saved(story))}, shown(want))

		checkRecords(t, job.Dataset{Path: file(t, "x.tsv", saved("a\tb\nx\ty\n"))}, "a|b / x|y")
		checkRecords(t, job.Dataset{Path: file(t, "x.csv", saved("a,b\nx,\"y\nz\"\n"))}, "a|b / x|y\nz")
		checkRecords(t, job.Dataset{Path: tree(t, map[string]string{"a/1": saved("x\n\ny\n"), "b/1": "u\rv\r\nw"})},
			"file|text|label / a/1|x\n\ny|a / b/1|u\nv\nw|b")

		sentences, errs := readRecords(t, job.Dataset{Path: file(t, "x.txt", saved("Ann B-PER\nruns O\n\nGo O\n"))})
		if len(sentences) != 2 || errs != nil {
			t.Errorf("CoNLL with %q: %v, errors %v", end, sentences, errs)
		}
	}
}

func TestTitleAboveUsualNames(t *testing.T) {
	rows := "Where is it?,On its way\nAnd my refund,Next week\n"
	for _, title := range []string{"Shop report,\n\n", "Shop report\n", "Shop report,\nMarch,\n"} {
		checkRead(t, job.Dataset{Path: file(t, "x.csv", title+"Question,Answer\n"+rows)},
			"Question|Answer / Where is it?|On its way / And my refund|Next week", "as a title")
	}

	// A title may be as wide as the table.
	tickets := "where is my new card,card\nI have lost the card,card\n"
	for _, title := range []string{"Export of tickets, March 2024\n\n", "Tickets,\nExported:,2024-03-01\n,\n"} {
		checkRecords(t, job.Dataset{Path: file(t, "x.csv", title+"text,label\n"+tickets)},
			"text|label / where is my new card|card / I have lost the card|card")
	}
	checkRecords(t, job.Dataset{Path: file(t, "x.csv", "Satz,Art\ncomment,positive\nwhat a fine day,positive\nno,negative\n")},
		"Satz|Art / comment|positive / what a fine day|positive / no|negative")

	// A first record that lacks a value is no title.
	checkRecords(t, job.Dataset{Path: file(t, "x.csv", "text,label\nup,\nwhy,question\nhow,question\nso,answer\n")},
		"text|label / up| / why|question / how|question / so|answer")
}

func TestLastRowWithTotals(t *testing.T) {
	const table = "text,score\nfine,4.5\nbad,1\ngood,4\nfair,3.25\n"
	const clean = "text|score / fine|4.5 / bad|1 / good|4 / fair|3.25"

	for _, total := range []string{"Total,12.75\n", "Grand Total:,12.8\n\n", "TOTAL,\n", "Total\n"} {
		checkRead(t, job.Dataset{Path: file(t, "x.csv", table+total)}, clean, "line 6 left out")
	}
	checkRecords(t, job.Dataset{Path: file(t, "x.csv", ";text;price\n0;a;1,5 €\n1;b;2 €\nSumme;;3,50 €\n")},
		"index|text|price / 0|a|1,5 € / 1|b|2 €")

	for _, record := range []string{"total,3", "total,5", "Total,good", "Total Recall,99"} {
		checkRead(t, job.Dataset{Path: file(t, "x.csv", table+record)}, clean+" / "+strings.ReplaceAll(record, ",", "|"))
	}

	for _, text := range []string{table + "Total,94.48\n", "text,label\na,x\nb,y\nc,x\nd,y\nTotal,4\n"} {
		got, errs := readRecords(t, job.Dataset{Path: file(t, "x.csv", text)})
		if len(got) != 4 || len(errs) != 1 || !strings.HasPrefix(errs[0].Error(), "x.csv:6: the row looks like a total") {
			t.Errorf("%q: %d records, errors %v", text, len(got), errs)
		}
	}
}

func TestRowsBelowTheTotalsAreBad(t *testing.T) {
	const table = "text,score\nfine,4.5\nbad,1\n"

	all, errs := readRecords(t, job.Dataset{Path: file(t, "x.csv", table+"Total,5.5\nAverage,2.75\n,\nSource: survey,\n")})
	if len(all) != 2 || len(errs) != 2 || !strings.HasPrefix(errs[0].Error(), "x.csv:5: a row below the totals in line 4") {
		t.Errorf("%d records, and the errors %v; want 2, and those of the two rows below the totals", len(all), errs)
	}

	checkRecords(t, job.Dataset{Path: file(t, "x.csv", table+"total,3\ngood,4\n")}, "text|score / fine|4.5 / bad|1 / total|3 / good|4")

	both := job.Dataset{Path: file(t, "x.csv", table+"sum,3\nTotal,8.5\n")}
	checkRead(t, both, "text|score / fine|4.5 / bad|1 / sum|3", "line 5 left out")
}

func TestWorkbookWithATitleAndATotal(t *testing.T) {
	var xml string
	for _, cells := range []string{"Report", "question|answer|n", "Why|So|2", " ", "How|Thus|3", "Total||5"} {
		xml += "<row>"
		for cell := range strings.SplitSeq(cells, "|") {
			xml += `<c t="inlineStr"><is><t>` + cell + "</t></is></c>"
		}
		xml += "</row>"
	}

	checkRecords(t, job.Dataset{Path: file(t, "x.xlsx", string(workbookWithXML(t, xml)))}, "question|answer|n / Why|So|2 / How|Thus|3")
}
