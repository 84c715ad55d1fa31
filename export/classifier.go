package export

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"carillon/families"
	"carillon/internal/bounded"
	"carillon/internal/safetensors"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model"
	"carillon/nn"
)

// checkHead returns an error if the head is missing, malformed, or present although the task has none.
func checkHead(task tasks.Task, head []safetensors.Tensor) error {
	switch {
	case task.HasHead() && len(head) == 0:
		return fmt.Errorf("the adapter of a classifier has no tensor of its head (%s%s.weight)", peftPrefix, methods.HeadModules[1])
	case !task.HasHead() && len(head) > 0:
		return fmt.Errorf("tensor %q belongs to a classifier's head, but the adapter is for another task", head[0].Name)
	}

	for _, t := range head {
		if len(t.Shape) == 0 || t.Shape[0] < 1 {
			return fmt.Errorf("tensor %q has shape %v; expected one row for each label", t.Name, t.Shape)
		}
	}
	return nil
}

// headTask infers the task and the labels from the shape of a head. As in transformers, one output means regression,
// and the labels are LABEL_0, LABEL_1 and so on. configTask is the task in the adapter's configuration.
func headTask(configTask tasks.Task, head []safetensors.Tensor) (task tasks.Task, labels []string, err error) {
	if err := checkHead(tasks.SeqCls, head); err != nil {
		return "", nil, err
	}

	n := lastLayer(head).Shape[0]
	if n == 1 && configTask != tasks.TokenCls {
		return tasks.Regression, nil, nil
	}

	for i := range n {
		labels = append(labels, fmt.Sprintf("LABEL_%d", i))
	}
	if configTask == tasks.TokenCls {
		return configTask, labels, nil
	}
	return tasks.SeqCls, labels, nil
}

// settingsOn completes the adapter's settings from the base model in dir. PEFT's format stores neither the names of
// the labels nor whether the task is multi-label. An adapter without carillon.json therefore inherits both from the
// base model, as in transformers. This applies only if the two heads have the same kind and size.
func (a AdapterInfo) settingsOn(dir string) Settings {
	// An unreadable configuration is reported when the model is loaded.
	var base nn.Head
	config, _ := bounded.ReadFile(filepath.Join(dir, configFile), bounded.Config)
	if json.Unmarshal(config, &base) != nil {
		return a.Settings
	}

	hasMetadata := a.BaseSHA256 != ""
	if hasMetadata || !a.TaskType.HasClasses() {
		return a.Settings
	}

	task := base.HeadTask()
	sameHead := task.HF().Class == a.TaskType.HF().Class && base.Outputs() == len(a.Labels)
	if sameHead && sameLabels(a.Labels, base.Classes()) {
		a.TaskType = task
		a.Labels = base.Classes()
	}
	return a.Settings
}

// splitHead splits off the tensors of a classifier's head.
func splitHead(tensors []safetensors.Tensor) (head, rest []safetensors.Tensor) {
	for _, t := range tensors {
		if methods.InHead(t.Name) {
			head = append(head, t)
		} else {
			rest = append(rest, t)
		}
	}
	return head, rest
}

// lastLayer returns a tensor of a head's last layer, whose first dimension is the number of outputs. Some heads have
// two layers: classifier.dense and classifier.out_proj in RoBERTa, pre_classifier and classifier in DistilBERT.
func lastLayer(head []safetensors.Tensor) safetensors.Tensor {
	for _, module := range []string{".classifier.out_proj.", ".classifier.", ".score."} {
		for _, t := range head {
			if strings.Contains("."+t.Name, module) {
				return t
			}
		}
	}
	return head[0]
}

// className returns transformers' class for a model_type. purpose is the suffix of the class, such as ForMaskedLM.
func className(modelType, purpose string) (string, error) {
	family, ok := families.ByModelType[modelType]
	if !ok {
		return "", fmt.Errorf("config.json: model_type is %q, which is not supported %s", modelType, purpose)
	}
	return family.ClassFor(purpose)
}

// setTask adapts a base model's configuration to a task. It sets architectures and, for a classifier, id2label,
// label2id and problem_type.
func setTask(config map[string]json.RawMessage, settings Settings) error {
	var modelType string
	_ = json.Unmarshal(config["model_type"], &modelType) // className reports an invalid type.

	var purpose string
	family, isKnownFamily := families.ByModelType[modelType]
	switch {
	case !settings.TaskType.PredictsTokens():
		purpose = settings.TaskType.HF().Class
	case isKnownFamily:
		purpose = family.Heads[0] // the language model
	default:
		purpose = "ForMaskedLM"
	}

	// Remove the entries that describe the base model's head.
	for _, key := range []string{"id2label", "label2id", "num_labels", "_num_labels", "problem_type"} {
		delete(config, key)
	}

	values := map[string]any{}

	if labels := writerFor(settings.TaskType).labels; labels != nil {
		names := map[string]string{}
		numbers := map[string]int{}
		for i, label := range labels(settings) {
			names[strconv.Itoa(i)] = label
			numbers[label] = i
		}

		values["id2label"] = names
		values["label2id"] = numbers
		if problem := settings.TaskType.HF().ProblemType; problem != "" {
			values["problem_type"] = problem
		}
	}

	architecture, err := className(modelType, purpose)
	if err != nil {
		return err
	}
	values["architectures"] = []string{architecture}

	for key, value := range values {
		config[key], _ = json.Marshal(value) // Strings and integers always encode.
	}
	return nil
}

// setPadToken sets pad_token_id in a classifier's configuration if the base model has none. transformers classifies
// a text by its last token, and needs that id to find the token in a padded batch. setPadToken uses the tokenizer's
// pad token, or else the end-of-text token, with which such models are usually padded.
func setPadToken(config map[string]json.RawMessage, baseDir string) {
	if pad := string(config["pad_token_id"]); pad != "" && pad != "null" {
		return
	}

	// The base model may have no tokenizer.
	if tok, err := model.OpenTokenizer(baseDir); err == nil {
		if id, ok := tok.Padding(); ok {
			config["pad_token_id"] = json.RawMessage(strconv.Itoa(int(id)))
			return
		}
	}

	// eos_token_id may be a list of tokens, which transformers would reject as pad_token_id. Use only a single id.
	if eos, ok := config["eos_token_id"]; ok && eos[0] != '[' {
		config["pad_token_id"] = eos
	}
}
