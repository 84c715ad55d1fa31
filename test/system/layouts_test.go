package system

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"carillon"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/data"
	"carillon/export"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

const layoutsDir = "testdata/layouts/"

// chatLayout is an entry of records.yaml.
type chatLayout struct {
	Name         string
	Conversation string
	Records      map[string]any `yaml:",inline"` // one record for each task
}

// templateIDs are the ids of a conversation in transformers: with the generation prompt, and with each answer.
type templateIDs struct{ Prompt, Chosen, Rejected []int32 }

// Every layout of chats has the ids of transformers' apply_chat_template: in SFT, then in DPO and GRPO, whose recipes say nothing
// about the format, and when the adapter and the merged model are served. The ids are committed, so only the last part needs Python.
func TestChatLayoutsHaveTheTokensOfPython(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	var layouts []chatLayout
	must(0, yaml.Unmarshal(must(os.ReadFile(layoutsDir+"records.yaml")), &layouts))

	var ids map[string]templateIDs
	committed := must(os.ReadFile(layoutsDir + "ids.json"))
	must(0, json.Unmarshal(committed, &ids))

	base := baseForChats(t)
	env := carillon.Env{Backend: backend.Go, Offline: true}

	train := func(task tasks.Task, keys ...string) (adapter string) {
		p := must(carillon.NewPlan(t.Context(), env, must(recipeOfLayouts(t, base, task, layouts).With(keys...))))
		checkRows(t, p, layouts, ids)
		return must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{})).Export
	}

	adapter := train(tasks.CausalLM,
		"chat_template="+layoutsDir+"template.jinja", "chat_template_kwargs={tone: <calm>}", "lora.r=2", "lora.lora_dropout=0.1")
	adapter = train(tasks.DPO, "init_from="+adapter)
	adapter = train(tasks.GRPO, "init_from="+adapter, "graders=[{type: ended}]", "max_completion_length=2", "num_generations=2")

	merged := filepath.Join(t.TempDir(), "merged")
	must(export.MergeScaled(merged, base, adapter, 1, export.MergeOptions{}))

	t.Run("adapter", func(t *testing.T) { checkServedPrompts(t, adapter, ids) })
	t.Run("merged", func(t *testing.T) { checkServedPrompts(t, merged, ids) })

	t.Run("transformers", func(t *testing.T) {
		cmd := testtool.Command(t, program(t, pythonEnv), "layouts.py", merged)
		cmd.Stderr = t.Output()

		if got := must(cmd.Output()); !bytes.Equal(got, committed) {
			t.Errorf("the merged model has other ids than ids.json:\n%s", got)
		}
	})
}

// baseForChats makes a tiny model that has the special tokens of template.jinja, but no chat template.
func baseForChats(t *testing.T) string {
	const config = `{"model_type": "gpt2", "vocab_size": 259, "n_embd": 8, "n_head": 1, "n_layer": 1, "n_positions": 256,
		"initializer_range": 0.3, "bos_token_id": 256, "eos_token_id": 256}`

	dir := t.TempDir()
	must(0, infertest.Make(backendtest.Go(t), dir, config, 259, 1))
	must(0, tokenizertest.Write(dir, "", 259, "<|endoftext|>", "<|turn|>", "<|end|>"))
	return dir
}

// recipeOfLayouts returns a job of one step with a dataset for each layout. Their types are left to be inferred.
func recipeOfLayouts(t *testing.T, base string, task tasks.Task, layouts []chatLayout) carillon.Recipe {
	dir := t.TempDir()

	var datasets []map[string]string
	for _, l := range layouts {
		path := filepath.Join(dir, l.Name+".jsonl")
		must(0, os.WriteFile(path, job.Canonical(l.Records[string(task)]), 0o644))
		datasets = append(datasets, map[string]string{"path": path})
	}

	return must(recipe.Parse("layouts.yaml", job.Canonical(map[string]any{
		"base_model":   base,
		"datasets":     datasets,
		"method":       "lora",
		"max_steps":    1,
		"batch_size":   1,
		"val_set_size": 0,
		"watch":        "none",
		"output_dir":   filepath.Join(dir, "run"),
	})))
}

// checkRows compares the example of each layout in a plan with the ids of its conversation.
func checkRows(t *testing.T, p *carillon.Plan, layouts []chatLayout, ids map[string]templateIDs) {
	task := p.Spec.TaskType

	rows := map[string][][]int32{}
	err := p.EachRow(t.Context(), func(example data.Row) {
		name, _, _ := strings.Cut(filepath.Base(example.From()[0]), ".")
		for _, row := range example.Rows(task) {
			rows[name] = append(rows[name], slices.Clone(row.Tokens))
		}
	})
	if err != nil {
		t.Fatal(err)
	}

	for _, l := range layouts {
		c := ids[l.Conversation]
		byTask := map[tasks.Task][][]int32{tasks.CausalLM: {c.Chosen}, tasks.DPO: {c.Chosen, c.Rejected}, tasks.GRPO: {c.Prompt}}
		want := byTask[task]

		if !reflect.DeepEqual(rows[l.Name], want) {
			t.Errorf("%s, layout %s:\ngot  %v\nwant %v", task, l.Name, rows[l.Name], want)
		}
	}
}

// checkServedPrompts serves a model. A response does not list the ids of its prompt, so the next token after a chat must have
// exactly the log-probability that it has after the expected ids.
func checkServedPrompts(t *testing.T, model string, ids map[string]templateIDs) {
	url, _ := startServer(t, serverConfig{Dir: t.TempDir(), Base: model})

	logprobOf := func(route, field string, request map[string]any) string {
		request["model"] = "tiny"
		request["max_tokens"] = 1
		response := answerOf(http.Post(url+route, "", bytes.NewReader(job.Canonical(request)))).text

		match := regexp.MustCompile(`"` + field + `":[\s\[]*(-[\d.]+)`).FindStringSubmatch(response)
		if match == nil {
			t.Fatalf("%s: %s", route, response)
		}
		return match[1]
	}

	var conversations map[string]struct{ Messages, Tools any }
	must(0, json.Unmarshal(must(os.ReadFile(layoutsDir+"conversations.json")), &conversations))

	for name, c := range conversations {
		got := logprobOf("/v1/chat/completions", "logprob", map[string]any{"messages": c.Messages, "tools": c.Tools, "logprobs": true})
		want := logprobOf("/v1/completions", "token_logprobs", map[string]any{"prompt": ids[name].Prompt, "logprobs": 0})

		if got != want {
			t.Errorf("conversation %s: the next token has the log-probability %s, and after the ids %s", name, got, want)
		}
	}
}

// Granite, tuned on ShareGPT's tool calls, answers OpenAI's client with tool_calls, and writes its template's tags in transformers.
func TestGraniteCallsToolsInPython(t *testing.T) {
	needModules(t, "openai")
	runPython(t, "tools.py", t.TempDir())
}
