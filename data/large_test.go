package data

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"carillon/data/cache"
	"carillon/data/schema"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/objstore/s3/s3test"
	"carillon/shard"
)

// cacheAll makes even small datasets use a new cache.
func cacheAll(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())

	usual := minCached
	minCached = 0
	t.Cleanup(func() { minCached = usual })
}

// numberedLines returns n lines, each made from its index.
func numberedLines(n int, line func(i int) string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(line(i) + "\n")
	}
	return b.String()
}

func words(i int) string { return strings.Repeat(fmt.Sprint("he", i, " he "), 1+i%9) + "end" }

// layoutsOfData has a dataset for each kind of row. Some of their examples exceed 48 tokens.
var layoutsOfData = []struct {
	name    string
	line    func(i int) string
	changes []string
}{
	{name: "text.txt", line: func(i int) string { return strings.Repeat(words(i), 30) }},
	{
		name:    "texts.jsonl",
		line:    func(i int) string { return fmt.Sprintf(`{"text": %q}`, words(i)) },
		changes: []string{"sample_packing=true"},
	},
	{
		name:    "masked.jsonl",
		line:    func(i int) string { return fmt.Sprintf(`{"text": %q}`, words(i)) },
		changes: []string{"task_type=masked_lm"},
	},
	{
		name: "chats.jsonl",
		line: func(i int) string {
			return fmt.Sprintf(`{"messages": [{"role": "user", "content": "%d"}, {"role": "assistant", "content": %q}]}`, i, words(i))
		},
		changes: []string{"chat_template={% for m in messages %}{{ m.content }}" + end + "{% endfor %}"},
	},
	{
		name: "preferences.jsonl",
		line: func(i int) string {
			return fmt.Sprintf(`{"prompt": "%d", "chosen": %q, "rejected": "no"}`, i, words(i))
		},
	},
	{
		name:    "classes.csv",
		line:    func(i int) string { return words(i) + "," + []string{"yes", "Yes", "no"}[i%3] },
		changes: []string{"datasets.0.columns=text,label", "balance=sampling"},
	},
	{
		name: "labels.jsonl",
		line: func(i int) string { return fmt.Sprintf(`{"text": %q, "labels": ["a%d", "b"]}`, words(i), i%3) },
	},
	{
		name: "words.jsonl",
		line: func(i int) string {
			return fmt.Sprintf(`{"tokens": ["a%d"%s], "ner_tags": ["B-X"%s]}`,
				i, strings.Repeat(`, "word"`, i%15), strings.Repeat(`, "O"`, i%15))
		},
	},
	{name: "ids.jsonl", line: func(i int) string { return fmt.Sprintf(`{"input_ids": [%d%s]}`, i, strings.Repeat(", 7", 1+i%60)) }},
}

// prepared is all that a job takes from its data.
type prepared struct {
	shard   shard.Hash
	hashes  Hashes
	report  string
	preview []PreviewRow
}

func prepareAll(t *testing.T, c *Corpus, spec job.Spec, m Model) prepared {
	tokenized := must(c.Tokenize(t.Context(), spec, m))

	return prepared{
		shard:   must(tokenized.Write(t.Context(), filepath.Join(t.TempDir(), "data.shard"))),
		hashes:  must(c.Hashes(t.Context())),
		report:  fmt.Sprint(tokenized.Report, tokenized.Report.Warnings()),
		preview: must(tokenized.Preview(t.Context(), 3)),
	}
}

func planLayout(t *testing.T, path string, m Model, changes ...string) (*Corpus, job.Spec) {
	c, spec, err := planned(t, must(recipe.New("base", job.Dataset{Path: path}).With(changes...)), m, false)
	if err != nil {
		t.Fatal(err)
	}
	return c, spec
}

func modelFor(t *testing.T, name string) Model {
	if name == "masked.jsonl" {
		return Model{Tokenizer: fixture(t, "bert-uncased"), VocabSize: 1 << 16, ContextLength: 512}
	}
	return Model{Tokenizer: byteTokenizer(t, end), VocabSize: 1000, ContextLength: 512}
}

