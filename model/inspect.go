package model

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path/filepath"
	"sync"

	"carillon/backend"
	"carillon/families"
	"carillon/internal/bounded"
	"carillon/internal/flash"
	"carillon/internal/hub"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/nn"
)

// Facts describes a base model and a method. The facts are found without running the model.
type Facts struct {
	Config
	Trainables    []Param       // the tensors that the method trains, in their order in the flat parameter vector
	TrainableSize int           // the number of trainable parameters
	Total         int           // the number of all parameters, including those that the method and the head add
	Weights       Footprint     // the memory of all parameters in inference, which ignores the setting bf16
	VirtualTokens int           // the number of positions that prompt tuning or prefix tuning occupies
	Memory        Memory        // the memory that a gradient needs
	FlashObstacle string        // why the model or the method cannot use flash attention, or ""
	FlashKernels  flash.Kernels // those that flash attention would use
	HeadNote      string        // a message about what happens to the base model's task head, or ""
	NewPooler     bool          // whether the task needs a pooler layer, such as BERT's, that the model's files lack

	// Hash returns the result of HashDir. Its first call reads all weights, which takes a minute for a large model.
	Hash func() ([sha256.Size]byte, error)
}

// KindOf returns the kind of the model in dir, which determines how data is read. It returns an error if the
// model is not supported.
func KindOf(dir string) (tasks.Base, error) {
	arch, err := architectureIn(dir)
	if err != nil {
		return 0, fmt.Errorf("base model %s: %w", hub.Portable(dir), err)
	}

	if _, is := arch.(families.EncoderDecoder); is {
		return tasks.EncoderDecoder, nil
	}
	if !arch.Describe().Causal {
		return tasks.Encoder, nil
	}

	// A broken tokenizer is reported when the data is tokenized.
	if tok, err := OpenTokenizer(dir); err == nil && tok.ChatTemplate() != "" {
		return tasks.ChatModel, nil
	}
	return tasks.Decoder, nil
}

// CheckConfig returns an error if the model that a config.json describes is not supported.
func CheckConfig(config []byte) error {
	if _, _, err := families.Parse(config); err != nil {
		return configError(err)
	}
	return nil
}

// architectureIn returns the architecture of the model in dir. After an error the architecture is nil.
func architectureIn(dir string) (families.Architecture, error) {
	_, arch, err := ReadArchitecture(dir)
	return arch, err
}

// ReadArchitecture parses the config.json in dir. Some models set tie_word_embeddings, although their weights contain a
// head that differs from the embeddings. ReadArchitecture then turns the setting off, if the family supports that.
func ReadArchitecture(dir string) (modelType string, arch families.Architecture, err error) {
	data, err := bounded.ReadFile(filepath.Join(dir, "config.json"), bounded.Config)
	if err != nil {
		return "", nil, err
	}

	if modelType, arch, err = families.Parse(data); err != nil {
		return "", nil, configError(err)
	}

	traits := arch.Describe()
	mustUntie := traits.Tied && traits.MayUntie && hasOwnHead(dir, traits)
	if !mustUntie {
		return modelType, arch, nil
	}

	config := nn.FieldsOf(json.RawMessage(data))
	config["tie_word_embeddings"] = json.RawMessage("false")
	return families.Parse(config.JSON())
}

// ReadTraits returns the properties of the architecture of the model in dir, such as its width and context length.
func ReadTraits(dir string) (nn.Traits, error) {
	arch, err := architectureIn(dir)
	if err != nil {
		return nn.Traits{}, fmt.Errorf("%s: %w", dir, err)
	}
	return arch.Describe(), nil
}

// Traits returns the traits of the model in dir, or the zero value if the model is unreadable or not supported.
func Traits(dir string) nn.Traits {
	t, _ := ReadTraits(dir)
	return t
}

// Classes returns the names of the classes of the model in dir, by number, or nil if it is not a classifier.
func Classes(dir string) []string {
	if arch, _ := architectureIn(dir); arch != nil {
		return ownTask(arch).labels
	}
	return nil
}

// OwnTask returns the task that the model in dir was made for, or "" if it is not supported.
func OwnTask(dir string) tasks.Task {
	if arch, _ := architectureIn(dir); arch != nil {
		return ownTask(arch).name
	}
	return ""
}

// CheckTask returns an error if the architecture of the model in dir cannot do the task, such as causal_lm with BERT.
// It returns nil for an unreadable or unsupported model, because Inspect reports that.
func CheckTask(dir string, name tasks.Task) error {
	arch, _ := architectureIn(dir)
	if arch == nil || name == "" {
		return nil
	}

	t := task{name: name}.forArchitecture(arch)
	if err := t.checkArchitecture(arch); err != nil {
		return fmt.Errorf("base model %s: %w", hub.Portable(dir), err)
	}
	return nil
}

// IsRegression reports whether the model in dir predicts one number.
func IsRegression(dir string) bool { return OwnTask(dir).Output() == tasks.Number }

// IsTuned reports whether the model in dir has a task head, such as a classifier, instead of a language model head.
func IsTuned(dir string) bool {
	arch, _ := architectureIn(dir)
	return arch != nil && (ownTask(arch).outputs > 0 || arch.Describe().OtherHead != "")
}

// KeepsHead reports whether a job starts from the trained head of its base model.
func KeepsHead(settings Settings) bool {
	arch, _ := architectureIn(settings.BaseModel)
	if arch == nil {
		return false
	}

	t, _ := taskOf(settings, arch) // Inspect reports the error.
	return t.baseHead == keptHead || t.baseHead == widenedHead
}

