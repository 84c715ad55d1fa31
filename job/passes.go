package job

import "carillon/job/tasks"

// Passes describes the batches that a lane computes gradients for. A lane with groups sorts its rows by length, and runs
// them in as many passes as it needs.
type Passes struct {
	Rows    int   // in each pass
	Lengths []int // the lengths that rows are padded to, ascending
	Max     int   // the most passes of a lane
}

// Passes returns the passes of a lane for an objective, with examples of at most sequenceLen tokens.
func (b Batching) Passes(o Objective, sequenceLen int) Passes {
	p := Passes{Rows: b.MicroBatchSize, Lengths: b.LengthBuckets}
	if len(p.Lengths) == 0 {
		p.Lengths = []int{sequenceLen}
	}

	// The rows of such an example are about equally long.
	similarRows := o.TaskType.HasGroups() && o.TaskType.Output() != tasks.Vector && o.GroupRows != 1

	switch {
	case o.TaskType.Example() == tasks.Prompt:
		var withAnswers []int
		for _, prompt := range p.Lengths {
			withAnswers = append(withAnswers, prompt+o.MaxCompletionLength)
		}

		p.Rows = o.NumGenerations
		p.Lengths = withAnswers
	case similarRows:
		p.Rows = 2 * b.MicroBatchSize
	}

	laneRows := b.MicroBatchSize * max(1, o.GroupRows, o.NumGenerations)
	p.Max = 1 + (laneRows-1)/max(1, p.Rows)

	return p
}