// The cache changes nothing, and the second command and a resumed job find everything in it.
func TestTheCacheGivesTheSameData(t *testing.T) {
	for _, layout := range layoutsOfData {
		t.Run(layout.name, func(t *testing.T) {
			path := file(t, layout.name, numberedLines(120, layout.line))
			m := modelFor(t, layout.name)

			c, spec := planLayout(t, path, m, layout.changes...)
			want := prepareAll(t, c, spec, m)

			cacheAll(t)
			for command := range 2 {
				before := cache.Written()
				c, spec := planLayout(t, path, m, append(layout.changes, fmt.Sprint("learning_rate=", 1+command))...)
				if got := prepareAll(t, c, spec, m); !reflect.DeepEqual(got, want) {
					t.Errorf("command %d:\n%+v\nwant\n%+v", command, got, want)
				}
				if wrote := cache.Written() > before; wrote != (command == 0) {
					t.Errorf("command %d has written %d bytes to the cache", command, cache.Written()-before)
				}
			}

			// Known labels change how a list of labels is parsed, so such a job tokenizes again when it is first resumed.
			mayWrite := spec.TaskType == tasks.MultiLabel

			before := cache.Written()
			resumed := must(Load(t.Context(), spec, nil))
			must(resumed.Describe(t.Context(), spec, false))
			if got := prepareAll(t, resumed, spec, m); got.shard != want.shard || (cache.Written() > before && !mayWrite) {
				t.Errorf("the resumed job has the shard %v, and has written %d bytes; want %v",
					got.shard, cache.Written()-before, want.shard)
			}
		})
	}
}

// cp writes into the files that it replaces.
func TestCopyingOverAShardChangesNoOther(t *testing.T) {
	cacheAll(t)
	layout := layoutsOfData[1]
	m := modelFor(t, layout.name)

	write := func(data string) (path string, hash shard.Hash) {
		c, spec := planLayout(t, data, m)
		path = filepath.Join(t.TempDir(), "data.shard")
		return path, must(must(c.Tokenize(t.Context(), spec, m)).Write(t.Context(), path))
	}

	ours := file(t, layout.name, numberedLines(120, layout.line))
	theirs, _ := write(file(t, layout.name, numberedLines(100, layout.line)))
	first, want := write(ours)
	second, _ := write(ours)
	must(0, os.WriteFile(first, must(os.ReadFile(theirs)), 0o644))

	third, hash := write(ours)
	for _, path := range []string{second, third} {
		if got := must(shard.Verify(path)).Hash; got != want || hash != want {
			t.Errorf("%s has the hash %v, and Write has returned %v; want %v", path, got, hash, want)
		}
	}
}

// Tokens that are reused for another limit equal those that the limit gives directly.
func TestALimitGivesTheSameRowsAfterAnother(t *testing.T) {
	for _, layout := range layoutsOfData {
		path := file(t, layout.name, numberedLines(120, layout.line))
		m := modelFor(t, layout.name)
		limited := func(length int) (*Corpus, job.Spec) {
			return planLayout(t, path, m, append(layout.changes, fmt.Sprint("sequence_len=", length))...)
		}

		for _, lengths := range [][2]int{{48, 32}, {32, 48}} {
			c, first := limited(lengths[0])
			prepareAll(t, c, first, m)

			fresh, second := limited(lengths[1])
			if got, want := prepareAll(t, c, second, m), prepareAll(t, fresh, second, m); !reflect.DeepEqual(got, want) {
				t.Errorf("%s with %v:\n%s\nwant\n%s", layout.name, lengths, got.report, want.report)
			}
		}
	}
}

func TestAChangeIsNeverMistakenForTheOldData(t *testing.T) {
	cacheAll(t)
	pair := func(i int) string { return fmt.Sprintf(`{"prompt": "%d", "completion": "a"}`, i) }
	path := file(t, "x.jsonl", numberedLines(50, pair))
	m := modelFor(t, "")

	seen := map[shard.Hash]string{}
	expectNew := func(change string, m Model, changes ...string) {
		c, spec := planLayout(t, path, m, changes...)
		hash := prepareAll(t, c, spec, m).shard
		if seen[hash] != "" {
			t.Errorf("%s gives the shard of %s", change, seen[hash])
		}
		seen[hash] = change
	}

	expectNew("the start", m)
	for _, change := range []string{"train_on_inputs=true", "seed=7", "sample_packing=true", "datasets.0.limit=40", "train_share=0.5"} {
		expectNew(change, m, change)
	}
	expectNew("another tokenizer", Model{Tokenizer: byteTokenizer(t, end, "10"), VocabSize: 1000, ContextLength: 512})

	// The file keeps its size and its time.
	info := must(os.Stat(path))
	err := os.WriteFile(path, []byte(strings.Replace(numberedLines(50, pair), `"a"`, `"b"`, 1)), 0o644)
	if err := errors.Join(err, os.Chtimes(path, info.ModTime(), info.ModTime())); err != nil {
		t.Fatal(err)
	}
	expectNew("another letter", m)
}

