package data

import (
	"slices"

	"carillon/data/ordered"
	"carillon/data/schema"
	"carillon/internal/spill"
	"carillon/shard"
)

// The data may be larger than memory, so all texts and token ids pass through a spill.Keeper, which moves them to a
// memory-mapped file once they exceed a limit. The heap then holds only the metadata of each record and row
// (docs/guides/data.md#data-larger-than-memory).

// spillValue passes all strings in a JSON-like value through k. Maps and lists are updated recursively, in place.
func spillValue(k *spill.Keeper, value any) any {
	switch v := value.(type) {
	case string:
		return k.String(v)
	case map[string]any:
		for name := range v {
			v[name] = spillValue(k, v[name])
		}
	case []any:
		for i := range v {
			v[i] = spillValue(k, v[i])
		}
	case ordered.Object:
		for i := range v {
			v[i].Value = spillValue(k, v[i].Value)
		}
	}
	return value
}

// spillExample passes an example's texts through k. The strings of its record have been spilled already, so it handles
// only the texts that may be new strings, such as a prompt that a template has built from several fields.
func spillExample(k *spill.Keeper, x schema.Example) schema.Example {
	x.Text = k.String(x.Text)
	x.Prompt = k.String(x.Prompt)
	x.GraderColumns = k.String(x.GraderColumns)
	for i, m := range x.Messages {
		x.Messages[i].Content = k.String(m.Content)
	}
	return x
}

func spillRow(k *spill.Keeper, x shard.Example) shard.Example {
	if x.Group == nil {
		x.Tokens = k.Ints(x.Tokens)
		x.Labels = k.Ints(x.Labels)
		return x
	}

	g := *x.Group
	g.Rows = slices.Clone(g.Rows)
	for i, row := range g.Rows {
		g.Rows[i].Tokens = k.Ints(row.Tokens)
	}
	x.Group = &g
	x.Tokens = g.Example().Tokens
	return x
}
