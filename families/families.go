// Package families lists the supported model families, such as BERT and Llama, and says what a family must implement.
//
// A family is either a subpackage, which reads its config.json and builds its graph from the layers of package nn,
// or a variant in package decoder. It has a row in [ByModelType], and is independent of fine-tuning methods and losses.
package families

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon/families/bert"
	"carillon/families/decoder"
	"carillon/families/gpt2"
	"carillon/families/modernbert"
	"carillon/families/t5"
	"carillon/internal/bounded"
	"carillon/nn"
)

// Family holds a model family's names in transformers, and its graph.
type Family struct {
	// Class is the prefix of the family's Python class names, such as "Bert" in BertForMaskedLM.
	Class string
	// Heads are the supported suffixes of the class names, such as "ForMaskedLM". The language model comes first.
	// A model of any other class is loaded without its head.
	Heads []string
	// Root is the common prefix of the parameter names outside the heads, such as "bert.", or "" if there is none.
	// A model that was saved without a head omits the prefix.
	Root string
	// Tokenizer is the tokenizer's class, if the model's directory does not name it.
	Tokenizer string
	// parse reads a config.json, and refuses what the graph does not support.
	parse func(config []byte) (Architecture, error)
}

// ByModelType lists the model families. The keys are the model_type of config.json.
var ByModelType = map[string]Family{
	"bert": {
		Class:     "Bert",
		Heads:     append(encoders, "ForPreTraining"),
		Root:      "bert.",
		Tokenizer: "BertTokenizer",
		parse:     parser(bert.ParseConfig),
	},
	"roberta": {
		Class:     "Roberta",
		Heads:     encoders,
		Root:      "roberta.",
		Tokenizer: "RobertaTokenizer",
		parse:     parser(bert.ParseConfig),
	},
	"xlm-roberta": {
		Class:     "XLMRoberta",
		Heads:     encoders,
		Root:      "roberta.",
		Tokenizer: "XLMRobertaTokenizer",
		parse:     parser(bert.ParseConfig),
	},
	"distilbert": {
		Class:     "DistilBert",
		Heads:     encoders,
		Root:      "distilbert.",
		Tokenizer: "DistilBertTokenizer",
		parse:     parser(bert.ParseConfig),
	},
	"gpt2": {
		Class:     "GPT2",
		Heads:     []string{"LMHeadModel", "Model", nn.ForSequences, nn.ForTokens},
		Root:      "transformer.",
		Tokenizer: "GPT2Tokenizer",
		parse:     parser(gpt2.ParseConfig),
	},
	"mpnet": {
		Class:     "MPNet",
		Heads:     encoders,
		Root:      "mpnet.",
		Tokenizer: "MPNetTokenizer",
		parse:     parser(bert.ParseConfig),
	},
	"modernbert": {
		Class: "ModernBert",
		Heads: encoders,
		Root:  "model.",
		parse: parser(modernbert.ParseConfig),
	},
	"t5": {
		Class:     "T5",
		Heads:     []string{"ForConditionalGeneration", "Model", "WithLMHeadModel"},
		Tokenizer: "T5Tokenizer",
		parse:     parser(t5.ParseConfig),
	},

	"llama":               text("Llama", "LlamaTokenizer", decoders...),
	"mistral":             text("Mistral", "LlamaTokenizer", decoders...),
	"ministral":           text("Ministral", "", decoders...),
	"ministral3":          text("Ministral3", "", decoders...),
	"qwen2":               text("Qwen2", "Qwen2Tokenizer", decoders...),
	"qwen3":               text("Qwen3", "Qwen2Tokenizer", decoders...),
	"qwen3_5_text":        text("Qwen3_5", "Qwen3_5Tokenizer", "TextModel", "Text"+nn.ForSequences),
	"gemma2":              text("Gemma2", "GemmaTokenizer", decoders...),
	"gemma3_text":         text("Gemma3", "GemmaTokenizer", "TextModel", "Text"+nn.ForSequences),
	"gemma4_text":         text("Gemma4", "GemmaTokenizer", "TextModel"),
	"gemma4_unified_text": text("Gemma4Unified", "GemmaTokenizer", "TextModel"),
	"phi3":                text("Phi3", "", decoders...),
	"smollm3":             text("SmolLM3", "", decoders...),
	"olmo3":               text("Olmo3", "", "Model", nn.ForSequences),
	"granite":             text("Granite", "", "Model"),
	"granitemoehybrid":    text("GraniteMoeHybrid", "", "Model"),
	"lfm2":                text("Lfm2", "", "Model"),

	"granitemoe":       text("GraniteMoe", "", "Model"),
	"mixtral":          text("Mixtral", "LlamaTokenizer", decoders...),
	"qwen3_moe":        text("Qwen3Moe", "Qwen2Tokenizer", decoders...),
	"qwen3_5_moe_text": text("Qwen3_5Moe", "Qwen3_5Tokenizer", "TextModel"),

	"mistral3":       multimodal("Mistral3", "", decoder.Multimodal{Text: "mistral", Tied: true}),
	"qwen3_5":        multimodal("Qwen3_5", "Qwen3_5Tokenizer", decoder.Multimodal{Text: "qwen3_5_text"}, nn.ForSequences, nn.ForTokens),
	"qwen3_5_moe":    multimodal("Qwen3_5Moe", "Qwen3_5Tokenizer", decoder.Multimodal{Text: "qwen3_5_moe_text"}),
	"gemma3":         multimodal("Gemma3", "GemmaTokenizer", decoder.Multimodal{Text: "gemma3_text", Tied: true}, nn.ForSequences),
	"gemma4":         multimodal("Gemma4", "GemmaTokenizer", decoder.Multimodal{Text: "gemma4_text", Tied: true}),
	"gemma4_unified": multimodal("Gemma4Unified", "GemmaTokenizer", decoder.Multimodal{Text: "gemma4_unified_text", Tied: true}),
}

