package shard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"carillon/job/tasks"
)

// If the validation examples are from several datasets, each is evaluated in batches of its own, so that it has its own loss.
// So is each file on which forgetting is measured.

// maxDatasets limits the table of datasets, because every evaluation exchanges counters for each.
const maxDatasets = 1 << 10

// countSize is the size of a number in the file's table of datasets.
const countSize = 8

// countDatasets sets h.datasets and h.watched.
func (h *header) countDatasets(outlines []Outline) error {
	for _, o := range outlines {
		if !o.Validation {
			continue
		}
		if o.Dataset < 0 || o.Dataset >= maxDatasets {
			return fmt.Errorf(
				"validation examples from dataset %d; expected at most %d datasets, so combine their files with a pattern",
				o.Dataset+1, maxDatasets)
		}
		if o.Watched && h.info.Task.HasGroups() {
			return fmt.Errorf("a watched example; the examples of %v are groups, and cannot be watched", h.info.Task)
		}

		counts := &h.datasets
		if o.Watched {
			counts = &h.watched
		}
		for len(*counts) <= int(o.Dataset) {
			*counts = append(*counts, 0)
		}
		(*counts)[o.Dataset]++
	}

	// The last count is never 0, so another one that is not means several datasets.
	isUsed := func(count uint64) bool { return count > 0 }
	hasSeveral := len(h.datasets) > 1 && slices.ContainsFunc(h.datasets[:len(h.datasets)-1], isUsed)

	switch {
	case h.watched == nil && !hasSeveral:
		h.datasets = nil
	case h.datasets == nil:
		h.datasets = []uint64{0}
	}
	return nil
}

func (h *header) appendDatasets(b []byte) []byte {
	if h.datasets == nil {
		return b
	}

	for _, n := range slices.Concat(h.datasets, h.watched) {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(len(h.datasets)))
	return binary.LittleEndian.AppendUint32(b, uint32(len(h.watched)))
}

// datasetsSize returns the size of the table of datasets in bytes.
func (h *header) datasetsSize() uint64 {
	if h.datasets == nil {
		return 0
	}
	return countSize * uint64(len(h.datasets)+len(h.watched)+1)
}

// readDatasets reads the table of datasets, which precedes the file's final hash (see FORMAT.md).
func (h *header) readDatasets(data []byte) error {
	end := len(data) - hashSize - countSize
	datasets := int(binary.LittleEndian.Uint32(data[end:]))
	watched := int(binary.LittleEndian.Uint32(data[end+4:]))

	n := datasets + watched
	if datasets < 1 || n < 2 || max(datasets, watched) > maxDatasets || n*countSize > end {
		return errors.New("the table of datasets is incomplete: truncated or damaged")
	}
	if watched > 0 && h.info.Task.HasGroups() {
		return fmt.Errorf("%d watched files; the examples of %v are groups, and cannot be watched", watched, h.info.Task)
	}

	var counts []uint64
	total := uint64(0)
	for at := end - n*countSize; at < end; at += countSize {
		count := binary.LittleEndian.Uint64(data[at:])
		counts = append(counts, count)
		total += min(count, maxItems+1)
	}
	if total != h.validation {
		return fmt.Errorf("the datasets have %d validation examples, expected all %d", total, h.validation)
	}

	h.datasets = counts[:datasets]
	h.watched = counts[datasets:]
	return nil
}

// EvalDatasets returns the number of datasets that are evaluated separately, of which the last WatchedFiles are watched. The others
// have the numbers of Example.Dataset, unless there is only one. Any of them may be empty.
func (s *Set) EvalDatasets() int { return max(1, len(s.header.datasets)) + s.WatchedFiles() }

// WatchedFiles returns the number of files on which forgetting is measured, up to the last that has an example.
func (s *Set) WatchedFiles() int { return len(s.header.watched) }

// EvalBatches returns the number of a dataset's evaluation batches: batch j, in [0, EvalBatches), belongs to lane j mod Lanes.
func (s *Set) EvalBatches(p Sampler, dataset int) int { return len(s.evalBatches(p)[dataset]) }

// EvalBatch fills b with a dataset's evaluation batch j. Each run of p.Lanes batches is like the lanes of a step, so it fits the same
// shapes. The seed affects neither which examples are evaluated nor which tokens are masked.
func (s *Set) EvalBatch(b *Batch, p Sampler, dataset, j int) {
	b.picks = b.picks[:0]
	if all := s.evalBatches(p)[dataset]; j < len(all) {
		b.picks = append(b.picks, all[j]...)
	}

	s.rows(b, p)
	if b.Task != tasks.MaskedLM {
		return
	}

	for i, x := range b.picks {
		s.maskRow(b, i, p, ValidationMaskKey(b.Tokens[i*b.Len:][:x.tokens]))
	}
}

// evaluated caches the result of evalBatches.
type evaluated struct {
	mu      sync.Mutex
	span    span // n is the number of examples
	rows    int
	batches [][][]pick
}

// evalBatches returns the batches that the sampler evaluates, by dataset. The order in which eval_examples selects the examples is
// shuffled, so that they are a fair sample, but does not depend on the seed, so that jobs can be compared.
func (s *Set) evalBatches(p Sampler) [][][]pick {
	count := s.ValidationLen()
	if p.EvalExamples > 0 {
		count = min(count, p.EvalExamples)
	}

	e := &s.evaluated
	e.mu.Lock()
	defer e.mu.Unlock()

	sp := span{n: count, lanes: p.Lanes, examples: p.Layout.Examples, shared: p.Layout.Shared, reading: p.Reading}
	rows := p.evalRows()
	if e.span == sp && e.rows == rows {
		return e.batches
	}

	byDataset := make([][]pick, s.EvalDatasets())
	add := func(position, i int) {
		dataset := s.datasetOf(i)
		byDataset[dataset] = append(byDataset[dataset], s.pick(uint64(position), s.Len()+i))
	}

	for k := range count {
		add(k, EvalOrder(k, s.ValidationLen()))
	}
	for k := range s.WatchedLen() {
		add(k, s.ValidationLen()+k)
	}

	e.span = sp
	e.rows = rows
	e.batches = make([][][]pick, len(byDataset))
	for dataset, all := range byDataset {
		for picks := range slices.Chunk(all, p.Lanes*rows) {
			e.batches[dataset] = append(e.batches[dataset], s.divide(picks, p, (len(picks)+rows-1)/rows, rows)...)
		}
	}
	return e.batches
}

// datasetOf returns the dataset of validation example i, in [0, EvalDatasets).
func (s *Set) datasetOf(i int) int {
	for dataset, count := range slices.Concat(s.header.datasets, s.header.watched) {
		if i -= int(count); i < 0 {
			return dataset
		}
	}
	return 0
}