func TestAFileThatChangesWhileItIsReadIsAnError(t *testing.T) {
	cacheAll(t)
	path := file(t, "x.jsonl", numberedLines(2*progressInterval, func(i int) string { return fmt.Sprintf(`{"text": "%d"}`, i) }))

	overwrite := progress(func(string, int, int) {
		f := must(os.OpenFile(path, os.O_WRONLY, 0))
		defer f.Close()
		must(f.WriteString(`{"text": "x"}`))
	})

	_, err := Load(t.Context(), job.Spec{Datasets: []job.Dataset{{Path: path}}}, overwrite)
	if err == nil || !strings.Contains(err.Error(), "a file has changed while it was read") {
		t.Errorf("got %v", err)
	}
}

func heapSize() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // A sync.Pool keeps its buffers until the second collection.
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestTextsAndTokensStayOnDisk(t *testing.T) {
	testtool.Long(t)
	cacheAll(t)
	defer func(usual int) { sampleBytes = usual }(sampleBytes)
	sampleBytes = 0
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // A tokenizer has a cache of a fixed size for each core.

	long := func(i int) string { return strings.Repeat(fmt.Sprintf("word %d ", i), 500) }

	for name, line := range map[string]func(i int) string{
		"x.txt":   long,
		"x.csv":   func(i int) string { return fmt.Sprintf("%s,class%d", long(i), i%2) },
		"x.jsonl": func(i int) string { return fmt.Sprintf(`{"prompt": %q, "completion": "yes"}`, long(i)) },
	} {
		content := numberedLines(3000, line)
		path := file(t, name, content)
		m := Model{Tokenizer: byteTokenizer(t, end), VocabSize: 1000, ContextLength: 1 << 14}
		m.Tokenizer.Encode("word", nil)

		before := heapSize()
		c, spec := planLayout(t, path, m, "sequence_len=16384")
		tokenized := must(c.Tokenize(t.Context(), spec, m))

		// The sample that the lanes are fitted to has a fixed size.
		sample := tokenized.sets[0].Sample
		if len(sample) > 256 {
			t.Errorf("%s: the sample has %d rows", name, len(sample))
		}
		for _, x := range sample {
			before += 4 * (cap(x.Tokens) + cap(x.Labels))
		}

		if held := heapSize() - before; held > len(content)/4 {
			t.Errorf("%s: the heap holds %d bytes for a file of %d", name, held, len(content))
		}
		runtime.KeepAlive(tokenized)
		runtime.KeepAlive(content)
	}
}

