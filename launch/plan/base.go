package plan

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/export"
	"carillon/model/sentence"
)

// choosePooling fills in feature.pooling, if the recipe leaves it to the base model.
func (p *Plan) choosePooling() (err error) {
	if p.Spec.Feature == nil || p.Spec.Feature.Pooling != "" {
		return nil
	}
	var modules sentence.Modules
	if p.Spec.TaskType.HasHead() && p.Spec.TaskType.Output() != tasks.TokenClasses { // the others have a vector for each token
		if modules, err = sentence.Read(p.Spec.BaseModel); err != nil {
			return fmt.Errorf("%w; set feature.pooling to use only its transformer", err)
		}
	}
	if prompt := modules.Prompts[modules.DefaultPrompt]; prompt != "" {
		p.notes = append(p.notes, fmt.Sprintf("the classifier reads the texts without the base model's default prompt %q", prompt))
	}
	if modules.LowerCase {
		p.notes = append(p.notes, "the classifier reads the texts without the base model's do_lower_case")
	}
	own := modules.Pooling
	if own != "" {
		p.chosen = append(p.chosen, job.Choice{Key: "feature.pooling", Value: own, Reason: "as in the base model's " + hub.PoolingFile})
	}
	p.Spec.Feature = &job.Feature{Pooling: cmp.Or(own, "mean")}
	return nil
}

// followModules gives an embedding model the prompts of its base model, and the pooling that it starts from.
func (p *Plan) followModules() error {
	s := &p.Spec
	own, err := sentence.Read(s.BaseModel)
	if err != nil {
		return err
	}
	if s.Pooling == "" && s.InitFrom != "" {
		info, _, _ := export.Open(s.InitFrom) // whoever loads its weights reports an error
		s.Pooling = info.Pooling
	}
	if s.Pooling == "" {
		s.Pooling = cmp.Or(own.Pooling, "mean")
		p.chosen = append(p.chosen, job.Choice{Key: "pooling", Value: s.Pooling, Reason: "the base model's, or else the mean"})
	}
	if own.Dense != nil {
		p.notes = append(p.notes, "the base model's Dense layers follow the pooling, and stay frozen")
	}
	s.Input.Prompts = own.Roles()
	return nil
}

// inspectBase reads the facts of the base model. It lets LoRA train and save a pooler that the base model lacks.
func (p *Plan) inspectBase(ctx context.Context) (err error) {
	p.freezeHostTable()
	s := p.Spec
	s.ReinitWeights = s.ReinitWeights || p.noWeights != nil // config.json alone gives the shapes
	p.Base, err = model.Inspect(model.SettingsOf(s))
	if err != nil || !p.Base.NewPooler || s.Method != "lora" || s.InitFrom != "" || p.savesPooler() {
		return err
	}
	lora := *s.LoRA // other plans may share the section
	lora.ModulesToSave = append(slices.Clone(lora.ModulesToSave), p.pooler())
	p.Spec.LoRA = &lora
	return p.inspectBase(ctx)
}

// pooler returns the name of the base model's pooler in modules_to_save.
func (p *Plan) pooler() string {
	path := model.Traits(p.Spec.BaseModel).Pooler
	return path[strings.LastIndex(path, ".")+1:]
}

// freezeHostTable leaves per-layer embeddings out of full fine-tuning, unless the recipe chooses the parameters.
func (p *Plan) freezeHostTable() {
	table := model.Traits(p.Spec.BaseModel).HostTable
	if table == "" || p.Spec.Method != "full" || p.Spec.UnfrozenParameters != nil || p.Spec.ReinitWeights {
		return
	}
	p.Spec.UnfrozenParameters = []string{"(?!.*" + table + ")"}
	p.notes = append(p.notes, table+" stays frozen, so that it needs no device memory; unfrozen_parameters: ['.*'] trains it, too")
}

func (p *Plan) savesPooler() bool {
	return p.Spec.LoRA != nil && slices.Contains(p.Spec.LoRA.ModulesToSave, p.pooler())
}

// templateAsSaved returns the recipe's chat_template as a new job would save it: the text of a file, or of a template
// that had to be fixed.
func (p *Plan) templateAsSaved() (template string, err error) {
	template = p.Spec.ChatTemplate
	if strings.HasSuffix(template, ".jinja") {
		if template, err = chat.TemplateText(template); err != nil {
			return "", err
		}
	}
	tok, err := model.OpenTokenizer(p.Spec.BaseModel)
	if err != nil || template == "" && tok.ChatTemplate() == "" {
		return template, err
	}
	t, err := chat.Open(template, tok)
	if err != nil {
		return "", err
	}
	fixed, _ := t.With(p.Spec.ChatTemplateKwargs).WithEnd()
	return cmp.Or(fixed, template), nil
}

// noteBase notes what the job leaves out of the base model, and what it adds.
func (p *Plan) noteBase() {
	takesHead := p.Init.File != "" && p.Init.Note == "" && p.Spec.TaskType.HasHead()
	if p.Base.HeadNote != "" && !takesHead {
		p.notes = append(p.notes, p.Base.HeadNote)
	}
	if sentence.HasHead(p.Spec.BaseModel) && !p.runsModules() {
		p.warn("the job uses only the base model's transformer: the Dense layers in its " + hub.ModulesFile + " are not run or exported")
	}
	if p.Base.NewPooler && !p.Spec.ExportsFullModel() && !p.Spec.IsFitted() && !p.savesPooler() {
		p.warn("the base model has no pooler, and the adapter cannot hold one: only Carillon can run this adapter correctly; " +
			"for other programs use method lora or full")
	}
}

// runsModules reports whether the job runs the base model's modules of sentence-transformers.
func (p *Plan) runsModules() bool {
	modules, err := sentence.Read(p.Spec.BaseModel)
	return err == nil && (p.Spec.TaskType.Output() == tasks.Vector || p.Spec.Feature != nil && p.Spec.Feature.Pooling == modules.Pooling)
}

// warn adds a warning to the report of a plan that HasData.
func (p *Plan) warn(text string) {
	p.tokenized.Report.ModelWarnings = append(slices.Clone(p.tokenized.Report.ModelWarnings), text)
}
