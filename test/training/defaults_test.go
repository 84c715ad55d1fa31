package training

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/plan"
)

// defaultsFile has the settings of jobs whose recipes leave nearly everything to the defaults. The jobs in pinsFile set
// their learning rate, lanes and steps, so they would not notice a changed default.
const defaultsFile = "defaults.tsv"

// defaultsCase is a recipe with a base model, a dataset, a method and little else.
type defaultsCase struct {
	task    task
	method  string
	records int
	set     string // further changes; $MORE is a file with longer records
}

func (c defaultsCase) name() string {
	return strings.TrimSpace(fmt.Sprintf("%s %s %d %s", c.task.name, c.method, c.records, c.set))
}

// rareClass has one example of the second class for nine of the first.
var rareClass = task{name: tasks.SeqCls, config: bert, record: func(i int, text string) map[string]any {
	return map[string]any{"text": text, "label": []string{"common", "rare"}[i%10/9]}
}}

func defaultsCases() (cases []defaultsCase) {
	everyTask := []task{
		answers, masked, targets, classes.on(bert), labelSets, entities, numbers, triplets, scoredPairs, candidates,
		preferences, preferences.as(tasks.SimPO), preferences.as(tasks.ORPO), preferences.as(tasks.Reward), graded,
	}
	for _, k := range everyTask {
		for _, method := range job.MethodNames() {
			for _, records := range []int{40, 400, 2500} {
				cases = append(cases, defaultsCase{task: k, method: method, records: records})
			}
		}
	}

	// A single key must change only what depends on it.
	singleKeys := []string{
		"learning_rate=1e-3", "lr_scheduler=constant", "warmup_steps=5", "num_epochs=2", "max_steps=7", "max_steps=700",
		"batch_size=24", "lanes=2", "lanes=16", "micro_batch_size=1",
		"sequence_len=48", "eval_steps=10", "val_set_size=0", "val_set_size=50",
		"load_best_model_at_end=true", "seed=1", "lora.r=16", `datasets=[{"path":"$DATA"},{"path":"$MORE","replay":true}]`,
	}
	for _, set := range singleKeys {
		for _, k := range []task{answers, targets, rareClass} {
			cases = append(cases, defaultsCase{task: k, method: "lora", records: 300, set: set})
		}
	}

	return append(cases,
		defaultsCase{task: rareClass, method: "lora", records: 300},
		defaultsCase{task: rareClass, method: "lora", records: 300, set: "balance=none"},
		defaultsCase{task: rareClass, method: "lora", records: 300, set: "class_weights=1,2"},
		defaultsCase{task: rareClass, method: "lora", records: 300, set: "truncation_side=left"},
		defaultsCase{task: rareClass, method: "lora", records: 300, set: "num_folds=3 fold=1"},
		defaultsCase{task: answers, method: "lora", records: 12},
		defaultsCase{task: answers, method: "lora", records: 12000},
		defaultsCase{task: answers, method: "lora", records: 300, set: "sample_packing=true"},
		defaultsCase{task: answers, method: "lora", records: 300, set: "kl_weight=1"},
		defaultsCase{task: answers, method: "adapter", records: 300, set: "bottleneck.architecture=par_bn"},
		defaultsCase{task: answers, method: "prefix", records: 300, set: "prefix.prefix_projection=true"},
		defaultsCase{task: targets, method: "lora", records: 300, set: "max_target_length=20"},
		defaultsCase{task: targets, method: "lora", records: 300, set: "truncation_side=left"},
	)
}

