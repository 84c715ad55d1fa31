package translate

import (
	"cmp"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"carillon/job"
)

// Files looks into the files that a recipe names.
type Files interface {
	// Survey adds all records of a dataset on this machine to s. It adds none of a Hub dataset.
	Survey(d job.Dataset, s *Survey)
	// SpecialToken returns the text of a base model's token for a role such as eos_token, or "" if it has none.
	SpecialToken(base, role string) (string, error)
	// QueryValueModules returns the names of a base model's query and value projections, which are PEFT's default targets.
	QueryValueModules(base string) ([]string, error)
}

// Survey counts the fields of records.
type Survey struct {
	PlainText bool // a file has no fields, only text

	records         int
	present, filled map[string]int // records with the field, and with something in it
}

// Add counts a record.
func (s *Survey) Add(fields map[string]any) {
	s.records++
	if s.present == nil {
		s.present, s.filled = map[string]int{}, map[string]int{}
	}
	for name, value := range fields {
		s.present[name]++
		if list, isList := value.([]any); value != nil && value != "" && value != "[]" && (!isList || len(list) > 0) {
			s.filled[name]++
		}
	}
}

// textFile matches the names of files that both programs read line by line.
var textFile = regexp.MustCompile(`(?i)\.txt(\.gz|\.zst)?$`)

// survey looks at the files of a dataset.
func (s *section) survey(dsType string, paths ...string) {
	for _, path := range paths {
		if dsType == "text" || dsType == "" && textFile.MatchString(path) {
			s.data.PlainText = true
		} else {
			s.files.Survey(job.Dataset{Path: path, DsType: dsType}, &s.data)
		}
	}
}

// keepPath keeps the path of a dataset, unless its files would give other examples here. unread are the fields
// that Carillon reads whenever records have them, and the other program does not, each with what to do.
func (k key) keepPath(path any, unread map[string]string) Note {
	if k.data.PlainText {
		return refused("each line of a text file is a record there, but here the file is one text; " +
			"expected JSON lines, such as those of: jq -Rc '{text: .}' FILE")
	}
	names := slices.Sorted(maps.Keys(unread))
	for _, name := range names {
		if k.data.filled[name] > 0 && (name != "context" || k.data.present["input"] == 0) { // context stands in for input
			return refused("its field %s is used here, but not there; %s", name, unread[name])
		}
	}
	if k.data.records == 0 && len(names) > 0 {
		return k.keep("path", path, "not inspected; only Carillon would use these fields: "+strings.Join(names, ", "))
	}
	return k.keep("path", path, "")
}

// surveyAxolotl looks at the files of one of Axolotl's datasets.
func (s *section) surveyAxolotl() {
	path, dsType := textOf(s.from["path"]), textOf(s.from["ds_type"])
	if isOff(s.from["data_files"]) {
		s.survey(dsType, path)
		return
	}
	if path == "text" {
		dsType = cmp.Or(dsType, path)
	}
	for _, file := range listOf(s.from["data_files"]) {
		s.survey(dsType, textOf(file))
	}
}

// namesFiles reports whether a dataset is single files, which have no splits.
func (s *section) namesFiles() bool {
	info, err := os.Stat(textOf(s.from["path"]))
	return err == nil && info.Mode().IsRegular() || !isOff(s.from["data_files"]) ||
		s.from["file_name"] != nil && isOff(s.from["hf_hub_url"])
}

// specialToken accepts a token that the base model has in that role anyway.
func specialToken(k key) Note {
	switch own, err := k.files.SpecialToken(k.axolotlBase(), k.name); {
	case err != nil:
		return refused("the base model's tokenizer cannot be read (%v); remove the key if it has this token", err)
	case own == "" || own != k.value:
		return refused("the tokens are those of the base model, which has %q; remove the key, or change the base model's tokenizer", own)
	}
	return harmless("the base model has the same")
}
