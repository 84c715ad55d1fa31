package data

import (
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/objstore/s3/s3test"
	"carillon/shard"
)

var recordsSeed = flag.Int("records.seed", 1, "the seed of the records that the library datasets converts")

// everythingTemplate writes all that a chat can have, with its keys in their order and its nulls.
const everythingTemplate = `{% for tool in tools or [] %}{{ tool | tojson }}
{% endfor %}{% for m in messages %}{{ m.role }}: {{ m.reasoning_content or "" }}{{ m.content or "" }}
{%- for call in m.tool_calls or [] %}{{ call.function | tojson }}{% endfor %}<end>
{%- endfor %}{% if add_generation_prompt %}assistant: {% endif %}`

func TestFilesOfDatasetsInPythonGiveTheSameTokens(t *testing.T) {
	const count = 60

	python := os.Getenv("CARILLON_PYTHON_DATASETS")
	if python == "" {
		t.Skip("set CARILLON_PYTHON_DATASETS to a Python with datasets: see test/README.md")
	}

	dir := t.TempDir()
	write := testtool.Command(t, python, "-B", "testdata/write_with_datasets.py", dir, strconv.Itoa(*recordsSeed), strconv.Itoa(count))
	write.Env = append(os.Environ(), "HF_HUB_OFFLINE=1")
	if output, err := write.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}

	tok := byteTokenizer(t, end)
	for kind, task := range map[string]tasks.Task{
		"chat": tasks.CausalLM, "marked_chat": tasks.CausalLM, "chat_with_tools": tasks.CausalLM, "chat_with_calls": tasks.CausalLM,
		"padded_calls": tasks.CausalLM, "preference": tasks.DPO, "chat_preference": tasks.DPO,
	} {
		t.Run(kind, func(t *testing.T) {
			tokensOf := func(extension string) []shard.Example {
				spec := job.Spec{Datasets: []job.Dataset{{Path: filepath.Join(dir, kind+extension)}}}
				spec.TaskType = task
				spec.SequenceLen = 4096
				if kind != "preference" {
					spec.ChatTemplate = everythingTemplate
				}

				rows, _, err := prepare(t, tok, spec)
				if err != nil || len(rows) < count {
					t.Fatalf("%s: %d rows, %v; want one for each of %d records", extension, len(rows), err, count)
				}
				return rows
			}

			want := tokensOf(".jsonl")
			for _, extension := range []string{".parquet", ".saved"} {
				got := tokensOf(extension)
				if len(got) != len(want) {
					t.Fatalf("%s: %d rows; want %d", extension, len(got), len(want))
				}

				for i := range want {
					if !reflect.DeepEqual(got[i], want[i]) {
						t.Fatalf("%s, row %d:\n%s\nwant\n%s", extension, i, show(tok, got[i]), show(tok, want[i]))
					}
				}
			}
		})
	}
}

func TestSavedDatasetInS3(t *testing.T) {
	server := s3test.Start(t, false)

	// The test server keeps each object as a file.
	if err := os.CopyFS(server.Objects("saved"), os.DirFS("records/testdata/columnar/saved")); err != nil {
		t.Fatal(err)
	}

	root, settings, _ := strings.Cut(server.Address("saved"), "?")
	for _, tt := range []struct{ path, split, want string }{
		{path: "", split: "", want: "train/data-00000-of-00002.arrow, row 1"},
		{path: "/", split: "train[2:]", want: "train/data-00001-of-00002.arrow, row 1"},
		{path: "/train", split: "", want: "data-00000-of-00002.arrow, row 1"},
		{path: "/train/*", split: "train[-1:]", want: "data-00001-of-00002.arrow, row 2"},
		{path: "", split: "test", want: "the dataset has no split test: set split to one of train, labels"},
		{path: "/train", split: "test", want: "name the split's files in path"},
		{path: "/train/*", split: "test", want: "name the split's files in path"},
		{path: "/train/data-00000-of-00002.arrow", split: "test", want: "name the split's files in path"},
	} {
		examples, _, err := read(t.Context(), job.Dataset{Path: root + tt.path + "?" + settings, Split: tt.split})
		if err != nil && !strings.HasSuffix(err.Error(), tt.want) {
			t.Errorf("%q, split %q: %v; want %s", tt.path, tt.split, err, tt.want)
		}
		if err == nil && examples[0].From != tt.want {
			t.Errorf("%q, split %q: the first example is from %s; want %s", tt.path, tt.split, examples[0].From, tt.want)
		}
	}
}
