package translate

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"

	"carillon/job"
)

// dataset returns the section of a dataset in a key's list. here is its place in the result.
func (k key) dataset(kind, at, here string, from values) *section {
	return &section{recipe: k.recipe, kind: kind, at: at, line: k.lineNumber(), from: from, to: values{}, here: here}
}

// keepList writes the datasets of a list whose keys have their own notes.
func (k key) keepList(here string, all []values) Note {
	if n := k.keep(here, all, ""); n.Fate == Refused {
		return n
	}
	return opened
}

// datasets translates a list of Axolotl's datasets.
func datasets(k key) Note {
	if i := slices.IndexFunc(listOf(k.value), func(item any) bool { d, _ := item.(values); return d["path"] == nil }); i >= 0 {
		return refused("item %d has no path; expected keys such as path and type", i+1)
	}
	var all []values
	for i, item := range listOf(k.value) {
		from := item.(values)
		s := k.dataset("datasets", fmt.Sprintf("%s[%d]", k.name, i), fmt.Sprintf("%s[%d]", k.name, len(all)), from)
		s.surveyAxolotl()
		s.translate()
		all = append(all, s.forEachFile()...)
	}
	return k.keepList(k.name, all)
}

// forEachFile returns the translated dataset, or a copy for each of its data_files.
func (s *section) forEachFile() (all []values) {
	if isOff(s.from["data_files"]) {
		return []values{s.to}
	}
	for _, file := range listOf(s.from["data_files"]) {
		d := maps.Clone(s.to)
		d["path"] = file
		all = append(all, d)
	}
	return all
}

func datasetPath(k key) Note {
	var unread map[string]string
	if k.from["type"] == "alpaca" {
		const advice = "remove it from the data, or write the prompt as a type with the keys format and field_instruction"
		unread = map[string]string{"system": advice, "context": advice, "history": advice}
	}
	return k.keepPath(withRevision(k.value, k.from["revision"]), unread)
}

// dataFiles accepts files of this machine: path is then a folder, or a file format as in load_dataset.
func dataFiles(k key) Note {
	path, files := textOf(k.from["path"]), listOf(k.value)
	info, err := os.Stat(path)
	switch {
	case slices.ContainsFunc(files, func(f any) bool { return textOf(f) == "" }):
		return refused("expected a file or a list of files")
	case (err != nil || !info.IsDir()) && !slices.Contains([]string{"json", "csv", "parquet", "text"}, path):
		return refused(
			"path %s is not a local folder, and single files are not fetched from the Hub; download them, and name their folder in path",
			path)
	case len(files) > 1 && isSlice(textOf(k.from["split"])):
		return refused("each file becomes a dataset, so no slice can span them; use one pattern, such as data/*.jsonl")
	}
	return partOf("path")(k)
}

var splitName = regexp.MustCompile(`^[\w.-]+(\[(?:-?\d+%?)?:(?:-?\d+%?)?\])?$`)

func isSlice(split string) bool {
	m := splitName.FindStringSubmatch(split)
	return m != nil && m[1] != ""
}

func split(k key) Note {
	switch {
	case k.value == "train":
		return harmless("it is the default")
	case !splitName.MatchString(k.text()):
		return refused("expected one split, or a slice of it such as train[:10%%]; list a dataset twice for two")
	case k.namesFiles() && !isSlice(k.text()):
		return harmless("files have no splits")
	case k.namesFiles():
		return k.keep("split", "train"+splitName.FindStringSubmatch(k.text())[1], "")
	}
	return k.keep("split", k.text(), "")
}

// datasetTypes are Axolotl's types whose prompts are the same here.
var datasetTypes = map[string]string{"alpaca": "alpaca", "chat_template": "messages", "completion": "completion"}

func datasetType(k key) Note {
	if _, isOwn := k.value.(values); isOwn {
		return promptFormat(k)
	}
	if k.value == "sharegpt" {
		return shareGPT(k)
	}
	return oneOf("type", datasetTypes,
		"this prompt format is not known here, but type can have the keys format, field_instruction and field_output")(k)
}

// role accepts the names that data has for a role, if they stand for the same one here.
func role(want string) rule {
	return func(k key) Note {
		for _, name := range namesOf(k.value) {
			if here := job.Roles[name]; here != want {
				return refused("%s is %s here; rename it to %s in the data", name, cmp.Or(here, "no role"), want)
			}
		}
		return harmless("the names are known")
	}
}
