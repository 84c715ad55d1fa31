package exportdir

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"carillon/internal/bounded"
)

// Earlier programs wrote verify.json only after they had evaluated an export, and did not lock their temporary
// directories. This file recognizes what they left if they were stopped before that, so that such a run can be resumed.

// oldCompanions are the files that those programs wrote beside the weights of an adapter or a model.
const oldCompanions = `(carillon|added_tokens|chat_template|special_tokens_map|tokenizer|tokenizer_config|vocab|generation_config|` +
	`(video_)?preprocessor_config|processor_config|modules|config_sentence_transformers|sentence_bert_config)\.json|` +
	`chat_template\.jinja|(merges|vocab)\.txt|(spiece|tokenizer)\.model|additional_chat_templates/[^/]+\.jinja|` +
	`(\d+_Pooling|\d+_Dense|classifier)/(config\.json|model\.safetensors)`

// oldFiles matches the files of each kind. A GGUF file and a Modelfile are not among them, because they may be the user's.
var oldFiles = map[Kind]*regexp.Regexp{
	Adapter: regexp.MustCompile(`^((adapter|head)_config\.json|(adapter_model|adapter|model_head)\.safetensors|` + oldCompanions + `)$`),
	Model: regexp.MustCompile(
		`^(config\.json|model(-\d{5}-of-\d{5})?\.safetensors|model\.safetensors\.index\.json|` + oldCompanions + `)$`),
	Classifier: regexp.MustCompile(`^feature\.(json|safetensors)$`),
}

// checkOldExport returns an error unless the named files in dir, which has no verify.json, are such a program's export.
func checkOldExport(dir string, kind Kind, names []string) error {
	for _, name := range names {
		if !oldFiles[kind].MatchString(name) {
			return notExported(name)
		}
	}

	text, err := bounded.ReadFile(filepath.Join(dir, string(kind)), bounded.Config)
	if err != nil {
		return err
	}
	var config map[string]json.RawMessage
	if err := json.Unmarshal(text, &config); err != nil {
		return fmt.Errorf("%s: %w", kind, err)
	}

	// PEFT and transformers add their version when they save a directory again.
	isOurs := true
	switch kind {
	case Adapter:
		isOurs = config["peft_version"] == nil && hasOldFormatting(text, config)
	case Model:
		isOurs = config["transformers_version"] == nil && string(config["exported_by"]) == `"carillon"`
	case Classifier: // No other program writes this kind.
	}

	if !isOurs {
		return notExported(string(kind))
	}
	return nil
}

// hasOldFormatting reports whether text has sorted keys, an indent of two spaces and a final newline, which PEFT omits.
func hasOldFormatting(text []byte, config map[string]json.RawMessage) bool {
	var again bytes.Buffer
	e := json.NewEncoder(&again)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(config) == nil && bytes.Equal(again.Bytes(), text)
}

// oldCopyIdle is the time without a write after which an unlocked temporary directory counts as abandoned.
const oldCopyIdle = time.Hour

// removeOldCopies removes the temporary directories .NAME-NUMBER of exports to out. A user's backup may have such a name too, but
// it has a verify.json. Errors are ignored, because they do not affect the export.
func removeOldCopies(out string) {
	out = filepath.Clean(out)
	isCopy := regexp.MustCompile(`^\.(checkpoint|` + regexp.QuoteMeta(strings.ToValidUTF8(filepath.Base(out), "")) + `)-\d{9,10}$`)

	entries, _ := os.ReadDir(filepath.Dir(out))
	for _, e := range entries {
		dir := filepath.Join(filepath.Dir(out), e.Name())
		if e.IsDir() && isCopy.MatchString(e.Name()) && isAbandonedCopy(dir) {
			_ = os.RemoveAll(dir)
		}
	}
}

func isAbandonedCopy(dir string) bool {
	files, err := list(dir)
	if err != nil {
		return false
	}

	for name, info := range files {
		isExported := slices.ContainsFunc([]Kind{Adapter, Model, Classifier}, func(k Kind) bool { return oldFiles[k].MatchString(name) })
		if !isExported || time.Since(info.ModTime()) < oldCopyIdle {
			return false
		}
	}
	return len(files) > 0
}
