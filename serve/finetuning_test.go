package serve

import (
	"fmt"
	"io"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
)

// ids returns the ids of a list, page by page.
func (s *testServer) ids(path string) (all []string) {
	after := ""
	for {
		page := s.ok("GET "+path+"?limit=2&after="+after, "")
		for _, item := range page.at("data").([]any) {
			all = append(all, item.(object)["id"].(string))
		}

		if page.at("has_more") != true {
			return all
		}
		after = page.string("last_id")
	}
}

func (s *testServer) answer(model string) string {
	s.t.Helper()
	return s.ok("POST /v1/chat/completions", `{"model": %q, "max_tokens": 5, "messages": [{"role": "user", "content": "q 1"}]}`,
		model).string("choices.0.message.content")
}

func TestAJobGivesTheAdapterOfTrain(t *testing.T) {
	t.Parallel()
	base := newBase(t)
	s := start(t, base)

	path := s.create("tiny", chats, `"suffix": "mine", "seed": 3, "metadata": {"team": "a"},
		"carillon": {"chat_template": "chatml", "learning_rate": 0.05, "watch": "none",
			"val_set_size": 4, "save_steps": 2, "eval_steps": 2, "max_loss_increase": 1000},
		"method": {"type": "supervised",
			"supervised": {"hyperparameters": {"n_epochs": 1, "batch_size": 4, "learning_rate_multiplier": "auto"}}}`)
	want := trainRun(t, base, chats, "seed=3", "chat_template=chatml", "learning_rate=0.05", "num_epochs=1", "batch_size=4",
		"val_set_size=4", "eval_steps=2", "max_loss_increase=1000")

	j := s.until(path, "succeeded")
	model := j.string("fine_tuned_model")
	if j.at("carillon.adapter_sha256") != want.AdapterSHA256 || !strings.HasPrefix(model, "ft:tiny:carillon:mine:") ||
		j.at("trained_tokens") == nil {
		t.Errorf("%s, want the hash %s", j.text, want.AdapterSHA256)
	}
	if got := must(carillon.OpenRun(s.jobs.RunDir(j.string("id")))).Identity; got != want.Identity {
		t.Errorf("the job's identity is %s, and that of the same settings through the API %s", got, want.Identity)
	}

	events := s.ok("GET "+path+"/events?limit=100", "")
	if n := len(events.at("data").([]any)); n < 8 || len(s.ids(path+"/events")) != n ||
		!strings.Contains(events.string("data.0.message"), model) || strings.Contains(events.text, s.config.Dir) {
		t.Errorf("events, of which the pages have %d: %s", len(s.ids(path+"/events")), events.text)
	}

	saved := s.ok("GET "+path+"/checkpoints", "")
	answer := predicted(t, want.Path(""), 5, "q 1")[0].string("answer")
	if s.answer(model) != answer || s.answer(saved.string("data.0.fine_tuned_model_checkpoint")) != answer ||
		saved.at("data.1.metrics.train_loss") == nil {
		t.Errorf("the model or its last checkpoint does not answer %q: %s", answer, saved.text)
	}

	losses := "/v1/files/" + j.string("result_files.0")
	if text := s.ok("GET "+losses+"/content", "").text; strings.Count(text, "\n") != int(want.Steps)+1 ||
		s.ok("GET "+losses, "").at("purpose") != "fine-tune-results" {
		t.Errorf("want a line for each of %d steps: %s", want.Steps, text)
	}

	if s.ok("GET "+jobsPath+"?metadata[team]=a", "").at("data.0") == nil ||
		s.ok("GET "+jobsPath+"?metadata[team]=b", "").at("data.0") != nil {
		t.Error("metadata does not choose the jobs")
	}

	s.stop()
	s = startWith(t, s.config)
	path = s.create(model, chats, `"carillon": {"chat_template": "chatml", "max_steps": 1, "watch": "none"}`)
	further := s.until(path, "succeeded").string("fine_tuned_model")

	s.refuses(s.do("DELETE /v1/models/tiny", ""), 403, "the operator's")
	s.ok("DELETE /v1/models/"+model, "")
	s.refuses(s.do("GET /v1/models/"+model, ""), 404, "no model")
	s.refuses(s.do("GET /models/"+model, ""), 404, "base_url must end in /v1")
	s.answer(further)
}

