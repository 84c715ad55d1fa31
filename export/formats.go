package export

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/exportdir"
	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/sentence"
	"carillon/nn"
)

// AdapterInfo describes an adapter.
type AdapterInfo struct {
	Settings

	Base        string // where the base model is: base_model_name_or_path
	BaseSHA256  string // the base model's hash in hex, or "" if unknown
	FanInFanOut bool   // the targeted layers store W as [in, out], as GPT-2's do

	// These fields describe the base model. NewAdapterInfo sets them, and Open leaves them empty.
	modelType string
	baseDir   string
	traits    nn.Traits

	// copies are the frozen base weights that PEFT saved with the adapter, under their names in the base model.
	copies []safetensors.Tensor

	// unknownKeys are the options in the adapter's configuration that Open has ignored.
	unknownKeys []string
}

type (
	// writer writes an adapter to a directory.
	writer func(dir string, a AdapterInfo, tensors []safetensors.Tensor) (sum string, err error)

	// reader reads one of PEFT's formats.
	reader struct {
		parse func(config []byte) (AdapterInfo, error)
		check func(a AdapterInfo, tensors []safetensors.Tensor) error // checks the tensors against the configuration

		known []any // structs or maps whose JSON has the keys of the format
	}
)

var (
	writers = map[string]writer{} // by method
	readers = map[string]reader{} // by peft_type
)

// addFormat registers how a method's adapters are written and read. peftType is "" if PEFT does not have the method.
// Each format's file calls it from init.
func addFormat(method, peftType string, write writer, read reader) {
	writers[method] = write
	if peftType != "" {
		readers[peftType] = read
	}
}

// Adapter writes an adapter to dir in float32. Bottlenecks are written in AdapterHub's format, and all other methods
// in PEFT's. tensors must contain every trained parameter, including a classifier's head. It returns the SHA-256 of
// the weights file in hex.
func Adapter(dir string, a AdapterInfo, tensors []safetensors.Tensor) (sum string, err error) {
	write, ok := writers[a.Method]
	if !ok {
		return "", fmt.Errorf("method %q has no adapter; %q have one", a.Method, slices.Sorted(maps.Keys(writers)))
	}

	if writerFor(a.TaskType).bare {
		if a, tensors, err = a.withoutRoot(tensors); err != nil {
			return "", fmt.Errorf("export adapter: %w", err)
		}
	}

	if sum, err = write(dir, a, tensors); err != nil {
		return "", fmt.Errorf("export adapter: %w", err)
	}
	if sentence.HasClassifier(dir) {
		return WeightsSHA256(dir)
	}
	return sum, nil
}

// NewAdapterInfo describes a job's adapter. base is the job's base_model, and baseDir is that model's current directory.
func NewAdapterInfo(settings Settings, base, baseDir string) (AdapterInfo, error) {
	config, err := readConfig(baseDir)
	if err != nil {
		return AdapterInfo{}, fmt.Errorf("base model: %w", err)
	}

	traits, err := model.ReadTraits(baseDir)
	info := AdapterInfo{
		Settings:    settings,
		Base:        hub.Portable(base),
		FanInFanOut: traits.Conv1D,
		traits:      traits,
		baseDir:     baseDir,
	}
	_ = json.Unmarshal(config["model_type"], &info.modelType) // ReadTraits has checked the model type.
	return info, err
}

// Open reads an adapter's directory in PEFT's or AdapterHub's format. It returns the configuration, and the tensors as
// float32 under Carillon's parameter names. If the adapter uses an unsupported option, the error names it.
func Open(dir string) (AdapterInfo, []safetensors.Tensor, error) {
	data, err := bounded.ReadFile(filepath.Join(dir, adapterConfigFile), bounded.Config)
	if err != nil {
		return AdapterInfo{}, nil, err
	}

	info, tensors, err := openAs(dir, data)
	if err != nil {
		return AdapterInfo{}, nil, fmt.Errorf("%s: %w", dir, err)
	}
	if err := info.readMetadata(dir); err != nil {
		return AdapterInfo{}, nil, fmt.Errorf("%s: %w", dir, err)
	}

	tensors, err = info.readModules(dir, tensors)
	if err != nil {
		return AdapterInfo{}, nil, fmt.Errorf("%s: %w", dir, err)
	}
	return info, tensors, nil
}

// readModules reads the sentence-transformers files of an embedding model's adapter, and sets a.Pooling. For a
// classifier on an embedding model, it also appends the head to tensors. Other adapters are left unchanged.
func (a *AdapterInfo) readModules(dir string, tensors []safetensors.Tensor) ([]safetensors.Tensor, error) {
	if a.Input.Embeddings > 0 {
		head, err := readPooledHead(dir, a.TaskType, a.Labels)
		if err != nil {
			return nil, err
		}
		tensors = append(tensors, head.layer.Tensors(peftPrefix+sentence.HeadModule)...)
		return tensors, a.readPooling(dir)
	}

	if sentence.HasClassifier(dir) {
		return nil, errNoMetadata
	}
	if a.TaskType.Output() == tasks.Vector {
		return tensors, a.readPooling(dir)
	}
	return tensors, nil
}

// readPooling sets a.Pooling from the sentence-transformers files in dir.
func (a *AdapterInfo) readPooling(dir string) error {
	modules, err := sentence.Read(dir)
	a.Pooling = modules.Pooling
	return err
}

// maxEntries limits the number of values in an adapter's configuration. Every module name in it is compared with the
// model's module names, so a huge list would take very long to load.
const maxEntries = 50_000

