package plan

import (
	"iter"

	"carillon/shard"
)

// Rows yields each row of the tokenized data, with the file and line of its examples. The plan must have its data.
func (p *Plan) Rows() iter.Seq2[shard.Example, []string] { return p.tokenized.Rows() }
