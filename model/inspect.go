package model

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"

	"carillon/data/guess"
	"carillon/data/tokenizer"
	"carillon/hub"
	"carillon/internal/bounded"
	"carillon/job"
	"carillon/methods"
	"carillon/model/backend"
)

// Facts describe a base model and a method; no program runs to find them.
type Facts struct {
	Config
	Hash          [sha256.Size]byte // the base hash
	Trainables    []Param           // trained by the method, in flat order
	TrainableSize int               // elements of Trainables
	Total         int               // elements of all parameters, trained or not, with those that method and head add
	VirtualTokens int               // positions of the context that the method takes
	Memory        Memory            // needed for a gradient
	HeadNote      string            // for people: what becomes of the base model's head; "" if it has none, or a language model's
	NewPooler     bool              // the task needs a pooler that the base model's files lack; see NeutralPooler
}

// KindOf returns what the model in dir can do. How data is read depends on it. A model that is not supported is an error.
func KindOf(dir string) (guess.Base, error) {
	arch, err := architectureIn(dir)
	if err != nil {
		return 0, fmt.Errorf("base model %s: %w", hub.Portable(dir), err)
	}
	if _, is := arch.(seq2seq); is {
		return guess.EncoderDecoder, nil
	}
	if !arch.Describe().Causal {
		return guess.Encoder, nil
	}
	if tok, err := OpenTokenizer(dir); err == nil && tok.ChatTemplate() != "" { // whoever tokenizes reports an error
		return guess.ChatModel, nil
	}
	return guess.Decoder, nil
}

// CheckConfig returns an error if the model that a config.json describes is not supported.
func CheckConfig(config []byte) error {
	if _, _, err := parseConfig(config); err != nil {
		return configError(err)
	}
	return nil
}

// architectureIn returns the architecture of the model in dir, or nil and why it is not supported.
func architectureIn(dir string) (architecture, error) {
	data, err := bounded.ReadFile(filepath.Join(dir, "config.json"), bounded.Config)
	if err != nil {
		return nil, err
	}
	_, arch, err := parseConfig(data)
	if err != nil {
		return nil, configError(err)
	}
	return arch, nil
}

// Shape returns the longest sequence of the model in dir, in tokens, and the width of its hidden states:
// 0 if its config.json is of an unknown type.
func Shape(dir string) (context, width int) {
	if arch, _ := architectureIn(dir); arch != nil {
		traits := arch.Describe()
		return traits.Context, traits.Width
	}
	return 0, 0
}

// Classes returns the names of the classes of the model in dir, by number, or nil if it is no classifier.
func Classes(dir string) []string {
	if arch, _ := architectureIn(dir); arch != nil {
		return ownTask(arch).labels
	}
	return nil
}

// IsRegression reports whether the model in dir predicts one number.
func IsRegression(dir string) bool {
	arch, _ := architectureIn(dir)
	return arch != nil && ownTask(arch).name == job.Regression
}

// IsTuned reports whether the model in dir has another head than a language model's.
func IsTuned(dir string) bool {
	arch, _ := architectureIn(dir)
	return arch != nil && (ownTask(arch).outputs > 0 || arch.Describe().OtherHead != "")
}

// HeadHasBias reports whether the classification head of the model in dir adds a bias. In transformers the heads of
// encoders do, and those of decoders do not.
func HeadHasBias(dir string) bool {
	arch, _ := architectureIn(dir)
	return arch != nil && !arch.Describe().Causal
}

// Inspect reads the facts of a spec's base model and its method, if it has one, and checks that the
// tensors fit the configuration. It hashes the weights, but does not check them for NaN: Load's
// sessions do.
func Inspect(ctx context.Context, spec job.Spec) (f Facts, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("base model %s: %w", hub.Portable(spec.BaseModel), err)
		}
	}()
	// The Go backend is always available. It only builds graphs here.
	be, err := backend.Open(ctx, backend.Options{Name: backend.Go})
	if err != nil {
		return f, err
	}
	defer be.Close()
	opts := OptionsOf(spec)
	m, err := open(be.Compute(), spec.BaseModel, opts)
	if err != nil {
		return f, err
	}
	f.Config = m.config
	if spec.Method != "" {
		if err := f.declare(m, spec); err != nil {
			return f, err
		}
	}
	f.Hash, err = HashDir(spec.BaseModel, opts)
	return f, err
}

// declare finds the parameters that a spec's method trains, and the memory that this
// takes.
func (f *Facts) declare(m *Model, spec job.Spec) error {
	method, err := methods.New(spec)
	if err != nil {
		return err
	}
	task, err := taskOf(spec, m.arch)
	if err != nil {
		return err
	}
	f.VirtualTokens = task.virtualTokens(method)
	o, err := m.outline(method, task)
	if err != nil {
		return err
	}
	f.HeadNote, f.NewPooler = task.headNote(m.arch, job.MethodNamed(spec.Method)), m.lacksPooler(o.decls)
	s := m.newSession(method, task, o)
	if err := s.addTerms(spec); err != nil {
		return err
	}
	f.Trainables, f.TrainableSize = s.params, s.size
	for _, d := range o.decls {
		f.Total += d.Size()
	}
	f.Memory, err = s.GradientMemory(spec)
	return err
}

// OpenTokenizerFor is OpenTokenizer, and checks that a model knows all its tokens.
func OpenTokenizerFor(dir string, c Config) (*tokenizer.Tokenizer, error) {
	tok, err := OpenTokenizer(dir)
	if err == nil && tok.VocabSize() > c.Vocab {
		return nil, fmt.Errorf("%s: the tokenizer has %d tokens, and the model's vocab_size is %d", dir, tok.VocabSize(), c.Vocab)
	}
	return tok, err
}
