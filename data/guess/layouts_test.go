package guess

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"carillon/data/records"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
)

// maker makes up the values of a record.
type maker struct {
	*rand.Rand
	row, length int // the record's number, and the length of its list of words
}

func (m maker) words(n int) (all []string) {
	for range n {
		all = append(all, string([]rune{'b' + m.Int32N(20), 'a', 'b' + m.Int32N(20), 'o'}))
	}
	return all
}

func (m maker) text(n int) string { return strings.Join(m.words(n+m.IntN(n)), " ") }

func (m maker) some(n, of int) (all []int) {
	for range n {
		all = append(all, m.IntN(of))
	}
	return all
}

func (m maker) labels() (all []string) {
	for _, i := range m.some(1+m.IntN(3), 8) {
		all = append(all, className(i))
	}
	return all
}

func className(i int) string { return "kind" + string(rune('a'+i)) }

// values are the kinds of values in layouts.txt, besides classN and intN, which have N names or numbers.
var values = map[string]func(m maker) any{
	"long":  func(m maker) any { return m.text(12) },
	"short": func(m maker) any { return m.text(4) },
	"name":  func(m maker) any { return m.text(1) },
	"rare": func(m maker) any {
		text := m.text(4)
		if m.row%4 != 0 {
			return ""
		}
		return text
	},
	"prompts": func(m maker) any {
		return fmt.Sprint("You are a helpful assistant who always gives answer number ", m.IntN(5))
	},
	"one":       func(m maker) any { return "same" },
	"serial":    func(m maker) any { return m.row },
	"id":        func(m maker) any { return 1e6 + m.IntN(1e9) },
	"hex":       func(m maker) any { return fmt.Sprintf("a0%x", m.Uint64()) },
	"letters":   func(m maker) any { return fmt.Sprintf("ee%c%c%c", 'a'+m.row/26%26, 'a'+m.row%26, "xy7"[m.row%3]) },
	"url":       func(m maker) any { return "https://example.com/" + m.words(1)[0] },
	"date":      func(m maker) any { return fmt.Sprintf("2020-%02d-%02d", 1+m.IntN(12), 1+m.IntN(28)) },
	"unix":      func(m maker) any { return 1e9 + m.IntN(1e8) },
	"bool":      func(m maker) any { return m.IntN(2) == 0 },
	"stars":     func(m maker) any { return 1 + m.IntN(5) },
	"count":     func(m maker) any { return int(m.ExpFloat64() * 30) },
	"price":     func(m maker) any { return 5 + m.IntN(2000) },
	"float":     func(m maker) any { return float64(m.IntN(500)) / 100 },
	"labels":    func(m maker) any { return strings.Join(m.labels(), "|") },
	"labellist": func(m maker) any { return m.labels() },
	"intlist":   func(m maker) any { return m.some(1+m.IntN(2), 28) },
	"texts":     func(m maker) any { return []string{m.text(2)} },
	"options":   func(m maker) any { return []string{m.text(2), m.text(2), m.text(2), m.text(2)} },
	"words":     func(m maker) any { return m.words(m.length) },
	"tags":      func(m maker) any { return m.some(m.length, 9) },
	"messages": func(m maker) any {
		return []map[string]string{{"role": "user", "content": m.text(4)}, {"role": "assistant", "content": m.text(4)}}
	},
	"sharegpt": func(m maker) any {
		return []map[string]string{{"from": "human", "value": m.text(4)}, {"from": "gpt", "value": m.text(4)}}
	},
}

func (m maker) value(kind string) any {
	if f := values[kind]; f != nil {
		return f(m)
	}

	n, _ := strconv.Atoi(strings.TrimLeftFunc(kind, unicode.IsLetter))
	if strings.HasPrefix(kind, "class") {
		return className(m.IntN(n))
	}
	return m.IntN(n)
}

// madeUp returns records with columns such as "text:long label:int2", as they come from a file.
func madeUp(t testing.TB, columns string, n int, seed uint64) []records.Record {
	var b strings.Builder
	random := rand.New(rand.NewPCG(seed, 0))
	for row := range n {
		m := maker{Rand: random, row: row, length: 3 + random.IntN(12)}
		fields := []string{}
		for column := range strings.FieldsSeq(columns) {
			at := strings.LastIndex(column, ":")
			value, _ := json.Marshal(m.value(column[at+1:]))
			fields = append(fields, fmt.Sprintf("%q:%s", column[:at], value))
		}
		fmt.Fprintf(&b, "{%s}\n", strings.Join(fields, ","))
	}
	return recordsOf(t, "data.jsonl", b.String())
}

