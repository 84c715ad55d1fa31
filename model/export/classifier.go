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

// checkHead returns an error if tensors are not the head of a model for a task.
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

// headTask returns the task and the labels of a head from PEFT. As in transformers, a
// head with one output is a regression's, and labels without names are numbered. named is the
// task that the adapter's configuration names.
func headTask(named tasks.Task, head []safetensors.Tensor) (task tasks.Task, labels []string, err error) {
	if err := checkHead(tasks.SeqCls, head); err != nil {
		return "", nil, err
	}
	n := lastLayer(head).Shape[0]
	if n == 1 && named != tasks.TokenCls {
		return tasks.Regression, nil, nil
	}
	for i := range n {
		labels = append(labels, fmt.Sprintf("LABEL_%d", i))
	}
	if named == tasks.TokenCls {
		return named, labels, nil
	}
	return tasks.SeqCls, labels, nil
}

// settingsOn returns the adapter's settings on the base model in dir. PEFT's format has no names of labels, and does not
// say whether a text has one label or several. So without our metadata a base with a head of the same kind and size
// decides, as in transformers.
func (a AdapterInfo) settingsOn(dir string) Settings {
	var base nn.Head
	config, _ := bounded.ReadFile(filepath.Join(dir, configFile), bounded.Config) // whoever loads the model reports an error
	if json.Unmarshal(config, &base) != nil || a.BaseSHA256 != "" || !a.TaskType.HasClasses() {
		return a.Settings
	}
	if task := base.HeadTask(); task.HF().Class == a.TaskType.HF().Class && base.Outputs() == len(a.Labels) &&
		sameLabels(a.Labels, base.Classes()) {
		a.TaskType, a.Labels = task, base.Classes()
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

// lastLayer returns a tensor of a head's last layer, which has a row for each output.
// RoBERTa's is classifier.out_proj, after classifier.dense; DistilBERT's is classifier,
// after pre_classifier.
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

// className returns transformers' class for a model_type and a purpose.
func className(modelType, purpose string) (string, error) {
	family, ok := families.ByModelType[modelType]
	if !ok {
		return "", fmt.Errorf("config.json: model_type is %q, which is not supported %s", modelType, purpose)
	}
	return family.ClassFor(purpose)
}

// setTask adapts a base model's configuration to a task, as transformers reads it: the class
// and, for a classifier, labels by number, numbers by label, and the kind of loss.
func setTask(config map[string]json.RawMessage, settings Settings) error {
	var modelType string
	_ = json.Unmarshal(config["model_type"], &modelType) // className returns the error
	purpose := "ForMaskedLM"
	values := map[string]any{}
	if family, ok := families.ByModelType[modelType]; ok {
		purpose = family.Heads[0]
	}
	for _, key := range []string{"id2label", "label2id", "num_labels", "_num_labels", "problem_type"} { // of the base model's head
		delete(config, key)
	}
	if !settings.TaskType.PredictsTokens() {
		purpose = settings.TaskType.HF().Class
	}
	if labels := writerFor(settings.TaskType).labels; labels != nil {
		names := map[string]string{}
		numbers := map[string]int{}
		for i, label := range labels(settings) {
			names[strconv.Itoa(i)] = label
			numbers[label] = i
		}
		values["id2label"], values["label2id"] = names, numbers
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
		config[key], _ = json.Marshal(value) // names and numbers are always valid
	}
	return nil
}

// setPadToken sets the token that pads rows in a classifier's configuration, if the base
// has none: transformers looks for the last token before it. It is the tokenizer's, or
// else the end of text, with which users of such models pad.
func setPadToken(config map[string]json.RawMessage, baseDir string) {
	if pad := string(config["pad_token_id"]); pad != "" && pad != "null" {
		return
	}
	if tok, err := model.OpenTokenizer(baseDir); err == nil { // the base may have no tokenizer
		if id, ok := tok.Padding(); ok {
			config["pad_token_id"] = json.RawMessage(strconv.Itoa(int(id)))
			return
		}
	}
	if eos, ok := config["eos_token_id"]; ok && eos[0] != '[' { // transformers refuses a list
		config["pad_token_id"] = eos
	}
}
