package records

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/htmlindex"
	"pgregory.net/rapid"

	"carillon/internal/hub"
	"carillon/job"
)

// shown returns the columns and the cells of records in one line.
func shown(rows []Record) string {
	lines := []string{strings.Join(fieldNames(rows), "|")}
	for _, r := range rows {
		var cells []string
		for _, name := range r.Names() {
			cells = append(cells, Text(r.Fields[name]))
		}
		lines = append(lines, strings.Join(cells, "|"))
	}
	return strings.Join(lines, " / ")
}

// checkRead checks the records of a dataset, and that its notes contain the given substrings, one each and in order.
func checkRead(t *testing.T, d job.Dataset, want string, notes ...string) {
	t.Helper()
	got, errs := readRecords(t, d)
	if errs != nil || shown(got) != want || !slices.EqualFunc(Notes(FilesOf(got)), notes, strings.Contains) {
		t.Errorf("got %q, notes %q, errors %v;\nwant %q, notes %q", shown(got), Notes(FilesOf(got)), errs, want, notes)
	}
}

func TestTablesAsPeopleHaveThem(t *testing.T) {
	five := func(line string) string { return strings.Repeat(line, 5) }
	for _, tt := range []struct {
		name, text string
		d          job.Dataset
		want       string
		notes      []string
	}{
		{"plain.csv", "b, a\nx;y,1\n", job.Dataset{}, "b|a / x;y|1", nil},
		{
			"semicolons.csv", "a;b\nx, y;3,5\n", job.Dataset{}, "a|b / x, y|3,5",
			[]string{"semicolons.csv: the columns are separated by semicolons"},
		},
		{"quoted.csv", "\"a\";\"b\"\n\"x;y\";\"z\"\n", job.Dataset{}, "a|b / x;y|z", []string{"semicolons"}},
		{"tabs.csv", "a\tb\nx,y\tz\n", job.Dataset{}, "a|b / x,y|z", []string{"tabs"}},
		{"sep.csv", "sep=:\r\na:b\r\nx:y\r\n", job.Dataset{}, "a|b / x|y", nil},
		{"delimiter.csv", "a b\nx y\n", job.Dataset{Delimiter: " "}, "a|b / x|y", nil},
		{"mac.csv", "a,b\rx,y\r", job.Dataset{}, "a|b / x|y", nil},
		{"inches.csv", "a,b\n\"x,y\",5\" wide\n", job.Dataset{}, `a|b / x,y|5" wide`, []string{"read as text, in 1 record"}},

		{
			"single.csv", "a;b\nx;'y;z'\nx;\"Hi\" he said\nx;'it''s'\n", job.Dataset{}, `a|b / x|y;z / x|"Hi" he said / x|it's`,
			[]string{"semicolons", "the quotes around cells are '"},
		},
		{"apostrophes.csv", "a,b\n'tis so,it's\n'x',y\n", job.Dataset{}, "a|b / 'tis so|it's / 'x'|y", nil},
		{"cited.csv", "a,b\n'x',y\nu,v\nw,z\n", job.Dataset{}, "a|b / 'x'|y / u|v / w|z", nil},
		{"bars.tsv", "a\tb\n|x\ty|\t\"z\n", job.Dataset{QuoteChar: "|"}, "a|b / x\ty|\"z", nil},
		{"none.csv", "a,b\n\"x\"y,z\n", job.Dataset{QuoteChar: job.NoQuotes}, `a|b / "x"y|z`, nil},
		{
			"pandas.tsv", "a\tb\n\"5\"\" wide\nand tall\"\tx\n", job.Dataset{}, "a|b / 5\" wide\nand tall|x",
			[]string{"quotes around cells are removed"},
		},
		{"stray.tsv", "a\tb\n\"Hi\" he said\tx\n", job.Dataset{}, `a|b / "Hi" he said|x`, []string{"quotes are read as text"}},
		{"joining.tsv", "a\tb\nx\t\"open\ny\tclose\"\n", job.Dataset{}, `a|b / x|"open / y|close"`, []string{"quotes are read as text"}},

		{"1252.csv", "a\nx\nun caf\xe9 \x805\n", job.Dataset{Encoding: "windows-1252"}, "a / x / un café €5", nil},
		{"1251.csv", "a\n\xe4\xe0\n", job.Dataset{Encoding: "windows-1251"}, "a / да", nil},
		{"latin.csv", "a\ncaf\xe9\x9d\n", job.Dataset{Encoding: "latin-1"}, "a / café\u009d", nil},
		{"sig.csv", "\xef\xbb\xbfa\né\n", job.Dataset{Encoding: "utf_8_sig"}, "a / é", nil},
		{"16.jsonl", "\xff\xfe{\x00\"\x00a\x00\"\x00:\x001\x00}\x00", job.Dataset{}, "a / 1", nil},
		{"unmarked.csv", "\x00a\x00\n\xff\xfd", job.Dataset{Encoding: "utf-16be"}, "a / \uFFFD", nil},

		{
			"gaps.csv", "a,,b,,\nx,,,,\n,,,,\ny,,z\n,,,,\n", job.Dataset{}, "a|b / x| / y|z",
			[]string{"2 empty rows left out", "3 empty columns without a name left out"},
		},
		{"spill.csv", "a,\nx,\ny,z\n", job.Dataset{}, "a|column2 / x| / y|z", []string{"column 2 has no name"}},
		{"index.csv", ",a\n7,x\n3,y\n", job.Dataset{}, "index|a / 7|x / 3|y", []string{"row numbers"}},
		{"again.csv", "Unnamed: 0,index\n0,x\n", job.Dataset{}, "index_|index / 0|x", []string{"is called index_"}},

		{
			"title.csv", "Report,\ntext,n\nx y z w,1\nw x y z,2\n", job.Dataset{}, "text|n / x y z w|1 / w x y z|2",
			[]string{"header is line 2"},
		},
		{"unnamed.csv", "a,\nx,u\ny,v\nz,w\n", job.Dataset{}, "a|column2 / x|u / y|v / z|w", []string{"column 2 has no name"}},

		{"headless.csv", "x,1\ny,2\n", job.Dataset{}, "column1|column2 / x|1 / y|2", []string{"no header"}},
		{"years.csv", "x,2019\ny,2\n", job.Dataset{Header: new(true)}, "x|2019 / y|2", nil},
		{"words.csv", "cat,Katze\n", job.Dataset{Header: new(false)}, "column1|column2 / cat|Katze", nil},
		{"renamed.csv", "a,b\nx,y\n", job.Dataset{Header: new(true), Columns: []string{"c", "d"}}, "c|d / x|y", nil},

		{
			"Messages", "ham\t\"Hi\nham\tBye\n", job.Dataset{}, `column1|column2 / ham|"Hi / ham|Bye`,
			[]string{"separated by tabs", "quotes are read as text", "no header"},
		},
		{
			"pairs.txt", five("a | b||c, d\n"), job.Dataset{Header: new(false)}, "column1|column2" + five(" / a | b|c, d"),
			[]string{`separated by "||"`},
		},
		{
			"moods.txt", "text;mood\n" + five("so, so;joy\n"), job.Dataset{Type: "text"}, "text|mood" + five(" / so, so|joy"),
			[]string{"semicolons"},
		},
		{
			"at.txt", five("ask @me@up\nit fell@down\n"), job.Dataset{}, "text|label" + five(" / ask @me|up / it fell|down"),
			[]string{`a label at its end, separated by "@"`},
		},
		{
			"q.label", five("NUM:date When is it ?\nHUM:ind Who is it ?\n"), job.Dataset{},
			"text|label" + five(" / When is it ?|NUM:date / Who is it ?|HUM:ind"), []string{"a label at its start"},
		},
		{
			"fasttext.txt", five("__label__a __label__b so so\n__label__a it is\n"), job.Dataset{},
			"text|label" + five(" / so so|a|b / it is|a"), []string{"a label at its start"},
		},
		{"last.txt", "it is so good\n", job.Dataset{LabelPosition: job.LabelAtEnd}, "text|label / it is so|good", nil},
		{"questions.txt", five("Who is it?\nWhen is it?\n"), job.Dataset{}, "text / " + five("Who is it?\nWhen is it?\n"), nil},
		{"play.txt", five("ANN: Go on\nBOB: I will\n"), job.Dataset{}, "text / " + five("ANN: Go on\nBOB: I will\n"), nil},
		{"mails.txt", five("ann@home\nbob@work\n"), job.Dataset{}, "text / " + five("ann@home\nbob@work\n"), nil},
		{"prose.txt", five("Yes, she said.\n"), job.Dataset{}, "text / " + five("Yes, she said.\n"), nil},
		{"code", five("\tx++;\n"), job.Dataset{}, "text / " + five("\tx++;\n"), nil},
		{"said.txt", five("a\tb\n"), job.Dataset{DsType: "text"}, "text / " + five("a\tb\n"), nil},
		{"typed.txt", five("a\tb\n"), job.Dataset{Type: "completion"}, "text / " + five("a\tb\n"), nil},

		{"order.jsonl", `{"z":2,"a":NaN}` + "\n" + `{"m":3,"z":4}`, job.Dataset{}, "z|a|m / 2| / 3|4", nil},
		{"key.json", "{\n\"v\": 1,\n\"rows\": [{\"z\":1,\"a\":2}]\n}", job.Dataset{}, "z|a / 1|2", []string{`under the key "rows"`}},
		{"deep.json", `{"result":{"items":[{"a":1}]}}`, job.Dataset{}, "a / 1", []string{`under the key "result.items"`}},
		{"splits.json", `{"train":[{"a":1}],"test":[{"a":2}]}`, job.Dataset{Field: "test"}, "a / 2", nil},
		{"rows.json", `{"train":[["a",1],["b",2]]}`, job.Dataset{}, "column1|column2 / a|1 / b|2", []string{`under the key "train"`}},
		{"history.json", `{"id":1,"history":[["a","b"]]}`, job.Dataset{}, "id|history / 1|", nil},
		{"ids.json", `{"71":{"a":"x"},"9":{"a":"y"}}`, job.Dataset{}, "id|a / 71|x / 9|y", []string{"the value of each key"}},
		{"one.json", "{\n\"a\": 1\n}", job.Dataset{}, "a / 1", nil},
		{"chat.json", `{"id":1,"messages":[{"role":"user","content":"x"}]}`, job.Dataset{}, "id|messages / 1|", nil},
		{
			"squad.json", `{"data":[{"title":"t","paragraphs":[{"qas":[{"question":"q","answers":[{"text":"a"},{"text":"b"}]},` +
				`{"question":"r","answers":[]}],"context":"c"},{"context":"d","qas":[{"question":"s","answers":[{"text":"e"}]}]}]}]}`,
			job.Dataset{}, "title|context|question|answers|answer / t|c|q||a / t|c|r|| / t|d|s||e",
			[]string{"under the key", `each item of "qas"`, "the first of the", "unanswerable"},
		},
		{"parts.jsonl", `{"id":1,"paragraphs":[{"text":"a"},{"text":"b"}]}`, job.Dataset{}, "id|paragraphs / 1|", nil},
		{"order.json", `[{"z":1,"a":2}]`, job.Dataset{}, "z|a / 1|2", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.d.Path = file(t, tt.name, tt.text)
			checkRead(t, tt.d, tt.want, tt.notes...)
		})
	}
}

