package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"carillon/internal/texttable"
	"carillon/job/recipe"
	"carillon/methods"
	"carillon/model"
	"carillon/run"
)

// Chosen lists the settings whose values were chosen automatically for this dataset and model.
func (p *Plan) Chosen() []recipe.Setting {
	return slices.DeleteFunc(slices.Clone(p.Settings), func(s recipe.Setting) bool { return !s.Chosen })
}

// Announce emits the data report, and then the settings. It emits nothing if the plan continues a checkpoint.
func (p *Plan) Announce(env run.Env) {
	if !p.HasData() {
		return
	}

	env.Detail(p.Report().String(), p.Report().Summary())
	for _, text := range p.Report().Warnings() {
		env.Emit(run.Warning{Text: text})
	}
	if rate := p.Spec.LearningRate; rate >= 100 {
		env.Emit(run.Warning{Text: fmt.Sprintf("learning_rate is %v; the exponent may lack its minus sign, as in 2e-4", rate)})
	}
	env.Note(p.describeMethod())
	if p.Spec.Method == "feature" && p.Spec.TaskType.Generates() {
		env.Emit(run.Warning{Text: "method feature trains only the output layer, which rarely helps a model that generates text; " +
			"use method lora"})
	}
	p.announceExperts(env)
	p.AnnounceSettings(env)
}

// AnnounceSettings emits the notes about the recipe and the models, and a table of the automatic settings.
func (p *Plan) AnnounceSettings(env run.Env) {
	for _, text := range p.notes {
		env.Note(text)
	}

	var rows [][]string
	var pairs []string
	for _, s := range p.Chosen() {
		rows = append(rows, []string{s.Key, s.Text(), s.Reason})
		if !slices.Contains(internalKeys, s.Key) {
			pairs = append(pairs, s.Key+"="+s.Text())
		}
	}
	if rows == nil {
		return
	}

	summary := ""
	if pairs != nil {
		summary = "chosen settings: " + strings.Join(pairs, " ")
	}
	env.Detail("settings for this data and model:"+table(rows), summary)
}

// announceExperts says where a mixture of experts differs from a dense model.
func (p *Plan) announceExperts(env run.Env) {
	if model.Traits(p.Spec.BaseModel).Experts == 0 {
		return
	}

	isOfExperts := func(t model.Param) bool { return strings.Contains(t.Name, ".experts.") }
	if p.Spec.LoRA != nil && !slices.ContainsFunc(p.Base.Trainables, isOfExperts) {
		env.Note("LoRA leaves routed experts and routers frozen by default; to train the experts, set " + methods.TrainExperts)
	}
	if p.Spec.IA3 != nil {
		env.Note("IA3 cannot scale the activations of routed experts")
	}
	if p.Spec.BaseBits() == 8 {
		env.Note("with load_in_8bit, a CPU dequantizes all experts for each generated token; load_in_4bit avoids that")
	}
}

// internalKeys say how the work is laid out, and when it is measured. The summary of the chosen settings omits them.
var internalKeys = []string{"lanes", "micro_batch_size", "length_buckets", "max_target_length", "eval_steps", "max_loss_increase"}

// describeMethod names the method, and the share of the parameters that it trains.
func (p *Plan) describeMethod() string {
	if p.Spec.IsFitted() {
		return fmt.Sprintf("method %s fits a linear model, and leaves the base model frozen", p.Spec.Method)
	}

	return fmt.Sprintf("method %s trains %s of %s parameters (%.3g %%)", p.Spec.Method,
		humanize.Comma(int64(p.Base.TrainableSize)), humanize.Comma(int64(p.Base.Total)),
		100*float64(p.Base.TrainableSize)/float64(p.Base.Total))
}

// DescribeSettings returns a table of all settings. It shows where each value came from, and why a default was chosen.
func (p *Plan) DescribeSettings() string {
	const maxWidth = 40

	var rows [][]string
	for _, s := range p.Settings {
		value := []rune(strings.Join(strings.Fields(s.Text()), " "))
		if len(value) > maxWidth {
			value = append(value[:maxWidth-1], '…')
		}
		rows = append(rows, []string{s.Key, string(value), string(s.Source), s.Reason})
	}
	return "all settings, and where they came from:" + table(rows)
}

// table formats the rows in aligned columns. Each row is indented, and preceded by a newline.
func table(rows [][]string) string {
	var cells strings.Builder
	for _, row := range rows {
		fmt.Fprintf(&cells, "  %s\n", strings.Join(row, "\t"))
	}

	var text strings.Builder
	for line := range strings.Lines(texttable.Align(cells.String())) {
		text.WriteString("\n" + strings.TrimRight(line, " \n"))
	}
	return text.String()
}
