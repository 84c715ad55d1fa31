package serve

import (
	"archive/zip"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/internal/testtool"
)

func namesInZip(r response) (names []string) {
	for _, f := range must(zip.NewReader(strings.NewReader(r.text), int64(len(r.text)))).File {
		names = append(names, f.Name)
	}
	return names
}

func TestAResultCanBeTakenHome(t *testing.T) {
	t.Parallel()
	base := newBase(t)
	s := start(t, base)

	path := s.create("tiny", classes, `"carillon": {"max_steps": 1, "learning_rate": 1e-9}`)
	j := s.until(path, "succeeded")
	if j.at("carillon.scores.accuracy") == nil || !strings.Contains(j.string("carillon.warnings"), "learned nothing") {
		t.Errorf("no scores or warnings: %s", j.text)
	}

	for kind, want := range map[string]string{"adapter": "adapter_model.safetensors", "model": "model.safetensors"} {
		if names := namesInZip(s.ok("GET "+path+"/download/"+kind, "")); !slices.Contains(names, want) {
			t.Errorf("%s has %q", kind, names)
		}
	}
	if text := s.ok("GET "+path+"/download/predictions", "").text; !strings.HasPrefix(text, "text,label,prediction") {
		t.Error(text)
	}
	s.refuses(s.do("GET "+path+"/download/gguf", ""), 400, `this job has ["adapter" "model" "report" "predictions"]`)

	page := "/runs/" + j.string("id")
	if text := s.ok("GET "+page, "").text; !strings.Contains(text[:strings.Index(text, "<h2>")], "learned nothing") {
		t.Errorf("the page does not start with the warning: %s", text)
	}

	for _, shown := range []string{
		page, page + "/report", path + "/download/report", path + "/events?limit=999", "/", "/new",
		path + "/download/adapter", path + "/download/model", path + "/download/predictions",
	} {
		if text := s.ok("GET "+shown, "").text; strings.Contains(text, s.config.Dir) || strings.Contains(text, base.Path) {
			t.Errorf("%s has a path of the server: %s", shown, text)
		}
	}
}

func TestADeletedJobLeavesNothing(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	s := start(t, newBase(t))

	finished := s.create("tiny", answers, `"carillon": {"max_steps": 1, "method": "full", "watch": "none"}`)
	model := s.until(finished, "succeeded").string("fine_tuned_model")
	s.answer(model)

	running := s.create("tiny", answers, `"carillon": {"max_steps": 1000000}`)
	queued := s.create("tiny", answers, `"seed": 1`)
	s.untilEvent(running, "training loss")

	for _, path := range []string{queued, running, finished} {
		s.ok("DELETE "+path, "")
		s.refuses(s.do("DELETE "+path, ""), 404, "no job")
	}
	s.refuses(s.do("GET /v1/models/"+model, ""), 404, "no model")

	for _, folder := range []string{"jobs", "tmp"} {
		if left := testtool.NamesIn(t, filepath.Join(s.config.Dir, folder)); len(left) > 0 {
			t.Errorf("%s has %q", folder, left)
		}
	}
	s.answer("tiny")
}

func TestAJobBeyondALimitFails(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	var numbers []string
	for i := range 999 {
		numbers = append(numbers, fmt.Sprintf(`, "%d"`, i))
	}

	for want, tt := range map[string]struct {
		config Config
		keys   string
		words  int // how often a word is repeated in each text
	}{
		"10 kB of disk space": {Config{JobDisk: 10e3}, `"max_steps": 1000000`, 1},
		"the limit is 1000":   {Config{}, `"labels": ["up", "down"` + strings.Join(numbers, "") + `]`, 1},
		"150 MB of memory":    {Config{JobMemory: 150e6}, `"max_steps": 1000000, "nodes": 8, "lanes": 8`, 1},
		"expands to more than 1.0 MB": {
			Config{JobDisk: 1e6}, `"dataset": {"template": "{text}{text}{text}{text}", "output": "label"}`, 1e4,
		},
	} {
		tt.config.Models = []carillon.NamedModel{newBase(t)}
		s := startWith(t, tt.config)

		data := strings.ReplaceAll(classes, "goes", strings.Repeat("goes ", tt.words))
		path := s.create("tiny", data, `"carillon": {"excess_length_strategy": "truncate", `+tt.keys+`}`)
		if j := s.until(path, "failed"); !strings.Contains(j.string("error.message"), want) || j.at("error.code") != "invalid_input" {
			t.Errorf("%s, want %s", j.text, want)
		}
	}
}

