package methods

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/rng"
	"carillon/nn"
)

// This file trains the rows of single tokens beside LoRA, as PEFT's trainable_token_indices does. A tensor [n, d] replaces n rows of
// the token embeddings [V, d] or of the language model's head, and starts as a copy of them.

// TrainableTokensSuffix follows the module's path in the name of that tensor. Despite PEFT's name, it has rows, and not differences.
const TrainableTokensSuffix = ".token_adapter.trainable_tokens_delta"

const tokensKey = "lora.trainable_token_indices"

// tokensOf returns the ids whose rows are trained in the module at path, or nil.
func (l LoRA) tokensOf(path string) []int {
	for _, module := range slices.Sorted(maps.Keys(l.TrainableTokenIndices)) {
		if path != "" && endsIn(path, module) {
			return l.TrainableTokenIndices[module]
		}
	}
	return nil
}

// RowsIn returns the parameter of the base model of which the trainable tensor with a key replaces some rows, and the ids of these rows
// in the tensor's order. ids is nil for any other tensor.
func (l LoRA) RowsIn(key string) (parameter string, ids []int) {
	owner, hasRows := strings.CutSuffix(strings.TrimPrefix(key, peftPrefix), TrainableTokensSuffix)
	if !hasRows {
		return "", nil
	}
	return owner + ".weight", l.tokensOf(owner)
}

// HasTrainableToken reports whether trainable_token_indices has a token for the module at path.
func (l LoRA) HasTrainableToken(path string, token int32) bool {
	return slices.Contains(l.tokensOf(path), int(token))
}

// ChangesModule reports whether LoRA targets the module at path, or trains all of it. Single rows cannot be trained beside that.
func (l LoRA) ChangesModule(path string) bool {
	return l.targets.has(path) || l.trainsWhole(path+".weight")
}

// checkTokenModules returns an error if trainable_token_indices names a module that has no trained rows.
func (l LoRA) checkTokenModules(modules, parameters []string) error {
	for _, module := range slices.Sorted(maps.Keys(l.TrainableTokenIndices)) {
		isModule := func(path string) bool { return endsIn(path, module) }
		isOwner := func(name string) bool { return isModule(strings.TrimSuffix(name, ".weight")) }

		if !slices.ContainsFunc(modules, isModule) && !slices.ContainsFunc(parameters, isOwner) {
			return fmt.Errorf("%s: the model has no module %q; expected its token embeddings or its head, such as embed_tokens and lm_head",
				tokensKey, module)
		}
	}
	return nil
}

// tokenRows returns the ids, and the trained rows [n, width], of the matrix [vocab, width] that the module owner stores. p is the
// module that uses the matrix.
func (l LoRA) tokenRows(p nn.Params, owner string, vocab, width int) ([]int, *Node) {
	ids := l.tokensOf(owner)

	switch {
	case slices.Max(ids) >= vocab:
		panic(fmt.Errorf("%s: %d; expected ids below the model's %d tokens", tokensKey, slices.Max(ids), vocab))
	case l.ChangesModule(p.Path()):
		panic(fmt.Errorf("%s: %s is in target_modules or modules_to_save too; expected it in only one of them", tokensKey, p.Path()))
	}

	copyRows := func(b nn.Base, _ rng.Key, dst []float32) error {
		matrix, err := b.Weight(owner + ".weight")
		if err != nil {
			return err
		}

		for i, id := range ids {
			copy(dst[i*width:][:width], matrix[id*width:])
		}
		return nil
	}
	return ids, p.TrainableFrom(peftPrefix+owner+TrainableTokensSuffix, copyRows, len(ids), width)
}

