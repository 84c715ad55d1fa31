package shard

import (
	"fmt"
	"slices"

	"carillon/job/tasks"
)

// Group is an example that consists of several rows, which the loss compares. It is never divided between lanes.
// Its rows are:
//   - for embeddings, the anchor and then the documents; for a scored pair, its two texts;
//   - for a reranker or a reward model, the candidates;
//   - for preferences, the prompt with the chosen and with the rejected answer;
//   - for reinforcement learning, only the prompt, because the answers are sampled during training.
type Group struct {
	Rows []Row

	// Class marks related groups: the documents of groups with the same class are not used as negatives for each
	// other. Classes are numbered from 1, and 0 means no class.
	Class int32

	// Record is a JSON object with the dataset columns that the graders (reward functions) need.
	Record string

	// Position is the group's index in the sequence of examples that training or evaluation draws. It is set only
	// in a Batch.
	Position uint64
}

// Row is a text of a group.
type Row struct {
	Tokens []int32
	Start  int32   // index at which the answer, or the second text of a pair, starts; 0 if there is none
	Target float32 // label of a document or candidate: 1 if it is right, 0 if it is wrong, or a score
}

// maxGroupRows limits the size of a group, because all of its rows must fit into the memory of one micro-batch.
const maxGroupRows = 1 << 10

// Example wraps the group in an Example. The group must have at least one row.
func (g Group) Example() Example {
	longest := slices.MaxFunc(g.Rows, func(a, b Row) int { return len(a.Tokens) - len(b.Tokens) })
	return Example{Tokens: longest.Tokens, Group: &g}
}

// Rows returns each row of a valid group as an example of its own. For a task without groups it returns the example itself.
func (x Example) Rows(task tasks.Task) (rows []Example) {
	if x.Group == nil {
		return []Example{x}
	}

	for _, r := range x.Group.Rows {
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

// checkGroup checks what the losses and the file format rely on.
func (x *Example) checkGroup(info Info) error {
	g := x.Group
	if g == nil || len(g.Rows) < 1 || len(g.Rows) > maxGroupRows {
		return errGroupSize
	}
	if x.Labels != nil {
		return fmt.Errorf("%d labels beside a group, expected none", len(x.Labels))
	}
	if !fitsTask(len(g.Rows), info.Task) {
		return fmt.Errorf("a group of %d rows does not fit %v", len(g.Rows), info.Task)
	}

	hasAnswers := info.Task.Example() == tasks.Pair && info.Task.Generates()
	for i, r := range g.Rows {
		startIsOutside := r.Start < 0 || int(r.Start) >= len(r.Tokens)
		lacksPrompt := hasAnswers && r.Start == 0
		switch {
		case len(r.Tokens) > len(x.Tokens):
			return fmt.Errorf("row %d has %d tokens, more than the %d of its example", i, len(r.Tokens), len(x.Tokens))
		case slices.ContainsFunc(r.Tokens, func(id int32) bool { return !info.has(id) }):
			return fmt.Errorf("row %d has a token outside the vocabulary of %d", i, info.Vocab)
		case startIsOutside || lacksPrompt:
			return fmt.Errorf("row %d has %d tokens, and its second part starts at %d", i, len(r.Tokens), r.Start)
		case !isFinite(r.Target):
			return fmt.Errorf("row %d has the target %v, expected a finite number", i, r.Target)
		}
	}
	return nil
}

// fitsTask reports whether the task's loss can use a group of this many rows.
func fitsTask(rows int, task tasks.Task) bool {
	switch task.Example() {
	case tasks.Single:
		return false
	case tasks.Prompt:
		return rows == 1
	case tasks.Pair:
		// A reward model can rank any number of answers. The other tasks of this kind compare exactly two rows.
		return rows == 2 || task == tasks.Reward
	case tasks.Candidates:
		// An embedding model needs one row for the query, and at least one for a document. A reranker reads the
		// query and a document together in one row, so a single row is enough.
		return rows >= 2 || task == tasks.Reranker
	}
	return false
}

// groups fills b with newly allocated groups, one for each example in b.picks. length is the bucket of the longest row.
func (s *Set) groups(b *Batch, length int) {
	*b = Batch{
		Task:  s.header.info.Task,
		Len:   length,
		Real:  len(b.picks),
		picks: b.picks,
	}

	for _, picked := range b.picks {
		x, _ := s.read(s.entry(picked.example), nil)
		g, _ := unpackGroup(x.Tokens, x.Labels) // Open has validated the group.
		g.Position = picked.position
		b.Groups = append(b.Groups, *g)
		b.Rows += len(g.Rows)
	}
}

// PadRows returns a batch of the rows. For a generative task, the tokens from Row.Start on are the labels.
func PadRows(task tasks.Task, rows []Row) Batch {
	longest := 0
	for _, r := range rows {
		longest = max(longest, len(r.Tokens))
	}

	b := Batch{Task: task}
	b.reset(len(rows), longest, len(rows))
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
