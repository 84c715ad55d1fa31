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
	var b bytes.Buffer
	spec := p.Spec
	spec.BaseModel, spec.Swap = hub.Portable(spec.BaseModel), p.Recipe.Spec().Swap
	err := recipeTemplate.Execute(&b, map[string]any{"Spec": spec, "Examples": p.corpus.Len(), "Trains": !spec.IsFitted()})
	return b.Bytes(), err
}

var recipeTemplate = template.Must(template.New("recipe").Funcs(template.FuncMap{
	"quote": strconv.Quote,
	"short": func(x float64) string { return strconv.FormatFloat(x, 'g', 2, 64) },
	"list":  func(all []int) string { return strings.ReplaceAll(fmt.Sprint(all), " ", ", ") },
}).Parse(`# All keys: docs/reference/recipe.md
base_model: {{quote .Spec.BaseModel}}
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
{{- with .Spec.Swap}}
swap: {{quote .}}
{{- end}}
{{- with .Spec.Baseline}}
baseline: {{quote .}}
{{- end}}
val_set_size: {{.Spec.ValSetSize}} # this part of the {{.Examples}} examples only measures how good the model is
method: {{.Spec.Method}}
# sequence_len: {{.Spec.SequenceLen}} # tokens, chosen from the data; if you set it, it also cuts new texts
# length_buckets: {{list .Spec.LengthBuckets}} # each example is padded to the next of these
{{- if .Spec.Auto.Target}}
# max_target_length: {{.Spec.MaxTargetLength}} # each target is padded to this
{{- end}}
{{- if .Trains}}
learning_rate: {{short .Spec.LearningRate}} # of all settings this one matters most; it suits the method and the model's size
warmup_ratio: {{.Spec.WarmupRatio}}
num_epochs: {{.Spec.NumEpochs}} # more for little data
micro_batch_size: {{.Spec.MicroBatchSize}} # a step has {{.Spec.Lanes}} times as many examples
eval_steps: {{.Spec.EvalSteps}} # steps between two measurements of the validation loss
{{- end}}
output_dir: {{quote .Spec.OutputDir}}
`))
