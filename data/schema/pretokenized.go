package schema

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"carillon/data/records"
)

// noLoss is the label of a token without loss, as in Transformers.
const noLoss = -100

// maskFields are the names, in TRL and other trainers, of the lists that have a 0 for each token without loss.
var maskFields = []string{"loss_mask", "completion_mask", "assistant_masks"}

// tokenizerFields are outputs of a tokenizer that only describe its text.
var tokenizerFields = []string{"offset_mapping", "special_tokens_mask", "word_ids", "length"}

// boundaryField matches the name of a number that says where an answer starts, such as prompt_length.
var boundaryField = regexp.MustCompile(
	`(?i)(prompt|prefix|source|context|instruction|completion|response|answer|target)_?(len|start|end|tokens|offset)`)

// pretokenized parses the columns that a Transformers tokenizer and a data collator use: input_ids, and optionally labels,
// attention_mask and masks for the loss. The labels are not shifted. Padding, which attention_mask marks with 0, is removed.
func (p *rowParser) pretokenized(x *Example) {
	ids := p.numbers(p.fields[keyText], p.value(keyText), "a token id, which is 0 or more", func(id int32) bool { return id >= 0 })
	if p.err == nil && len(ids) == 0 {
		p.failMissing("field %q is empty: expected a list of token ids", p.fields[keyText])
	}

	labels := p.perToken(p.fields[keyOutput], len(ids), "a token id, or -100 for no loss", func(id int32) bool {
		return id >= 0 || id == noLoss
	})
	attention := p.mask(p.fields[keyInput], len(ids))
	if p.err != nil {
		return
	}

	from, to := p.attended(attention, len(ids))
	p.checkLabels(ids, labels, from, to)

	for _, name := range maskFields {
		mask := p.mask(name, len(ids))
		if p.err != nil || mask == nil {
			continue
		}

		if labels == nil {
			labels = slices.Clone(ids)
		}
		for i, on := range mask {
			if on == 0 {
				labels[i] = noLoss
			}
		}
	}

	p.checkOtherFields(len(ids), from, to, labels != nil)
	if p.err != nil {
		return
	}

	x.TokenIDs = ids[from:to]
	x.HasAttentionMask = attention != nil
	if labels != nil {
		x.TokenLabels = labels[from:to]
	}
}

// attended returns the range of the n tokens that are not padding. mask may be nil.
func (p *rowParser) attended(mask []int32, n int) (from, to int) {
	if mask == nil {
		return 0, n
	}

	from = slices.Index(mask, 1)
	to = from
	for from >= 0 && to < n && mask[to] == 1 {
		to++
	}

	if from < 0 || slices.Contains(mask[to:], 1) {
		p.fail("field %q does not mark one run of tokens: expected 0 only for padding at the start or the end", p.fields[keyInput])
		return 0, 0
	}
	return from, to
}

// checkLabels fails unless each of labels[from:to] is its own token, or has no loss. The model shifts the labels itself, so with
// shifted ones it would learn the token after the next.
func (p *rowParser) checkLabels(ids, labels []int32, from, to int) {
	if labels == nil {
		return
	}

	first := -1
	areShifted := to-from > 2
	for i := from; i < to; i++ {
		if labels[i] == noLoss {
			continue
		}
		if first < 0 && labels[i] != ids[i] {
			first = i
		}
		if i+1 < to && labels[i] != ids[i+1] {
			areShifted = false
		}
	}

	switch {
	case first < 0:
	case areShifted && first+1 < to:
		p.fail("field %q is shifted by one token, which the model does itself: expected each label at the index of its token in %q",
			p.fields[keyOutput], p.fields[keyText])
	default:
		p.fail("field %q has %d at index %d, where %q has %d: expected that token, or -100 for no loss",
			p.fields[keyOutput], labels[first], first, p.fields[keyText], ids[first])
	}
}

