package shard

import (
	"fmt"
	"math"

	"carillon/job/tasks"
)

// Info holds the properties of all examples in a set.
type Info struct {
	Task    tasks.Task
	Vocab   int // ids are in [0, Vocab)
	Classes int // number of classes, or 0 if the task has none

	// Blank is the id of the placeholder token, such as [MASK], that token dropout and masked language modelling put
	// in the place of a real token. It is -1 if there is none.
	Blank int32

	// DecoderStart is the first id of a decoder's input. It is 0 except for tasks.TargetTokens.
	DecoderStart int32
}

// maxMultiLabels limits the classes of a multi-label task, because a batch's targets have the shape [rows, classes].
const maxMultiLabels = 1 << 16

func (in Info) check() error {
	if err := in.Task.Check(); err != nil {
		return err
	}

	switch {
	case in.Vocab < 1 || in.Vocab > math.MaxInt32:
		return fmt.Errorf("vocabulary of %d, expected 1 to %d", in.Vocab, math.MaxInt32)
	case in.Task.Output() == tasks.ClassSet && in.Classes > maxMultiLabels:
		return fmt.Errorf("%d classes for %v, expected at most %d", in.Classes, in.Task, maxMultiLabels)
	case in.Task.HasClasses() && (in.Classes < 1 || in.Classes > math.MaxInt32):
		return fmt.Errorf("%d classes, expected 1 to %d", in.Classes, math.MaxInt32)
	case !in.Task.HasClasses() && in.Classes != 0:
		return fmt.Errorf("%d classes for %v, which does not use classes", in.Classes, in.Task)
	case in.Blank != -1 && !in.has(in.Blank):
		return fmt.Errorf("blank %d, expected -1 or an id of the vocabulary of %d", in.Blank, in.Vocab)
	case in.Task == tasks.MaskedLM && in.Blank == -1:
		return fmt.Errorf("blank -1 for %v, expected the id of the mask token", in.Task)
	case in.Task.Output() == tasks.TargetTokens && !in.has(in.DecoderStart):
		return fmt.Errorf("decoder start %d, outside the vocabulary of %d", in.DecoderStart, in.Vocab)
	case in.Task.Output() != tasks.TargetTokens && in.DecoderStart != 0:
		return fmt.Errorf("decoder start %d for %v, expected 0: it has no separate decoder", in.DecoderStart, in.Task)
	}
	return nil
}

// has reports whether id is in the vocabulary.
func (in Info) has(id int32) bool { return uint32(id) < uint32(in.Vocab) }
