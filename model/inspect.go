package model

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path/filepath"

	"carillon/families"
	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/internal/model/precision"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model/backend"
	"carillon/nn"
)

// Facts describe a base model and a method; no program runs to find them.
type Facts struct {
	Config
	Hash          [sha256.Size]byte // the base hash
	Trainables    []Param           // trained by the method, in flat order
	TrainableSize int               // elements of Trainables
	Total         int               // elements of all parameters, trained or not, with those that method and head add
	TotalBytes    int64             // their size without bf16, as in an evaluation
	VirtualTokens int               // positions of the context that the method takes
	Memory        Memory            // needed for a gradient
	CouldFlash    bool              // the model and the recipe allow flash attention
	HeadNote      string            // for the user: what happens to the base model's head; "" if it has none, or a language model's
	NewPooler     bool              // the task needs a pooler that the base model's files lack; see NewPooler
}

// KindOf returns what the model in dir can do. How data is read depends on it. A model that is not supported is an error.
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
	if tok, err := OpenTokenizer(dir); err == nil && tok.ChatTemplate() != "" { // whoever tokenizes reports an error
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

// architectureIn returns the architecture of the model in dir, or nil and why it is not supported.
func architectureIn(dir string) (families.Architecture, error) {
	_, arch, err := ReadArchitecture(dir)
	return arch, err
}

// ReadArchitecture is families.Parse for a directory, whose weights may untie the head.
func ReadArchitecture(dir string) (modelType string, arch families.Architecture, err error) {
	data, err := bounded.ReadFile(filepath.Join(dir, "config.json"), bounded.Config)
	if err != nil {
		return "", nil, err
	}
	if modelType, arch, err = families.Parse(data); err != nil {
		return "", nil, configError(err)
	}
	if t := arch.Describe(); !t.Tied || !t.MayUntie || !hasOwnHead(dir, t) {
		return modelType, arch, nil
	}
	config := nn.FieldsOf(json.RawMessage(data))
	config["tie_word_embeddings"] = json.RawMessage("false")
	return families.Parse(config.JSON())
}

// ReadTraits returns the traits of the model in dir.
func ReadTraits(dir string) (nn.Traits, error) {
	arch, err := architectureIn(dir)
	if err != nil {
		return nn.Traits{}, fmt.Errorf("%s: %w", dir, err)
	}
	return arch.Describe(), nil
}

// Traits returns the traits of the model in dir; the zero value if its config.json is of an unknown type.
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

// CheckTask returns an error if no model with the architecture of the one in dir can do the task. It reads only config.json,
// and leaves it to Inspect to report a model that is not supported.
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

// IsTuned reports whether the model in dir has a head other than a language model's.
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
	t, _ := taskOf(settings, arch) // Inspect reports the error
	return t.baseHead == keptHead || t.baseHead == widenedHead
}

// HeadHasBias reports whether the head that the model in dir has for a task adds a bias. In transformers the heads of
// encoders do, and those of decoders only if they classify tokens.
func HeadHasBias(dir string, task tasks.Task) bool {
	arch, _ := architectureIn(dir)
	return arch != nil && (arch.Describe().ScoreBias || !task.PerText())
}

// Inspect reads the facts of a job's base model and its method, if it has one, and checks that the
// tensors fit the configuration. It hashes the weights, but does not check them for NaN: Load's
// sessions do.
func Inspect(settings Settings) (Facts, error) {
	f, err := inspect(settings, "")
	if err == nil {
		f.Hash, err = HashDir(settings.BaseModel, settings.Options())
	}
	if err != nil {
		return f, fmt.Errorf("base model %s: %w", hub.Portable(settings.BaseModel), err)
	}
	return f, nil
}

// MemoryOn returns Facts.Memory for a kind of backend, and an error if that cannot train the job.
func MemoryOn(kind string, settings Settings) (Memory, error) {
	f, err := inspect(settings, kind)
	return f.Memory, err
}

// inspect is Inspect without the hash, for a kind of backend or, with "", any.
func inspect(settings Settings, kind string) (f Facts, err error) {
	var memory Memory
	f, err = inspectWith(settings, kind, func(s *Session) (err error) {
		memory, err = s.GradientMemory(settings)
		return err
	})
	f.Memory = memory
	return f, err
}

// inspectWith finds all facts but the hash and the memory. If the job has a method, look gets its session, which builds
// graphs and runs none.
func inspectWith(settings Settings, kind string, look func(*Session) error) (f Facts, err error) {
	m, err := openForGraphs(settings.BaseModel, settings.Options())
	if err != nil {
		return f, err
	}
	defer m.compute.Finalize()
	f.Config = m.config
	m.backendKind = kind
	if settings.Method != "" {
		err = f.declare(m, settings, look)
	}
	return f, err
}

// openForGraphs opens a model that builds graphs and runs none. The caller finalizes its compute.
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

// declare finds the parameters that a job's method trains.
func (f *Facts) declare(m *Model, settings Settings, look func(*Session) error) error {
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
	f.CouldFlash = o.params.FlashObstacle() == ""
	s := m.newSession(method, task, o)
	if err := s.addTerms(settings); err != nil {
		return err
	}
	f.Trainables = s.trainables.params
	f.TrainableSize = s.trainables.size
	for _, d := range o.decls {
		f.Total += d.Size()
		if !d.PerToken || d.Key != "" {
			f.TotalBytes += precision.Bytes(m.formatOf(d, false), d.Shape)
		}
	}
	return look(s)
}

// OpenTokenizerFor is OpenTokenizer, and checks that a model knows all its tokens.
func OpenTokenizerFor(dir string, c Config) (*tokenizer.Tokenizer, error) {
	tok, err := OpenTokenizer(dir)
	if err == nil && tok.VocabSize() > c.Vocab {
		return nil, fmt.Errorf("%s: the tokenizer has %d tokens, and the model's vocab_size is %d", dir, tok.VocabSize(), c.Vocab)
	}
	return tok, err
}

// OpenTokenizer opens the tokenizer of a Hugging Face directory. If its files do not name
// the tokenizer's class, it follows from the model_type in config.json.
func OpenTokenizer(dir string) (*tokenizer.Tokenizer, error) {
	var config struct {
		ModelType string `json:"model_type"`
	}
	if data, err := bounded.ReadFile(filepath.Join(dir, "config.json"), bounded.Config); err == nil {
		_ = json.Unmarshal(data, &config) // tokenizer.Open reports the error
	}
	return tokenizer.Open(dir, families.TokenizerClass(config.ModelType))
}