// checkOtherFields fails if a field that is not read may say something about the loss or the boundaries of the n tokens, of which those
// from from to to are not padding. That is assumed of any list of numbers.
func (p *rowParser) checkOtherFields(n, from, to int, hasLabels bool) {
	const packingAdvice = "write a record for each sequence, and set sample_packing: true"
	known := slices.Concat(slices.Collect(maps.Values(p.fields)), maskFields, tokenizerFields)

	for _, name := range p.row.Names() {
		value := p.row.Fields[name]
		if slices.Contains(known, name) {
			continue
		}

		if _, isNumber := p.row.Number(name); isNumber && !hasLabels && boundaryField.MatchString(name) {
			p.fail("field %q may say where the loss starts: expected labels, with -100 for each token without loss", name)
		}

		// A text may be JSON by chance, unless the file stores all lists so.
		items, _ := records.ListOf(value)
		isChance := isText(value) && !isText(p.value(keyText)) && len(items) != n
		if isChance || !hasNumbers(items) {
			continue
		}

		switch name {
		case "position_ids":
			if len(items) != n || !risesBy(1, items[from:to]) {
				p.fail("field %q does not count the tokens one by one, as in a packed row: %s", name, packingAdvice)
			}
		case "seq_lengths":
			if length, _ := wholeNumber(items[0]); len(items) > 1 || (length != n && length != to-from) {
				p.fail("field %q divides the tokens, as in a packed row: %s", name, packingAdvice)
			}
		case "token_type_ids":
			if !risesBy(0, items) {
				p.fail("field %q divides the tokens into types, which a language model does not read: "+
					"expected labels, with -100 for each token without loss, and no such field", name)
			}
		default:
			p.fail("field %q is a list of numbers beside %q, and may say what to train on: "+
				"name it loss_mask if 0 means no loss, or list it in remove_columns", name, p.fields[keyText])
		}
	}
}

// hasNumbers reports whether a list, or a list in it, has a number or a boolean.
func hasNumbers(items []any) bool {
	return slices.ContainsFunc(items, func(item any) bool {
		switch v := item.(type) {
		case json.Number, bool:
			return true
		case []any:
			return hasNumbers(v)
		}
		return false
	})
}

// risesBy reports whether each item is a whole number that exceeds the one before it by step.
func risesBy(step int, items []any) bool {
	previous := 0
	for i, item := range items {
		n, ok := wholeNumber(item)
		if !ok || (i > 0 && n != previous+step) {
			return false
		}
		previous = n
	}
	return true
}

// mask returns an optional list with 0 or 1 for each token, which the record may store as booleans or as 1.0.
func (p *rowParser) mask(name string, tokens int) []int32 {
	value, _ := records.LookUp(p.row.Fields, name)
	items, isList := records.ListOf(value)
	if name == "" || !isList {
		return p.perToken(name, tokens, "0 or 1", nil)
	}

	mask := make([]int32, len(items))
	for i, item := range items {
		switch item {
		case json.Number("1"), json.Number("1.0"), true:
			mask[i] = 1
		case json.Number("0"), json.Number("0.0"), false:
		default:
			p.failItem(name, item, i, "0 or 1")
			return nil
		}
	}

	p.checkCount(name, len(mask), tokens)
	return mask
}

// perToken returns an optional list that has a number for each token. It returns nil if the field is absent or null.
func (p *rowParser) perToken(name string, tokens int, expected string, isValid func(int32) bool) []int32 {
	value, _ := records.LookUp(p.row.Fields, name)
	if name == "" || value == nil || value == "" {
		return nil
	}

	list := p.numbers(name, value, expected, isValid)
	p.checkCount(name, len(list), tokens)
	return list
}

func (p *rowParser) checkCount(name string, count, tokens int) {
	if count != tokens {
		p.fail("field %q has %d values: expected %d, one for each of %q", name, count, tokens, p.fields[keyText])
	}
}

// numbers returns a list of whole numbers. expected describes those that are valid.
func (p *rowParser) numbers(name string, value any, expected string, isValid func(int32) bool) []int32 {
	items, isList := records.ListOf(value)
	if !isList {
		p.fail("field %q is %s: expected a list of numbers", name, records.Describe(value))
		return nil
	}

	list := make([]int32, len(items))
	for i, item := range items {
		number, _ := item.(json.Number)
		n, err := strconv.ParseInt(string(number), 10, 32)
		if err != nil || !isValid(int32(n)) {
			p.failItem(name, item, i, expected)
			return nil
		}
		list[i] = int32(n)
	}
	return list
}

func (p *rowParser) failItem(name string, item any, index int, expected string) {
	text, _ := json.Marshal(item)
	p.fail("field %q has %.40s at index %d: expected %s", name, text, index, expected)
}
