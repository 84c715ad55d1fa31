package schema

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/records"
)

// Whatever a record says about its loss is honored, or the record is refused with the field's name. Ignoring such a field could train
// the model on text that the dataset's author meant to exclude. This file applies that rule to messages and their parts,
// pretokenized.go to token ids, and weights.go to whole records.

// lossFields are the names that OpenAI, ms-swift and Axolotl use for the field that says whether to train on a message or on a
// part of it. detailFields are Axolotl's names for the field that selects ranges of a message's text for training.
var (
	lossFields   = []string{"weight", "loss", "train", "training", "learn"}
	detailFields = []string{"train_detail", "training_detail"}
)

// lossWords are words that suggest that an unknown field, such as loss_scale, controls the loss.
var lossWords = append([]string{
	"mask", "masks", "masked", "label", "labels", "ignore", "ignored", "exclude", "excluded", "trainable", "trained", "weights",
	"skip", "supervised",
}, lossFields...)

// mayMarkLoss reports whether one of lossWords is in a field's name, such as loss_scale or lossScale.
func mayMarkLoss(name string) bool {
	if name == "role" || name == "content" {
		return false // Nearly all fields have these names.
	}
	return hasWordOf(lossWords, name)
}

// hasWordOf reports whether a field's name has one of some words.
func hasWordOf(wanted []string, name string) bool {
	var words strings.Builder
	afterLower := false
	for _, r := range name {
		if afterLower && unicode.IsUpper(r) {
			words.WriteByte(' ')
		}
		words.WriteRune(unicode.ToLower(r))
		afterLower = unicode.IsLower(r)
	}

	all := strings.FieldsFunc(words.String(), func(r rune) bool { return strings.ContainsRune("_-. ", r) })
	return slices.ContainsFunc(all, func(word string) bool { return slices.Contains(wanted, word) })
}

func (p *rowParser) isFlag(name string) bool {
	return (name != "" && name == p.fields[keyTraining]) || slices.Contains(lossFields, name)
}

func (p *rowParser) isDetail(name string) bool {
	return (name != "" && name == p.fields[keyTrainingDetail]) || slices.Contains(detailFields, name)
}

// marksLoss reports whether a message's field controls the loss. Such a field is hidden from the chat template.
func (p *rowParser) marksLoss(name string) bool { return p.isFlag(name) || p.isDetail(name) }

// mark is what the flags of a message or of a part say about its loss. If they disagree, the greatest mark counts.
type mark int

const (
	unmarked mark = iota // the role decides
	included             // trained in any role, unless the recipe has roles_to_train
	required             // trained in any role, because the recipe names the flag
	excluded
)

// markOf reads the flags of an object, such as "weight": 0 or "train": true. An unknown field whose name suggests that it controls the
// loss, such as "mask", is an error.
func (p *rowParser) markOf(object ordered.Object) (m mark, _ error) {
	for _, f := range object {
		if f.Value == nil {
			continue
		}
		if !p.isFlag(f.Key) {
			if mayMarkLoss(f.Key) {
				return m, fmt.Errorf("field %q: it may say what to train on: name it with %s if true means yes, or remove it from the data",
					f.Key, keyTraining)
			}
			if name, ok := flagIn(f); ok {
				return m, fmt.Errorf("field %q: it may say what to train on: move it out of %q", f.Key+"."+name, f.Key)
			}
			continue
		}

		on, err := isOn(f.Value)
		switch {
		case err != nil:
			return m, fmt.Errorf("field %q: %w", f.Key, err)
		case !on:
			m = excluded
		case f.Key == p.fields[keyTraining]:
			m = max(m, required)
		case f.Key != "weight": // A weight of 1 changes nothing, and some programs write it on the user's messages too.
			m = max(m, included)
		}
	}
	return m, nil
}

// flagIn returns the name of a flag in the metadata of a message or a part, if it excludes that.
func flagIn(f ordered.Field) (name string, ok bool) {
	if f.Key != "metadata" && f.Key != "meta" {
		return "", false
	}

	metadata, _ := f.Value.(ordered.Object)
	for _, inner := range metadata {
		if on, err := isOn(inner.Value); err == nil && !on && slices.Contains(lossFields, inner.Key) {
			return inner.Key, true
		}
	}
	return "", false
}

