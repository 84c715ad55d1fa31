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

// maxDatasets limits the table of datasets, because every evaluation exchanges counters for each.
const maxDatasets = 1 << 10

// countSize is the size of a number in the file's table of datasets.
const countSize = 8

// countDatasets returns the number of validation examples from each dataset, or nil if they are all from one.
func countDatasets(outlines []Outline) ([]uint64, error) {
	var counts []uint64
	used := 0
	for _, o := range outlines {
		if !o.Validation {
			continue
		}
		if o.Dataset < 0 || o.Dataset >= maxDatasets {
			return nil, fmt.Errorf(
				"validation examples from dataset %d; expected at most %d datasets, so combine their files with a pattern",
				o.Dataset+1, maxDatasets)
		}

		for len(counts) <= int(o.Dataset) {
			counts = append(counts, 0)
		}
		if counts[o.Dataset] == 0 {
			used++
		}
		counts[o.Dataset]++
	}

	if used < 2 {
		return nil, nil
	}
	return counts, nil
}

func appendDatasets(b []byte, counts []uint64) []byte {
	if counts == nil {
		return b
	}

	for _, n := range counts {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return binary.LittleEndian.AppendUint64(b, uint64(len(counts)))
}

// datasetsSize returns the size of the table of datasets in bytes.
func (h *header) datasetsSize() uint64 {
	if h.datasets == nil {
		return 0
	}
	return countSize * uint64(len(h.datasets)+1)
}

// readDatasets reads the table of datasets, which precedes the file's final hash (see FORMAT.md).
func (h *header) readDatasets(data []byte) error {
	end := len(data) - hashSize - countSize
	n := binary.LittleEndian.Uint64(data[end:])
	if n < 2 || n > maxDatasets || int(n)*countSize > end {
		return errors.New("the table of datasets is incomplete: truncated or damaged")
	}

	total := uint64(0)
	for at := end - int(n)*countSize; at < end; at += countSize {
		count := binary.LittleEndian.Uint64(data[at:])
		h.datasets = append(h.datasets, count)
		total += min(count, maxItems+1)
	}

	if total != h.validation {
		return fmt.Errorf("the datasets have %d validation examples, expected all %d", total, h.validation)
	}
	return nil
}

// EvalDatasets returns the number of datasets that are evaluated separately. It is 1 if all validation examples are from the same.
// Otherwise the datasets have the numbers of Example.Dataset, and some may be empty.
func (s *Set) EvalDatasets() int { return max(1, len(s.header.datasets)) }

// EvalBatches returns the number of a dataset's evaluation batches: batch j, in [0, EvalBatches), belongs to lane j mod Lanes.
func (s *Set) EvalBatches(p Sampler, dataset int) int {
	return (len(s.evalPicks(p)[dataset]) + p.evalRows() - 1) / p.evalRows()
}

// EvalBatch fills b with a dataset's evaluation batch j. The examples are sorted by length, as in a training step. The seed
// affects neither which examples are evaluated nor which tokens are masked. The last batch may have empty rows.
func (s *Set) EvalBatch(b *Batch, p Sampler, dataset, j int) {
	all := s.evalPicks(p)[dataset]
	from := min(j*p.evalRows(), len(all))
	b.picks = append(b.picks[:0], all[from:min(from+p.evalRows(), len(all))]...)

	s.rows(b, p)
	if b.Task != tasks.MaskedLM {
		return
	}

	for i, x := range b.picks {
		s.maskRow(b, i, p, ValidationMaskKey(b.Tokens[i*b.Len:][:x.tokens]))
	}
}

// evaluated caches the result of evalPicks.
type evaluated struct {
	mu    sync.Mutex
	count int
	picks [][]pick
}

// evalPicks returns the examples that the sampler evaluates, by dataset, and the longest first. The order in which eval_examples
// selects them is shuffled, so that they are a fair sample, but does not depend on the seed, so that jobs can be compared.
func (s *Set) evalPicks(p Sampler) [][]pick {
	count := s.ValidationLen()
	if p.EvalExamples > 0 {
		count = min(count, p.EvalExamples)
	}

	e := &s.evaluated
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.picks != nil && e.count == count {
		return e.picks
	}

	e.count = count
	e.picks = make([][]pick, s.EvalDatasets())
	for k := range count {
		i := EvalOrder(k, s.ValidationLen())
		dataset := s.datasetOf(i)
		e.picks[dataset] = append(e.picks[dataset], s.pick(uint64(k), s.Len()+i))
	}

	for _, picks := range e.picks {
		slices.SortFunc(picks, longestFirst)
	}
	return e.picks
}

// datasetOf returns the dataset of validation example i, or 0 if there is only one.
func (s *Set) datasetOf(i int) int {
	for dataset, count := range s.header.datasets {
		if i -= int(count); i < 0 {
			return dataset
		}
	}
	return 0
}