func withGrader(grader string) string {
	return `"method": {"type": "reinforcement", "reinforcement": {"grader": ` + grader + `}}`
}

func program(text string) string {
	return fmt.Sprintf(`"carillon": {"graders": [{"type": "program", "program": %q}]}`, text)
}

func TestAReinforcementJobGivesTheAdapterOfTrain(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	base := newBase(t)
	s := start(t, base)

	records := strings.Repeat(`{"prompt": "q", "letters": ["a", "b", "c", "d", "e", "f", "g", "h"]}`+"\n", 8)
	grader := withGrader(`{"type": "multi", "calculate_output": "2 * has", "graders": {"has":
		{"type": "string_check", "operation": "ilike", "input": "{{ sample.output_text }}", "reference": "{{item.letters}}"}}}`)
	path := s.create("tiny", records, grader+`, "carillon": {"max_steps": 2, "lanes": 1, "max_completion_length": 6, "watch": "none"}`)
	want := trainRun(t, base, records, "max_steps=2", "lanes=1", "max_completion_length=6",
		"graders=[{type: contains, field: letters, ignore_case: true, weight: 2, name: has}]")

	if j := s.until(path, "succeeded"); j.at("carillon.adapter_sha256") != want.AdapterSHA256 ||
		j.at("method.reinforcement.grader.type") != "multi" {
		t.Errorf("%s, want the hash %s", j.text, want.AdapterSHA256)
	}
	if got := s.ok("GET "+path+"/checkpoints", "").at("data.0.metrics.train_mean_reward"); got != -*want.Loss || got == 0.0 {
		t.Errorf("the reward is %v, want %v, and not 0", got, -*want.Loss)
	}
}

func TestAMultiplierMultipliesTheRateThatWouldBeChosen(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	base := newBase(t)
	s := start(t, base)

	path := s.create("tiny", answers, `"hyperparameters": {"learning_rate_multiplier": 2}, "carillon": {"max_steps": 3, "watch": "none"}`)
	usual := must(trainRun(t, base, answers, short).Settings()).Spec()
	want := trainRun(t, base, answers, short, fmt.Sprint("learning_rate=", 2*usual.LearningRate))

	if j := s.until(path, "succeeded"); j.at("carillon.adapter_sha256") != want.AdapterSHA256 {
		t.Errorf("%s, want the hash %s", j.text, want.AdapterSHA256)
	}
}

func TestPausesAndRestartsChangeNoBit(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	base := newBase(t)
	s := start(t, base)

	const keys = `"carillon": {"max_steps": 300, "lanes": 1, "watch": "none"}`
	path := s.create("tiny", answers, keys)
	next := s.create("tiny", answers, keys)

	s.ok("POST "+next+"/cancel", "")
	s.refuses(s.do("POST "+next+"/resume", ""), 409, "it is cancelled")

	s.untilEvent(path, "training loss")
	s.ok("POST "+path+"/pause", "")
	s.refuses(s.do("DELETE /v1/files/"+s.until(path, "paused").string("training_file"), ""), 409, "still needs file")

	s.ok("POST "+path+"/resume", "")
	s.until(path, "running")

	s.stop()
	s = startWith(t, s.config)
	want := trainRun(t, base, answers, "max_steps=300", "lanes=1").AdapterSHA256
	if j := s.until(path, "succeeded"); j.at("carillon.adapter_sha256") != want || s.ok("GET "+next, "").at("status") != "cancelled" {
		t.Errorf("%s, want the hash %s", j.text, want)
	}
}

func TestABadFileFailsItsJobAndNotTheNext(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	bad := s.create("tiny", answers+"{oops\n", `"seed": 1`)
	good := s.create("tiny", classes, `"carillon": {"max_steps": 1, "dataset": {"input": "text", "output": "label"}}`)

	if j := s.until(bad, "failed"); j.at("error.code") != "invalid_input" || !strings.Contains(j.string("error.message"), " upload:25") {
		t.Errorf("%s, want the file's name and the line", j.text)
	}
	s.until(good, "succeeded")
}

