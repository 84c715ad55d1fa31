// Package sentence reads and writes the files in which sentence-transformers describes an embedding model. They
// list the modules that follow the transformer, and the prompts that are prepended to the input texts.
//
// A model is a Transformer, a Pooling, any number of Dense layers, and optionally Normalize. Any other module, order or option
// is an error, because ignoring it would give wrong embeddings.
package sentence

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/nn"
)

// Modules describes an embedding model. It is empty for a model without the files of sentence-transformers.
type Modules struct {
	Pooling       string            `json:"-"` // a key of nn.Poolings
	Dense         []Dense           `json:"-"`
	HasClassifier bool              `json:"-"`       // whether a Classifier is stored with the model
	Prompts       map[string]string `json:"prompts"` // texts that go before an input, by name
	DefaultPrompt string            `json:"default_prompt_name"`
	LowerCase     bool              `json:"do_lower_case"`
}

// module is an entry of modules.json.
type module struct {
	Path string `json:"path"`
	Type string `json:"type"` // class name, qualified with its Python package
}

func (m module) class() string {
	if !strings.HasPrefix(m.Type, "sentence_transformers.") {
		return m.Type
	}
	return m.Type[strings.LastIndex(m.Type, ".")+1:]
}

var supportedOrder = regexp.MustCompile(`^Transformer(, Pooling(, Dense)*(, Normalize)?)?$`)

// Read reads the modules of the model in dir, without the weights of its Dense layers.
func Read(dir string) (m Modules, err error) {
	if err := m.read(dir); err != nil {
		return m, fmt.Errorf("embedding model %s: %w", hub.Portable(dir), err)
	}
	return m, nil
}

// ReadWith reads the modules of the model in dir, and overrides the pooling mode. If pooling is "", the model's
// own mode is kept, and defaults to "mean".
func ReadWith(dir, pooling string) (Modules, error) {
	m, err := Read(dir)

	// The pooling mode is set even if Read has failed.
	ownPooling := m.Pooling
	m.Pooling = cmp.Or(pooling, ownPooling, "mean")
	if err != nil {
		return m, err
	}

	if modeKeys[m.Pooling] == "" {
		return m, fmt.Errorf("pooling: %q is unknown; expected one of %q", m.Pooling, slices.Sorted(maps.Keys(modeKeys)))
	}
	if m.Dense != nil && m.Pooling != ownPooling {
		return m, fmt.Errorf("pooling: %s; the model's Dense layers expect %s", m.Pooling, ownPooling)
	}

	// Prepare an empty text, only to check that default_prompt_name refers to a prompt that exists.
	_, err = m.Prepare("", "")
	return m, err
}

func (m *Modules) read(dir string) error {
	if err := checkOptions(dir); err != nil {
		return err
	}

	var list []module
	for file, into := range map[string]any{hub.ModulesFile: &list, hub.PromptsFile: m, hub.TransformerFile: m} {
		if err := bounded.ReadOptionalConfig(filepath.Join(dir, file), into); err != nil {
			return err
		}
	}
	m.HasClassifier = HasClassifier(dir)

	// Without modules.json, the model may still have a pooling configuration.
	if list == nil {
		err := m.readPooling(dir, hub.PoolingFile)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}

	var classes []string
	for _, entry := range list {
		classes = append(classes, entry.class())
	}
	if order := strings.Join(classes, ", "); !supportedOrder.MatchString(order) {
		return fmt.Errorf("%s lists %.200s; expected Transformer, Pooling, and optionally Dense and Normalize", hub.ModulesFile, order)
	}

	// Skip the first module, which is the Transformer.
	for _, entry := range list[1:] {
		if err := m.readModule(dir, entry); err != nil {
			return err
		}
	}
	return nil
}

// otherOptions lists the keys that the configuration files of sentence-transformers may have besides the fields of
// Modules. Harmless keys may have any value, and Neutral keys only the values given here. For example, modality_config
// must not list the modality "message", with which sentence-transformers would apply the chat template to each text.
var otherOptions = nn.Keys{
	Harmless: "max_seq_length similarity_fn_name unpad_inputs",
	Neutral: `transformer_task="feature-extraction" module_output_name="token_embeddings" truncate_dim=null processing_kwargs={}|null
		modality_config={"text":{"method":"forward","method_output_name":"last_hidden_state"}}
		model_args={} tokenizer_args={} config_args={}`,
}