// The sample decides only the roles of the columns. A field, a class or a mistake in a single record is still found.
func TestOneRecordBeyondTheSampleCounts(t *testing.T) {
	const n = 3 * sampleRecords
	odd := shard.EvalOrder(n-1, n)

	withOdd := func(record, usual string) job.Dataset {
		return job.Dataset{Path: file(t, "x.jsonl", numberedLines(n, func(i int) string {
			if i == odd {
				return record
			}
			return fmt.Sprintf(usual, i, i%2)
		}))}
	}
	const instruction = `{"instruction": "say %d", "output": "the word for %d"}`

	examples, _, err := read(t.Context(), withOdd(`{"instruction": "say", "input": "the context", "output": "it"}`, instruction))
	if err != nil || !strings.Contains(examples[odd].Prompt, "the context") {
		t.Errorf("a rare field is lost: %v", err)
	}

	_, _, err = read(t.Context(), withOdd(`{"instruction": ["say"], "output": "it"}`, instruction))
	if want := fmt.Sprintf("x.jsonl:%d: ", odd+1); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v; want %q", err, want)
	}

	d := withOdd(`{"text": "some text", "tags": "news|sports"}`, `{"text": "the text %d", "tags": "tag%d"}`)
	d.Type = schema.TypeMultiLabel
	examples, _, err = read(t.Context(), d)
	if err != nil || len(examples[odd].Labels) != 2 {
		t.Errorf("the only list of labels is not split: %v", err)
	}

	// A column with one rare class is not constant, also inside an object.
	for _, column := range []string{`"x": %q`, `"about": {"x": %q}`} {
		rare := `{"text": "a text that is not like the others", ` + fmt.Sprintf(column, "fraud") + "}"
		usual := `{"text": "the text %d of kind %d has some words", ` + fmt.Sprintf(column, "ok") + "}"

		examples, _, err = read(t.Context(), withOdd(rare, usual))
		if err != nil || examples[odd].Label != "fraud" {
			t.Errorf("%s is not read as the class: %v", rare, err)
		}
	}

	d = withOdd(`{"text": "some text", "label": "rare"}`, `{"text": "the text %d", "label": "class%d"}`)
	d.Limit = 50
	_, report, err := read(t.Context(), d)
	if got := fmt.Sprint(report.Sources[0].Reading.Warnings); err != nil || !strings.Contains(got, "keeps only 2 of the 3 classes") {
		t.Errorf("the warnings are %s, %v", got, err)
	}
}

// Records that a limit excludes are not parsed. That changes neither their number nor which ones are selected.
func TestALimitSelectsAmongAllRecords(t *testing.T) {
	const n = 2 * sampleRecords

	path := file(t, "x.jsonl", numberedLines(n, func(i int) string {
		if i%1000 == 999 {
			return fmt.Sprintf(`{"instruction": "%d", "instances": [{"output": "a"}, {"output": "b"}]}`+"\n", i)
		}
		return fmt.Sprintf(`{"instruction": "%d", "output": "a"}`, i)
	}))

	all, _, err := read(t.Context(), job.Dataset{Path: path})
	if err != nil {
		t.Fatal(err)
	}

	d := job.Dataset{Path: path, Limit: 100, Split: "train[10%:]"}
	var want []schema.Example
	for _, i := range d.Select(len(all)) {
		want = append(want, all[i])
	}

	if got, _, err := read(t.Context(), d); err != nil || !equal(got, want) {
		t.Errorf("%d examples, %v; want %d others", len(got), err, len(want))
	}
}

func TestDataInS3(t *testing.T) {
	server := s3test.Start(t, false)
	cacheAll(t)

	// The test server keeps each object as a file.
	put := func(key, text string) {
		path := filepath.Join(server.Objects("corpus"), key)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, fmt.Appendf(nil, `{"text": %q}`, text), 0o644))
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range []string{"2026/part 1.jsonl", "2026/part 2.jsonl", "2026/.hidden.jsonl", "2026/README.md", "2027/größe.jsonl"} {
		put(key, key)
	}

	root, settings, _ := strings.Cut(server.Address("corpus"), "?")
	readTexts := func(pattern string) string {
		examples, _, err := read(t.Context(), job.Dataset{Path: root + "/" + pattern + "?" + settings})
		if err != nil {
			return err.Error()
		}

		var texts []string
		for _, x := range examples {
			texts = append(texts, x.Text+" at "+x.From)
		}
		return strings.Join(texts, "; ")
	}

	const both = "2026/part 1.jsonl at part 1.jsonl:1; 2026/part 2.jsonl at part 2.jsonl:1"
	for pattern, want := range map[string]string{
		"2026/part 1.jsonl": "2026/part 1.jsonl at part 1.jsonl:1",
		"2026":              both,
		"2026/":             both,
		"2026/*.jsonl":      both,
		"2026/part ?.jsonl": both,
		"*/g*":              "2027/größe.jsonl at 2027/größe.jsonl:1",
		"2026/*.csv":        "no file matches this pattern",
		"2028":              "no such object or directory in the bucket",
		"**/*.jsonl":        "expected one * for each directory level",
	} {
		if got := readTexts(pattern); !strings.HasSuffix(got, want) {
			t.Errorf("%s: %s; want %s", pattern, got, want)
		}
	}

	put("2027/größe.jsonl", "changed")
	if got := readTexts("*/g*"); !strings.HasPrefix(got, "changed") {
		t.Errorf("after a change: %s", got)
	}
}
