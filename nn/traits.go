package nn

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	. "github.com/gomlx/gomlx/core/graph"
)

// Traits holds the sizes, capabilities and tensor names of a model. Each family's Model embeds it.
type Traits struct {
	Context      int   // longest sequence, in tokens
	Depth, Heads int   // the number of layers (encoder and decoder together), and of attention heads per layer
	EncoderDepth int   // layers of the encoder, if there is a decoder too
	KVHeads      int   // key-value heads in the first layer; 0 means the same as Heads
	Causal       bool  // a token attends only to those before it, so that the model can continue a text
	Bare         bool  // config.json describes a model without a head
	DecoderStart int32 // first token of the decoder's input, if there is a decoder

	TokenHead string // module of the linear layer that classifies each token; "": the family has none
	OtherHead string // description of the base model's head if no task supports it, or ""
	Pooler    string // [Width, Width] module before the head, such as BERT's pooler, or ""; the files may lack its weights
	ScoreBias bool   // the head for whole texts has a bias
	Conv1D    bool   // the blocks' linear layers store their weights as [in, out]

	Experts     int     // the number of routed experts in each layer; 0 for a dense model
	AuxLossCoef float64 // the weight of the load-balancing loss, or 0 if config.json has none

	Recurrent []bool // whether each layer has a recurrent state instead of a KV cache; may be nil
	NoPrefix  string // why the model does not support prefix tuning; "" if it does
	NoPrompt  string // why the model does not support prompt tuning; "" if it does
	HostTable string // submodule of Root with an embedding table that stays in host memory (see Params.TokenRows), or ""
	Version4  Fields // the keys to add to config.json, so that transformers 4 reads it as version 5 does

	UnknownKeys []string // the keys of config.json that are ignored, as ConfigCheck.UnknownKeys returns them

	Tokens
	Names
}

// NoCacheInTransformers is a common reason why a model does not support prefix tuning, for Traits.NoPrefix.
const NoCacheInTransformers = "transformers gives its attention no KV cache, so PEFT could not run the result"

// Describe returns the traits.
func (t Traits) Describe() Traits { return t }

// UnknownKeysWarning returns a warning of the keys of config.json that are ignored, or "".
func (t Traits) UnknownKeysWarning() string {
	if t.UnknownKeys == nil {
		return ""
	}
	return fmt.Sprintf("unknown keys in the model's config.json are ignored: %.400s", strings.Join(t.UnknownKeys, ", "))
}

// TiedTo returns the name of the parameter that a stored tensor duplicates, or "" if it duplicates none. For
// example, a tied LM head duplicates the token embeddings.
func (t Traits) TiedTo(tensor string) string {
	if t.Tied && t.ParamName(tensor) == t.LMHead+".weight" {
		return t.Table + ".weight"
	}
	return t.Copies[t.ParamName(tensor)]
}

// UnusedReason explains why a stored tensor can be ignored. It returns "" if the tensor is not known to be unused.
func (t Traits) UnusedReason(tensor string) string {
	topModule := func(name string) string { return strings.Split(name, ".")[0] }
	usedModules := []string{topModule(t.Table), topModule(t.LMHead), topModule(t.Pooler), "encoder", "decoder"}
	isInOtherHead := t.OtherHead != "" && !slices.Contains(usedModules, topModule(t.ParamName(tensor)))
	if isInOtherHead {
		return "the head of " + t.OtherHead + ", which no task computes"
	}
	return t.UnusedAs(tensor).Reason
}

// Tokens describes a model's token embedding table and its LM head.
type Tokens struct {
	Table, LMHead        string  // module paths of the table and the head
	Vocab, Width         int     // the table is [Vocab, Width]
	Std                  float64 // standard deviation of the initial values
	Tied                 bool    // the head uses the table, and has no weight of its own
	MayUntie             bool    // whether to ignore Tied if the stored head differs from the table, as transformers 5 does
	EmbedScale           float64 // the factor of the embeddings; 0: none
	HeadScale            float64 // the factor of the head's input; 0: none
	LogitScale, LogitCap float64 // the logits are multiplied by LogitScale, and then soft-capped at LogitCap; 0: none
}

// Embed returns the token embeddings [B, T, d] of ids (int32 [B, T]).
func (t Tokens) Embed(p Params, ids *Node) *Node { return t.EmbedIn(t.Table, p, ids) }