func TestAFileThatTakesTooMuchMemoryFailsItsJob(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	s := startWith(t, Config{Models: []carillon.NamedModel{newBase(t)}, JobMemory: 200e6})
	record := `{"text": "a", "lists": [` + strings.Repeat("[],", 7e6) + `[]]}`
	file := s.sendFile("POST /v1/files", "a.jsonl", "fine-tune", record).string("id")
	path := jobsPath + "/" + s.ok("POST "+jobsPath, `{"model": "tiny", "training_file": %q}`, file).string("id")

	for _, text := range []string{s.until(path, "failed").string("error.message"), s.ok("GET /new?file="+file, "").text} {
		if !strings.Contains(text, "MB of memory, which is the limit") {
			t.Error(text)
		}
	}
}

func TestTheBaseOfAnAdapterCannotBeDeleted(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	s := start(t, newBase(t))
	path := s.create("tiny", answers, `"carillon": {"method": "full", "max_steps": 1, "watch": "none"}`)
	whole := s.until(path, "succeeded").string("fine_tuned_model")
	adapter := s.until(s.create(whole, answers, `"carillon": {"max_steps": 1, "watch": "none"}`), "succeeded").string("fine_tuned_model")

	s.refuses(s.do("DELETE /v1/models/"+whole, ""), 409, "is the base of "+adapter)
	s.ok("DELETE /v1/models/"+adapter, "")
	s.ok("DELETE /v1/models/"+whole, "")
}

func TestAStalledUploadIsEnded(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	s := start(t, newBase(t))

	body, sender := io.Pipe()
	defer sender.Close()
	r := s.request("POST /v1/files", "")
	r.Body = body
	r.ContentLength = -1
	r.Header.Set("Content-Type", "multipart/form-data; boundary=x")
	s.refuses(s.send(r), 408, "stalled")
}

func TestADPOJobNeedsNoBeta(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	file := s.uploaded(`{"prompt": "a", "chosen": "b", "rejected": "c"}`)
	for _, section := range []string{`{}`, `{"hyperparameters": {"beta": "auto"}}`} {
		s.ok("POST /v1/fine_tuning/jobs", `{"model": "tiny", "training_file": %q, "method": {"type": "dpo", "dpo": %s}}`, file, section)
	}
}

func TestWhatAJobCannotHonourIsRefused(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	file := s.uploaded(answers)

	for params, want := range map[string]string{
		`"method": {"type": "reinforcement"}`:                              "expected a grader",
		`"method": {"type": "dpo", "supervised": {"hyperparameters": {}}}`: "another type",
		withGrader(`{"type": "python", "source": "x"}`):                    `"python" is not supported`,
		withGrader(`{"type": "string_check", "operation": "eq"}`):          "{{item.FIELD}}",
		withGrader(`{"type": "multi", "calculate_output": "a / b"}`):       "expected a sum",
		program("#!/bin/sh"):                                                "has not allowed",
		`"method": {"type": "kto"}`:                                         "expected supervised",
		`"integrations": [{"type": "wandb"}]`:                               "integrations: not supported",
		`"hyperparameters": {"beta": 1}`:                                    `"beta"`,
		`"hyperparameters": {"batch_size": 1.5}`:                            "expected an integer",
		`"hyperparameters": {"n_epochs": 0}`:                                "above 0",
		`"hyperparameters": {"n_epochs": 1}, "carillon": {"num_epochs": 2}`: "another parameter sets it",
		`"metadata": {"a": "` + strings.Repeat("b", 513) + `"}`:             "at most 512",
		`"carillon": {"labels": ["` + strings.Repeat("b", 1<<16) + `"]}`:    "at most 65536",
		`"carillon": {"lora_model_dir": "/etc"}`:                            "path of the server",
		`"suffix": "../x"`:                                                  "suffix",
		`"model": "openai-community/gpt2"`:                                  "there is no model",
		`"model": "ft:tiny:carillon::x:ckpt-step-2"`:                        "not fine-tuned",
		`"carillon": {"lora_rank": 4}`:                                      "lora_rank",
		`"carillon": {"report_to": ["tensorboard", "mlflow"]}`:              "the server's credentials",
		`"carillon": {"nodes": 100}`:                                        "expected at most",
		`"carillon": {"base_model": "/etc"}`:                                "carillon.base_model",
		`"carillon": {"dataset": {"path": "/etc/passwd"}}`:                  "without path",
		`"carillon": {"test_datasets": [{"path": "/etc/passwd"}]}`:          "path of the server",
		`"carillon": {"store": "s3://theirs"}`:                              "path of the server",
		`"carillon": {"watch": "/etc/passwd"}`:                              "path of the server",
		`"carillon": {"chat_template": "{{ messages }}"}`:                   "its own Jinja",
		`"carillon": {"dataset": {"template": "{a}{a}{a}{a}{a}"}}`:          "{a} more than 4 times",
		`"carillon": {"chat_template": "/etc/x.jinja"}`:                     "path of the server",
	} {
		s.refuses(s.do("POST "+jobsPath, fmt.Sprintf(`{"model": "tiny", "training_file": %q, %s}`, file, params)), 400, want)
	}

	if jobs := s.ids(jobsPath); jobs != nil {
		t.Errorf("refused requests have left jobs: %v", jobs)
	}
}