// settings returns the resolved settings of the case by their keys, or only the key "refused" if planning fails. It fails
// the test if the job would be resumed with other settings.
func (c defaultsCase) settings(t *testing.T, base string) map[string]string {
	data := c.task.file(t, 0, c.records, "")
	files := strings.NewReplacer("$DATA", data, "$MORE", c.task.file(t, 500, 30, "some more words "))

	changes := append([]string{"method=" + c.method}, c.task.set...)
	for change := range strings.FieldsSeq(c.set) {
		changes = append(changes, files.Replace(change))
	}

	r := must(carillon.NewRecipe(base, carillon.Dataset{Path: data}).With(changes...))
	p, err := carillon.NewPlan(t.Context(), env, r)
	if err != nil {
		return map[string]string{"refused": "true"}
	}
	settings := flatSettings(p.Spec)

	saved := must(recipe.DecodeSpec(p.Spec.Encode()))
	resumed := must(plan.Continue(t.Context(), env, r, saved))
	if diff := changedSettings(settings, flatSettings(resumed.Spec)); diff != "" {
		t.Errorf("the resumed job differs: %s", diff)
	}
	return settings
}

// flatSettings returns the JSON of each setting, without the paths.
func flatSettings(spec job.Spec) map[string]string {
	var fields map[string]json.RawMessage
	must(0, json.Unmarshal(spec.Encode(), &fields))

	settings := map[string]string{}
	for key, value := range fields {
		isPath := slices.Contains([]string{"base_model", "datasets", "output_dir"}, key)
		if !isPath && key != "version" {
			settings[key] = string(value)
		}
	}

	input := spec.Input
	input.Dataset = nil // This field repeats the first of the datasets.
	settings["input"] = string(must(json.Marshal(input)))
	return settings
}

// changedSettings lists the settings of b that differ from a, as key=value. The value of a missing key is empty.
func changedSettings(a, b map[string]string) string {
	if b["refused"] != "" {
		return "refused"
	}

	all := maps.Clone(b)
	maps.Copy(all, a)

	var changed []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if a[key] != b[key] {
			changed = append(changed, key+"="+b[key])
		}
	}
	return strings.Join(changed, " ")
}

// hiddenSize matches the width in the config.json of a task's tiny model.
var hiddenSize = regexp.MustCompile(`"(n_embd|hidden_size|d_model)": \d+`)

// widened returns the task with a model that is wide enough for the default learning rates to stay below their limits.
func (k task) widened() task {
	config := hiddenSize.ReplaceAllString(k.config, `"$1": 512`)
	return k.on(strings.Replace(config, `"n_head"`, `"n_inner": 8, "n_head"`, 1))
}

func TestPinnedDefaults(t *testing.T) {
	cases := defaultsCases()

	bases := map[string]string{}
	baseOf := func(k task) string {
		kind := fmt.Sprint(k.config, k.name == tasks.MaskedLM)
		if bases[kind] == "" {
			bases[kind] = k.widened().base(t)
		}
		return bases[kind]
	}

	pinned := map[string]string{}
	for line := range strings.Lines(string(must(os.ReadFile(defaultsFile)))) {
		name, settings, _ := strings.Cut(strings.TrimSpace(line), "\t")
		pinned[name] = settings
	}

	first := cases[0].settings(t, baseOf(cases[0].task))
	lines := make([]string, len(cases))

	t.Run("job", func(t *testing.T) {
		for i, c := range cases {
			base := baseOf(c.task)
			t.Run(c.name(), func(t *testing.T) {
				if c.method != "lora" || c.records > 400 {
					testtool.Long(t)
				}
				t.Parallel()

				got := changedSettings(nil, first)
				if i > 0 {
					got = changedSettings(first, c.settings(t, base))
				}

				lines[i] = c.name() + "\t" + got + "\n"
				if got != pinned[c.name()] && !*update {
					t.Errorf("a default differs from %s\n got %s\nwant %s", defaultsFile, got, pinned[c.name()])
				}
			})
		}
	})

	if *update && !t.Failed() && !slices.Contains(lines, "") {
		const header = "# Update with: make pins UPDATE=1\n" +
			"# task, method, records and keys\tthe first job has all its settings, and the others those that differ from it\n"
		must(0, os.WriteFile(defaultsFile, []byte(header+strings.Join(lines, "")), 0o644))
	}
}
