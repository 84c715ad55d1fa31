package export

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/safetensors"
	"carillon/internal/strictmath"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
)

const promptKey = "prompt_embeddings"

func init() {
	read := reader{parse: parseSoftPrompt, check: checkSoftPrompt, known: []any{prefixConfig{}, promptConfig{}}}
	addFormat("prefix", "PREFIX_TUNING", writeSoftPrompt, read)
	addFormat("prompt", "PROMPT_TUNING", writeSoftPrompt, read)
}

// softConfig is the part of adapter_config.json that prompts and prefixes share.
type softConfig struct {
	AutoMapping   any      `json:"auto_mapping"`
	Base          string   `json:"base_model_name_or_path"`
	InferenceMode bool     `json:"inference_mode"`
	ModulesToSave []string `json:"modules_to_save"`
	Heads         int      `json:"num_attention_heads"`
	Layers        int      `json:"num_layers"`
	Submodules    int      `json:"num_transformer_submodules"`
	Tokens        int      `json:"num_virtual_tokens"`
	PEFTType      string   `json:"peft_type"`
	Revision      any      `json:"revision"`
	TaskType      *string  `json:"task_type"`
	TokenDim      int      `json:"token_dim"`
}

// promptConfig is the adapter_config.json of a prompt.
type promptConfig struct {
	softConfig
	Init            string  `json:"prompt_tuning_init"`
	InitText        *string `json:"prompt_tuning_init_text"`
	Tokenizer       *string `json:"tokenizer_name_or_path"`
	TokenizerKwargs any     `json:"tokenizer_kwargs"`
}

// prefixConfig is the adapter_config.json of a prefix.
type prefixConfig struct {
	softConfig
	Hidden      int     `json:"encoder_hidden_size"`
	InitWeights *string `json:"init_weights"`
	Projection  bool    `json:"prefix_projection"`
}

// writeSoftPrompt writes a prompt or a prefix, and a classifier's head, to dir in PEFT's format. With N virtual tokens,
// the tensor prompt_embeddings is [N, width] for a prompt ([2N, width] in an encoder-decoder model), and
// [N, 2·layers·heads·headWidth] for a prefix. With prefix_projection, only the projection network's output is written,
// as in PEFT. The network itself stays in the job's checkpoints.
func writeSoftPrompt(dir string, a AdapterInfo, tensors []safetensors.Tensor) (sum string, err error) {
	soft, head, err := a.splitSoftPrompt(tensors)
	if err != nil {
		return "", err
	}

	c, err := a.soft(soft)
	if err != nil {
		return "", err
	}

	if a.Method == "prefix" {
		return a.writePEFT(dir, a.prefix(c), append(head, soft))
	}
	return a.writePEFT(dir, a.prompt(c), append(head, soft))
}

// splitSoftPrompt returns the one tensor of a prompt or a prefix, and a classifier's head.
func (a AdapterInfo) splitSoftPrompt(tensors []safetensors.Tensor) (soft safetensors.Tensor, head []safetensors.Tensor, err error) {
	head, rest := splitHead(tensors)
	if err := checkHead(a.TaskType, head); err != nil {
		return soft, nil, err
	}

	if p := a.Prefix; p != nil && p.PrefixProjection {
		if rest, err = projectPrefix(rest); err != nil {
			return soft, nil, err
		}
	}

	if len(rest) != 1 || rest[0].Name != promptKey || len(rest[0].Shape) != 2 {
		return soft, nil, fmt.Errorf("tensors %v; expected %s alone, with two axes", tensorNames(rest), promptKey)
	}
	return rest[0], head, nil
}

func tensorNames(tensors []safetensors.Tensor) (names []string) {
	for _, t := range tensors {
		names = append(names, t.Name)
	}
	return names
}

