package training

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/template"

	"carillon"
	"carillon/data"
	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/eval"
	"carillon/export"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/predict"
	"carillon/run/report"
	"carillon/serve"
)

// These tests check that a validation record gets the answer of its evaluation on every path by which a user reaches the model.

// typed has punctuation inside words, a number, and several scripts.
const typed = "Zoë's $4,310.50 (a@b.de) 東京へ, да."

const (
	longLlama = `{"model_type": "llama", "architectures": ["LlamaForCausalLM"], "vocab_size": 260, "hidden_size": 32,
"intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 2, "max_position_embeddings": 384,
"initializer_range": 0.3, "eos_token_id": 259}`
	longBERT = `{"model_type": "bert", "architectures": ["BertForMaskedLM"], "vocab_size": 260, "hidden_size": 16, "num_hidden_layers": 1,
"num_attention_heads": 2, "intermediate_size": 16, "max_position_embeddings": 128, "initializer_range": 0.3}`
)

// useCase is a task with a prompt format. In its record, TEXT stands for a text, and N for 0 or 1.
type useCase struct {
	name, config, record string
	set                  []string

	// columns are those of an input with several parts, which the user gives to predict as a record. "a=b" renames the column b.
	columns string
}

const preference = `{"prompt": "TEXT", "chosen": "yes N", "rejected": "no"}`

// useCases have all tasks but masked_lm, which gives no answer.
var useCases = []useCase{
	{name: "classes", config: longBERT, record: `{"text": "TEXT", "label": "cN"}`, set: []string{`datasets.template=Mail: {text}`}},
	{name: "pairs", config: longBERT, record: `{"premise": "TEXT", "hypothesis": "so it is N", "label": "cN"}`,
		columns: "premise hypothesis"},
	{name: "decoder pairs", config: longLlama, record: `{"premise": "TEXT", "hypothesis": "so it is N", "label": "cN"}`,
		set: []string{"task_type=seq_cls"}, columns: "premise hypothesis"},
	{name: "labels", config: longBERT, record: `{"text": "TEXT", "labels": ["a", "cN"]}`, set: []string{"task_type=multi_label"}},
	{name: "numbers", config: longBERT, record: `{"text": "TEXT", "label": N.5}`, set: []string{"task_type=regression"}},
	{name: "entities", config: longBERT, set: []string{"task_type=token_cls"},
		record: `{"tokens": ["Zoë", "'s", "$4,310.50", "(", "a@b.de", ")", "東京", "へ", ",", "да", "."], ` +
			`"ner_tags": ["B-PER", "O", "B-SUM", "O", "B-PER", "O", "B-LOC", "O", "O", "O", "O"]}`},
	{name: "embeddings", config: longBERT, record: `{"query": "TEXT", "positive": "page N"}`,
		set: []string{"task_type=embedding", "pooling=mean"}},
	{name: "similarity", config: longBERT, record: `{"sentence1": "TEXT", "sentence2": "so it is N", "label": N.5}`,
		set: []string{"task_type=similarity", "pooling=mean"}, columns: "sentence1 sentence2"},
	{name: "reranker", config: longBERT, record: `{"query": "TEXT", "positive": "page N", "negative": "no"}`,
		set: []string{"task_type=reranker"}, columns: "query document=positive"},
	{name: "reward", config: longBERT, record: preference, set: []string{"task_type=reward"}, columns: "prompt answer=chosen"},
	{name: "chat reward", config: longLlama, record: preference, set: []string{"task_type=reward", "chat_template=zephyr"},
		columns: "prompt answer=chosen"},

	{name: "completions", config: longLlama, record: `{"prompt": "TEXT", "completion": "yes N"}`},
	{name: "template", config: longLlama, record: `{"q": "TEXT", "answer": "yes N"}`,
		set: []string{"datasets.type=prompt_completion", "datasets.output=answer", `datasets.template=It's """{{{q}}}""" A:`}},
	{name: "columns", config: longLlama, record: `{"context": "a page N", "question": "TEXT", "answer": "yes N"}`,
		set:     []string{"datasets.type=prompt_completion", "datasets.output=answer", "datasets.input=context,question"},
		columns: "context question"},
	{name: "alpaca", config: longLlama, record: `{"instruction": "TEXT", "input": "", "output": "yes N"}`},
	{name: "alpaca input", config: longLlama, record: `{"instruction": "TEXT", "input": "page", "output": "yes N"}`,
		columns: "instruction input"},
	{name: "alpaca system", config: longLlama, record: `{"system": "Be {brief}.", "instruction": "TEXT", "output": "yes N"}`},
	{name: "instructions", config: longLlama, record: `{"instruction": "TEXT", "input": "page", "output": "yes N"}`,
		set: []string{"chat_template=zephyr"}, columns: "instruction input"},
	{name: "chats", config: longLlama, set: []string{"chat_template=zephyr"},
		record: `{"system": "Be brief.", "messages": [{"role": "user", "content": "TEXT"}, {"role": "assistant", "content": "yes N"}]}`},
	{name: "experts", config: mixture, record: `{"prompt": "TEXT", "completion": "yes N"}`, set: []string{onExperts}},
	{name: "dpo", config: longLlama, record: preference},
	{name: "simpo", config: longLlama, record: preference, set: []string{"task_type=simpo", "chat_template=zephyr"}},
	{name: "orpo", config: longLlama, record: preference, set: []string{"task_type=orpo"}},
	{name: "grpo", config: longLlama, record: `{"prompt": "TEXT"}`,
		set: []string{"task_type=grpo", "graders=[{type: ended}]", "max_completion_length=4", "num_generations=2"}},
	{name: "prefix", config: infertest.T5, record: `{"source": "TEXT", "target": "yes N"}`, set: []string{`source_prefix="say: "`}},
}

