package export

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"carillon/families"
	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/internal/model/sentence"
	"carillon/internal/safetensors"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/model"
	"carillon/nn"
)

// sentenceFiles are the files of sentence-transformers beside the directories of its modules.
var sentenceFiles = []string{hub.ModulesFile, hub.PromptsFile, hub.TransformerFile}

// writeModules adds the files of sentence-transformers to dir, if the task has any. from is the base model's directory.
func writeModules(dir, from string, settings Settings) error {
	write := writerFor(settings.TaskType).modules
	if write == nil {
		return nil
	}

	return write(dir, from, settings)
}

// writePairSeparator gives dir the tokenizer.json of the model in from, with the EOS token between the texts of a pair.
func writePairSeparator(dir, from string) error {
	tok, err := model.OpenTokenizer(from)
	if err != nil {
		return err
	}

	text, err := tok.FileWithSeparatedPairs()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, tokenizer.FileName), text, 0o644)
}

// writeCrossEncoder writes the files of a reranker.
func writeCrossEncoder(dir, from string, settings Settings) error {
	if settings.Input.EOSBetweenTexts {
		if err := writePairSeparator(dir, from); err != nil {
			return err
		}
	}

	return sentence.WriteCrossEncoder(dir, settings.Input.Limit(model.Traits(from).Context))
}

// writeEmbeddingModules writes the modules of the model in from, with the pooling and the prompts of the settings.
func writeEmbeddingModules(dir, from string, settings Settings) error {
	modules, err := sentence.ReadWith(from, settings.Pooling)
	if err != nil {
		return err
	}

	traits := model.Traits(from)
	maxLength := settings.Input.TextLimit(settings.Input.Limit(traits.Context))
	return modules.WithPrompts(settings.Input.Prompts).Write(dir, from, traits.Width, maxLength, settings.head.layer)
}

// writeSentenceFiles adds what sentence-transformers looks for beside the adapter of an embedding model or a reranker.
func (a AdapterInfo) writeSentenceFiles(dir string) error {
	if writerFor(a.TaskType).modules == nil {
		return nil
	}

	if err := copyFiles(dir, a.baseDir); err != nil {
		return err
	}
	return errors.Join(writeTokenizerClass(dir, a.modelType), writeInputNames(dir, a.baseDir), writeModules(dir, a.baseDir, a.Settings))
}

// writeTokenizerClass sets tokenizer_class for the tokenizer in dir, if the key is missing. An adapter has no
// config.json from which the class could be inferred.
func writeTokenizerClass(dir, modelType string) error {
	const key = "tokenizer_class"
	path := filepath.Join(dir, "tokenizer_config.json")
	config := nn.Fields{}
	text, _ := bounded.ReadFile(path, bounded.Config) // The file may be missing.
	maps.Copy(config, nn.FieldsOf(json.RawMessage(text)))
	if config[key] != nil {
		return nil
	}

	class := cmp.Or(families.TokenizerClass(modelType), "PreTrainedTokenizerFast")
	config[key] = json.RawMessage(strconv.Quote(class))
	return writeConfig(path, config)
}

// withoutRoot names the tensors of an embedding model's adapter as PEFT does for a model without a head.
// sentence-transformers would ignore them under their names in training. openRenamed is the inverse.
func (a AdapterInfo) withoutRoot(tensors []safetensors.Tensor) (AdapterInfo, []safetensors.Tensor, error) {
	tensors = slices.Clone(tensors)
	for i, t := range tensors {
		tensors[i].Name = strings.Replace(t.Name, peftPrefix+a.traits.Root+".", peftPrefix, 1)
	}

	// targetOnly modifies the method's section, which must not be the caller's.
	if a.LoRA != nil {
		a.LoRA = new(*a.LoRA)
	} else {
		a.IA3 = &job.IA3{}
	}
	return a, tensors, a.targetOnly(tensors)
}

// withoutHead returns the tensors below the module root, and removes root from their names.
func withoutHead(infos []safetensors.Info, root string) (bare []safetensors.Info) {
	for _, t := range infos {
		if name, ok := strings.CutPrefix(t.Name, root+"."); ok {
			t.Name = name
			bare = append(bare, t)
		}
	}
	return bare
}

// checkModules returns an error if an embedding model's adapter in dir has other Dense layers or prompts than its base model,
// whose modules Carillon runs.
func (a AdapterInfo) checkModules(dir, baseDir string) error {
	if a.Pooling == "" {
		return nil
	}

	var roles, dense [2]any
	for i, from := range []string{dir, baseDir} {
		m, err := sentence.Read(from)
		if err := errors.Join(err, m.LoadDense(from, model.Traits(baseDir).Width)); err != nil {
			return err
		}
		if from == baseDir {
			m = m.WithPrompts(a.Input.Prompts)
		}
		roles[i] = m.Roles()
		dense[i] = m.Dense
	}

	if !reflect.DeepEqual(roles[0], roles[1]) || !reflect.DeepEqual(dense[0], dense[1]) {
		return fmt.Errorf("%s has other Dense layers or prompts than its base model; merge it with sentence-transformers", dir)
	}
	return nil
}
