package training

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/job/recipe"
	"carillon/metrics"
	"carillon/model"
	"carillon/plan"
	"carillon/predict"
)

const (
	chatRecord = `{"messages": [{"role": "user", "content": "q"}, {"role": "assistant", "content": "b"}]}`
	pairRecord = `{"prompt": "q", "chosen": "b", "rejected": "c"}`
)

// scriptedChatModel makes a model that follows a script (infertest.Scripted). Its answers start after <a>, and should end with <end>.
func scriptedChatModel(t *testing.T, script string) string {
	const template = "{{ tone }}{% for m in messages %}<{{ m.role[0] }}>{{ m.content.split('</think>')[-1] }}<end>{% endfor %}" +
		"{{ '<a>' if add_generation_prompt }}"

	dir := t.TempDir()
	must(0, infertest.Scripted(backendtest.Go(t), dir, script, "<a>", "<end>", "<think>", "</think>"))
	must(0, os.WriteFile(filepath.Join(dir, "chat_template.jinja"), []byte(template), 0o644))
	return dir
}

// recipeOfRecord returns a job of one step, whose training and validation data are one record.
func recipeOfRecord(t *testing.T, base, record string, set ...string) carillon.Recipe {
	dir := t.TempDir()
	path := filepath.Join(dir, "data.json")
	must(0, os.WriteFile(path, []byte(record), 0o644))

	text := fmt.Sprintf("{base_model: %q, datasets: [{path: %q}], test_datasets: [{path: %[2]q}], output_dir: %q, "+
		"remove_overlap: false, method: lora, watch: none, max_steps: 1, batch_size: 1}", base, path, filepath.Join(dir, "run"))
	return must(must(recipe.Parse("r.yaml", []byte(text))).With(set...))
}

// firstText returns the text of a plan's first row.
func firstText(p *carillon.Plan) string {
	return must(model.OpenTokenizer(p.Spec.BaseModel)).Decode(must(p.Preview(context.Background(), 2))[0].Tokens)
}

func checkResumesAlike(t *testing.T, p *carillon.Plan) {
	t.Helper()

	resumed := must(plan.Continue(t.Context(), env, p.Recipe, p.Spec))
	if diff := recipe.Differences(resumed.Spec, p.Spec); diff != nil {
		t.Errorf("the resumed job differs: %q", diff)
	}
}

func TestAJobKeepsTheFormatOfInitFrom(t *testing.T) {
	t.Parallel()
	base := scriptedChatModel(t, "<a>b<end>")

	adapterOf := func(record string, set ...string) string {
		return trained(t, recipeOfRecord(t, base, record, set...)).Export
	}
	chats := adapterOf(`{"system": "s", `+chatRecord[1:], "chat_template_kwargs={tone: T}", "lora.r=2", "lora.lora_dropout=0.1")
	texts := adapterOf(`{"prompt": "q", "completion": "b"}`, "datasets[0].type=prompt_completion")

	for _, tt := range []struct{ adapter, record, set, text, change string }{
		{chats, pairRecord, "seed=1", "T<s>s<end><u>q<end><a>b<end>", ""},
		{chats, pairRecord, "lora.lora_dropout=0", "T<s>s<end><u>q<end><a>b<end>", ""},
		{chats, `{"text": "q"}`, "seed=1", "q<|endoftext|>", ""},
		{chats, pairRecord, "chat_template_kwargs={tone: U}", "U<s>", "chat_template_kwargs was"},
		{chats, pairRecord, "chat_template=zephyr", "<|system|>", "chat_template is another one"},
		{chats, `{"system": "t", ` + pairRecord[1:], "seed=1", "T<s>t", `the system message was "s", and is "t" now`},
		{texts, pairRecord, "seed=1", "qb<|endoftext|>", ""},
		{texts, chatRecord, "seed=1", "<u>q", "its prompts were texts without a chat template"},
	} {
		p, said := planAndNotes(t, recipeOfRecord(t, base, tt.record, "init_from="+tt.adapter, tt.set))
		checkResumesAlike(t, p)

		if got := firstText(p); !strings.HasPrefix(got, tt.text) {
			t.Errorf("%s with %s: the job trains on %q, want %q", tt.record, tt.set, got, tt.text)
		}
		if warns := strings.Contains(said, "may not carry over: "+tt.change); warns != (tt.change != "") {
			t.Errorf("%s with %s: want the change %q in:\n%s", tt.record, tt.set, tt.change, said)
		}
	}
}

func TestATextGetsNoSecondEnd(t *testing.T) {
	p, _ := planAndNotes(t, recipeOfRecord(t, scriptedChatModel(t, "ab"), `{"text": "q<|endoftext|>\n"}`))
	if got := firstText(p); got != "q<|endoftext|>" {
		t.Errorf("the job trains on %q", got)
	}
}

func TestAnUntrainedEndOfTurnIsTrainedOrReplaced(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct{ script, set, end string }{
		{"<a>b<end>", "method=lora", "<end>"},
		{"<a>b", "method=lora", "<end>"},
		{"<a>b", "method=ia3", "<|endoftext|>"},
		{"<a>b", "method=full", "<end>"},
		{"<a>b", "lora.modules_to_save=[lm_head]", "<end>"},
	} {
		p, said := planAndNotes(t, recipeOfRecord(t, scriptedChatModel(t, tt.script), chatRecord, tt.set))
		checkResumesAlike(t, p)

		warns := strings.Contains(said, "<end>, which the base model never learned")
		if got := firstText(p); !strings.HasSuffix(got, "b"+tt.end) || warns == (tt.end == "<end>") {
			t.Errorf("%s with %s: the job trains on %q, and says:\n%s", tt.script, tt.set, got, said)
		}
	}
}

func TestAChatRunChecksThatItsAnswersEnd(t *testing.T) {
	t.Parallel()

	// The second model's answer is cut as well, but only because it is long.
	for script, want := range map[string]bool{"<a>bb": true, "<a>longb<end>": false} {
		r := trained(t, recipeOfRecord(t, scriptedChatModel(t, script), chatRecord))
		if strings.Contains(fmt.Sprint(r.Warnings), "does not end its answers") != want {
			t.Errorf("%s: the warnings are %q", script, r.Warnings)
		}
	}
}

func TestAnAnswerIsBetweenTheReasoningAndAnyStopToken(t *testing.T) {
	t.Parallel()

	base := scriptedChatModel(t, "<a><think>1</think>2.3<end>")
	stop, _ := must(model.OpenTokenizer(base)).ID(".")
	must(0, os.WriteFile(filepath.Join(base, "generation_config.json"), fmt.Appendf(nil, `{"eos_token_id": [%d]}`, stop), 0o644))

	r := trained(t, recipeOfRecord(t, base, `{"prompt": "q", "answer": "2"}`,
		"graders=[{type: exact}]", "max_completion_length=8", "num_generations=2"))
	if onNodes := -must(r.Curve())[0].Loss; onNodes != 1 || r.Scores.Values[metrics.MeanReward] != 1 {
		t.Errorf("the reward is %v in training, and the scores are %v; want 1", onNodes, r.Scores.Values)
	}

	m := must(predict.Open(t.Context(), env, r.Dir))
	defer m.Close()

	if p := must(m.Predict(t.Context(), "q"))[0]; p.Reasoning != "1" || p.Answer != "2" {
		t.Errorf("the prediction is %+v", p)
	}
}