func checkOptions(dir string) error {
	for _, file := range []string{hub.PromptsFile, hub.TransformerFile} {
		// A read error is ignored here, because the caller reads the same file next, and reports the error then.
		var options nn.Fields
		_ = bounded.ReadJSON(filepath.Join(dir, file), bounded.Config, &options)

		var problems nn.ConfigCheck
		problems.Keys(options, nn.FieldsOf(Modules{}), otherOptions)
		if err := problems.Err(); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
	}
	return nil
}

// HasHead reports whether the model in dir lists a Dense module. It also works for models that Read rejects.
func HasHead(dir string) bool {
	// The error is ignored, because most models have no such file.
	var list []module
	_ = bounded.ReadJSON(filepath.Join(dir, hub.ModulesFile), bounded.Config, &list)
	return slices.ContainsFunc(list, func(m module) bool { return m.class() == "Dense" })
}

func (m *Modules) readModule(dir string, entry module) error {
	file := entry.Path + "/config.json"
	switch {
	case entry.class() == "Normalize", entry.Path == hub.ClassifierDir:
		return nil
	case !hub.IsModuleFile(file):
		return fmt.Errorf("%s has the path %.80q; expected one such as 2_Dense", hub.ModulesFile, entry.Path)
	case entry.class() == "Pooling":
		return m.readPooling(dir, file)
	}

	d, err := readDense(dir, entry.Path)
	m.Dense = append(m.Dense, d)
	return err
}

func (m *Modules) readPooling(dir, file string) (err error) {
	var keys map[string]any
	if err := bounded.ReadJSON(filepath.Join(dir, file), bounded.Config, &keys); err != nil {
		return err
	}

	hasPrompt := slices.ContainsFunc(slices.Collect(maps.Values(m.Prompts)), func(p string) bool { return p != "" })
	if keys["include_prompt"] == false && hasPrompt {
		return fmt.Errorf("%s: include_prompt is false, which is not supported", file)
	}

	if m.Pooling, err = poolingOf(keys); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

// modeNames translates the pooling modes of sentence-transformers to keys of nn.Poolings, such as mean_tokens to mean.
var modeNames = strings.NewReplacer("_tokens", "", "_token", "", "token", "")

// poolingOf returns the pooling mode in the config.json of a Pooling module. Old files contain
// "pooling_mode_mean_tokens": true, and new files contain "pooling_mode": "mean".
func poolingOf(keys map[string]any) (string, error) {
	var modes []string
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if mode, ok := strings.CutPrefix(key, "pooling_mode_"); ok && keys[key] == true {
			modes = append(modes, mode)
		}
	}
	if named := keys["pooling_mode"]; named != nil {
		// The value is a name or a list of names.
		modes = strings.Fields(strings.Trim(fmt.Sprint(named), "[]"))
	}

	pooling := modeNames.Replace(strings.Join(modes, " "))
	if _, ok := nn.Poolings[pooling]; !ok || pooling == nn.NoPooling {
		return "", fmt.Errorf("the pooling modes are %q; expected one of %q", modes, slices.Sorted(maps.Keys(nn.Poolings)))
	}
	return pooling, nil
}

// Prepare returns a text as the model reads it, with the named prompt before it. An empty name selects the default
// prompt, if there is one.
func (m Modules) Prepare(promptName, text string) (string, error) {
	promptName = cmp.Or(promptName, m.DefaultPrompt)
	prompt, ok := m.Prompts[promptName]
	if !ok && promptName != "" {
		return "", fmt.Errorf("the model has no prompt %.40q; it has %q", promptName, slices.Sorted(maps.Keys(m.Prompts)))
	}
	return job.Prompts{LowerCase: m.LowerCase}.Apply(prompt, text), nil
}

// Roles returns the prompts for queries, for documents and for other texts. sentence-transformers applies them in
// its methods encode_query, encode_document and encode.
func (m Modules) Roles() job.Prompts {
	p := m.Prompts
	return job.Prompts{
		Query:     p["query"],
		Document:  cmp.Or(p["document"], p["passage"], p["corpus"]),
		Default:   p[m.DefaultPrompt],
		LowerCase: m.LowerCase,
	}
}

// WithPrompts returns a copy of m with the prompts p instead of the model's own. If the recipe has set no prompts
// (p.Custom is false), it returns m unchanged.
func (m Modules) WithPrompts(p job.Prompts) Modules {
	if !p.Custom {
		return m
	}

	m.Prompts = map[string]string{"query": p.Query, "document": p.Document}
	switch p.Default {
	case "":
		m.DefaultPrompt = ""
	case p.Query:
		m.DefaultPrompt = "query"
	default:
		m.DefaultPrompt = "document"
	}
	return m
}