// EmbedIn returns the token embeddings of ids, as computed by a module that shares the table, such as T5's encoder.
func (t Tokens) EmbedIn(module string, p Params, ids *Node) *Node {
	table := t.weight(p.As(TokenEmbeddings), module, t.Table)
	return Scale(lookUp(p.In(module), Lookup{Table: table, IDs: ids, Owner: t.Table}), t.EmbedScale)
}

// Logits returns x·Eᵀ [..., V] for hidden states x [..., d], where E is the table, or the head's own
// weight.
func (t Tokens) Logits(p Params, x *Node) *Node {
	owner := t.LMHead
	if t.Tied {
		owner = t.Table
	}

	logits := applyLinear(p.In(t.LMHead).As(LMHead), Linear{
		X:    Scale(x, t.HeadScale),
		W:    t.weight(p.As(LMHead), t.LMHead, owner),
		In:   t.Width,
		Out:  t.Vocab,
		Name: p.In(owner, "weight").path,
	})
	return softCap(Scale(logits, t.LogitScale), t.LogitCap)
}

// weight returns the matrix [V, d] for module. owner is the module under whose name the matrix is stored, and
// differs from module if their weights are tied. If the fine-tuning method unties weights (see Apart), each
// trained module gets its own copy of a tied matrix.
func (t Tokens) weight(p Params, module, owner string) *Node {
	d := Decl{
		Name:   p.In(owner, "weight").path,
		Shape:  []int{t.Vocab, t.Width},
		Init:   Normal(t.Std),
		Decay:  true,
		Matrix: true,
	}

	_, unties := p.b.method.(Apart)
	isShared := module != owner || (t.Tied && owner == t.Table)
	if !unties || !isShared {
		return p.modelParam(d)
	}

	if key, ok := p.b.method.Trains(p.In(module, "weight").path); ok {
		return p.TrainableFrom(key, CopyOf(d.Name), d.Shape...)
	}
	return p.param(d)
}

// Names maps the tensor names in a family's files to parameter names.
type Names struct {
	// Root is the module that holds the model without its head, such as "bert".
	Root string
	// Below lists the submodules of Root, such as "encoder". A model that was saved without a head omits Root from
	// its tensor names, so Root is prepended to any name that begins with one of these.
	Below []string

	Copies map[string]string // maps the name of a duplicate tensor to the parameter that it duplicates
	Unused []UnusedTensors

	// OtherRoots are prefixes to strip from tensor names, outermost first. They occur in files that were saved from
	// a different class of transformers, which renames Root or wraps the whole model in an outer module.
	OtherRoots []string
	// Multimodal says that the files also hold models for images or sound, which are listed in Unused.
	Multimodal bool
	// Renamed maps parts of names in published files to those of the model in transformers 5. No two may apply to one name.
	Renamed map[string]string
}

// UnusedTensors are tensors that no graph needs.
type UnusedTensors struct {
	Names  *regexp.Regexp
	Reason string
	Kept   bool // whether exports include the tensors, because other programs need them
}

// oldNames maps a norm's parameter names in old files to the current names.
var oldNames = strings.NewReplacer(".LayerNorm.gamma", ".LayerNorm.weight", ".LayerNorm.beta", ".LayerNorm.bias")

// ParamName translates the name of a tensor in a weights file to the name of the parameter in the graph.
func (n Names) ParamName(tensor string) string {
	for _, root := range n.OtherRoots {
		tensor = strings.TrimPrefix(tensor, root+".")
	}
	if first, _, _ := strings.Cut(tensor, "."); slices.Contains(n.Below, first) {
		tensor = n.Root + "." + tensor
	}
	for old, current := range n.Renamed {
		tensor = strings.Replace(tensor, old, current, 1)
	}
	return oldNames.Replace(tensor)
}

// SpelledLike undoes Renamed in a parameter's name, if the name of its tensor has the old spelling.
func (n Names) SpelledLike(param, tensor string) string {
	for old, current := range n.Renamed {
		if strings.Contains(tensor, old) {
			return strings.Replace(param, current, old, 1)
		}
	}
	return param
}

// UnusedAs returns the entry of Unused that a tensor belongs to, or the zero value.
func (n Names) UnusedAs(tensor string) UnusedTensors {
	for _, u := range n.Unused {
		if u.Names.MatchString(n.ParamName(tensor)) {
			return u
		}
	}
	return UnusedTensors{}
}

// LastModule returns the last part of a module's path, such as embed_tokens for model.embed_tokens.
func LastModule(path string) string { return path[strings.LastIndex(path, ".")+1:] }