// text returns the family of a text-only variant in package decoder. It has the given heads besides ForCausalLM.
func text(class, tokenizer string, heads ...string) Family {
	return Family{
		Class:     class,
		Heads:     append([]string{"ForCausalLM"}, heads...),
		Root:      "model.",
		Tokenizer: tokenizer,
		parse:     parser(decoder.ParseConfig),
	}
}

// multimodal returns the family of checkpoints that have a vision or audio tower next to their decoder.
func multimodal(class, tokenizer string, m decoder.Multimodal, heads ...string) Family {
	return Family{
		Class:     class,
		Heads:     append([]string{"ForConditionalGeneration", "Model"}, heads...),
		Root:      "model.",
		Tokenizer: tokenizer,
		parse:     parser(m.ParseConfig),
	}
}

// IsEncoderDecoder reports whether the family's models have an encoder and a decoder. Only such families lack a Root.
func (f Family) IsEncoderDecoder() bool { return f.Root == "" }

// ClassFor returns the name of the family's class in transformers for a head, such as "ForCausalLM", or an error.
func (f Family) ClassFor(head string) (string, error) {
	for _, suffix := range []string{head, "Text" + head} {
		if slices.Contains(f.Heads, suffix) {
			return f.Class + suffix, nil
		}
	}
	return "", fmt.Errorf("transformers has no class %s%s", f.Class, head)
}

// These are the heads that most encoders and most decoders have.
var (
	encoders = []string{"ForMaskedLM", nn.ForSequences, "Model", nn.ForTokens}
	decoders = []string{"Model", nn.ForSequences, nn.ForTokens}
)

// otherTokenizers lists the tokenizer classes of families whose models are not supported. `make e2e SUITE=interop`
// checks that these tokenizers give the same tokens as in transformers.
var otherTokenizers = map[string]string{
	"electra":  "ElectraTokenizer",
	"gemma":    "GemmaTokenizer",
	"gpt_neox": "GPTNeoXTokenizer",
	"mt5":      "T5Tokenizer",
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
	if err := bounded.Unmarshal(config, &head); err != nil {
		return "", nil, err
	}

	if err := checkSupported(head.ModelType, config); err != nil {
		return "", nil, err
	}

	f := ByModelType[head.ModelType]
	arch, err = f.parse(config)
	if err != nil {
		return head.ModelType, arch, err
	}

	hasOtherHead := arch.Describe().OtherHead != ""
	err = f.checkClasses(head.ModelType, head.Architectures, hasOtherHead)
	return head.ModelType, arch, err
}

// checkClasses checks that the "architectures" of a config.json belong to the family. If hasOtherHead is set, the
// model's head is unsupported and will not be loaded, so the class names need only the family's prefix.
func (f Family) checkClasses(modelType string, classes []string, hasOtherHead bool) error {
	var known []string
	for _, head := range f.Heads {
		known = append(known, f.Class+head)
	}

	for _, class := range classes {
		isAccepted := slices.Contains(known, class) || (hasOtherHead && strings.HasPrefix(class, f.Class))
		if !isAccepted {
			return fmt.Errorf("architecture %q is unknown for %s; expected one of %q", class, modelType, known)
		}
	}
	return nil
}