func TestHasHeader(t *testing.T) {
	for first, tt := range map[string]struct {
		below string
		want  bool
	}{
		"text,label":                        {"it was a fine day,good/it was a bad day,bad", true},
		"text,spam":                         {"win a free phone now,spam/see you at the station,ham", true},
		"en,de":                             {"cat,Katze/dog,Hund", true},
		"0,1":                               {"it was a fine day,1/it was a bad day,0", true},
		"What did you think of it?,Mood":    {"it was a fine day,good/it was a bad day,bad", true},
		"Tell us what you think,Timestamp":  {"it was a fine day,2024-01-02/it was a bad day,2024-01-03", true},
		"Text of the whole review,Mood":     {"it was a fine day,good/it was a bad day,bad", true},
		"ham,Ok":                            {"ham,Yes/spam,win a free phone now", false},
		"it was a long day,3.5":             {"it was a fine day,4/it was a bad day,NA", false},
		"it was a long day,NA":              {"it was a fine day,4/it was a bad day,1", false},
		"how was your long day?,it was odd": {"how was your fine day?,good/how was your bad day?,it was very bad", false},
	} {
		text := first + strings.Repeat("\n"+strings.ReplaceAll(tt.below, "/", "\n"), 10)
		if got := hasHeader(slices.Collect(splitRows(textOf(text), ",").all)); got != tt.want {
			t.Errorf("%s above %s: header %v, want %v", first, tt.below, got, tt.want)
		}
	}
}

