// Package families lists the supported model families, such as BERT and Llama, and says what a family must implement.
//
// A family is a folder here, which reads its config.json and builds its graph from the layers of package nn, and a row in
// [ByModelType]. It knows no fine-tuning method and no loss.
package families

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/families/bert"
	"carillon/families/gpt2"
	"carillon/families/llama"
	"carillon/families/t5"
	"carillon/nn"
)

// Family holds a model family's names in transformers, and its graph.
type Family struct {
	Class string // prefix of its class names
	// Heads are the ends of the class names whose heads are computed. The first has the
	// head of a language model. Its other classes are loaded without their heads.
	Heads []string
	// Root is the prefix of all parameters outside the heads, "" if they have none in
	// common. Files of a model without a head leave it out.
	Root string
	// Tokenizer is the tokenizer's class, if the model's directory does not name it.
	Tokenizer string
	// parse reads a config.json, and refuses what the graph does not support.
	parse func(config []byte) (Architecture, error)
}

// ByModelType lists the model families. The keys are the model_type of config.json.
var ByModelType = map[string]Family{
	"bert":        {"Bert", append(encoders, "ForPreTraining"), "bert.", "BertTokenizer", parser(bert.ParseConfig)},
	"roberta":     {"Roberta", encoders, "roberta.", "RobertaTokenizer", parser(bert.ParseConfig)},
	"xlm-roberta": {"XLMRoberta", encoders, "roberta.", "XLMRobertaTokenizer", parser(bert.ParseConfig)},
	"distilbert":  {"DistilBert", encoders, "distilbert.", "DistilBertTokenizer", parser(bert.ParseConfig)},
	"gpt2": {
		"GPT2", []string{"LMHeadModel", "Model", nn.ForSequences, nn.ForTokens}, "transformer.", "GPT2Tokenizer", parser(gpt2.ParseConfig),
	},
	"llama":   {"Llama", decoders, "model.", "LlamaTokenizer", parser(llama.ParseConfig)},
	"mistral": {"Mistral", decoders, "model.", "LlamaTokenizer", parser(llama.ParseConfig)},
	"qwen2":   {"Qwen2", decoders, "model.", "Qwen2Tokenizer", parser(llama.ParseConfig)},
	"qwen3":   {"Qwen3", decoders, "model.", "Qwen2Tokenizer", parser(llama.ParseConfig)},
	"t5":      {"T5", []string{"ForConditionalGeneration", "Model", "WithLMHeadModel"}, "", "T5Tokenizer", parser(t5.ParseConfig)},
}

var (
	encoders = []string{"ForMaskedLM", nn.ForSequences, "Model", nn.ForTokens}
	decoders = []string{"ForCausalLM", "Model", nn.ForSequences, nn.ForTokens}
)

// otherTokenizers are the tokenizer classes of families whose weights are not read; make interop compares their tokens.
var otherTokenizers = map[string]string{
	"electra": "ElectraTokenizer", "gemma": "GemmaTokenizer", "gemma2": "GemmaTokenizer", "gpt_neox": "GPTNeoXTokenizer",
	"mixtral": "LlamaTokenizer", "mt5": "T5Tokenizer",
}

// TokenizerClass returns the class of a model_type's tokenizer in transformers, or "" if it is not known.
func TokenizerClass(modelType string) string {
	return cmp.Or(ByModelType[modelType].Tokenizer, otherTokenizers[modelType])
}

func parser[A Architecture](parse func([]byte) (A, error)) func([]byte) (Architecture, error) {
	return func(config []byte) (Architecture, error) { return parse(config) }
}

// Parse returns the model_type and the architecture of a config.json.
func Parse(config []byte) (modelType string, arch Architecture, err error) {
	var head struct {
		ModelType     string   `json:"model_type"`
		Architectures []string `json:"architectures"`
	}
	if err := json.Unmarshal(config, &head); err != nil {
		return "", nil, err
	}
	f, ok := ByModelType[head.ModelType]
	if !ok {
		return "", nil, fmt.Errorf("model_type %q is unknown; expected one of %q", head.ModelType, slices.Sorted(maps.Keys(ByModelType)))
	}
	if arch, err = f.parse(config); err == nil {
		err = f.checkClasses(head.ModelType, head.Architectures, arch.Describe().OtherHead != "")
	}
	return head.ModelType, arch, err
}

// checkClasses returns an error if one of the classes is not of the family. otherHead: the model's head is left out.
func (f Family) checkClasses(modelType string, classes []string, otherHead bool) error {
	var known []string
	for _, head := range f.Heads {
		known = append(known, f.Class+head)
	}
	for _, class := range classes {
		if !slices.Contains(known, class) && !(otherHead && strings.HasPrefix(class, f.Class)) {
			return fmt.Errorf("architecture %q is unknown for %s; expected one of %q", class, modelType, known)
		}
	}
	return nil
}

// TraitsOf returns the traits of the model that a config.json describes.
func TraitsOf(config []byte) (nn.Traits, error) {
	_, arch, err := Parse(config)
	if err != nil {
		return nn.Traits{}, err
	}
	return arch.Describe(), nil
}