// use is a trained case. paths.py reads it as JSON.
type use struct {
	Task   tasks.Task
	Merged string // the export's directory
	GGUF   string

	// These are what the user gives the export, after reading its notes.
	Text, Text2, System string
	UsesChatTemplate    bool

	Prompt []int32 // the tokens before the answer in training
	Want   carillon.Prediction
	Logits []float64

	run   string
	input any // what the user gives Carillon: a text or a record
}

func TestARecordGetsOneAnswerByEveryPath(t *testing.T) {
	t.Parallel()
	for _, c := range useCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			u := c.train(t)

			u.checkServer(t)
			if u.Task.Generates() {
				u.checkExportedPrompt(t)
			}
		})
	}
}

func TestPythonAndLlamaCppGiveTheSameAnswers(t *testing.T) {
	python := os.Getenv("CARILLON_PYTHON5")
	if python == "" {
		t.Skip("CARILLON_PYTHON5 is not set: see test/README.md")
	}

	uses := map[string]*use{}
	for _, c := range useCases {
		uses[c.name] = c.train(t)
	}

	cmd := testtool.Command(t, python, "-W", "ignore", "paths.py")
	cmd.Stdin = bytes.NewReader(must(json.Marshal(uses)))
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
}

func (c useCase) recordWith(text string, n int) string {
	return strings.NewReplacer("TEXT", text, "N", strconv.Itoa(n%2)).Replace(c.record) + "\n"
}

// train trains for a step, evaluates the record with the text typed, and exports the model.
func (c useCase) train(t *testing.T) *use {
	var training string
	for i := range 4 {
		training += c.recordWith(fmt.Sprint("bell number ", i), i)
	}
	validation := filepath.Join(t.TempDir(), "validation.jsonl")
	must(0, os.WriteFile(validation, []byte(c.recordWith(typed, 0)+c.recordWith("the other one", 1)), 0o644))

	base := task{config: c.config}.base(t)
	if c.config == longBERT {
		const config = `{"tokenizer_class": "PreTrainedTokenizerFast", "pad_token": "[PAD]"}`
		must(0, tokenizertest.Write(base, "the bell", 260, "[PAD]"))
		must(0, os.WriteFile(filepath.Join(base, "tokenizer_config.json"), []byte(config), 0o644))
	}

	r := recipeOfRecord(t, base, training, "test_datasets[0].path="+validation, "batch_size=2", "lanes=1")
	r = must(r.With("warmup_ratio=0")) // The only step would otherwise have a learning rate of 0.
	p := must(carillon.NewPlan(t.Context(), env, must(r.With(c.set...))))
	run := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{NoBaselines: true, NoDiagnostics: true}))

	var record map[string]any
	must(0, json.Unmarshal([]byte(c.recordWith(typed, 0)), &record))
	u := &use{Task: run.Task, run: run.Dir, input: typed, Text: typed}
	if c.columns != "" {
		input := map[string]any{}
		for column := range strings.FieldsSeq(c.columns) {
			name, source, _ := strings.Cut(column, "=")
			input[name] = record[cmp.Or(source, name)]
		}
		u.input = input
	}
	u.evaluate(t, p)

	options := carillon.ExportOptions{Format: carillon.Merged, NoReference: true}
	if u.Task.Generates() && c.config == longLlama {
		options.Format = carillon.GGUF
		options.Dtype = "f16"
	}
	exported := must(carillon.Export(t.Context(), env, run.Dir, options))
	u.Merged = exported.Dir
	u.GGUF = exported.GGUF

	u.followNotes(record)
	return u
}

