package plan

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"

	"carillon/internal/hub"
	"carillon/internal/model/sentence"
	"carillon/job"
	"carillon/model"
)

// readPooling reads the base model's sentence-transformers modules for a classifier of whole texts, unless the recipe
// sets pooling: none.
func (p *Plan) readPooling() error {
	if !p.Spec.TaskType.LabelsTexts() || p.Spec.Pooling == job.NoPooling {
		return nil
	}

	p.facts.Base.HasHead = model.IsTuned(p.Spec.BaseModel)
	modules, err := sentence.Read(p.Spec.BaseModel)
	switch {
	case err == nil:
	case p.Spec.IsFitted() && p.Recipe.Has("pooling"):
		return nil
	case p.Spec.IsFitted():
		return fmt.Errorf("%w; set pooling to use only its transformer", err)
	case p.facts.Base.HasHead: // The modules are those of a cross-encoder.
		return nil
	default:
		return fmt.Errorf("%w; set pooling: none to use only its transformer", err)
	}

	p.facts.Base.Pooling = modules.Pooling
	if err := p.resolve(); err != nil {
		return err
	}

	if p.Spec.Input.Embeddings > 0 {
		return p.followModules()
	}
	if modules.Pooling != "" && !job.MethodNamed(p.Spec.Method).KeepsArchitecture() {
		p.notes = append(p.notes, fmt.Sprintf("with method %s the classifier has transformers' head, not the base model's %s pooling; "+
			"with few examples, method lora is usually better", p.Spec.Method, modules.Pooling))
	}
	return nil
}

// comparesEmbeddings reports whether scored pairs should train the cosine of the base model's embeddings. A new head would have to
// learn from a few examples what that model knows already.
func (p *Plan) comparesEmbeddings() bool {
	modules, _ := sentence.Read(p.Spec.BaseModel) // readPooling reports an error.
	isEmbeddingModel := modules.Pooling != "" && !p.Spec.ReinitWeights
	hasHead := modules.HasClassifier || p.facts.Adapter.HasHead || model.IsTuned(p.Spec.BaseModel)
	mayPool := job.MethodNamed(p.Spec.Method).KeepsArchitecture() && p.Spec.Pooling != job.NoPooling

	return isEmbeddingModel && !hasHead && mayPool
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
	s.ReinitWeights = s.ReinitWeights || p.noWeights != nil // The shapes then come from config.json alone.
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

	// A task that runs the modules has already failed with this error.
	if err := sentence.CheckClasses(p.Spec.BaseModel); err != nil {
		p.warn("the job uses only the base model's transformer: " + err.Error())
	}

	exportsAdapter := !p.Spec.ExportsFullModel() && !p.Spec.IsFitted()
	if p.Base.NewPooler && exportsAdapter && !p.savesPooler() {
		p.warn("the base model has no pooler, and the adapter cannot hold one: only Carillon can run this adapter correctly; " +
			"for other programs use method lora or full")
	}
}

// runsModules reports whether the job runs the base model's modules of sentence-transformers.
func (p *Plan) runsModules() bool {
	modules, err := sentence.Read(p.Spec.BaseModel)
	return err == nil && p.Spec.Pooling == modules.Pooling
}

// warn adds a warning to the data report. The plan must have its data.
func (p *Plan) warn(text string) {
	p.tokenized.Report.ModelWarnings = append(slices.Clone(p.tokenized.Report.ModelWarnings), text)
}

// checkIsModel says what to use instead if dir has no config.json.
func checkIsModel(dir string) error {
	lacks := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
	}
	if !lacks("config.json") {
		return nil
	}

	const continueAdapter = "to train this adapter further, use its own base model, and set init_from: "
	advice := hub.AdviceForPath(dir)
	switch {
	case !lacks("adapter_config.json"):
		advice = continueAdapter + hub.Portable(dir)
	case !lacks("adapter/adapter_config.json"):
		advice = continueAdapter + filepath.Join(dir, "adapter")
	}
	return job.BadInput(fmt.Errorf("base model %s has no config.json; %s", hub.Portable(dir), advice))
}
