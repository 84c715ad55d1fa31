package schema

import (
	"slices"

	"carillon/data/records"
)

// IsAnswerField reports whether datasets for question answering list alternative answers in a field of this name. Under another
// name, a list may as well hold the sentences of one answer.
func IsAnswerField(name string) bool {
	return name == records.AnswerField || name == "answers" || name == "answers.text"
}

// findReferences returns the acceptable answers of a record that lists them, or nil. An empty list gives one empty answer.
func (p *rowParser) findReferences() (references []string) {
	generates := slices.Contains([]string{TypePromptCompletion, TypeAlpaca, TypeInstruction, TypeSeq2Seq}, p.typ)
	if !generates || !IsAnswerField(p.Output()) {
		return nil
	}
	if p.row.Answers != nil {
		return p.row.Answers
	}

	value, _ := records.LookUp(p.row.Fields, p.Output())
	items, isList := value.([]any)
	if isList && len(items) == 0 {
		return []string{""}
	}

	for _, item := range items {
		if records.Text(item) == "" && item != "" {
			return nil // The items are messages or tool calls.
		}
		references = append(references, records.Text(item))
	}
	return references
}

// hasReferences reports whether a part of the example is the first of the record's acceptable answers.
func (p *rowParser) hasReferences(key string) bool {
	return p.references != nil && slices.Contains(outputKeys, key)
}

// IsUnanswerable reports whether the example is a question whose right answer is the empty text, as in SQuAD 2.0.
func (x Example) IsUnanswerable() bool { return slices.Equal(x.References, []string{""}) }
