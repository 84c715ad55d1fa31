package sentence

import (
	"fmt"
	"path/filepath"
	"slices"

	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/nn"
)

// knownClasses are the Python class names of the sentence-transformers modules that this package supports.
var knownClasses = []string{"Transformer", "Pooling", "Dense", "Normalize"}

// CheckClasses returns an error if the model in dir lists an unknown module, such as the LogitScore of a reranker
// that answers yes or no. A model without the files of sentence-transformers passes.
func CheckClasses(dir string) error {
	var list []module
	if err := bounded.ReadOptionalConfig(filepath.Join(dir, hub.ModulesFile), &list); err != nil {
		return err
	}

	for _, entry := range list {
		if !slices.Contains(knownClasses, entry.class()) {
			return fmt.Errorf("%s lists the module %.80s, which is not supported", hub.ModulesFile, entry.class())
		}
	}
	return nil
}

// CheckReranker returns an error if the model in dir cannot be the base model of a reranker, because it formats or
// scores a query-document pair in an unsupported way, for example with a prompt. Without this check, fine-tuning
// would silently ignore that part of the model's configuration.
func CheckReranker(dir string) error {
	err := CheckClasses(dir)
	if err == nil {
		err = checkPlainPairs(dir)
	}
	if err != nil {
		return fmt.Errorf("reranker %s: %w; use another base model", hub.Portable(dir), err)
	}
	return nil
}

// checkPlainPairs returns an error if the model in dir is a cross-encoder that reads a pair with a prompt or a chat template.
func checkPlainPairs(dir string) error {
	var options struct {
		Modules
		ModelType  string    `json:"model_type"`
		Modalities nn.Fields `json:"modality_config"`
	}
	for _, file := range []string{hub.PromptsFile, hub.TransformerFile} {
		if err := bounded.ReadOptionalConfig(filepath.Join(dir, file), &options); err != nil {
			return err
		}
	}

	switch {
	case options.ModelType != "CrossEncoder":
		return nil
	case options.Roles().Default != "":
		return fmt.Errorf("%s has the default prompt %.40q, which is not supported", hub.PromptsFile, options.Roles().Default)
	case options.Modalities["message"] != nil:
		return fmt.Errorf("%s puts each pair in the chat template, which is not supported", hub.TransformerFile)
	}
	return nil
}
