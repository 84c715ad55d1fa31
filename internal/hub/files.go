package hub

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/dustin/go-humanize"

	"carillon/internal/bounded"
	"carillon/internal/safetensors"
)

// limits lists the files that Carillon reads from a model, an adapter or a classifier, apart from the weights. The
// values are their size limits in bytes.
var limits = map[string]int64{
	"config.json":            bounded.Config,
	"generation_config.json": bounded.Config,
	safetensors.IndexFile:    bounded.Config,
	ModulesFile:              bounded.Config,
	PromptsFile:              bounded.Config,
	TransformerFile:          bounded.Config,
	PoolingFile:              bounded.Config,

	"added_tokens.json":       bounded.Config,
	"chat_template.jinja":     bounded.Config,
	"chat_template.json":      bounded.Config,
	"merges.txt":              bounded.Tokenizer,
	"special_tokens_map.json": bounded.Config,
	"spiece.model":            bounded.SentencePiece,
	"tokenizer.json":          bounded.Tokenizer,
	"tokenizer.model":         bounded.SentencePiece,
	"tokenizer_config.json":   bounded.Config,
	"vocab.json":              bounded.Config,
	"vocab.txt":               bounded.Tokenizer,

	"adapter_config.json": bounded.Config,
	"head_config.json":    bounded.Config,
	"carillon.json":       bounded.Config,
	ReferenceFile:         bounded.Config,
	"feature.json":        bounded.Config,
	"words.json":          bounded.Words,
}

// ProcessorFiles say how a multimodal model reads images and sound. Exports keep them, because vLLM needs them.
var ProcessorFiles = []string{"preprocessor_config.json", "processor_config.json", "video_preprocessor_config.json"}

func init() {
	for _, file := range ProcessorFiles {
		limits[file] = bounded.Config
	}
}

// adapterWeights are the weight files of PEFT's adapters, of AdapterHub's adapters and heads, and of classifiers
// that were trained with the method "feature".
var adapterWeights = []string{"adapter_model.safetensors", "adapter.safetensors", "model_head.safetensors", "feature.safetensors"}

const (
	weightsExt = ".safetensors"

	// PoolingFile says how an embedding model of sentence-transformers pools a text into one vector.
	PoolingFile = "1_Pooling/config.json"
	// ModulesFile lists the modules of a sentence-transformers model.
	ModulesFile = "modules.json"
	// PromptsFile contains the prompts of a sentence-transformers model.
	PromptsFile = "config_sentence_transformers.json"
	// TransformerFile contains the options of the Transformer module of a sentence-transformers model.
	TransformerFile = "sentence_bert_config.json"
	// ClassifierDir contains the Dense layer of a classifier on an embedding model.
	ClassifierDir = "classifier"
	// ReferenceFile contains the file hashes and sample outputs against which a trained model is verified.
	ReferenceFile = "verify.json"
	// TemplatesDir is the directory of a model in which transformers keeps chat templates other than the default, as NAME.jinja.
	TemplatesDir = "additional_chat_templates"
	// CardFile is the model card or dataset card. Carillon downloads a dataset's card, because it lists the splits.
	CardFile = "README.md"
)

// IsModelFile reports whether a file of a repository may belong to a model, an adapter or a classifier.
// Many repositories have other files too, and the same weights in other formats.
func IsModelFile(file string) bool {
	isTopLevelWeights := !strings.Contains(file, "/") && path.Ext(file) == weightsExt
	return limits[file] > 0 || isNamedTemplate(file) || IsModuleFile(file) || isTopLevelWeights
}

var moduleFile = regexp.MustCompile(`^(\d+_Pooling|\d+_Dense|` + ClassifierDir + `)/(config\.json|model\.safetensors)$`)

// IsModuleFile reports whether a file belongs to a Pooling or Dense module of sentence-transformers.
func IsModuleFile(file string) bool { return moduleFile.MatchString(file) }

// isNamedTemplate reports whether a file is a chat template other than the default. Exports keep those.
func isNamedTemplate(file string) bool {
	return path.Dir(file) == TemplatesDir && path.Ext(file) == ".jinja"
}

// limitOf returns a file's size limit in bytes. It returns 0, meaning no limit, for weights and data.
func limitOf(kind Kind, file string) int64 {
	isModuleConfig := IsModuleFile(file) && path.Ext(file) != weightsExt

	switch {
	case file == CardFile || file == torchIndexFile || isNamedTemplate(file) || isModuleConfig:
		return bounded.Config
	case kind == Model:
		return limits[file]
	}
	return 0
}

// checkSizes returns an error if a file exceeds its size limit.
func checkSizes(kind Kind, files []file) error {
	for _, f := range files {
		if limit := limitOf(kind, f.Path); limit > 0 && f.Size > limit {
			return fmt.Errorf("%s has %s; the limit for such a file is %s",
				f.Path, humanize.IBytes(uint64(f.Size)), humanize.IBytes(uint64(limit)))
		}
	}
	return nil
}
