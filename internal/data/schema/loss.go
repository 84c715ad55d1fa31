package schema

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"carillon/data/chat"
	"carillon/internal/data/ordered"
	"carillon/internal/data/records"
)

// The usual names of a message's field that says whether it has a loss: OpenAI's, ms-swift's,
// and Axolotl's, also for parts of the text.
var (
	lossFields   = []string{"weight", "loss", "train", "training", "learn"}
	detailFields = []string{"train_detail", "training_detail"}
)

// lossWords are words in the name of a field that may say so, too, such as loss_scale.
var lossWords = append([]string{"mask", "masked", "label", "labels", "ignore", "ignored", "trainable", "trained"}, lossFields...)

// mayMarkLoss reports whether one of lossWords is in a field's name.
func mayMarkLoss(name string) bool {
	words := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return strings.ContainsRune("_-. ", r) })
	return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(lossWords, word) })
}

// marksLoss reports whether a message's field is about its loss, not for the chat template.
func (p *rowParser) marksLoss(name string) bool {
	return name == p.fields[keyTraining] || name == p.fields[keyTrainingDetail] || slices.Contains(lossFields, name) ||
		slices.Contains(detailFields, name)
}

// markLoss sets which part of a message has a loss, from roles_to_train and its own fields. A
// field that may be about the loss, but is not known, is an error: ignoring it would teach
// what somebody has marked as wrong.
func (p *rowParser) markLoss(m *chat.Message, fields map[string]any) error {
	if len(p.rolesToTrain) > 0 {
		m.Loss = chat.LossInput
		if slices.Contains(p.rolesToTrain, m.Role) {
			m.Loss = chat.LossOn
		}
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value := fields[name]
		var err error
		switch {
		case value == nil:
		case name == p.fields[keyTrainingDetail] || slices.Contains(detailFields, name):
			m.NoLoss, err = untrainedParts(m.Content, value)
		case p.marksLoss(name):
			err = switchLoss(m, value, name == p.fields[keyTraining])
		case mayMarkLoss(name):
			err = fmt.Errorf("it may say what to train on: name it with %s if true means yes, or remove it from the data", keyTraining)
		}
		if err != nil {
			return fmt.Errorf("field %q: %w", name, err)
		}
	}
	return nil
}

// switchLoss follows a field that is true or false, or 1 or 0. Only the field that the recipe names can
// turn the loss of other roles on, because some programs write weight: 1 to every message.
func switchLoss(m *chat.Message, value any, named bool) error {
	on, err := isOn(value)
	switch {
	case err != nil:
		return err
	case !on:
		m.Loss = chat.LossOff
	case named:
		m.Loss = chat.LossOn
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

// untrainedParts returns the parts of a text that Axolotl's train_detail leaves out of the loss: all
// that no entry with train: true has. Offsets count characters, and end_offset is the last one.
func untrainedParts(text string, value any) ([]chat.TextRange, error) {
	const expected = "expected a list of objects with begin_offset, end_offset and train"
	list, ok := records.ListOf(value)
	if !ok {
		return nil, errors.New(expected)
	}
	trained := make([]bool, utf8.RuneCountInString(text))
	for i, item := range list {
		object, _ := item.(ordered.Object)
		detail := object.Map()
		from, okFrom := wholeNumber(detail["begin_offset"])
		to, okTo := wholeNumber(detail["end_offset"])
		on, err := isOn(detail["train"])
		if !okFrom || !okTo || err != nil || from < 0 || to < from {
			return nil, fmt.Errorf("entry %d: %s", i+1, expected)
		}
		for at := from; on && at <= min(to, len(trained)-1); at++ {
			trained[at] = true
		}
	}
	return rangesOf(text, trained), nil
}

// rangesOf returns the ranges of bytes whose characters are not trained.
func rangesOf(text string, trained []bool) (out []chat.TextRange) {
	n := 0
	for at, r := range text {
		size := utf8.RuneLen(r)
		switch last := len(out) - 1; {
		case trained[n]:
		case last >= 0 && out[last].To == at:
			out[last].To += size
		default:
			out = append(out, chat.TextRange{From: at, To: at + size})
		}
		n++
	}
	return out
}

func wholeNumber(value any) (int, bool) {
	number, _ := value.(json.Number)
	n, err := number.Int64()
	return int(n), err == nil
}
