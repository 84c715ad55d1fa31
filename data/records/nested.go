package records

import (
	"bytes"
	"fmt"
	"slices"

	"carillon/data/ordered"
)

// nestings lists the known layouts in which one JSON object holds several examples. Only these layouts are flattened,
// because any other list may belong to a single example, as the messages of a conversation do.
var nestings = []struct {
	path     []string // the keys of the lists that lead to an example
	required string   // a JSON key that every example contains
}{
	{path: []string{"paragraphs", "qas"}, required: "question"}, // SQuAD's articles
	{path: []string{"qas"}, required: "question"},               // SQuAD's paragraphs
	{path: []string{"qas"}, required: "answers"},                // the same with other names, as in CMRC
	{path: []string{"instances"}, required: "output"},           // Self-Instruct
}

// startsNesting reports whether a field of this name may hold several examples.
func startsNesting(field string) bool {
	for _, n := range nestings {
		if n.path[0] == field {
			return true
		}
	}
	return false
}

// mayNest reports whether a JSON object may hold several examples, without parsing it.
func mayNest(object []byte) bool {
	for _, key := range nestedLists {
		if bytes.Contains(object, key) {
			return true
		}
	}
	return false
}

// nestedLists are the distinct keys of the innermost lists of the nestings, with their closing quotes.
var nestedLists = func() (keys [][]byte) {
	for _, n := range nestings {
		keys = append(keys, []byte(n.path[len(n.path)-1]+`"`))
	}
	return slices.CompactFunc(keys, bytes.Equal)
}()

// unnester flattens the records that match one of the nestings, so that each example becomes a record.
type unnester struct {
	rowReader
	waiting []Record
}

func (u *unnester) next() (Record, error) {
	if len(u.waiting) == 0 {
		r, err := u.rowReader.next()
		if err != nil {
			return r, err
		}

		u.waiting = unnest(r)
		if u.waiting == nil {
			// In a flat record, a plain list of answers may hold the options of a multiple-choice question.
			if _, isObject := r.Fields["answers"].(ordered.Object); isObject {
				r = withAnswerColumn(r)
			}
			return r, nil
		}
	}

	r := u.waiting[0]
	u.waiting = u.waiting[1:]
	return r, nil
}

// unnest returns one record for each example nested in r, or nil if r matches none of the known layouts.
func unnest(r Record) (all []Record) {
	for _, n := range nestings {
		if r.Fields[n.path[0]] == nil {
			continue
		}

		examples, ok := leaves(r.object(), n.path)
		if !ok || len(examples) == 0 || examples[0].Map()[n.required] == nil {
			continue
		}

		list := n.path[len(n.path)-1]
		r.File.note("each item of %q is a record, with the fields of the objects around it", list)
		for i, example := range examples {
			from := fmt.Sprintf("%s, item %d of %q", r.From, i+1, list)
			item := recordOf(example, from)
			item.File = r.File
			all = append(all, withAnswerColumn(item))
		}
		return all
	}
	return nil
}

// leaves flattens the nested lists along a path of JSON keys. Each result inherits the fields of the objects around
// it: with the path ["qas"], {context, qas: [{question}]} becomes [{context, question}]. ok is false if a key of the
// path does not hold a list of objects.
func leaves(object ordered.Object, path []string) (all []ordered.Object, ok bool) {
	if len(path) == 0 {
		return []ordered.Object{object}, true
	}

	items, isList := object.Map()[path[0]].([]any)
	if !isList {
		return nil, false
	}
	around := slices.DeleteFunc(slices.Clone(object), func(p ordered.Field) bool { return p.Key == path[0] })

	for _, item := range items {
		inner, isObject := item.(ordered.Object)
		if !isObject {
			return nil, false
		}

		below, ok := leaves(slices.Concat(around, inner), path[1:])
		if !ok {
			return nil, false
		}
		all = append(all, below...)
	}

	return all, true
}

// AnswerField is the field that has the first of Record.Answers.
const AnswerField = "answer"

// withAnswerColumn sets Answers and AnswerField, if a record has a question with "answers" as in SQuAD. These are objects with a
// text, or in Hugging Face's layout {text: [...], answer_start: [...]}. The field "answers" stays, because a template may use it.
func withAnswerColumn(r Record) Record {
	answers, ok := answersOf(r)
	if _, taken := r.Fields[AnswerField]; taken || !ok {
		return r
	}

	r.File.note(`the column "answer" has the text of the first of the "answers"`)
	if len(answers) == 0 {
		r.File.note("a question without answers is unanswerable: its right answer is the empty text")
		answers = []string{""}
	}

	r.Answers = answers
	r.Columns = append(slices.Clip(r.Names()), AnswerField)
	r.Fields[AnswerField] = answers[0]
	return r
}

func answersOf(r Record) (answers []string, ok bool) {
	value := r.Fields["answers"]
	if columns, isObject := value.(ordered.Object); isObject {
		value = columns.Map()["text"]
	}

	items, isList := value.([]any)
	if !isList {
		return nil, false
	}

	for _, item := range items {
		if span, isObject := item.(ordered.Object); isObject {
			item = span.Map()["text"]
		}
		answers = append(answers, Text(item))
	}
	return answers, true
}