func TestAJobWaitsUntilItCanBeRecorded(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	s := start(t, newBase(t))
	first := s.create("tiny", answers, `"carillon": {"max_steps": 1000000}`)
	next := s.create("tiny", classes, `"carillon": {"max_steps": 1}`)

	record := filepath.Join(s.config.Dir, "jobs", filepath.Base(next), "record.json")
	must(0, os.Remove(record))
	must(0, os.Mkdir(record, 0o700)) // A file cannot replace a directory, so saving the record fails.

	s.ok("POST "+first+"/cancel", "")
	testtool.Until(t, "a job that waits", func() bool { return strings.Contains(s.log(), "waiting for free disk space") })
	s.answer("tiny")

	must(0, os.Remove(record))
	s.until(next, "succeeded")
}

func TestAMistakeReturnsToTheForm(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	file := s.uploaded(classes)

	for _, tt := range []struct{ field, value, want string }{
		{"keys", "a: &a xxxx\nb: [*a, *a]", "alias"},
		{"epochs", "many", "expected a number"},
		{"keys", "lora_rank: 4", "lora_rank"},
		{"keys", "dataset: {output: nothing}", "no column"},
	} {
		r := s.do("POST /new", url.Values{"file": {file}, "model": {"tiny"}, "name": {"kept"}, tt.field: {tt.value}}.Encode())

		explains := strings.Contains(r.text, tt.want) && !strings.Contains(r.text, "datasets[0]")
		keepsForm := strings.Contains(r.text, `value="kept"`) && strings.Contains(r.text, "it goes up 0")
		if r.status != 400 || !explains || !keepsForm {
			t.Errorf("%s: %d %s", tt.value, r.status, r.text)
		}
	}
}

func TestAFileWithoutAPreviewCanBeTrained(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	s := start(t, newBase(t))

	var columns strings.Builder
	for i := range 200 {
		fmt.Fprintf(&columns, `"c%d": 0, `, i)
	}
	file := s.uploaded(strings.ReplaceAll(classes, `"label"`, columns.String()+`"label"`))

	if text := s.ok("GET /new?file="+file, "").text; !strings.Contains(text, "no preview, but") {
		t.Error(text)
	}

	keys := "{max_steps: 1, dataset: {input: text, output: label}}"
	s.do("POST /new", url.Values{"file": {file}, "model": {"tiny"}, "keys": {keys}}.Encode())
	s.until(jobsPath+"/"+s.ok("GET "+jobsPath, "").string("data.0.id"), "succeeded")
}

func TestOnlyTheLastQueriedCheckpointsStayOnTheDisk(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	s := start(t, newBase(t))

	path := s.create("tiny", answers, `"carillon": {"max_steps": 6, "save_steps": 1, "save_total_limit": 6, "watch": "none", `+
		`"val_set_size": 0.2, "eval_steps": 1, "load_best_model_at_end": true}`)
	s.until(path, "succeeded")

	saved := s.ok("GET "+path+"/checkpoints", "")
	if n := len(saved.at("data").([]any)); n != 6 {
		t.Fatalf("the job has %d checkpoints, want 6", n)
	}
	for i := range 6 {
		s.answer(saved.string(fmt.Sprintf("data.%d.fine_tuned_model_checkpoint", i)))
	}

	scratch := filepath.Join(s.config.Dir, "tmp")
	if left := testtool.NamesIn(t, scratch); len(left) != 4 {
		t.Errorf("the exports are %q, want four", left)
	}

	s.ok("DELETE "+path, "")
	if left := testtool.NamesIn(t, scratch); len(left) > 0 {
		t.Errorf("a deleted job has left %q", left)
	}
}

func TestTheFormNeedsAColumnToRead(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))

	form := url.Values{
		"file":    {s.uploaded(classes)},
		"model":   {"tiny"},
		"column":  {"text", "label"},
		"guessed": {"input,output"},
		"role":    {"not used", "output"},
	}
	if r := s.do("POST /new", form.Encode()); r.status != 400 || !strings.Contains(r.text, "choose one that the model reads") {
		t.Errorf("%d %s", r.status, r.text)
	}
}
