package infer

import (
	"encoding/json"
	"errors"

	"carillon/backend"
	"carillon/data/chat"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/model"
)

// Base is a loaded base model. All Models made from it share one copy of its weights on the device.
type Base struct {
	dir   string
	model *model.Model
	tok   *tokenizer.Tokenizer
	chats map[job.InputFormat]*chat.Template
	slots map[string]*slot
}

// slot holds a session that is shared by all adapters with the same configuration, and loads one of them at a
// time. Their tensors have the same names and shapes, so they can all use the same compiled programs.
type slot struct {
	session *model.Session
	loaded  *Model // the model whose trainable parameters are in the session, or nil
	initial bool   // whether the session still has its method's initial values
}

// BaseName is the name of a Model without an adapter.
const BaseName = "base"

// OpenBase loads the model in dir. If bits is 8 or 4, the weights of the blocks' linear layers are quantized to that
// many bits. If it is 0, nothing is quantized.
func OpenBase(be *backend.Backend, dir string, bits int) (b *Base, err error) {
	b = &Base{dir: dir, slots: map[string]*slot{}, chats: map[job.InputFormat]*chat.Template{}}
	if b.model, err = model.Load(be, dir, model.Options{Bits: bits}); err != nil {
		return nil, err
	}

	if b.tok, err = model.OpenTokenizerFor(dir, b.model.Config()); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

// Tokenizer returns the base model's tokenizer.
func (b *Base) Tokenizer() *tokenizer.Tokenizer { return b.tok }

// Weights returns the underlying model.Model.
func (b *Base) Weights() *model.Model { return b.model }

// Dir returns the directory with the model's files.
func (b *Base) Dir() string { return b.dir }

// slotFor returns the slot for a method and a task, and opens its session if needed.
func (b *Base) slotFor(settings model.Settings) (*slot, error) {
	settings = withDefaultMethod(settings)
	encoded, err := json.Marshal(settings)
	if err != nil {
		return nil, err
	}

	key := string(encoded)
	if s, ok := b.slots[key]; ok {
		return s, nil
	}

	session, err := b.model.NewSession(settings)
	if err != nil {
		return nil, err
	}
	b.slots[key] = &slot{session: session, initial: true}
	return b.slots[key], nil
}

// withDefaultMethod fills in a missing method, because a session needs one. It chooses LoRA with rank 1, whose
// initial values leave the base model's outputs unchanged.
func withDefaultMethod(settings model.Settings) model.Settings {
	if settings.Method == "" {
		settings.Method = "lora"
		settings.LoRA = &job.LoRA{R: 1, LoraAlpha: 1, TargetModules: []string{"all-linear"}, Bias: "none"}
	}
	return settings
}

// Close frees the model and all its sessions on the device.
func (b *Base) Close() error {
	var errs []error
	for _, s := range b.slots {
		errs = append(errs, s.session.Close())
	}
	return errors.Join(append(errs, b.model.Close())...)
}