func recordsOf(t testing.TB, name, text string) (all []records.Record) {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	for r, err := range records.Read(t.Context(), hub.Client{}, job.Dataset{Path: path}) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, r)
	}
	return all
}

// summary returns a reading as layouts.txt writes it.
func summary(r Reading, err error) string {
	if errors.As(err, new(*Undecided)) {
		return "ask"
	}
	if err != nil {
		return err.Error()
	}

	with := func(role Role) string {
		return strings.Join(columns(r.Columns).where(func(c *Column) bool { return c.Role == role }).names(), ",")
	}
	return strings.TrimSpace(fmt.Sprintf("%s %s -> %s", r.Dataset.Type, with(Input), with(Output)))
}

var bases = map[string]tasks.Base{"encoder": tasks.Encoder, "decoder": tasks.Decoder, "chat": tasks.ChatModel, "t5": tasks.EncoderDecoder}

func TestLayoutsOfPublicDataSets(t *testing.T) {
	text, err := os.ReadFile("testdata/layouts.txt")
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(text)) {
		row := strings.Split(strings.TrimSpace(line), " | ")
		if strings.HasPrefix(line, "#") || row[0] == "" {
			continue
		}

		all := madeUp(t, row[2], 400, 1)
		r, err := Read(job.Dataset{}, all, Options{Base: bases[row[1]]})
		if got := summary(r, err); got != row[3] {
			t.Errorf("%s: %s; want %s\n%s%v", row[0], got, row[3], Table(r.Columns), err)
		} else if err == nil {
			checkAccounting(t, r, all[0])
		}
	}
}

// In random tables, each column gets a role that matches how it is used. The order of the records changes nothing, and
// the guessed keys give the same reading when they are set explicitly.
func TestEveryColumnIsAccountedFor(t *testing.T) {
	names := strings.Fields(
		"text label id date title summary question answer score tags tokens a b c Author prompt completion input output")
	kinds := strings.Fields(
		"long long long short name rare one serial hex date bool stars price float labels intlist words tags class3 int2 texts")

	read := 0
	for seed := range uint64(250) {
		random := rand.New(rand.NewPCG(seed, 1))
		layout := ""
		for _, i := range random.Perm(len(names))[:1+random.IntN(5)] {
			layout += names[i] + ":" + kinds[random.IntN(len(kinds))] + " "
		}

		all := madeUp(t, layout, 40, seed)
		o := Options{Base: tasks.Base(random.IntN(4))}
		r, err := Read(job.Dataset{}, all, o)

		first := all[0]
		slices.Reverse(all)
		if a, b := summary(r, err), summary(Read(job.Dataset{}, all, o)); a != b {
			t.Errorf("%s: %s, but in another order %s", layout, a, b)
		}
		if err != nil {
			continue
		}

		read++
		if len(r.Columns) != len(first.Fields) {
			t.Errorf("%s: the table has %d columns", layout, len(r.Columns))
		}
		if again, err := Read(r.Dataset, all, o); summary(again, err) != summary(r, nil) || again.Dataset.Template != r.Dataset.Template {
			t.Errorf("%s: %s, but its own keys give %s", layout, summary(r, nil), summary(again, err))
		}
		checkAccounting(t, r, first)
	}

	if read < 60 {
		t.Errorf("only %d layouts were read", read)
	}
}

// checkAccounting removes one column after another from a record: the example must change if and only if the column is
// said to be used.
func checkAccounting(t *testing.T, r Reading, record records.Record) {
	t.Helper()
	example := func(without string) string {
		changed := records.Record{Fields: map[string]any{}}
		for name, value := range record.Fields {
			if name != without {
				changed.Fields[name] = value
			}
		}

		x, err := r.Schema.Example(changed)
		x.Record = records.Record{}
		return fmt.Sprint(x, err != nil)
	}

	if _, err := r.Schema.Example(record); err != nil {
		return // A bad record is reported, so no column is silently ignored.
	}

	for _, c := range r.Columns {
		if changes := example(c.Name) != example(""); changes != (c.Role != NotUsed) {
			t.Errorf("%s: column %q is %s; without it the example changes: %t", summary(r, nil), c.Name, c.Role, changes)
		}
	}
}