// openAs reads the adapter in dir in the format that its configuration names.
func openAs(dir string, config []byte) (AdapterInfo, []safetensors.Tensor, error) {
	if n := bytes.Count(config, []byte(",")); n > maxEntries {
		return AdapterInfo{}, nil, fmt.Errorf("%s: about %d values; the limit is %d", adapterConfigFile, n, maxEntries)
	}

	var keys struct {
		PEFTType string          `json:"peft_type"`
		Config   json.RawMessage `json:"config"`
	}
	if err := bounded.Unmarshal(config, &keys); err != nil {
		return AdapterInfo{}, nil, fmt.Errorf("%s: %w", adapterConfigFile, err)
	}

	if keys.PEFTType == "" && keys.Config != nil {
		return openHub(dir, config)
	}

	read, ok := readers[keys.PEFTType]
	if !ok {
		return AdapterInfo{}, nil, fmt.Errorf("%s: peft_type is %q; expected one of %q",
			adapterConfigFile, keys.PEFTType, slices.Sorted(maps.Keys(readers)))
	}
	return read.open(dir, config)
}

// open reads a PEFT directory.
func (r reader) open(dir string, config []byte) (AdapterInfo, []safetensors.Tensor, error) {
	info, err := r.parse(config)
	if err != nil {
		return AdapterInfo{}, nil, fmt.Errorf("%s: %w", adapterConfigFile, err)
	}

	versionKey := map[string]any{"peft_version": nil}
	info.unknownKeys, err = unknownKeys(config, append([]any{versionKey}, r.known...)...)
	if err != nil {
		return AdapterInfo{}, nil, fmt.Errorf("%s: %w", adapterConfigFile, err)
	}

	var base struct {
		Revision string `json:"revision"`
	}
	_ = json.Unmarshal(config, &base) // parse has checked the JSON.
	if base.Revision != "" && info.Base != "" {
		info.Base += "@" + base.Revision
	}

	tensors, err := readWeights(dir, adapterWeightsFile, "adapter_model.bin", "save_pretrained(dir, safe_serialization=True)")
	if err != nil {
		return AdapterInfo{}, nil, err
	}

	// Remove the adapter's name, "default", which PEFT's state_dict() includes in tensor names and save_pretrained omits.
	for i := range tensors {
		tensors[i].Name = strings.Replace(tensors[i].Name, ".default", "", 1)
	}
	if info.Method == "lora" {
		if err := info.checkExpertLayout(config, tensors); err != nil {
			return AdapterInfo{}, nil, err
		}
		tensors = info.takeCopies(tensors)
	}

	if head, _ := splitHead(tensors); len(head) > 0 && info.TaskType.HasHead() {
		info.TaskType, info.Labels, err = headTask(info.TaskType, head)
		if err != nil {
			return AdapterInfo{}, nil, fmt.Errorf("%s: %w", adapterWeightsFile, err)
		}
	}

	if err := r.check(info, tensors); err != nil {
		return AdapterInfo{}, nil, fmt.Errorf("%s: %w", adapterWeightsFile, err)
	}
	return info, tensors, nil
}

// writePEFT writes an adapter to dir in PEFT's format.
func (a AdapterInfo) writePEFT(dir string, config any, tensors []safetensors.Tensor) (sum string, err error) {
	text, err := encodeSorted(config, nil)
	if err != nil {
		return "", err
	}

	// Carillon names a base model as name@commit, whereas PEFT stores the commit in a separate field.
	if name, commit := hub.SplitRevision(a.Base); commit != "" {
		text = bytes.Replace(text, []byte(a.Base), []byte(name), 1)
		text = bytes.Replace(text, []byte(`"revision": null`), []byte(`"revision": "`+commit+`"`), 1)
	}

	err = exportdir.Write(dir, exportdir.Adapter, func(tmp string) error {
		if sum, err = writeWeights(filepath.Join(tmp, adapterWeightsFile), tensors); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(tmp, adapterConfigFile), text, 0o644); err != nil {
			return err
		}
		if err := a.writeTokenizer(tmp); err != nil {
			return err
		}
		return a.writeMetadata(tmp)
	})
	return sum, err
}

// encodeSorted encodes a configuration with sorted keys, as PEFT and AdapterHub do. others holds additional keys.
func encodeSorted(config any, others map[string]any) ([]byte, error) {
	known, err := json.Marshal(config)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", adapterConfigFile, err)
	}

	keys := map[string]any{}
	maps.Copy(keys, others)

	d := json.NewDecoder(bytes.NewReader(known))
	d.UseNumber() // This keeps 1.0, which some readers distinguish from 1.
	if err := d.Decode(&keys); err != nil {
		return nil, fmt.Errorf("%s: %w", adapterConfigFile, err)
	}
	return encode(keys)
}

// encode encodes a configuration as Hugging Face's libraries do.
func encode(config any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	err := e.Encode(config)
	return b.Bytes(), err
}

// readWeights reads the safetensors file with the given name. If dir contains only the pickle file, the error
// recommends saveCall, the Python call that saves safetensors.
func readWeights(dir, name, pickle, saveCall string) ([]safetensors.Tensor, error) {
	tensors, err := readTensors(filepath.Join(dir, name))
	if errors.Is(err, os.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, pickle)); err == nil {
			return nil, fmt.Errorf(
				"there is no %s, and %s is a pickle, which can execute arbitrary code and is not loaded; save the adapter again with %s",
				name, pickle, saveCall)
		}
	}
	return tensors, err
}
