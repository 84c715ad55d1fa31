package schema

import (
	"encoding/json"
	"slices"
	"strconv"

	"carillon/data/records"
)

// noLoss is the label of a token without loss, as in Transformers.
const noLoss = -100

// pretokenized parses the columns that a Transformers tokenizer and a data collator use: input_ids, and optionally labels and
// attention_mask. The labels are not shifted. Padding, which the mask marks with 0, is removed.
func (p *rowParser) pretokenized(x *Example) {
	x.TokenIDs = p.numbers(keyText, "a token id, which is 0 or more", func(id int32) bool { return id >= 0 })
	if p.err == nil && len(x.TokenIDs) == 0 {
		p.failMissing("field %q is empty: expected a list of token ids", p.fields[keyText])
	}

	x.TokenLabels = p.perToken(keyOutput, len(x.TokenIDs), "a token id, or -100 for no loss", func(id int32) bool {
		return id >= 0 || id == noLoss
	})
	if x.TokenLabels == nil {
		p.refuseLossMasks()
	}

	mask := p.perToken(keyInput, len(x.TokenIDs), "0 or 1", func(n int32) bool { return n == 0 || n == 1 })
	if p.err != nil || !slices.Contains(mask, 0) {
		return
	}

	from := slices.Index(mask, 1)
	to := from
	for from >= 0 && to < len(mask) && mask[to] == 1 {
		to++
	}
	if from < 0 || slices.Contains(mask[to:], 1) {
		p.fail("field %q does not mark one run of tokens: expected 0 only for padding at the start or the end", p.fields[keyInput])
		return
	}

	x.TokenIDs = x.TokenIDs[from:to]
	if x.TokenLabels != nil {
		x.TokenLabels = x.TokenLabels[from:to]
	}
}

// refuseLossMasks fails if the record marks its loss as TRL does. Otherwise the tokens that it has masked would be trained.
func (p *rowParser) refuseLossMasks() {
	for _, name := range []string{"completion_mask", "assistant_masks"} {
		if mask, _ := records.LookUp(p.row.Fields, name); mask != nil {
			p.fail("field %q is not supported: expected labels instead, with -100 where the mask is 0", name)
		}
	}
}

// perToken returns an optional list that has a number for each token, or nil if the dataset has no such field.
func (p *rowParser) perToken(key string, tokens int, expected string, isValid func(int32) bool) []int32 {
	if p.fields[key] == "" {
		return nil
	}

	list := p.numbers(key, expected, isValid)
	if len(list) != tokens {
		p.fail("field %q has %d values: expected %d, one for each of %q", p.fields[key], len(list), tokens, p.fields[keyText])
	}
	return list
}

// numbers returns a list of whole numbers. expected describes those that are valid.
func (p *rowParser) numbers(key, expected string, isValid func(int32) bool) []int32 {
	value := p.value(key)
	items, isList := records.ListOf(value)
	if !isList {
		p.fail("field %q is %s: expected a list of numbers", p.fields[key], records.Describe(value))
		return nil
	}

	list := make([]int32, len(items))
	for i, item := range items {
		if flag, isBool := item.(bool); isBool && key == keyInput {
			if flag {
				list[i] = 1
			}
			continue
		}

		number, _ := item.(json.Number)
		n, err := strconv.ParseInt(string(number), 10, 32)
		if err != nil || !isValid(int32(n)) {
			text, _ := json.Marshal(item)
			p.fail("field %q has %.40s at index %d: expected %s", p.fields[key], text, i, expected)
			return nil
		}
		list[i] = int32(n)
	}
	return list
}
