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
	"carillon/data/ordered"
	"carillon/data/records"
)

// lossFields are the names that OpenAI, ms-swift and Axolotl use for the field that says whether to train on a
// message. detailFields are Axolotl's names for the field that selects ranges of a message's text for training.
var (
	lossFields   = []string{"weight", "loss", "train", "training", "learn"}
	detailFields = []string{"train_detail", "training_detail"}
)

// lossWords are words that suggest that an unknown field, such as loss_scale, controls the loss.
var lossWords = append([]string{"mask", "masked", "label", "labels", "ignore", "ignored", "trainable", "trained"}, lossFields...)

// mayMarkLoss reports whether one of lossWords is in a field's name.
func mayMarkLoss(name string) bool {
	words := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return strings.ContainsRune("_-. ", r) })
	return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(lossWords, word) })
}

// marksLoss reports whether a message's field controls the loss. Such a field is hidden from the chat template.
func (p *rowParser) marksLoss(name string) bool {
	isNamedInRecipe := name == p.fields[keyTraining] || name == p.fields[keyTrainingDetail]
	return isNamedInRecipe || slices.Contains(lossFields, name) || slices.Contains(detailFields, name)
}

// markLoss sets which parts of a message are trained on, from roles_to_train and the message's fields. An unknown
// field whose name suggests that it controls the loss, such as "mask", is an error. Ignoring it could train the
// model on text that the dataset's author meant to exclude.
func (p *rowParser) markLoss(m *chat.Message, fields map[string]any) error {
	if len(p.rolesToTrain) > 0 {
		m.Loss = chat.LossInput
		if slices.Contains(p.rolesToTrain, m.Role) {
			m.Loss = chat.LossOn
		}
	}

	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value := fields[name]
		if value == nil {
			continue
		}

		var err error
		switch {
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

// switchLoss applies a message's field such as "weight": 0 or "train": true. A false value always excludes the message
// from the loss. A true value includes it only if the recipe's message_field_training names the field. Otherwise it
// changes nothing, because some programs write weight: 1 on every message, including the user's.
func switchLoss(m *chat.Message, value any, namedInRecipe bool) error {
	on, err := isOn(value)
	if err != nil {
		return err
	}

	switch {
	case !on:
		m.Loss = chat.LossOff
	case namedInRecipe:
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

// untrainedParts returns the ranges of text that Axolotl's train_detail excludes from the loss, which is everything
// outside of the entries with train: true. The entries' offsets count characters, and end_offset is inclusive.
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
		isValid := err == nil && okFrom && okTo && 0 <= from && from <= to
		if !isValid {
			return nil, fmt.Errorf("entry %d: %s", i+1, expected)
		}
		if !on {
			continue
		}

		for at := from; at <= min(to, len(trained)-1); at++ {
			trained[at] = true
		}
	}

	return untrainedRanges(text, trained), nil
}

// untrainedRanges returns the byte ranges of the characters that are not trained on. trained has one entry per character.
func untrainedRanges(text string, trained []bool) (out []chat.TextRange) {
	n := 0
	for at, r := range text {
		isTrained := trained[n]
		n++
		if isTrained {
			continue
		}

		// Extend the previous range if it is adjacent.
		size := utf8.RuneLen(r)
		if last := len(out) - 1; last >= 0 && out[last].To == at {
			out[last].To += size
		} else {
			out = append(out, chat.TextRange{From: at, To: at + size})
		}
	}
	return out
}

func wholeNumber(value any) (int, bool) {
	number, _ := value.(json.Number)
	n, err := number.Int64()
	return int(n), err == nil
}