// embeddingWithTokens returns the embeddings [B, T, d], with the trained rows for their tokens.
func (l LoRA) embeddingWithTokens(p nn.Params, e nn.Lookup) *Node {
	table := e.Table.Shape()
	ids, rows := l.tokenRows(p, e.Owner, table.Dim(0), table.Dim(1))

	// position [B, T] is a token's position in ids, counted from 1, or 0 for any other token.
	positions := make([]int32, len(ids))
	trained := make([]int32, len(ids))
	for i, id := range ids {
		positions[i] = int32(i + 1)
		trained[i] = int32(id)
	}

	dims := append(e.IDs.Shape().Clone().Dimensions, len(ids))
	perToken := func(values []int32) *Node {
		return BroadcastToDims(ExpandLeftToRank(Const(p.Graph(), values), len(dims)), dims...)
	}
	matches := Equal(BroadcastToDims(ExpandDims(e.IDs, -1), dims...), perToken(trained))
	position := ReduceSum(Mul(ConvertDType(matches, dtypes.Int32), perToken(positions)), -1)

	frozen := nn.Embedding(e.Table, e.IDs)
	isTrained := BroadcastToDims(ExpandDims(GreaterThan(position, ZerosLike(position)), -1), frozen.Shape().Dimensions...)
	return Where(isTrained, nn.Embedding(nn.PadZeros(rows, 0, 1, 0), position), frozen)
}

// refuseTokensIn panics if trainable_token_indices names the module at path, which has no row for each token.
func (l LoRA) refuseTokensIn(path string) {
	if l.tokensOf(path) != nil {
		panic(fmt.Errorf("%s: %s has no rows for tokens; expected the token embeddings or the language model's head", tokensKey, path))
	}
}

// trainsTokensOf reports whether the linear layer at path is the language model's head, and has trained rows.
func (l LoRA) trainsTokensOf(path string, m nn.Linear) bool {
	if m.Role != nn.LMHead {
		l.refuseTokensIn(path)
		return false
	}

	owner := strings.TrimSuffix(m.Name, ".weight")
	if own := l.tokensOf(path); own != nil && !slices.Equal(own, l.tokensOf(owner)) {
		panic(fmt.Errorf("%s: %s is tied to %s, and shares its rows; expected only the latter", tokensKey, path, owner))
	}
	return l.tokensOf(owner) != nil
}

// logitsWithTokens returns the logits [..., V], with those of the trained rows for their tokens.
func (l LoRA) logitsWithTokens(p nn.Params, m nn.Linear) *Node {
	ids, rows := l.tokenRows(p, strings.TrimSuffix(m.Name, ".weight"), m.Out, m.In)

	frozen := m.Apply(m.X)
	trained := nn.MatT(m.X, rows) // [..., n]
	last := frozen.Rank() - 1

	// The result is joined from runs of columns. New tokens have consecutive ids, so there are few runs.
	var parts []*Node
	next := 0
	for _, r := range runsOf(ids) {
		if r.id > next {
			parts = append(parts, SliceAxis(frozen, last, AxisRange(next, r.id)))
		}
		parts = append(parts, SliceAxis(trained, last, AxisRange(r.row, r.row+r.length)))
		next = r.id + r.length
	}
	if next < m.Out {
		parts = append(parts, SliceAxis(frozen, last, AxisRange(next, m.Out)))
	}
	return Concatenate(parts, last)
}

// tokenRun is a series of consecutive ids that have consecutive rows. id and row are the first ones.
type tokenRun struct{ id, row, length int }

// runsOf divides distinct ids into runs, which it sorts by id.
func runsOf(ids []int) (runs []tokenRun) {
	for row, id := range ids {
		if row > 0 && id == ids[row-1]+1 {
			runs[len(runs)-1].length++
		} else {
			runs = append(runs, tokenRun{id: id, row: row, length: 1})
		}
	}

	slices.SortFunc(runs, func(a, b tokenRun) int { return a.id - b.id })
	return runs
}

// mergeTokens replaces the rows of w [V, d] at ids by the trained ones.
func mergeTokens(w, rows Tensor, ids []int) error {
	fits := len(ids) > 0 && len(w.Shape) == 2 && slices.Equal(rows.Shape, []int{len(ids), w.Shape[1]}) && slices.Max(ids) < w.Shape[0]
	if !fits {
		return fmt.Errorf("tensor %s %v, for the tokens %v, does not fit the weight of shape %v: the adapter is for another base model",
			rows.Name, rows.Shape, ids, w.Shape)
	}

	width := w.Shape[1]
	for i, id := range ids {
		copy(w.Data[id*width:][:width], rows.Data[i*width:])
	}
	return nil
}