// markLoss sets what is trained of a message, from its role, its own fields, and the parts of its content.
func (p *rowParser) markLoss(m *chat.Message, message ordered.Object, parts []part) error {
	switch {
	case p.inPrompt:
		m.Loss = chat.LossInput
	case slices.Contains(p.rolesToTrain, m.Role):
		m.Loss = chat.LossOn
	case len(p.rolesToTrain) > 0:
		m.Loss = chat.LossInput
	}

	flags := make(ordered.Object, 0, len(message))
	for _, f := range message {
		if !p.isDetail(f.Key) {
			flags = append(flags, f)
			continue
		}
		if f.Value == nil {
			continue
		}

		if slices.ContainsFunc(parts, func(p part) bool { return p.mark != unmarked }) {
			return fmt.Errorf("field %q: the parts of the content are marked already; expected only one of the two", f.Key)
		}

		var err error
		if parts, err = p.detailedParts(m.Content, f.Value); err != nil {
			return fmt.Errorf("field %q: %w", f.Key, err)
		}
		if p.fields[keyTrainingDetail] == f.Key && !p.isTrained(*m, included) {
			m.Loss = chat.LossOn
		}
	}

	own, err := p.markOf(flags)
	if err != nil {
		return err
	}

	switch {
	case own == excluded:
		m.Loss = chat.LossOff
		return nil
	case own == required, !m.HasLoss() && p.isTrained(*m, own):
		m.Loss = chat.LossOn
	}

	p.markParts(m, parts)
	return nil
}

// isTrained reports whether a text of the message with this mark has a loss.
func (p *rowParser) isTrained(m chat.Message, own mark) bool {
	switch own {
	case included:
		return m.HasLoss() || len(p.rolesToTrain) == 0
	case required:
		return true
	case excluded:
		return false
	case unmarked:
	}
	return m.HasLoss()
}

// markParts applies the marks of a message's parts. A part without a mark is treated as the message is.
func (p *rowParser) markParts(m *chat.Message, parts []part) {
	hasLoss := slices.ContainsFunc(parts, func(one part) bool { return one.text != "" && p.isTrained(*m, one.mark) })

	at := 0
	for _, one := range parts {
		from := at
		at += len(one.text)

		isLeftOut := one.mark == excluded || (hasLoss && !p.isTrained(*m, one.mark))
		last := len(m.NoLoss) - 1
		switch {
		case !isLeftOut || from == at:
		case last >= 0 && m.NoLoss[last].To == from:
			m.NoLoss[last].To = at
		default:
			m.NoLoss = append(m.NoLoss, chat.TextRange{From: from, To: at})
		}
	}

	// If all of the text is excluded, the model must not learn to end the turn there either.
	isAllExcluded := len(m.NoLoss) == 1 && m.NoLoss[0] == chat.TextRange{From: 0, To: len(m.Content)}
	switch {
	case isAllExcluded && len(m.Calls()) == 0:
		m.Loss = chat.LossOff
		m.NoLoss = nil
	case hasLoss && !m.HasLoss():
		m.Loss = chat.LossOn
	}
}

// checkCallMarks returns an error if a tool call has a flag of its own that changes its loss.
func checkCallMarks(call any) error {
	object, _ := call.(ordered.Object)
	function, _ := object.Map()["function"].(ordered.Object)

	for _, f := range slices.Concat(object, function) {
		if f.Value == nil || !mayMarkLoss(f.Key) {
			continue
		}
		if on, _ := isOn(f.Value); !on || !slices.Contains(lossFields, f.Key) {
			return fmt.Errorf("field %q of a tool call may say what to train on, but only messages and their parts can: "+
				"move it to the message, or remove it from the data", f.Key)
		}
	}
	return nil
}

// isOn reads true, false, 1 or 0, which tables may store as text or as 1.0.
func isOn(value any) (bool, error) {
	text := strings.ToLower(records.Text(value))
	if number, err := strconv.ParseFloat(text, 64); err == nil {
		text = strconv.FormatFloat(number, 'f', -1, 64)
	}

	switch text {
	case "true", "1":
		return true, nil
	case "false", "0":
		return false, nil
	}
	return false, fmt.Errorf("%s; expected true or false, or 1 or 0", quoteValue(value))
}

// detailedParts divides a text as Axolotl's train_detail does, which excludes everything outside of the entries with train: true.
// The entries' offsets count characters, and end_offset is inclusive.
func (p *rowParser) detailedParts(text string, value any) (parts []part, _ error) {
	const expected = "expected a list of objects with begin_offset, end_offset and train"

	list, ok := records.ListOf(value)
	if !ok {
		return nil, errors.New(expected)
	}

	marks := make([]mark, utf8.RuneCountInString(text))
	for i, item := range list {
		object, _ := item.(ordered.Object)
		detail := object.Map()
		from, okFrom := wholeNumber(detail["begin_offset"])
		to, okTo := wholeNumber(detail["end_offset"])
		if isValid := detail["train"] != nil && okFrom && okTo && 0 <= from && from <= to; !isValid {
			return nil, fmt.Errorf("entry %d: %s", i+1, expected)
		}

		own, err := p.markOf(object)
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", i+1, err)
		}
		for at := from; at <= min(to, len(marks)-1); at++ {
			marks[at] = max(marks[at], own)
		}
	}

	for _, own := range marks {
		if own == unmarked {
			own = excluded
		}

		_, size := utf8.DecodeRuneInString(text)
		parts = append(parts, part{text: text[:size], mark: own})
		text = text[size:]
	}
	return parts, nil
}

func wholeNumber(value any) (int, bool) {
	number, _ := value.(json.Number)
	n, err := number.Int64()
	return int(n), err == nil
}
