package export

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"carillon/internal/bounded"
	"carillon/internal/exportdir"
	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/model"
	"carillon/nn"
)

const configFile = "config.json"

// copiedFiles are the files of a base model that an export copies, if they exist.
var copiedFiles = slices.Concat(model.TokenizerFiles, hub.ProcessorFiles, []string{generationFile})

// An export marks its config.json with "exported_by": "carillon".
const (
	exportedBy   = "exported_by"
	exporterName = "carillon"
)

// FullModel writes a Hugging Face model to dir: the base model's configuration and tokenizer, adapted to the task, and
// the tensors in files of at most 5 GB. Their type is settings.SaveDtype: float32 (the default), float16 or bfloat16.
// It returns the SHA-256 of the weights in hex.
func FullModel(dir, baseDir string, settings Settings, tensors []safetensors.Tensor) (sum string, err error) {
	out, err := writeFullModel(dir, baseDir, settings, tensors, shardSize)
	return out.SHA256, err
}

func writeFullModel(dir, baseDir string, settings Settings, tensors []safetensors.Tensor, maxSize int64) (out Scaled, err error) {
	stored, ok := dtypes[settings.SaveDtype]
	if !ok {
		return out, fmt.Errorf("save_dtype is %q; expected float32, float16 or bfloat16", settings.SaveDtype)
	}

	config, err := fullConfig(baseDir, settings, false)
	if err != nil {
		return out, err
	}

	data := map[string][]float32{}
	var infos []safetensors.Info
	for _, t := range tensors {
		data[t.Name] = t.Data
		infos = append(infos, safetensors.Info{Name: t.Name, Shape: t.Shape, DType: storedType(settings, t.Name, stored)})
	}
	slices.SortFunc(infos, func(a, b safetensors.Info) int { return cmp.Compare(a.Name, b.Name) })

	fill := func(t safetensors.Info, dst []float32) error {
		if len(dst) != len(data[t.Name]) {
			return fmt.Errorf("tensor %q has %d elements for shape %v", t.Name, len(data[t.Name]), t.Shape)
		}
		copy(dst, data[t.Name])
		return nil
	}

	u := update{tensors: infos, value: fill, baseDir: baseDir, baseBits: settings.BaseBits, fromZero: settings.ReinitWeights}
	write := func(tmp string) (err error) {
		out.Precision, err = u.write(tmp, maxSize, storedChoice(infos, true))
		return err
	}

	out.SHA256, err = publishModel(dir, baseDir, config, settings, write, nil)
	return out, err
}

// publishModel creates a model directory. It writes the configuration, calls write for the weights, and adds the base
// model's other files. finish, if not nil, may then add more.
func publishModel(
	dir, baseDir string, config []byte, settings Settings, write, finish func(tmp string) error,
) (sum string, err error) {
	if sameDir(dir, baseDir) {
		return "", fmt.Errorf("%s is the base model's directory; name another one for the export", dir)
	}

	err = exportdir.Write(dir, exportdir.Model, func(tmp string) error {
		if err := os.WriteFile(filepath.Join(tmp, configFile), config, 0o644); err != nil {
			return err
		}
		if err := write(tmp); err != nil {
			return err
		}

		if err := copyFiles(tmp, baseDir); err != nil {
			return err
		}
		if err := writeInputNames(tmp, baseDir); err != nil {
			return err
		}
		if err := copyNamedTemplates(tmp, baseDir, settings); err != nil {
			return err
		}
		if err := writeModules(tmp, baseDir, settings); err != nil {
			return err
		}

		if err := writeModelTemplate(tmp, settings); err != nil {
			return err
		}
		if err := writeModelMetadata(tmp, baseDir, settings); err != nil {
			return err
		}
		if writerFor(settings.TaskType).generates {
			if err := writeGeneration(tmp); err != nil {
				return err
			}
		}

		if finish != nil {
			return finish(tmp)
		}
		return nil
	})
	if err != nil {
		return "", err
	}

	return newWeightsSHA256(dir)
}

// writeModel writes the weights of a model to one file, or to several of at most maxSize bytes with an index. value
// fills dst with a tensor's values. If that fails, writeModel removes its files.
func writeModel(dir string, infos []safetensors.Info, maxSize int64, value func(t safetensors.Info, dst []float32) error) error {
	shards, total := splitShards(infos, maxSize)
	fileOf := map[string]string{}
	var paths []string

	for i, shard := range shards {
		name := safetensors.SingleFile
		if len(shards) > 1 {
			name = shardFile(i, len(shards))
		}

		paths = append(paths, filepath.Join(dir, name))
		if err := writeFile(paths[i], func(w io.Writer) error { return safetensors.WriteEach(w, shard, value) }); err != nil {
			for _, path := range paths {
				_ = os.Remove(path) // The last may not exist.
			}
			return err
		}

		for _, t := range shard {
			for _, stored := range t.Stored() {
				fileOf[stored.Name] = name
			}
		}
	}

	if len(shards) > 1 {
		return writeIndex(dir, fileOf, total)
	}
	return nil
}

// shardFile returns Hugging Face's name for the i-th of n weights files.
func shardFile(i, n int) string { return fmt.Sprintf("model-%05d-of-%05d.safetensors", i+1, n) }