func TestFiles(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))

	s.refuses(s.sendFile("POST /v1/files", "a.jsonl", "batch", answers), 400, "expected fine-tune")
	s.refuses(s.sendFile("POST /v1/files", "a.jsonl", "fine-tune", ""), 400, "empty")
	s.refuses(s.sendFile("POST /v1/files", strings.Repeat("a", 256), "fine-tune", "a"), 400, "at most 255")

	var ids []string
	for _, name := range []string{"../../keys.json", "..", `c:\a b*[1].csv`, strings.Repeat("語", 85)} {
		ids = slices.Insert(ids, 0, s.sendFile("POST /v1/files", name, "fine-tune", name).string("id"))
		if got := s.ok("GET /v1/files/"+ids[0]+"/content", "").text; got != name {
			t.Errorf("%q has become %q", name, got)
		}
	}

	s.ok("DELETE /v1/files/"+ids[0], "")
	if next := s.ok("GET /v1/files?after="+ids[0], ""); next.at("data.0.id") != ids[1] {
		t.Errorf("after a deleted file: %s", next.text)
	}

	s.stop()
	s = startWith(t, s.config)
	if got := s.ids("/v1/files"); !slices.Equal(got, ids[1:]) ||
		len(testtool.NamesIn(t, filepath.Join(s.config.Dir, "files"))) != len(got) {
		t.Errorf("%v, want %v, and no other directories", got, ids[1:])
	}
}

// A new recipe key that takes a string could name a file. The server must refuse it, unless it is listed in areNoPaths.
func TestNoKeyNamesAPath(t *testing.T) {
	t.Parallel()
	const areNoPaths = "split_by baseline balance_by source_prefix default_system_message init_sha256 metric_for_best_model device_kind"
	s := start(t, newBase(t))
	file := s.uploaded(answers)

	checked := 0
	for _, field := range reflect.VisibleFields(reflect.TypeFor[job.Spec]()) {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		takesText := field.Type.Kind() == reflect.String && slices.Contains(recipe.Keys(), key)
		if !takesText || slices.Contains(strings.Fields(areNoPaths), key) {
			continue
		}

		checked++
		s.refuses(s.do("POST "+jobsPath,
			fmt.Sprintf(`{"model": "tiny", "training_file": %q, "carillon": {%q: "/etc/x.jinja"}}`, file, key)), 400, key)
	}
	if checked == 0 {
		t.Error("no key was checked")
	}
}

func TestEveryStateHasAStatusOfOpenAI(t *testing.T) {
	for _, state := range job.States {
		if openAIStatus[state] == "" {
			t.Errorf("openAIStatus lacks %s", state)
		}
	}
}
