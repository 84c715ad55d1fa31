package shard

import (
	"fmt"
	"math"
	"slices"

	"carillon/job/tasks"
)

// Group is an example of a task with groups (tasks.Groups). It is never divided between lanes. Its rows are:
//   - for embeddings, the anchor and then the documents; for a scored pair, its two texts;
//   - for a reranker or a reward model, the candidates;
//   - for preferences, the prompt with the chosen and with the rejected answer;
//   - where the answers are sampled, the prompt.
type Group struct {
	Rows   []Row
	Class  int32  // the documents of groups with one class, from 1, are no negatives for each other; 0: none
	Record string // a JSON object with the columns that graders read
	// Position is its place in the job, or in the evaluation. Only the groups of a Batch have one.
	Position uint64
}

// Row is a text of a group.
type Row struct {
	Tokens []int32
	Start  int32   // the first token of the answer, or of the second text of a pair; 0: there is none
	Target float32 // of a document or a candidate: 1 if it is right, 0 if it is wrong, or a score
}

// maxGroupRows limits the memory of a lane.
const maxGroupRows = 1 << 10

// Example returns the group, which needs a row, as a shard stores it (docs/reference/formats.md#shard-version-2). Tokens are
// those of the longest row, by which examples are sorted, and Labels hold everything else.
func (g Group) Example() Example {
	x := Example{Labels: []int32{g.Class, int32(len(g.Rows))}}
	x.Tokens = slices.MaxFunc(g.Rows, func(a, b Row) int { return len(a.Tokens) - len(b.Tokens) }).Tokens
	for _, r := range g.Rows {
		length := int32(len(r.Tokens))
		if slices.Equal(r.Tokens, x.Tokens) {
			length, r.Tokens = -1, nil
		}
		x.Labels = append(x.Labels, r.Start, int32(math.Float32bits(r.Target)), length)
		x.Labels = append(x.Labels, r.Tokens...)
	}
	x.Labels = append(x.Labels, []rune(g.Record)...)
	return x
}

// Group is the inverse of Group.Example. The rows refer to the example's memory.
func (x Example) Group() (g Group, err error) {
	words := x.Labels
	if len(words) < 2 || words[1] < 1 || words[1] > maxGroupRows {
		return g, fmt.Errorf("expected a group of 1 to %d rows", maxGroupRows)
	}
	g.Class, g.Rows, words = words[0], make([]Row, words[1]), words[2:]
	for i := range g.Rows {
		if len(words) < 3 || words[2] < -1 || int(words[2]) > min(len(words)-3, len(x.Tokens)) {
			return g, fmt.Errorf("row %d is truncated, or longer than the longest", i)
		}
		r, length := Row{Tokens: x.Tokens, Start: words[0], Target: math.Float32frombits(uint32(words[1]))}, words[2]
		words = words[3:]
		if length >= 0 {
			r.Tokens, words = words[:length:length], words[length:]
		}
		g.Rows[i] = r
	}
	g.Record = string(words)
	return g, nil
}

// Rows returns each row of a valid group as an example of its own. For a task without groups it returns the example itself.
func (x Example) Rows(task tasks.Task) (rows []Example) {
	if !task.HasGroups() {
		return []Example{x}
	}
	g, _ := x.Group()
	for _, r := range g.Rows {
		row := Example{Tokens: r.Tokens, Labels: slices.Repeat([]int32{Ignore}, len(r.Tokens))}
		if r.Start > 0 && task.Generates() {
			copy(row.Labels[r.Start:], r.Tokens[r.Start:])
		} else if r.Start > 0 {
			row.Starts = []int32{r.Start}
		}
		rows = append(rows, row)
	}
	return rows
}

// checkGroup checks what the losses rely on.
func (x *Example) checkGroup(info Info) error {
	g, err := x.Group()
	if err != nil {
		return err
	}
	sampled := info.Task.Groups().Sampled
	hasAnswers := info.Task.Generates() && !sampled
	if n := len(g.Rows); sampled && n != 1 || hasAnswers && n != 2 || info.Task.Output() == tasks.Vector && n < 2 {
		return fmt.Errorf("a group of %d rows does not fit %v", n, info.Task)
	}
	for i, r := range g.Rows {
		switch {
		case slices.ContainsFunc(r.Tokens, func(id int32) bool { return !info.has(id) }):
			return fmt.Errorf("row %d has a token outside the vocabulary of %d", i, info.Vocab)
		case r.Start < 0 || int(r.Start) >= len(r.Tokens) || hasAnswers && r.Start == 0:
			return fmt.Errorf("row %d has %d tokens, and its second part starts at %d", i, len(r.Tokens), r.Start)
		case r.Target-r.Target != 0:
			return fmt.Errorf("row %d has the target %v, expected a finite number", i, r.Target)
		}
	}
	return nil
}

// groups fills b with the groups that it has picked, in new memory.
func (s *Set) groups(b *Batch, p Sampler) {
	*b = Batch{Task: s.header.info.Task, Len: p.length(b.picks), Real: len(b.picks), picks: b.picks}
	for _, picked := range b.picks {
		x, _ := s.read(s.entry(picked.example), nil)
		g, _ := x.Group() // Open has checked it
		g.Position = picked.position
		b.Groups = append(b.Groups, g)
		b.Rows += len(g.Rows)
	}
}

// PadRows returns a batch of n rows that begins with these. Its length is the first of lengths that holds them. For a task that
// generates, the tokens of the answers are labeled.
func PadRows(task tasks.Task, rows []Row, n int, lengths []int) Batch {
	longest := 0
	for _, r := range rows {
		longest = max(longest, len(r.Tokens))
	}
	b := Batch{Task: task}
	b.reset(n, bucket(lengths, longest), len(rows))
	for i, r := range rows {
		x := Example{Tokens: r.Tokens}
		if task.Generates() {
			copy(b.Labels[i*b.Len+int(r.Start):], r.Tokens[r.Start:])
		} else if r.Start > 0 {
			x.Starts = []int32{r.Start}
		}
		b.setTokens(i, x)
	}
	return b
}