// However a program writes a table, every cell is read as it was.
func TestEveryDialectGivesTheSameCells(t *testing.T) {
	outer := t
	rapid.Check(t, func(t *rapid.T) {
		var b bytes.Buffer
		w := csv.NewWriter(&b)
		want := "column1|column2"
		chars := `a-z"\n `
		w.Comma = rapid.SampledFrom([]rune(",;\t|")).Draw(t, "delimiter")
		w.UseCRLF = rapid.Bool().Draw(t, "CRLF")

		if rapid.Bool().Draw(t, "header") {
			// Only with a header may the cells contain delimiters. Otherwise a second delimiter might fit as well.
			chars += `,;|`
			want = "label|text"
			w.Write([]string{"label", "text"})
		}
		for i, text := range rapid.SliceOfN(rapid.StringMatching(`it was a day [`+chars+`]{0,12} é`), 3, 8).Draw(t, "texts") {
			w.Write([]string{fmt.Sprint(i), text})
			want += fmt.Sprintf(" / %d|%s", i, text)
		}
		w.Flush()

		encoding := rapid.SampledFrom([]string{"utf-8", "utf-16le", "utf-16be", "windows-1252"}).Draw(t, "encoding")
		e, _ := htmlindex.Get(encoding)
		text, _ := e.NewEncoder().String(b.String())
		got, errs := readRecords(outer, job.Dataset{Path: file(outer, "x.csv", text), Encoding: encoding})
		if errs != nil || shown(got) != want {
			t.Fatalf("%q: got %q, errors %v; want %q", b.String(), shown(got), errs, want)
		}
	})
}

