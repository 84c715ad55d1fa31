package job

import (
	"cmp"
	"slices"

	"carillon/job/layout"
	"carillon/job/tasks"
)

// Reading returns how the job's model reads its rows.
func (s Spec) Reading() (r layout.Reading) {
	if s.Method == "prompt" {
		r.Virtual = s.VirtualTokens()
	}

	// The texts of a wrapped row attend to each other, so that row is like a single text.
	packsExamples := s.SamplePacking && s.PackingStrategy != Wrapped
	r.Separate = packsExamples || s.Input.Embeddings == 2
	return r
}

// LanePlan returns the shapes of the job's lanes, or the zero value if the spec has no batch.
//
// They are s.Layout, unless the data has not been read yet, or a version without that field has begun the job. Each of LengthBuckets
// then gives a shape that holds MicroBatchSize examples of its length, which share nothing.
func (s Spec) LanePlan() layout.Plan {
	buckets := s.LengthBuckets
	if len(buckets) == 0 {
		buckets = []int{s.SequenceLen}
	}
	if !s.Layout.IsZero() || s.MicroBatchSize < 1 || buckets[0] < 1 {
		return s.Layout
	}

	rows := s.MicroBatchSize * max(1, s.GroupRows, s.NumGenerations)
	added := s.MaxCompletionLength + s.Reading().Virtual

	p := layout.Plan{Examples: s.MicroBatchSize, Texts: rows}
	p.Longest.Tokens = slices.Max(buckets) + added
	if s.TaskType == tasks.Seq2SeqLM {
		p.Longest.Targets = cmp.Or(s.MaxTargetLength, s.SequenceLen)
	}

	for _, length := range buckets {
		p.Sizes = append(p.Sizes, layout.Size{Tokens: rows * (length + added), Targets: rows * p.Longest.Targets})
	}

	switch {
	case s.PackedLengths != nil:
		p.Examples = 2*s.MicroBatchSize - 1
		p.Texts = p.Examples
		p.Sizes = SizesOf(s.PackedLengths, p.Longest)
	case s.SamplePacking && s.PackingStrategy != Wrapped:
		// A lane with even shorter examples takes more passes.
		const shortExample = 16
		p.Texts *= max(2, p.Longest.Tokens/shortExample)
	case s.Reading().Separate:
		p.Texts *= 2
	}
	return p
}

// SizesOf returns the sizes for the recipe's packed_lengths. It adds one if they do not hold the longest text.
func SizesOf(lengths []int, longest layout.Size) (sizes []layout.Size) {
	for _, length := range lengths {
		sizes = append(sizes, layout.Size{Tokens: length})
	}
	if !sizes[len(sizes)-1].Holds(longest) {
		sizes = append(sizes, longest)
	}
	return sizes
}
