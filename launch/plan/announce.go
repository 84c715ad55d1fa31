package plan

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"carillon/job"
	"carillon/run"
)

// Chosen lists the automatic settings.
func (p *Plan) Chosen() []job.Choice { return slices.Concat(p.Spec.Chosen(), p.chosen) }

// Announce emits the data report, and then the settings. It emits nothing if the plan continues a checkpoint.
func (p *Plan) Announce(env run.Env) {
	if !p.HasData() {
		return
	}
	env.Note(p.Report().String())
	for _, text := range p.Report().Warnings() {
		env.Emit(run.Warning{Text: text})
	}
	p.AnnounceSettings(env)
}

// AnnounceSettings emits what the job does with its models, and a table of the automatic settings.
func (p *Plan) AnnounceSettings(env run.Env) {
	for _, text := range p.notes {
		env.Note(text)
	}
	chosen := p.Chosen()
	if len(chosen) == 0 {
		return
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, c := range chosen {
		fmt.Fprintf(w, "\n  %s\t%s\t%s", c.Key, c.Value, c.Reason)
	}
	_ = w.Flush() // a Builder cannot fail
	text := "settings for this data and model:"
	for line := range strings.SplitSeq(b.String()[1:], "\n") {
		text += "\n" + strings.TrimRight(line, " ")
	}
	env.Note(text)
}
