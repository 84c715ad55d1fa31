package translate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// pretrains reports whether LLaMA-Factory trains on plain texts.
func (r *recipe) pretrains() bool { return r.top.from["stage"] == "pt" }

func stage(k key) Note {
	switch {
	case k.pretrains():
		return partOf("datasets[0].type")(k)
	case k.value == "sft":
		return harmless("it is the default")
	}
	return refused("%s; expected sft or pt", supervised)
}

func notInPretraining(do rule) rule {
	return func(k key) Note {
		if k.pretrains() {
			return harmless("plain texts are not conversations")
		}
		return do(k)
	}
}

func packing(k key) Note {
	if k.pretrains() || isOff(k.value) {
		return k.keep("sample_packing", k.value, "")
	}
	return k.keep("sample_packing", k.value, "as with neat_packing, the examples of a row do not see each other")
}

// dataDir returns the folder of dataset_info.json: beside the recipe, or else in the working directory, as in LLaMA-Factory.
func (r *recipe) dataDir() string {
	dir := cmp.Or(textOf(r.top.from["dataset_dir"]), "data")
	if beside := filepath.Join(filepath.Dir(r.path), dir); !filepath.IsAbs(dir) && exists(filepath.Join(beside, infoFile)) {
		return beside
	}
	return dir
}

const infoFile = "dataset_info.json"

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// readInfo returns the entries of a dataset_info.json by their names.
func readInfo(path string) (entries map[string]values, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &entries); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return entries, nil
}

// listed translates the names of datasets, with their entries in dataset_info.json.
func listed(here string) rule {
	return func(k key) Note {
		path := filepath.Join(k.dataDir(), infoFile)
		entries, err := readInfo(path)
		if err != nil {
			return refused("%v; set dataset_dir to the folder of %s", err, infoFile)
		}
		var all []values
		for i, name := range namesOf(k.value) {
			if entries[name] == nil {
				return refused("%s does not list %s", path, name)
			}
			entry := k.dataset("dataset", fmt.Sprintf("%s[%s]", k.name, name), fmt.Sprintf("%s[%d]", here, i), entries[name])
			all = append(all, entry.translateEntry())
		}
		if here == "datasets" {
			k.weigh(all)
		}
		return k.keep(here, all, "")
	}
}

// formats are the types of datasets, by LLaMA-Factory's formatting.
var formats = map[string]string{"alpaca": "instruction", "sharegpt": "sharegpt", "openai": "messages"}

// translateEntry returns the dataset of an entry of dataset_info.json.
func (s *section) translateEntry() values {
	s.to["type"] = formats[cmp.Or(textOf(s.from["formatting"]), "alpaca")]
	if s.pretrains() {
		s.to["type"] = "completion"
	}
	if s.namesFiles() {
		s.survey("", s.filePath())
	}
	s.translate()
	if first := s.top.from["max_samples"]; !isOff(first) {
		s.keepFirst(first)
	}
	if s.pretrains() && s.to["field_text"] == nil {
		s.to["field_text"] = "instruction" // the default of the column prompt
	}
	return s.to
}

func formatting(k key) Note {
	if k.pretrains() {
		return only("alpaca", "stage pt trains on plain texts")(k)
	}
	return oneOf("type", formats, "the formatting is unknown")(k)
}

func otherSource(k key) Note {
	if k.name != "folder" && k.from["hf_hub_url"] != nil {
		return harmless("hf_hub_url decides")
	}
	return refused("data comes from files, or is a whole dataset of the Hugging Face Hub; download it, and name it in file_name")
}

// column translates the name of a column to the key for the dataset's type.
func column(byType map[string]string) rule {
	return ifOn(func(k key) Note {
		if here := byType[textOf(k.to["type"])]; here != "" {
			return k.keep(here, k.value, "")
		}
		return harmless("this kind of data has no such column")
	})
}

// fixedColumn accepts a column whose name no key of a recipe changes.
func fixedColumn(k key) Note {
	return notInPretraining(only(k.name, "this column has a fixed name here, so rename it in the data"))(k)
}

// usualColumns are the fields that Carillon reads whenever records have them, and the columns that make LLaMA-Factory do so.
var usualColumns = []struct{ field, column, onlyType string }{
	{"input", "query", "instruction"}, {"context", "query", "instruction"}, {"history", "history", "instruction"},
	{"system", "system", ""}, {"tools", "tools", ""},
}

// unnamedColumns returns the usualColumns that an entry does not name, each with what to do.
func (s *section) unnamedColumns() map[string]string {
	columns, named := s.from["columns"].(values)
	if !named && (s.data.present["input"] > 0 || s.data.records == 0) {
		columns = values{"query": "input"} // a default only if no column is named
	}
	unnamed := map[string]string{}
	for _, c := range usualColumns {
		if columns[c.column] == nil && !s.pretrains() && (c.onlyType == "" || s.to["type"] == c.onlyType) {
			unnamed[c.field] = fmt.Sprintf("add %q: %q to the columns in %s, or remove the field", c.column, c.field, infoFile)
		}
	}
	return unnamed
}

// filePath returns the path of an entry's file.
func (s *section) filePath() string {
	name := fmt.Sprint(s.from["file_name"])
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(s.dataDir(), name)
}

func fileName(k key) Note { return k.keepPath(k.filePath(), k.unnamedColumns()) }

// toolsColumn accepts tools only with the base model's own chat template: the others here do not write them as there.
func toolsColumn(k key) Note {
	name := textOf(k.top.from["template"])
	if hasTools := k.data.records == 0 || k.data.filled[k.text()] > 0; hasTools && name != "" && !k.isOwnTemplate(name) {
		return refused(
			"template %s cannot render tools here; remove the key template to use the base model's own, which must support tools",
			name)
	}
	return fixedColumn(k)
}

// keepFirst makes a dataset use only its first n records. Of a slice it can only take a sample.
func (s *section) keepFirst(n any) {
	split := cmp.Or(textOf(s.to["split"]), "train")
	if isSlice(split) {
		s.to["limit"] = n
		return
	}
	s.to["split"] = fmt.Sprintf("%s[:%v]", split, n)
}