// soft returns the configuration common to prompts and prefixes. For a prefix, num_attention_heads counts the
// key/value heads rather than the query heads.
func (a AdapterInfo) soft(t safetensors.Tensor) (c softConfig, err error) {
	c = softConfig{
		Base:          a.Base,
		InferenceMode: true,
		Submodules:    1,
		TokenDim:      t.Shape[1],
		TaskType:      peftTask(a.TaskType),
	}
	if a.TaskType.HasHead() {
		c.ModulesToSave = methods.HeadModules
	}

	if a.traits.Depth == 0 {
		return c, errors.New("the base model is not known")
	}
	c.Layers = a.traits.Depth
	c.Heads = a.traits.Heads
	if a.traits.EncoderDepth > 0 {
		c.Layers = a.traits.EncoderDepth
		c.Submodules = 2
	}

	fits := false
	switch {
	case a.Method == "prompt" && a.Prompt != nil:
		c.PEFTType = "PROMPT_TUNING"
		c.Tokens = a.Prompt.NumVirtualTokens
		fits = c.Tokens != 0 && t.Shape[0] == c.Tokens*c.Submodules
	case a.Method == "prefix" && a.Prefix != nil:
		c.PEFTType = "PREFIX_TUNING"
		c.Tokens = a.Prefix.NumVirtualTokens
		c.TokenDim = t.Shape[1] / (2 * c.Layers)
		c.Heads = cmp.Or(a.traits.KVHeads, c.Heads)
		fits = c.Tokens != 0 && t.Shape[0] == c.Tokens && t.Shape[1]%(2*c.Layers*c.Heads) == 0
	}

	if !fits {
		return c, fmt.Errorf("tensor %q has shape %v, which does not fit %d virtual tokens in %d layers of %d heads",
			t.Name, t.Shape, c.Tokens, c.Layers, c.Heads)
	}
	return c, nil
}

// peftTask returns PEFT's name for a task, or nil if it has none.
func peftTask(task tasks.Task) *string {
	name := cmp.Or(task, tasks.CausalLM).HF().PEFT
	if name == "" {
		return nil
	}
	return &name
}

// prompt returns a prompt's configuration. PEFT has no initialization from class labels, so that is written as RANDOM.
func (a AdapterInfo) prompt(c softConfig) promptConfig {
	p := promptConfig{softConfig: c, Init: "RANDOM"}
	switch a.Prompt.PromptTuningInit {
	case "sample_vocab":
		p.Init = "SAMPLE_VOCAB"
	case "text":
		p.Init = "TEXT"
		p.InitText = &a.Prompt.PromptTuningInitText
		p.Tokenizer = &a.Base
	}
	return p
}

// prefix returns a prefix's configuration.
func (a AdapterInfo) prefix(c softConfig) prefixConfig {
	s := a.Prefix
	p := prefixConfig{softConfig: c, Hidden: cmp.Or(s.EncoderHiddenSize, c.TokenDim), Projection: s.PrefixProjection}
	if s.PrefixInit == "zero" {
		p.InitWeights = new("zero")
	}
	return p
}

// projectPrefix computes the prefix from its network: tanh(E·W0ᵀ + b0)·W2ᵀ + b2.
func projectPrefix(tensors []safetensors.Tensor) ([]safetensors.Tensor, error) {
	byName := map[string]safetensors.Tensor{}
	for _, t := range tensors {
		byName[strings.TrimPrefix(t.Name, "prompt_encoder.")] = t
	}

	x := byName["embedding.weight"]
	w0 := byName["transform.0.weight"]
	b0 := byName["transform.0.bias"]
	w2 := byName["transform.2.weight"]
	b2 := byName["transform.2.bias"]

	complete := len(tensors) == 5 && len(x.Shape) == 2 && len(w0.Shape) == 2 && len(w2.Shape) == 2
	weightsFit := complete && w0.Shape[1] == x.Shape[1] && w2.Shape[1] == w0.Shape[0]
	biasesFit := complete && len(b0.Data) == w0.Shape[0] && len(b2.Data) == w2.Shape[0]
	if !weightsFit || !biasesFit {
		return nil, fmt.Errorf("tensors %v are not the five tensors of a prefix's projection network", tensorNames(tensors))
	}

	h := affine(x.Data, w0, b0)
	for i := range h {
		h[i] = float32(strictmath.Tanh(float64(h[i])))
	}
	return []safetensors.Tensor{{Name: promptKey, Shape: []int{x.Shape[0], w2.Shape[0]}, Data: affine(h, w2, b2)}}, nil
}