// HeadHasBias reports whether the model in dir has a bias in its head for a task. In transformers, the heads of
// encoders have one. The heads of decoders have one only for token classification.
func HeadHasBias(dir string, task tasks.Task) bool {
	arch, _ := architectureIn(dir)
	return arch != nil && (arch.Describe().ScoreBias || !task.PerText())
}

// Inspect returns the facts of a job's base model and method, and checks that the tensors fit the configuration.
// The method may be empty. Only a session checks the weights for NaN.
func Inspect(settings Settings) (Facts, error) {
	f, err := inspect(settings, "")
	if err != nil {
		return f, fmt.Errorf("base model %s: %w", hub.Portable(settings.BaseModel), err)
	}

	f.Hash = sync.OnceValues(func() ([sha256.Size]byte, error) {
		sum, err := HashDir(settings.BaseModel, settings.Options())
		if err != nil {
			return sum, job.BadInput(fmt.Errorf("base model %s: %w", hub.Portable(settings.BaseModel), err))
		}
		return sum, nil
	})
	return f, nil
}

// MemoryOn returns Facts.Memory for a kind of backend. It returns an error if that backend cannot train the job.
func MemoryOn(kind string, settings Settings) (Memory, error) {
	f, err := inspect(settings, kind)
	return f.Memory, err
}

// inspect returns all facts except the hash. kind is the kind of backend, or "" if none has been chosen.
func inspect(settings Settings, kind string) (f Facts, err error) {
	var memory Memory
	f, err = inspectWith(settings, kind, func(s *Session) (err error) {
		memory, err = s.GradientMemory(settings)
		return err
	})
	f.Memory = memory
	return f, err
}

// inspectWith returns all facts except the hash and the memory. If the job has a method, it calls fn with a
// session that can build graphs but not run them.
func inspectWith(settings Settings, kind string, fn func(*Session) error) (f Facts, err error) {
	m, err := openForGraphs(settings.BaseModel, settings.Options())
	if err != nil {
		return f, err
	}
	defer m.compute.Finalize()

	// Only method full can start from random weights. With another method, they stand in for missing files.
	if settings.ReinitWeights && settings.Method != "full" {
		if err := m.assumeConfigDType(); err != nil {
			return f, err
		}
	}

	f.Config = m.config
	m.backendKind = kind
	m.isOnlyAnalyzed = true
	if settings.Method != "" {
		err = f.declare(m, settings, fn)
	}
	return f, err
}

// openForGraphs opens a model that can build graphs but not run them. The caller must finalize m.compute.
func openForGraphs(dir string, opts Options) (*Model, error) {
	be, err := backend.ForGraphs()
	if err != nil {
		return nil, err
	}

	m, err := open(be, dir, opts)
	if err != nil {
		be.Finalize()
	}
	return m, err
}

// declare applies the job's method to the model, fills in the facts that depend on it, and calls fn with the session.
func (f *Facts) declare(m *Model, settings Settings, fn func(*Session) error) error {
	method, err := methods.New(settings.ForMethod())
	if err != nil {
		return err
	}

	task, err := m.taskFor(settings)
	if err != nil {
		return err
	}
	if err := m.checkClass(settings); err != nil {
		return err
	}

	f.VirtualTokens = task.virtualTokens(method)
	o, err := m.outline(method, task)
	if err != nil {
		return err
	}

	f.HeadNote = task.headNote(m.arch, job.MethodNamed(settings.Method))
	f.NewPooler = m.missingPooler(o.decls) != nil
	f.FlashObstacle = o.params.FlashObstacle()
	for _, call := range o.params.FlashCalls() {
		// Texts that are no longer than the window get the kernel without one.
		f.FlashKernels |= flash.KernelFor(call.Width, call.Window) | flash.KernelFor(call.Width, 0)
	}

	s := m.newSession(method, task, o)
	if err := s.addTerms(settings); err != nil {
		return err
	}

	f.Trainables = s.trainables.params
	f.TrainableSize = s.trainables.size
	for _, d := range o.decls {
		f.Total += d.Size()
		staysOnHost := d.PerToken && d.Key == ""
		if !staysOnHost {
			f.Weights = f.Weights.Plus(m.footprintOf(d))
		}
	}

	return fn(s)
}

// OpenTokenizerFor opens the tokenizer in dir, and checks that all its tokens are in the model's vocabulary.
func OpenTokenizerFor(dir string, c Config) (*tokenizer.Tokenizer, error) {
	tok, err := OpenTokenizer(dir)
	if err != nil {
		return nil, err
	}

	if tok.VocabSize() > c.Vocab {
		return nil, fmt.Errorf("%s: the tokenizer has %d tokens, and the model's vocab_size is %d", dir, tok.VocabSize(), c.Vocab)
	}
	return tok, nil
}

// OpenTokenizer opens the tokenizer of a Hugging Face directory. If its files do not name
// the tokenizer's class, the model_type in config.json determines the class.
func OpenTokenizer(dir string) (*tokenizer.Tokenizer, error) {
	var config struct {
		ModelType string `json:"model_type"`
	}
	if data, err := bounded.ReadFile(filepath.Join(dir, "config.json"), bounded.Config); err == nil {
		_ = json.Unmarshal(data, &config) // tokenizer.Open reports the error.
	}
	return tokenizer.Open(dir, families.TokenizerClass(config.ModelType))
}
