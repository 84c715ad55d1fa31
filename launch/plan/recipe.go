package plan

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"text/template"

	"carillon/internal/hub"
)

// Commented returns a short recipe of a plan: its chosen settings, each with a comment.
func (p *Plan) Commented() ([]byte, error) {
	values := map[string]any{
		"Spec":     p.Spec,
		"Recipe":   p.Recipe,
		"Base":     hub.Portable(p.Spec.BaseModel),
		"Examples": p.corpus.Len(),
		"Trains":   !p.Spec.IsFitted(),
	}

	var b bytes.Buffer
	err := recipeTemplate.Execute(&b, values)
	return b.Bytes(), err
}

var recipeTemplate = template.Must(template.New("recipe").Funcs(template.FuncMap{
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
{{- with .Spec.BalanceBy}}
balance_by: {{quote .}}
{{- end}}
{{- with .Spec.SplitBy}}
split_by: {{quote .}}
{{- end}}
{{- with .Recipe.Spec.Swap}}
swap: {{quote .}}
{{- end}}
{{- with .Spec.Baseline}}
baseline: {{quote .}}
{{- end}}
val_set_size: {{.Spec.ValSetSize}} # the fraction of the {{.Examples}} examples that is used for validation
method: {{.Spec.Method}}
# sequence_len: {{.Spec.SequenceLen}} # in tokens, derived from the data; if you set it, it also truncates inputs at inference
# length_buckets: {{list .Spec.LengthBuckets}} # each example is padded to the smallest length that fits
{{- if and .Spec.MaxTargetLength (not (.Recipe.Has "max_target_length"))}}
# max_target_length: {{.Spec.MaxTargetLength}} # each target is padded to this length
{{- end}}
{{- if .Trains}}
learning_rate: {{short .Spec.LearningRate}} # the most important setting; chosen for the method and the model size
{{- with .Spec.HeadLearningRate}}
# head_learning_rate: {{short .}} # for the new head; it follows learning_rate unless you set it
{{- end}}
warmup_ratio: {{.Spec.WarmupRatio}}
num_epochs: {{.Spec.NumEpochs}} # higher for small datasets
batch_size: {{.Spec.BatchSize}} # the examples of a step, on all machines together
# lanes: {{.Spec.Lanes}} # at most this many machines or devices can share a step
eval_steps: {{.Spec.EvalSteps}} # steps between evaluations
{{- with .Spec.MaxLossIncrease}}
max_loss_increase: {{.}} # the best checkpoint is exported if the last is clearly worse
{{- end}}
{{- end}}
output_dir: {{quote .Spec.OutputDir}}
`))