// affine returns x·wᵀ + b for rows x, row by row.
func affine(x []float32, w, b safetensors.Tensor) (y []float32) {
	out := w.Shape[0]
	in := w.Shape[1]
	for ; len(x) > 0; x = x[in:] {
		for o := range out {
			sum := float64(b.Data[o])
			for i, v := range w.Data[o*in:][:in] {
				// The conversion prevents a fused multiply-add, so that all machines give the same bits.
				sum += float64(float64(v) * float64(x[i]))
			}
			y = append(y, float32(sum))
		}
	}
	return y
}

// checkSoftPrompt returns an error if the tensors do not match the prompt or prefix.
func checkSoftPrompt(a AdapterInfo, tensors []safetensors.Tensor) error {
	soft, _, err := a.splitSoftPrompt(tensors)
	if err != nil {
		return err
	}

	rows := soft.Shape[0]

	var want int
	if a.Prefix != nil {
		want = a.Prefix.NumVirtualTokens
	} else {
		want = a.Prompt.NumVirtualTokens
	}

	isTwoPrompts := a.Prefix == nil && rows == 2*want // An encoder-decoder model has two prompts.
	if rows != want && !isTwoPrompts {
		return fmt.Errorf("tensor %q has %d rows; the configuration says %d", soft.Name, rows, want)
	}
	return nil
}

// parseSoftPrompt reads the adapter_config.json of a prompt or a prefix. It ignores the initialization, which does not
// matter once there are weights. It also ignores prefix_projection, because the saved tensor is already the output of
// the projection network.
func parseSoftPrompt(data []byte) (info AdapterInfo, err error) {
	var c softConfig
	if err := bounded.Unmarshal(data, &c); err != nil {
		return info, err
	}

	c.Submodules = cmp.Or(c.Submodules, 1)
	hasHead := c.TaskType != nil && taskNamedInPEFT(*c.TaskType).HasHead()
	switch {
	case c.Tokens < 1 || c.Submodules < 1 || c.Submodules > 2:
		return info, fmt.Errorf("num_virtual_tokens is %d and num_transformer_submodules %d; expected at least 1, and 1 or 2",
			c.Tokens, c.Submodules)
	case len(extraModulesToSave(c.ModulesToSave, hasHead)) > 0:
		return info, fmt.Errorf("modules_to_save is %q; only a classifier's head is supported", c.ModulesToSave)
	}

	info = AdapterInfo{Base: c.Base}
	if info.TaskType, err = taskFromPEFT(c.TaskType); err != nil {
		return info, err
	}

	if c.PEFTType == "PREFIX_TUNING" {
		info.Method = "prefix"
		info.Prefix = &job.Prefix{NumVirtualTokens: c.Tokens, PrefixInit: "zero"}
		return info, nil
	}

	info.Method = "prompt"
	info.Prompt = &job.Prompt{NumVirtualTokens: c.Tokens, PromptTuningInit: "random"}
	return info, nil
}

// taskFromPEFT returns a recipe's name for one of PEFT's tasks.
func taskFromPEFT(name *string) (tasks.Task, error) {
	if name == nil {
		return "", nil
	}
	if task := taskNamedInPEFT(*name); task != "" {
		return task, nil
	}

	var known []string
	for _, task := range peftTasks {
		known = append(known, task.HF().PEFT)
	}
	return "", fmt.Errorf("task_type is %q; expected one of %s", *name, strings.Join(known, ", "))
}

// peftTasks lists the task that is assumed for each of PEFT's task types. One type can cover several tasks: SEQ_CLS is
// read as classification, although PEFT also uses it for regression.
var peftTasks = []tasks.Task{tasks.CausalLM, tasks.Seq2SeqLM, tasks.SeqCls, tasks.TokenCls, tasks.Embedding}

// taskNamedInPEFT returns the task that is assumed for one of PEFT's task types, or "".
func taskNamedInPEFT(name string) tasks.Task {
	for _, task := range peftTasks {
		if task.HF().PEFT == name {
			return task
		}
	}

	return ""
}
