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
	"syscall"

	"carillon/export"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/model"
	"carillon/model/sentence"
	"carillon/nn"
)

// readPooling reads how the base model pools hidden states into an embedding (its sentence-transformers modules), so
// that a text classifier can build on that embedding. It does nothing for other tasks, or with pooling: none.
func (p *Plan) readPooling() error {
	if !p.Spec.TaskType.LabelsTexts() || p.Spec.Pooling == job.NoPooling {
		return nil
	}

	p.facts.Base.HasHead = model.IsTuned(p.Spec.BaseModel)
	modules, err := sentence.Read(p.Spec.BaseModel)
	if err != nil {
		return p.modulesError(err)
	}

	p.facts.Base.Pooling = modules.Pooling
	if err := p.resolve(); err != nil {
		return err
	}

	if p.Spec.Input.Embeddings > 0 {
		return p.adoptModules()
	}
	if modules.Pooling != "" && !job.MethodNamed(p.Spec.Method).KeepsArchitecture() {
		p.notes = append(p.notes, fmt.Sprintf("with method %s the classifier has transformers' head, not the base model's %s pooling; "+
			"with few examples, method lora is usually better", p.Spec.Method, modules.Pooling))
	}
	return nil
}

// modulesError adds advice to an error from reading the sentence-transformers modules. It returns nil if the job does
// not need the modules.
func (p *Plan) modulesError(err error) error {
	switch {
	case p.Spec.IsFitted() && p.Recipe.Has("pooling"):
		return nil
	case p.Spec.IsFitted():
		return fmt.Errorf("%w; set pooling to use only its transformer", err)
	case p.facts.Base.HasHead: // The base model is a cross-encoder, which needs no pooling.
		return nil
	default:
		return fmt.Errorf("%w; set pooling: none to use only its transformer", err)
	}
}

// comparesEmbeddings reports whether the score of a text pair should be predicted as the cosine similarity of the two
// embeddings. For an embedding model that is better than a new regression head, which would have to learn from a few
// examples what the model already knows.
func (p *Plan) comparesEmbeddings() bool {
	modules, _ := sentence.Read(p.Spec.BaseModel) // readPooling reports this error later.
	isEmbeddingModel := modules.Pooling != "" && !p.Spec.ReinitWeights
	hasHead := modules.HasClassifier || p.facts.Adapter.HasHead || model.IsTuned(p.Spec.BaseModel)
	mayPool := job.MethodNamed(p.Spec.Method).KeepsArchitecture() && p.Spec.Pooling != job.NoPooling

	return isEmbeddingModel && !hasHead && mayPool
}

// adoptModules adopts the pooling and the prompts from the base model's sentence-transformers configuration.
func (p *Plan) adoptModules() error {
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

// inspectBase sets p.Base, which includes the shapes and the hash of the base model.
//
// Some tasks need a pooler, such as the dense layer that BERT applies to its first token. If the base model's files lack
// it, a LoRA job must train a new one, so the pooler is added to lora.modules_to_save. That changes the trainable
// parameters, so inspectBase then inspects the model a second time.
func (p *Plan) inspectBase(ctx context.Context) (err error) {
	s := model.SettingsOf(p.Spec)
	// If the weights are missing, treat them as random, so that Inspect takes the shapes from config.json alone.
	s.ReinitWeights = s.ReinitWeights || p.noWeights != nil
	if p.Base, err = model.Inspect(s); err != nil {
		return err
	}

	isPoolerRecorded := p.facts.Base.NewPooler != ""
	if !p.Base.NewPooler || isPoolerRecorded {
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

// pooler returns the module name of the base model's pooler layer, as lora.modules_to_save would list it.
func (p *Plan) pooler() string {
	return nn.LastModule(model.Traits(p.Spec.BaseModel).Pooler)
}

func (p *Plan) savesPooler() bool {
	return p.Spec.LoRA != nil && slices.Contains(p.Spec.LoRA.ModulesToSave, p.pooler())
}

// noteBase adds notes and warnings about the layers of the base model that the job ignores, replaces or adds.
func (p *Plan) noteBase() {
	usesAdapterHead := p.Init.File != "" && p.Init.Note == "" && p.Spec.TaskType.HasHead()
	if p.Base.HeadNote != "" && !usesAdapterHead {
		p.notes = append(p.notes, p.Base.HeadNote)
	}
	unextended := hub.Unextended(p.Spec.BaseModel)
	if isConverted := hub.SourceOf(unextended) != unextended; isConverted && !p.Spec.ExportsFullModel() {
		p.notes = append(p.notes, "transformers cannot open some old pytorch_model.bin files and their config.json; "+
			"if so, export a merged model, or load the adapter onto the converted copy in "+unextended)
	}
	if note := export.DecodingNote(p.Spec.BaseModel); note != "" && p.Spec.ExportsFullModel() && p.Spec.TaskType.Generates() {
		p.notes = append(p.notes, note)
	}
	if warning := model.Traits(p.Spec.BaseModel).UnknownKeysWarning(); warning != "" {
		p.warn(warning)
	}
	if sentence.HasHead(p.Spec.BaseModel) && !p.runsModules() {
		p.warn("the job uses only the base model's transformer: the Dense layers in its " + hub.ModulesFile + " are not run or exported")
	}

	// The base model may list a sentence-transformers module that Carillon does not support. A warning is enough here:
	// if the task needed that module, planning would have failed earlier.
	if err := sentence.CheckClasses(p.Spec.BaseModel); err != nil {
		p.warn("the job uses only the base model's transformer: " + err.Error())
	}

	exportsAdapter := !p.Spec.ExportsFullModel() && !p.Spec.IsFitted()
	if p.Base.NewPooler && exportsAdapter && !p.savesPooler() {
		p.warn("the base model has no pooler, and the adapter cannot hold one: only Carillon can run this adapter correctly; " +
			"for other programs use method lora or full")
	}
}

// runsModules reports whether the job uses the base model's sentence-transformers modules, such as pooling and Dense.
func (p *Plan) runsModules() bool {
	modules, err := sentence.Read(p.Spec.BaseModel)
	return err == nil && p.Spec.Pooling == modules.Pooling
}

// warn adds a warning to the data report. It requires p.HasData().
func (p *Plan) warn(text string) {
	p.tokenized.Report.ModelWarnings = append(slices.Clone(p.tokenized.Report.ModelWarnings), text)
}

// checkIsModel returns an error if dir has no config.json. The error suggests what the user may have meant.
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
