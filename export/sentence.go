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
	"carillon/internal/safetensors"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/model"
	"carillon/model/sentence"
	"carillon/nn"
)

// writeModules adds the files of sentence-transformers to dir, if the task needs any. srcDir is the base model's directory.
func writeModules(dir, srcDir string, settings Settings) error {
	write := writerFor(settings.TaskType).modules
	if write == nil {
		return nil
	}

	return write(dir, srcDir, settings)
}

// writePairSeparator copies tokenizer.json from srcDir to dir, modified to put the EOS token between the texts of a pair.
func writePairSeparator(dir, srcDir string) error {
	tok, err := model.OpenTokenizer(srcDir)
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
func writeCrossEncoder(dir, srcDir string, settings Settings) error {
	if settings.Input.EOSBetweenTexts {
		if err := writePairSeparator(dir, srcDir); err != nil {
			return err
		}
	}

	return sentence.WriteCrossEncoder(dir, settings.Input.Limit(model.Traits(srcDir).Context))
}

// writeEmbeddingModules copies the sentence-transformers modules in srcDir to dir, with the settings' pooling and prompts.
func writeEmbeddingModules(dir, srcDir string, settings Settings) error {
	modules, err := sentence.ReadWith(srcDir, settings.Pooling)
	if err != nil {
		return err
	}

	traits := model.Traits(srcDir)
	maxLength := settings.Input.TextLimit(settings.Input.Limit(traits.Context))
	return modules.WithPrompts(settings.Input.Prompts).Write(dir, srcDir, traits.Width, maxLength, settings.head.layer)
}

// writeTokenizer adds the tokenizer to an adapter with new tokens, and to an embedding or reranker adapter. For the latter, it also adds
// the modules that sentence-transformers needs.
func (a AdapterInfo) writeTokenizer(dir string) error {
	if writerFor(a.TaskType).modules == nil && a.AddedTokens.IsEmpty() {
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

// withoutRoot removes the family's prefix, such as "bert.", from the tensor names of an embedding model's adapter.
// sentence-transformers loads a model without a head, and would ignore tensors with the prefix. openRenamed restores it.
func (a AdapterInfo) withoutRoot(tensors []safetensors.Tensor) (AdapterInfo, []safetensors.Tensor, error) {
	tensors = slices.Clone(tensors)
	for i, t := range tensors {
		tensors[i].Name = strings.Replace(t.Name, peftPrefix+a.traits.Root+".", peftPrefix, 1)
	}

	// The call below rewrites the target modules in a.LoRA or a.IA3. Replace that pointer first, as the caller shares it.
	if a.LoRA != nil {
		a.LoRA = new(*a.LoRA)
		renameParameters(a.LoRA, func(name string) string { return strings.TrimPrefix(name, a.traits.Root+".") })
	} else {
		a.IA3 = &job.IA3{}
	}

	err := a.setTargetModules(tensors)
	return a, tensors, err
}

// withoutHead returns the tensors whose names start with root, such as "bert", and removes that prefix from the names.
func withoutHead(infos []safetensors.Info, root string) (bare []safetensors.Info) {
	for _, t := range infos {
		if name, ok := strings.CutPrefix(t.Name, root+"."); ok {
			t.Name = name
			bare = append(bare, t)
		}
	}
	return bare
}

// checkModules verifies that an embedding model's adapter has the same Dense layers and prompts as its base model.
// Carillon runs the base model's sentence-transformers modules, and would silently ignore a difference.
func (a AdapterInfo) checkModules(dir, baseDir string) error {
	if a.Pooling == "" {
		return nil
	}

	load := func(srcDir string) (sentence.Modules, error) {
		m, readErr := sentence.Read(srcDir)
		denseErr := m.LoadDense(srcDir, model.Traits(baseDir).Width)
		if err := errors.Join(readErr, denseErr); err != nil {
			return m, err
		}

		if srcDir == baseDir {
			// The base model runs with the prompts that the adapter was trained with.
			return m.WithPrompts(a.Input.Prompts), nil
		}
		return m, nil
	}

	adapter, err := load(dir)
	if err != nil {
		return err
	}
	base, err := load(baseDir)
	if err != nil {
		return err
	}

	if !reflect.DeepEqual(adapter.Roles(), base.Roles()) || !reflect.DeepEqual(adapter.Dense, base.Dense) {
		return fmt.Errorf("%s has other Dense layers or prompts than its base model; merge it with sentence-transformers", dir)
	}
	return nil
}
