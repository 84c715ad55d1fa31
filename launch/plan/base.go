package plan

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"carillon/internal/hub"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/sentence"
)

// readPooling reads the base model's pooling for a classifier of method feature, unless the recipe has its own.
func (p *Plan) readPooling() error {
	isPooled := p.Spec.IsFitted() && p.Spec.TaskType != tasks.TokenCls
	if !isPooled || p.Recipe.Has("pooling") {
		return nil
	}

	modules, err := sentence.Read(p.Spec.BaseModel)
	if err != nil {
		return fmt.Errorf("%w; set pooling to use only its transformer", err)
	}
	p.facts.Base.Pooling = modules.Pooling

	if prompt := modules.Prompts[modules.DefaultPrompt]; prompt != "" {
		p.notes = append(p.notes, fmt.Sprintf("the classifier reads the texts without the base model's default prompt %q", prompt))
	}
	if modules.LowerCase {
		p.notes = append(p.notes, "the classifier reads the texts without the base model's do_lower_case")
	}
	return nil
}

// followModules reads the pooling and the prompts of an embedding model's base.
func (p *Plan) followModules() error {
	modules, err := sentence.Read(p.Spec.BaseModel)
	if err != nil {
		return err
	}
	p.facts.Base.Pooling = modules.Pooling
	p.facts.Base.Prompts = modules.Roles()

	if modules.Dense != nil {
		p.notes = append(p.notes, "the base model's Dense layers follow the pooling, and stay frozen")
	}
	return nil
}

// inspectBase reads the shapes and the hash of the base model. It lets LoRA train and save a pooler that the base model lacks.
func (p *Plan) inspectBase(ctx context.Context) (err error) {
	s := model.SettingsOf(p.Spec)
	s.ReinitWeights = s.ReinitWeights || p.noWeights != nil // config.json alone gives the shapes
	if p.Base, err = model.Inspect(s); err != nil {
		return err
	}

	if !p.Base.NewPooler || p.facts.Base.NewPooler != "" {
		return nil
	}

	p.facts.Base.NewPooler = p.pooler()
	if err := p.resolve(); err != nil {
		return err
	}
	if reflect.DeepEqual(p.Spec.Tuning, s.Tuning) {
		return nil
	}
	return p.inspectBase(ctx)
}

// pooler returns the name of the base model's pooler in modules_to_save.
func (p *Plan) pooler() string {
	path := model.Traits(p.Spec.BaseModel).Pooler
	return path[strings.LastIndex(path, ".")+1:]
}

func (p *Plan) savesPooler() bool {
	return p.Spec.LoRA != nil && slices.Contains(p.Spec.LoRA.ModulesToSave, p.pooler())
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
	if err := sentence.CheckClasses(p.Spec.BaseModel); err != nil { // a task that reads the modules has refused them
		p.warn("the job uses only the base model's transformer: " + err.Error())
	}
	if p.Base.NewPooler && !p.Spec.ExportsFullModel() && !p.Spec.IsFitted() && !p.savesPooler() {
		p.warn("the base model has no pooler, and the adapter cannot hold one: only Carillon can run this adapter correctly; " +
			"for other programs use method lora or full")
	}
}

// runsModules reports whether the job runs the base model's modules of sentence-transformers.
func (p *Plan) runsModules() bool {
	modules, err := sentence.Read(p.Spec.BaseModel)
	return err == nil && (p.Spec.TaskType.Output() == tasks.Vector || (p.Spec.IsFitted() && p.Spec.Pooling == modules.Pooling))
}

// warn adds a warning to the report of a plan that HasData.
func (p *Plan) warn(text string) {
	p.tokenized.Report.ModelWarnings = append(slices.Clone(p.tokenized.Report.ModelWarnings), text)
}