func (u *use) evaluate(t *testing.T, p *carillon.Plan) {
	m := must(predict.Open(t.Context(), env, u.run))
	defer m.Close()

	d := must(eval.Validation(t.Context(), must(p.Corpus(t.Context(), env)), p.Spec))
	outcome := must(eval.EvaluateData(t.Context(), m, d, eval.Options{Answers: 1})).Outcomes[0]
	u.Want = outcome.Prediction
	u.Want.Answer = string([]rune(u.Want.Answer)) // JSON replaces each invalid byte in the same way.
	u.Text2 = outcome.Example.Text2

	// An evaluation of retrieval keeps only its metrics, so these tasks are compared from here on.
	if u.Task == tasks.Reranker {
		u.Text2 = outcome.Example.Positives[0]
	}
	if u.Task == tasks.Embedding || u.Task == tasks.Reranker {
		u.Want = must(m.PredictInputs(t.Context(), []schema.Input{{Text: typed, Text2: u.Text2}}, predict.Options{}))[0]
	}
	u.Logits = u.Want.Outputs

	// The outcome has only the difference between the two rewards.
	if u.Task == tasks.Reward {
		rewards, _, err := predict.Rewards(t.Context(), m, d.Examples)
		u.Logits = must(rewards, err)[0]
		u.Want.Value = u.Logits[0]
		_, _, u.Text2, _ = outcome.Example.Question()
	}

	var rows []data.Row
	if err := p.EachRow(t.Context(), func(row data.Row) { rows = append(rows, row) }); err != nil {
		t.Fatal(err)
	}

	for _, x := range rows {
		if !x.Validation || !u.Task.Generates() {
			continue
		}

		row := x.Rows(u.Task)[0]
		u.Prompt = row.Tokens
		if u.Task != tasks.Seq2SeqLM && u.Task != tasks.GRPO {
			u.Prompt = row.Tokens[:slices.IndexFunc(row.Labels, func(label int32) bool { return label >= 0 })]
		}
		break
	}
}

var (
	quotedInNote  = regexp.MustCompile(`(as|system message) ("(?:[^"\\]|\\.)*")`)
	patternInNote = regexp.MustCompile(`findall\(r"(.*)", text\)`)
)

// followNotes does with a record what the export's notes say.
func (u *use) followNotes(record map[string]any) {
	for _, note := range must(report.InputNotes(u.Merged)) {
		if strings.HasPrefix(note, "if {input} is not empty") && record["input"] == "" {
			continue
		}
		if strings.HasPrefix(note, "apply the chat template") {
			u.UsesChatTemplate = true
		}
		if m := patternInNote.FindStringSubmatch(note); m != nil {
			u.Text = strings.Join(regexp.MustCompile(m[1]).FindAllString(typed, -1), " ")
		}

		for _, m := range quotedInNote.FindAllStringSubmatch(note, -1) {
			text := must(strconv.Unquote(m[2]))
			if m[1] == "as" {
				u.Text = job.Template(text).Fill(func(column string) string { return record[column].(string) })
			} else {
				u.System = text
			}
		}
	}
}

func (u *use) messages() []chat.Message {
	return chat.WithSystem(u.System, []chat.Message{{Role: "user", Content: u.Text}})
}

