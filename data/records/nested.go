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

	outer    Record // the record that holds the examples
	list     string // the key of their list
	examples []leaf
	done     int // how many of them have been returned
}

func (u *unnester) next() (Record, error) {
	if u.done == len(u.examples) {
		r, err := u.rowReader.next()
		if err != nil {
			return r, err
		}

		u.outer = r
		u.done = 0
		u.examples, u.list = unnest(r)
		if u.examples == nil {
			// In a flat record, a plain list of answers may hold the options of a multiple-choice question.
			if _, isObject := r.Fields["answers"].(ordered.Object); isObject {
				r = withAnswerColumn(r)
			}
			return r, nil
		}
	}

	example := u.examples[u.done]
	u.done++

	r := recordOf(example.object(), fmt.Sprintf("%s, item %d of %q", u.outer.From, u.done, u.list))
	r.File = u.outer.File
	return withAnswerColumn(r), nil
}

// unnest returns the examples nested in r and the key of their list, or nil if r matches none of the known layouts.
func unnest(r Record) (examples []leaf, list string) {
	for _, n := range nestings {
		if r.Fields[n.path[0]] == nil {
			continue
		}

		examples, ok := leaves(nil, r.object(), n.path)
		if !ok || len(examples) == 0 {
			continue
		}
		if required, _ := examples[0].object().Get(n.required); required == nil {
			continue
		}

		list := n.path[len(n.path)-1]
		r.File.note("each item of %q is a record, with the fields of the objects around it", list)
		return examples, list
	}
	return nil, ""
}

// leaf is a nested example. It shares the fields around it with its siblings, because a copy for each could fill the memory.
type leaf struct {
	around []ordered.Object // from the outermost
	own    ordered.Object
}

// object returns the example with the fields that it inherits.
func (l leaf) object() ordered.Object { return append(slices.Concat(l.around...), l.own...) }

// leaves flattens the nested lists of an object along a path of JSON keys. Each result inherits the fields of the objects around
// it: with the path ["qas"], {context, qas: [{question}]} becomes [{context, question}]. ok is false if a key of the
// path does not hold a list of objects.
func leaves(around []ordered.Object, object ordered.Object, path []string) (all []leaf, ok bool) {
	if len(path) == 0 {
		return []leaf{{around: around, own: object}}, true
	}

	value, _ := object.Get(path[0])
	items, isList := value.([]any)
	if !isList {
		return nil, false
	}

	others := slices.DeleteFunc(slices.Clone(object), func(p ordered.Field) bool { return p.Key == path[0] })
	around = append(slices.Clip(around), others)

	for _, item := range items {
		inner, isObject := item.(ordered.Object)
		if !isObject {
			return nil, false
		}

		below, ok := leaves(around, inner, path[1:])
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
