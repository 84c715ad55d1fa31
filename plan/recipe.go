package plan

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"carillon/internal/hub"
	"carillon/job/recipe"
)

// Commented returns the plan as a short YAML recipe. The main automatic settings come first, with comments that
// explain them, followed by the other settings that the user wrote.
func (p *Plan) Commented() ([]byte, error) {
	values := map[string]any{
		"Spec":     p.Spec,
		"Recipe":   p.Recipe,
		"Base":     hub.Portable(p.Spec.BaseModel),
		"Examples": p.corpus.Len(),
		"Trains":   !p.Spec.IsFitted(),
	}

	var b bytes.Buffer
	if err := recipeTemplate.Execute(&b, values); err != nil {
		return nil, err
	}

	others := p.Recipe.Without("base_model", "datasets", "method", "output_dir")
	if len(others.Written()) == 0 {
		return b.Bytes(), nil
	}
	text, err := others.YAML()
	return append(b.Bytes(), text...), err
}

var recipeTemplate = template.Must(template.New("recipe").Funcs(template.FuncMap{
	"unset": func(r recipe.Recipe, keys ...string) bool { return !slices.ContainsFunc(keys, r.Has) },
	"quote": strconv.Quote,
	"short": func(x float64) string { return strconv.FormatFloat(x, 'g', 2, 64) },
	"list":  func(all []int) string { return strings.ReplaceAll(fmt.Sprint(all), " ", ", ") },
}).Parse(`# All keys: docs/reference/recipe.md
base_model: {{quote .Base}}
datasets:
{{- range .Spec.Datasets}}
{{- range $i, $line := .Lines}}
  {{if $i}} {{else}}-{{end}} {{$line}}
{{- end}}
{{- end}}
{{- if unset $.Recipe "val_set_size" "test_datasets"}}
val_set_size: {{.Spec.ValSetSize}} # the fraction of the {{.Examples}} examples that is used for validation
{{- end}}
method: {{.Spec.Method}}
# sequence_len: {{.Spec.SequenceLen}} # in tokens, derived from the data; if you set it, it also truncates inputs at inference
{{- if and .Spec.MaxTargetLength (not (.Recipe.Has "max_target_length"))}}
# max_target_length: {{.Spec.MaxTargetLength}} # in tokens; a longer target is cut
{{- end}}
{{- if .Trains}}
{{- if unset $.Recipe "learning_rate"}}
learning_rate: {{short .Spec.LearningRate}} # the most important setting; chosen for the method and the model size
{{- end}}
{{- with .Spec.HeadLearningRate}}
# head_learning_rate: {{short .}} # for the new head; it follows learning_rate unless you set it
{{- end}}
{{- if unset $.Recipe "warmup_ratio" "warmup_steps"}}
warmup_ratio: {{.Spec.WarmupRatio}}
{{- end}}
{{- if unset $.Recipe "num_epochs" "max_steps"}}
num_epochs: {{.Spec.NumEpochs}} # higher for small datasets
{{- end}}
{{- if unset $.Recipe "batch_size"}}
batch_size: {{.Spec.BatchSize}} # the examples of a step, on all machines together
{{- end}}
# lanes: {{.Spec.Lanes}} # at most this many machines or devices can share a step
{{- if unset $.Recipe "eval_steps"}}
eval_steps: {{.Spec.EvalSteps}} # steps between evaluations
{{- end}}
{{- with .Spec.MaxLossIncrease}}
{{- if unset $.Recipe "max_loss_increase"}}
max_loss_increase: {{.}} # the best checkpoint is exported if the last is clearly worse
{{- end}}
{{- end}}
{{- end}}
output_dir: {{quote .Spec.OutputDir}}
`))