// checkServer asks the run and its export. The route predict runs the code of the command predict.
func (u *use) checkServer(t *testing.T) {
	models := []carillon.NamedModel{{Name: "run", Path: u.run}, {Name: "merged", Path: u.Merged}}
	ctx, stop := context.WithCancel(t.Context())
	server := must(serve.Listen(ctx, env, serve.Config{Listen: "127.0.0.1:0", Dir: t.TempDir(), Models: models}))

	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(ctx) })
	defer serving.Wait()
	defer stop()

	for _, m := range models {
		var predicted struct {
			Data []struct {
				Prediction, Score any
				Probability       float64
				Answer            string
				Entities          []predict.Entity
				Embedding         []float64
			}
		}
		post(t, server.URL()+"/v1/predict", map[string]any{"model": m.Name, "input": []any{u.input}}, &predicted)
		got := predicted.Data[0]

		number, isNumber := cmp.Or(got.Score, got.Prediction).(float64)

		var agrees bool
		switch {
		case u.Task.Generates():
			agrees = got.Answer == u.Want.Answer && got.Answer != ""
		case isNumber:
			agrees = near(number, u.Want.Value)
		case u.Task == tasks.SeqCls:
			agrees = got.Prediction == u.Want.Class && near(got.Probability, slices.Max(u.Want.Probabilities))
		case u.Task == tasks.MultiLabel:
			agrees = fmt.Sprint(got.Prediction) == fmt.Sprint(u.Want.Labels)
		case u.Task == tasks.TokenCls:
			agrees = len(got.Entities) > 0 && slices.EqualFunc(got.Entities, u.Want.Entities, isSameEntity)
		default:
			agrees = len(got.Embedding) > 0 && slices.EqualFunc(got.Embedding, u.Want.Vector, near)
		}
		if !agrees {
			t.Errorf("%s predicts %+v, and the evaluation has %+v", m.Name, got, u.Want)
		}

		if u.Task.Generates() {
			u.checkChat(t, server.URL(), m.Name)
		}
	}
}

func near(a, b float64) bool { return math.Abs(a-b) < 1e-3 }

// isSameEntity ignores spaces, because an evaluation's text has one after each word.
func isSameEntity(a, b predict.Entity) bool {
	return a.Type == b.Type && near(a.Probability, b.Probability) &&
		strings.ReplaceAll(a.Text, " ", "") == strings.ReplaceAll(b.Text, " ", "")
}

func (u *use) checkChat(t *testing.T, address, name string) {
	var messages []map[string]string
	for _, m := range u.messages() {
		messages = append(messages, map[string]string{"role": m.Role, "content": m.Content})
	}

	var reply struct {
		Choices []struct{ Message struct{ Content string } }
		Usage   struct {
			PromptTokens int `json:"prompt_tokens"`
		}
	}
	post(t, address+"/v1/chat/completions", map[string]any{"model": name, "messages": messages, "temperature": 0, "max_tokens": 12}, &reply)

	// The evaluation's answer may end in the middle of a character.
	if !strings.HasPrefix(reply.Choices[0].Message.Content, strings.TrimRight(u.Want.Answer, "\uFFFD")) ||
		reply.Usage.PromptTokens != len(u.Prompt) {
		t.Errorf("%s replies %+v, want %q after %d tokens", name, reply, u.Want.Answer, len(u.Prompt))
	}
}

func post(t *testing.T, address string, request, reply any) {
	t.Helper()
	response := must(http.Post(address, "application/json", bytes.NewReader(must(json.Marshal(request)))))
	defer response.Body.Close()

	body := must(io.ReadAll(response.Body))
	if err := json.Unmarshal(body, reply); err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s (%v)", address, body, err)
	}
}

// checkExportedPrompt renders the export's chat template, and its Modelfile's, whose language is that of package template.
func (u *use) checkExportedPrompt(t *testing.T) {
	tok := must(model.OpenTokenizer(u.Merged))
	check := func(what string, got []int32) {
		if !slices.Equal(got, u.Prompt) {
			t.Errorf("%s gives %q, and training had %q", what, tok.Decode(got), tok.Decode(u.Prompt))
		}
	}

	if u.Task == tasks.Seq2SeqLM {
		check("the note", tok.AddSpecialTokens(tok.Encode(u.Text, nil), nil))
		return
	}
	check("the chat template", must(must(chat.Open("", tok)).Prompt(chat.Conversation{Messages: u.messages()})))
	if u.GGUF == "" {
		return
	}

	_, source, _ := strings.Cut(string(must(os.ReadFile(filepath.Join(u.Merged, export.Modelfile)))), `TEMPLATE """`)
	source, _, _ = strings.Cut(source, `"""`)

	var prompt strings.Builder
	must(0, must(template.New("").Parse(source)).Execute(&prompt, map[string]any{"System": u.System, "Messages": u.messages()}))
	check("the Modelfile", tok.Encode(prompt.String(), nil))
}