// writeIndex writes the index of a sharded model, which has each tensor's file name and the total size in bytes.
func writeIndex(dir string, fileOf map[string]string, total int64) error {
	index, err := json.MarshalIndent(map[string]any{"metadata": map[string]any{"total_size": total}, "weight_map": fileOf}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, safetensors.IndexFile), append(index, '\n'), 0o644)
}

// sameDir reports whether two paths are one directory.
func sameDir(a, b string) bool {
	x, xerr := os.Stat(a)
	y, yerr := os.Stat(b)
	return xerr == nil && yerr == nil && os.SameFile(x, y)
}

// readConfig reads config.json, and keeps every value as it is written.
func readConfig(dir string) (map[string]json.RawMessage, error) {
	path := filepath.Join(dir, configFile)
	data, err := bounded.ReadFile(path, bounded.Config)
	if err != nil {
		return nil, err
	}

	var config map[string]json.RawMessage
	if err := json.Unmarshal(data, &config); err != nil {
		return nil, errors.Join(fmt.Errorf("%s is not a JSON object", path), err)
	}
	if config == nil {
		return nil, fmt.Errorf("%s is not a JSON object", path)
	}
	return config, nil
}

// fullConfig returns the base model's config.json, updated for the type of the weights and for the task's head.
// untiedByExport says that the language model's head no longer shares its weight with the token embeddings.
func fullConfig(baseDir string, settings Settings, untiedByExport bool) ([]byte, error) {
	config, err := readConfig(baseDir)
	if err != nil {
		return nil, fmt.Errorf("base model: %w", err)
	}

	replacesHead := settings.TaskType != "" && model.IsTuned(baseDir)
	if writerFor(settings.TaskType).ownClass || replacesHead {
		if err := setTask(config, settings); err != nil {
			return nil, err
		}
	}

	// A decoder that classifies needs pad_token_id to find the last token of a text. Leave encoders alone: RoBERTa
	// derives its position IDs from pad_token_id, so setting it could change the results.
	traits := model.Traits(baseDir)
	readsLastToken := settings.TaskType.HasHead() && traits.Causal
	if readsLastToken {
		setPadToken(config, baseDir)
	}

	scalesHeadInput := traits.HeadScale != 0 // Marking such a head as untied would turn off T5's scaling.
	baseIsUntied := traits.MayUntie && !traits.Tied && !scalesHeadInput
	setWeightKeys(config, settings, untiedByExport || baseIsUntied)

	// A multimodal model keeps the settings of its text model in text_config.
	if text := nn.FieldsOf(config["text_config"]); text != nil {
		setWeightKeys(text, settings, untiedByExport || !traits.Tied)
		maps.Copy(text, traits.Version4)
		if readsLastToken {
			setPadToken(text, baseDir)
		}
		config["text_config"] = text.JSON()
	} else {
		maps.Copy(config, traits.Version4)
	}

	config[exportedBy] = json.RawMessage(`"` + exporterName + `"`)
	delete(config, "transformers_version") // This is the version that saved the base model.
	return encode(config)
}

// isExported reports whether Carillon has written the model in dir.
func isExported(dir string) bool {
	config, err := readConfig(dir)
	return err == nil && string(config[exportedBy]) == `"`+exporterName+`"`
}

// markFloat32 records in the config.json in dir that the weights are float32.
func markFloat32(dir string) error {
	config, err := readConfig(dir)
	if err != nil {
		return err
	}

	setWeightKeys(config, Settings{}, false)
	if text := nn.FieldsOf(config["text_config"]); text != nil {
		setWeightKeys(text, Settings{}, false)
		config["text_config"] = text.JSON()
	}

	text, err := encode(config)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, configFile), text, 0o644)
}

// setWeightKeys records in config the weights' dtype and, if untied is set, that the head has its own weight.
func setWeightKeys(config nn.Fields, settings Settings, untied bool) {
	// transformers has renamed some keys, such as torch_dtype to dtype. Always write the old name, and also the new
	// one if config has it.
	set := func(key, newerKey, value string) {
		config[key] = json.RawMessage(value)
		if config[newerKey] != nil {
			config[newerKey] = config[key]
		}
	}

	set("torch_dtype", "dtype", strconv.Quote(cmp.Or(settings.SaveDtype, "float32")))
	if untied {
		// T5 scales the decoder's output before a tied head. An untied head has that factor in its weight, so the
		// scaling is turned off too.
		set("tie_word_embeddings", "scale_decoder_outputs", "false")
		delete(config, "tie_embedding") // This is LFM2's name for tie_word_embeddings.
	}
}

// copyFiles copies the files in copiedFiles from baseDir to dir. It skips missing files.
func copyFiles(dir, baseDir string) error {
	for _, name := range copiedFiles {
		var text bytes.Buffer
		err := copyFileTo(&text, filepath.Join(baseDir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("copy %s of the base model: %w", name, err)
		}

		if err := os.WriteFile(filepath.Join(dir, name), text.Bytes(), 0o644); err != nil {
			return fmt.Errorf("copy %s of the base model: %w", name, err)
		}
	}
	return nil
}
