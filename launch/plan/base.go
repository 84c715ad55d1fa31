package plan

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/model"
)

// choosePooling fills in feature.pooling, if the recipe leaves it to the base model.
func (p *Plan) choosePooling() (err error) {
	if p.Spec.Feature == nil || p.Spec.Feature.Pooling != "" {
		return nil
	}
	var own string
	if p.Spec.TaskType.HasHead() && p.Spec.TaskType.Output() != job.TokenClasses { // the others have a vector for each token
		own, err = model.PoolingOf(p.Spec.BaseModel)
	}
	if own != "" {
		p.chosen = append(p.chosen, job.Choice{Key: "feature.pooling", Value: own, Reason: "as in the base model's " + hub.PoolingFile})
	}
	p.Spec.Feature = &job.Feature{Pooling: cmp.Or(own, "mean")}
	return err
}

// inspectBase reads the facts of the base model. It lets LoRA train and save a pooler that the base model lacks.
func (p *Plan) inspectBase(ctx context.Context) (err error) {
	s := p.Spec
	s.ReinitWeights = s.ReinitWeights || p.noWeights != nil // config.json alone gives the shapes
	p.Base, err = model.Inspect(s)
	if err != nil || !p.Base.NewPooler || s.Method != "lora" || s.InitFrom != "" || p.savesPooler() {
		return err
	}
	lora := *s.LoRA // other plans may share the section
	lora.ModulesToSave = append(slices.Clone(lora.ModulesToSave), pooler)
	p.Spec.LoRA = &lora
	return p.inspectBase(ctx)
}

// pooler is the name of BERT's pooler in modules_to_save.
const pooler = "pooler"

func (p *Plan) savesPooler() bool {
	return p.Spec.LoRA != nil && slices.Contains(p.Spec.LoRA.ModulesToSave, pooler)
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
	fixed, _ := t.WithEnd()
	return cmp.Or(fixed, template), nil
}

// noteBase notes what the job leaves out of the base model, and what it adds.
func (p *Plan) noteBase() {
	takesHead := p.Init.File != "" && p.Init.Note == "" && p.Spec.TaskType.HasHead()
	if p.Base.HeadNote != "" && !takesHead {
		p.notes = append(p.notes, p.Base.HeadNote)
	}
	if p.Base.NewPooler && !p.Spec.ExportsFullModel() && !p.Spec.IsFitted() && !p.savesPooler() {
		p.warn("the base model has no pooler, and the adapter cannot hold one: only Carillon can run this adapter correctly; " +
			"for other programs use method lora or full")
	}
}

// warn adds a warning to the report of a plan that HasData.
func (p *Plan) warn(text string) {
	p.tokenized.Report.ModelWarnings = append(slices.Clone(p.tokenized.Report.ModelWarnings), text)
}
