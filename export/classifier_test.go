package export

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"carillon/internal/safetensors"
	"carillon/job/tasks"
)

// The head's last layer has a row for each label, whatever comes before it.
func TestLabelsAreCountedByTheLastLayer(t *testing.T) {
	for _, tt := range []struct {
		head []safetensors.Tensor
		task tasks.Task
		n    int
	}{
		{[]safetensors.Tensor{{Name: "score.weight", Shape: []int{3, 32}}}, tasks.SeqCls, 3},
		{[]safetensors.Tensor{{Name: "classifier.bias", Shape: []int{3}}, {Name: "classifier.weight", Shape: []int{3, 32}}},
			tasks.SeqCls, 3},
		{
			[]safetensors.Tensor{{Name: "classifier.dense.bias", Shape: []int{32}}, {Name: "classifier.out_proj.bias", Shape: []int{3}}},
			tasks.SeqCls, 3,
		},
		{
			[]safetensors.Tensor{{Name: "classifier.dense.bias", Shape: []int{32}}, {Name: "classifier.out_proj.bias", Shape: []int{1}}},
			tasks.Regression, 0,
		},
		{[]safetensors.Tensor{{Name: "pre_classifier.bias", Shape: []int{32}}, {Name: "classifier.bias", Shape: []int{3}}},
			tasks.SeqCls, 3},
	} {
		for i := range tt.head {
			tt.head[i].Name = peftPrefix + tt.head[i].Name
		}
		if task, labels, err := headTask(tasks.SeqCls, tt.head); err != nil || task != tt.task || len(labels) != tt.n {
			t.Errorf("%v is %s with %d labels, want %s with %d", tt.head, task, len(labels), tt.task, tt.n)
		}
	}
}

// An encoder's configuration names the class for its task.
func TestAnEncodersClassFollowsItsTask(t *testing.T) {
	for _, tt := range []struct {
		family string
		task   tasks.Task
		want   string
	}{
		{"bert", tasks.MaskedLM, `["BertForMaskedLM"]`}, {"roberta", tasks.MaskedLM, `["RobertaForMaskedLM"]`},
		{"distilbert", tasks.Regression, `["DistilBertForSequenceClassification"]`},
	} {
		config := map[string]json.RawMessage{"model_type": json.RawMessage(`"` + tt.family + `"`)}
		err := setTask(config, Settings{TaskType: tt.task})
		if err != nil || string(config["architectures"]) != tt.want {
			t.Errorf("%s for %s is %s, want %s; %v", tt.family, tt.task, config["architectures"], tt.want, err)
		}
	}
}

// PEFT's adapters have no names of labels.
func TestTheBaseNamesTheLabelsOfAForeignAdapter(t *testing.T) {
	const names = `, "id2label": {"0": "a", "1": "b"}}`
	for _, tt := range []struct{ config, hash, want string }{
		{`{"architectures": ["BertForSequenceClassification"]` + names, "", "seq_cls [a b]"},
		{
			`{"architectures": ["BertForSequenceClassification"], "problem_type": "multi_label_classification"` + names, "",
			"multi_label [a b]",
		},
		{`{"architectures": ["BertForSequenceClassification"]` + names, "ours", "seq_cls [LABEL_0 LABEL_1]"},
		{`{"architectures": ["BertForTokenClassification"]` + names, "", "seq_cls [LABEL_0 LABEL_1]"},
		{`{"architectures": ["BertModel"]` + names, "", "seq_cls [LABEL_0 LABEL_1]"},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, configFile), []byte(tt.config), 0o644); err != nil {
			t.Fatal(err)
		}

		info := AdapterInfo{BaseSHA256: tt.hash, TaskType: tasks.SeqCls, Labels: []string{"LABEL_0", "LABEL_1"}}
		spec := info.settingsOn(dir)
		if got := fmt.Sprint(spec.TaskType, " ", spec.Labels); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.config, got, tt.want)
		}
	}
}