func TestKeysAboutFilesAreChecked(t *testing.T) {
	for want, d := range map[string]job.Dataset{
		"x.csv: sheet has no effect":              {Sheet: "one"},
		`x.csv: encoding "latin" is unknown`:      {Encoding: "latin"},
		`x.csv: delimiter "\"": expected`:         {Delimiter: `"`},
		"x.csv: field has no effect":              {Field: "data"},
		"x.csv: label_position has no effect":     {LabelPosition: job.LabelAtEnd},
		`x.csv: quotechar "," with the delimiter`: {QuoteChar: ","},
		"x.csv: header has no effect":             {Header: new(true), DsType: "text"},
	} {
		d.Path = file(t, "x.csv", "a,b\n1,2\n")
		if _, errs := readRecords(t, d); len(errs) != 1 || !strings.HasPrefix(errs[0].Error(), want) {
			t.Errorf("errors %v; want %s", errs, want)
		}
	}
}

func TestEqualNotesOfSeveralFilesAreOne(t *testing.T) {
	var rows []Record
	for _, name := range []string{"a", "b", "c"} {
		f := &File{Name: name, Notes: []string{"so"}}
		rows = append(rows, Record{File: f}, Record{File: f}, Record{})
	}
	if got := Notes(FilesOf(rows)); !slices.Equal(got, []string{"a and 2 more files: so"}) {
		t.Errorf("notes %q", got)
	}
}

func TestLines(t *testing.T) {
	d := job.Dataset{Path: file(t, "x.txt", strings.Repeat("one \r\n\n", 5000)+"last")}
	chunks, _ := readRecords(t, d)

	var got []Record
	for line, err := range ReadLines(t.Context(), hub.Client{}, d) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, line)
	}

	if len(chunks) < 2 || len(got) != 10001 || shown(got[9998:]) != "text / one /  / last" || got[10000].From != "x.txt:10001" {
		t.Errorf("%d chunks give %d lines, the last from %s", len(chunks), len(got), got[len(got)-1].From)
	}
}

// fieldNames returns the names of the fields of some records, in the order of their files. A field that the first record
// lacks comes after those that it has.
func fieldNames(rows []Record) (names []string) {
	var last []string
	seen := map[string]bool{}
	for _, r := range rows {
		if slices.Equal(r.Names(), last) {
			continue
		}
		last = r.Names()
		for _, name := range last {
			if !seen[name] {
				seen[name] = true
				names = append(names, name)
			}
		}
	}
	return names
}
