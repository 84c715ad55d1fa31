// Package predict opens trained and published models, and applies them to new texts. Package eval scores the
// predictions.
//
// [Open] takes a run, an adapter, a full model, a classifier of the method "feature" or a bag-of-words classifier, on
// disk or on the Hugging Face Hub. The model's own files give its task, the names of its classes, and how a record
// becomes its input. Every [Model] predicts. Its [Generator] completes prompts and chats, its [Embedder] embeds
// texts, and its [Reader] reads inputs from files. A [Prober] records the model's outputs for test inputs, so that a
// copy of the model can be verified later.
//
// Texts are truncated to the length that the user set for training, or else to the model's own limit, and their
// predictions have TextTruncated set. A model or a file that cannot be used causes a *job.InputError.
package predict

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"carillon/backend"
	"carillon/export"
	"carillon/export/inspect"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/feature"
	"carillon/model/feature/words"
	"carillon/model/sentence"
	"carillon/model/vocabulary"
	"carillon/predict/infer"
	"carillon/run"
)

// NamedModel names one of several models that are opened together.
type NamedModel struct {
	Name string // the name in messages and reports; the default is Path
	Path string // anything that Open takes
}

// Open opens a model by its directory, its file, or its name on the Hugging Face Hub.
func Open(ctx context.Context, env run.Env, name string) (*Model, error) {
	all, err := OpenAll(ctx, env, OpenOptions{}, []NamedModel{{Path: name}})
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// OpenOptions apply to all models that are opened together.
type OpenOptions struct {
	// Base, if it is set, replaces the base model that each model names.
	Base string
	// Unquantized opens an adapter on the original weights of its base model, even if it was trained on quantized
	// weights.
	Unquantized bool
	// BaseBits quantizes a full model, as load_in_4bit or load_in_8bit do: 4, 8, or 0 for not at all.
	BaseBits int
	// Task is the task for which a full model is opened. The default is the task that the model was made for.
	Task tasks.Task
	// Threshold, if it is not 0, replaces the decision threshold that is stored with a classifier.
	Threshold float64

	// mustFit refuses a model whose unquantized weights would take most of this machine's memory, as CheckFits does.
	mustFit bool
}

// OpenAll opens several models, with one copy of each base model. If models is empty, it opens o.Base as the only
// model. Closing one of the models closes all.
func OpenAll(ctx context.Context, env run.Env, o OpenOptions, models []NamedModel) (all []*Model, err error) {
	if err := backend.CheckName(env.Backend); err != nil {
		return nil, job.BadInput(err)
	}
	if len(models) == 0 {
		models = []NamedModel{{Path: o.Base}}
		o.Base = ""
	}

	l := newLoader(env)
	l.options = o
	l.several = len(models) > 1

	for _, named := range models {
		m, err := l.open(ctx, named, o.Base)
		if err != nil {
			return nil, errors.Join(err, l.close())
		}

		if o.Threshold != 0 {
			if m, err = m.WithThreshold(o.Threshold); err != nil {
				return nil, errors.Join(fmt.Errorf("%s: %w", named.Path, err), l.close())
			}
		}
		all = append(all, m)
	}
	return all, nil
}

// loader opens models, and owns what they share: the backend and the base models.
type loader struct {
	env     run.Env
	options OpenOptions
	backend *backend.Backend
	bases   map[baseKey]*infer.Base
	noted   map[string]bool // the notes that were already emitted
	several bool            // whether there are several models, so that a note must say which one it is about
	closers []func() error
	closed  bool

	takesHeadless   bool // whether to accept a model whose head cannot be loaded; it can then only embed
	maxPromptTokens int  // the token count above which a text is refused; 0 means no limit
}

func newLoader(env run.Env) *loader {
	return &loader{env: env, bases: map[baseKey]*infer.Base{}, noted: map[string]bool{}}
}

// baseKey identifies a loaded model.
type baseKey struct {
	dir  string
	bits int // bits per quantized weight; 0 without quantization
}

// openBeside opens a further model. If it and m are adapters or classifiers, it gets m's base model.
func (l *loader) openBeside(ctx context.Context, m *Model, path string) (*Model, error) {
	base := l.options.Base
	if m.base != nil {
		base = m.BaseName
	}
	return l.open(ctx, NamedModel{Path: path}, base)
}

// open finds out what kind of model a path names, and opens the model. baseOverride, unless it is "", replaces the
// base model that an adapter or a classifier names.
func (l *loader) open(ctx context.Context, a NamedModel, baseOverride string) (m *Model, err error) {
	m = &Model{Name: cmp.Or(a.Name, a.Path), loader: l}
	if m.Dir, err = l.locate(ctx, a.Path); err != nil {
		return nil, err
	}

	// Prefer the base model path in the run's recipe to the path in the adapter's files. The recipe's path stays
	// valid if the run and the base model are moved together.
	if spec, ok := specOfRun(a.Path); ok {
		m.BaseName = spec.BaseModel
		m.InitFrom = spec.InitFrom
	}
	if r := run.Around(m.Dir); r != nil {
		attachRun(m, r)
	}

	m.addedTokens, _ = export.ReadAddedTokens(m.Dir) // Opening the model reports invalid metadata.

	switch inspect.KindOf(m.Dir) {
	case inspect.Words:
		return m, openWords(m)
	case inspect.Classifier:
		return m, l.openClassifier(ctx, m, baseOverride)
	case inspect.Adapter:
		return m, l.openAdapter(ctx, m, baseOverride)
	case inspect.Model:
		return m, l.openFull(ctx, m)
	}
	return nil, job.BadInput(fmt.Errorf("%s is not a run (%s), adapter (adapter_config.json), model (config.json) or classifier; %s",
		a.Path, run.RecordFile, hub.AdviceForPath(m.Dir)))
}

// specOfRun returns the settings in the recipe of the run at path. ok is false if there is no such run or recipe.
func specOfRun(path string) (_ job.Spec, ok bool) {
	r, err := run.Open(path)
	if err != nil {
		return job.Spec{}, false
	}
	recipe, err := r.Settings()
	if err != nil {
		return job.Spec{}, false
	}
	return recipe.Spec(), true
}

// attachRun copies into m the settings of the run that trained it, so that new data is read like the training data.
func attachRun(m *Model, r *run.Run) {
	m.Run = r

	recipe, _ := r.Settings() // An unreadable recipe counts as empty.
	spec := recipe.Spec()
	m.Training.SplitBy = spec.SplitBy
	m.Training.Settings = model.SettingsOf(spec)
	if len(spec.Datasets) > 0 {
		m.Training.File = spec.Datasets[0]
	}
}

// locate returns the local directory of the named model. If name is a run, that is the model which the run produced.
func (l *loader) locate(ctx context.Context, name string) (string, error) {
	if name == "" {
		return "", job.BadInput(errors.New("no base model is named, and no adapter names its own"))
	}

	dir, err := run.ResultIn(name)
	if err != nil {
		return "", job.BadInput(err)
	}

	err = l.env.Locate(ctx, &dir)
	return dir, job.BadInput(err)
}

// openBase loads a full model with added tokens, unless it is already loaded with the same tokens and quantization.
func (l *loader) openBase(ctx context.Context, name string, bits int, added job.AddedTokens) (*infer.Base, error) {
	dir, err := l.locate(ctx, name)
	if err != nil {
		return nil, err
	}
	if dir, err = vocabulary.Extend(ctx, dir, added); err != nil {
		return nil, err
	}

	absolute, _ := filepath.Abs(dir) // Abs fails only without a working directory.
	key := baseKey{dir: cmp.Or(absolute, dir), bits: bits}
	if loaded := l.bases[key]; loaded != nil {
		return loaded, nil
	}

	if l.options.mustFit {
		weights, err := model.FootprintIn(dir)
		if err != nil {
			return nil, job.BadInput(err)
		}
		if err := CheckFits(ctx, l.env, weights); err != nil {
			return nil, err
		}
	}

	if err := l.openBackend(ctx); err != nil {
		return nil, err
	}
	b, err := infer.OpenBase(l.backend, dir, bits)
	if err != nil {
		return nil, job.BadInput(err)
	}

	l.bases[key] = b
	l.closers = append(l.closers, b.Close)
	return b, nil
}

func (l *loader) openBackend(ctx context.Context) (err error) {
	if l.backend != nil {
		return nil
	}

	if l.backend, err = backend.Open(ctx, l.env.BackendOptions(0)); err != nil {
		return err
	}
	if l.backend.Choice().Fallback {
		l.env.Note(l.backend.Why())
	}

	l.closers = append(l.closers, func() error {
		l.backend.Close()
		return nil
	})
	return nil
}

func (l *loader) close() (err error) {
	for _, close := range slices.Backward(l.closers) {
		err = errors.Join(err, close())
	}

	l.closers = nil
	l.closed = true
	return err
}

// openFull loads the full model in m.Dir into m.
func (l *loader) openFull(ctx context.Context, m *Model) error {
	bits := l.chooseBits(m, l.options.BaseBits)
	b, err := l.openBase(ctx, m.Dir, bits, job.AddedTokens{})
	if err != nil {
		return err
	}
	m.weights = b

	network, err := b.Alone(l.options.Task, nil)
	if err != nil {
		if l.takesHeadless {
			m.noHead = job.BadInput(noHeadError(m, err))
			return nil
		}

		// A published embedding model has a pooling module instead of a head, so try to open it for embedding.
		if modules, _ := sentence.Read(m.Dir); modules.Pooling == "" {
			return job.BadInput(err)
		}
		if network, err = b.Alone(tasks.Embedding, nil); err != nil {
			return job.BadInput(err)
		}
	}

	if warning := model.Traits(m.Dir).UnknownKeysWarning(); warning != "" {
		l.note(m, warning)
	}

	m.use(network)
	if m.StoredThreshold, err = export.ReadThreshold(m.Dir); err != nil {
		return job.BadInput(err)
	}

	baseName, baseBits, err := export.ReadBase(m.Dir)
	if err != nil {
		return job.BadInput(err)
	}

	m.IsFull = true
	m.BaseName = cmp.Or(l.options.Base, m.BaseName, baseName)
	m.BaseBits = baseBits
	if baseBits > 0 {
		l.note(m, fmt.Sprintf("this model was trained on a %d-bit base model", baseBits))
	}
	return nil
}

// noHeadError explains why a model can only embed texts. cause is the error from loading its head, which goes into
// details such as tensor names. The message omits it for a pretrained encoder, where a missing head is normal.
func noHeadError(m *Model, cause error) error {
	kind, err := model.KindOf(m.Dir)

	isBareEncoder := err == nil && kind == tasks.Encoder && export.Labels(m.Dir) == nil
	if isBareEncoder {
		return fmt.Errorf("%s is an encoder, and gives only embeddings: fine-tune it to classify texts, or choose a chat model", m.Name)
	}
	return fmt.Errorf("%s gives only embeddings until it is tuned: %w", m.Name, cause)
}

// chooseBits returns the bits per weight with which to load m's base model: the given bits, or 0 (no quantization)
// with OpenOptions.Unquantized. If bits is not 0, it also emits a note that tells the user which weights are used.
func (l *loader) chooseBits(m *Model, bits int) int {
	if bits > 0 {
		l.note(m, job.BaseNote(bits, l.options.Unquantized))
	}
	if l.options.Unquantized {
		return 0
	}
	return bits
}

// note emits a note about m, unless it was emitted before. If several models are open, it prefixes m's name.
func (l *loader) note(m *Model, text string) {
	if l.several {
		text = m.Name + ": " + text
	}
	if !l.noted[text] {
		l.noted[text] = true
		l.env.Note(text)
	}
}

// openAdapter loads the adapter in m.Dir into m, with its base model.
func (l *loader) openAdapter(ctx context.Context, m *Model, baseOverride string) error {
	info, _, err := export.Open(m.Dir)
	if err != nil {
		return job.BadInput(fmt.Errorf("adapter %s: %w", m.Name, err))
	}
	if warning := info.UnknownKeysWarning(); warning != "" {
		l.note(m, warning)
	}

	b, err := l.attachBase(ctx, m, baseOverride, info.Base, info.BaseBits)
	if err != nil {
		return err
	}
	network, err := b.WithAdapter(m.Name, m.Dir)
	if err != nil {
		return job.BadInput(fmt.Errorf("adapter %s: %w", m.Name, err))
	}

	m.use(network)
	m.StoredThreshold = info.Threshold
	return nil
}

// ErrNoBase means that the base model which an adapter names cannot be opened.
var ErrNoBase = errors.New("its base model cannot be opened")

// attachBase opens the base model of an adapter or a classifier, and records it in m. storedName and storedBits come
// from m's files. override takes precedence, then the name from the run's recipe in m.BaseName, and then storedName.
func (l *loader) attachBase(ctx context.Context, m *Model, override, storedName string, storedBits int) (*infer.Base, error) {
	m.BaseBits = l.chooseBits(m, storedBits)
	m.BaseName = cmp.Or(override, m.BaseName, storedName)

	b, err := l.openBase(ctx, m.BaseName, m.BaseBits, m.addedTokens)
	if _, isInput := errors.AsType[*job.InputError](err); isInput && override == "" {
		return nil, fmt.Errorf("%s: %w: %w", m.Name, ErrNoBase, err)
	}
	if err != nil {
		return nil, err
	}

	m.base = b
	return b, nil
}

// openClassifier loads the linear classifier in m.Dir (method "feature") into m, with its base model as the encoder.
func (l *loader) openClassifier(ctx context.Context, m *Model, baseOverride string) error {
	c, err := feature.Load(m.Dir)
	if err != nil {
		return job.BadInput(fmt.Errorf("classifier %s: %w", m.Name, err))
	}
	if !c.Task.HasHead() {
		return job.BadInput(fmt.Errorf("classifier %s: task_type is %q; expected a classification or regression task", m.Name, c.Task))
	}

	b, err := l.attachBase(ctx, m, baseOverride, c.Base, c.BaseBits)
	if err != nil {
		return err
	}
	encoder, err := openEncoder(b, c)
	if err != nil {
		return job.BadInput(fmt.Errorf("classifier %s on %s: %w", m.Name, m.BaseName, err))
	}
	l.closers = append(l.closers, encoder.Close)

	m.Task = c.Task
	m.Labels = c.Labels
	m.Input = c.InputFormat
	m.StoredThreshold = c.Threshold

	config := b.Weights().Config()
	config.Width = encoder.Width()
	h := tokenHead{
		tok:       b.Tokenizer(),
		context:   config.Context,
		maxTokens: l.maxPromptTokens,
		compute:   encoder.FeaturesYielding,
		finish:    c.Outputs,
	}
	m.head = headFor(m.Task, &h)

	m.cached = func(dir string) head {
		cached := h
		cached.cache = &feature.Cache{Dir: dir, Progress: l.env.Progress, Encoder: feature.Encoder{
			Config:   config,
			BaseHash: c.BaseHash,
			BaseBits: m.BaseBits,
			Pooling:  c.Pooling,
			Backend:  l.backend.Kind(),
			Features: encoder.Features,
		}}
		return headFor(m.Task, &cached)
	}
	return nil
}

// openEncoder returns the encoder that gives a classifier its features. It fails unless the classifier was fitted
// to this base model.
func openEncoder(b *infer.Base, c *feature.Classifier) (*model.Encoder, error) {
	hash, err := b.Weights().Hash()
	if err != nil {
		return nil, err
	}
	if hex.EncodeToString(hash[:]) != c.BaseHash {
		return nil, fmt.Errorf("it is for a base model with hash %.12s…, and this one has %.6x…", c.BaseHash, hash)
	}

	encoder, err := b.Weights().Encoder(c.Pooling, c.InputFormat)
	if err != nil {
		return nil, err
	}
	if c.Width() != encoder.Width() {
		err = fmt.Errorf("it takes vectors of %d numbers, and the base model gives %d", c.Width(), encoder.Width())
		return nil, errors.Join(err, encoder.Close())
	}
	return encoder, nil
}

// openWords loads the bag-of-words classifier in m.Dir into m.
func openWords(m *Model) error {
	c, err := words.Open(m.Dir)
	if err != nil {
		return job.BadInput(err)
	}

	m.Task = tasks.SeqCls
	m.Labels = c.Labels
	m.Input = c.InputFormat
	m.head = wordsHead{Classifier: c}
	return nil
}
