package shard

import (
	"fmt"
	"math"
)

// Task is what the model is trained to predict. It decides the form of the labels. Its numbers
// are stored in the file and never change.
type Task uint32

// The tasks.
const (
	CausalLM   Task = 0 // the next token
	SeqCls     Task = 1 // a class for the whole text
	Regression Task = 2 // a number for the whole text
	Seq2SeqLM  Task = 3 // another text
	MaskedLM   Task = 4 // masked tokens
	MultiLabel Task = 5 // any number of classes for the whole text
	TokenCls   Task = 6 // a class for some of the tokens
)

var taskNames = [...]string{"causal_lm", "seq_cls", "regression", "seq2seq_lm", "masked_lm", "multi_label", "token_cls"}

// hasClasses reports whether the labels of the task are classes.
func (t Task) hasClasses() bool { return t == SeqCls || t == MultiLabel || t == TokenCls }

// ParseTask returns the task that a recipe's task_type names.
func ParseTask(name string) (Task, error) {
	for t, n := range taskNames {
		if n == name {
			return Task(t), nil
		}
	}
	return 0, fmt.Errorf("task_type: %q; want one of %q", name, taskNames)
}

// String returns the task_type of a recipe.
func (t Task) String() string {
	if int64(t) < int64(len(taskNames)) {
		return taskNames[t]
	}
	return fmt.Sprintf("task %d", uint32(t))
}

// Info holds the properties of all examples in a set.
type Info struct {
	Task    Task
	Vocab   int // ids are in [0, Vocab)
	Classes int // SeqCls, MultiLabel and TokenCls: labels are in [0, Classes); else 0
	// Blank is the id that replaces a token in token dropout and in MaskedLM. -1: none.
	Blank int32
	// DecoderStart is the first id of a decoder's input. Seq2SeqLM only, else 0.
	DecoderStart int32
}

// maxMultiLabels limits the memory of a batch, which has a number for each row and class.
const maxMultiLabels = 1 << 16

func (in Info) check() error {
	switch {
	case int64(in.Task) >= int64(len(taskNames)):
		return fmt.Errorf("%v, want 0 to %d", in.Task, len(taskNames)-1)
	case in.Vocab < 1 || in.Vocab > math.MaxInt32:
		return fmt.Errorf("vocabulary of %d, want 1 to %d", in.Vocab, math.MaxInt32)
	case in.Task == MultiLabel && in.Classes > maxMultiLabels:
		return fmt.Errorf("%d classes for %v, want at most %d", in.Classes, in.Task, maxMultiLabels)
	case in.Task.hasClasses() && (in.Classes < 1 || in.Classes > math.MaxInt32):
		return fmt.Errorf("%d classes, want 1 to %d", in.Classes, math.MaxInt32)
	case !in.Task.hasClasses() && in.Classes != 0:
		return fmt.Errorf("%d classes for %v, which has none", in.Classes, in.Task)
	case in.Blank != -1 && !in.has(in.Blank):
		return fmt.Errorf("blank %d, want -1 or an id of the vocabulary of %d", in.Blank, in.Vocab)
	case in.Task == MaskedLM && in.Blank == -1:
		return fmt.Errorf("blank -1 for %v, want the id of the mask token", in.Task)
	case in.Task == Seq2SeqLM && !in.has(in.DecoderStart):
		return fmt.Errorf("decoder start %d, outside the vocabulary of %d", in.DecoderStart, in.Vocab)
	case in.Task != Seq2SeqLM && in.DecoderStart != 0:
		return fmt.Errorf("decoder start %d for %v, want 0: it has no separate decoder", in.DecoderStart, in.Task)
	}
	return nil
}

// has reports whether id is in the vocabulary.
func (in Info) has(id int32) bool { return uint32(id) < uint32(in.Vocab) }
