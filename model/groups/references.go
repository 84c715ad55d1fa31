package groups

import (
	"maps"
	"math"
	"slices"
	"sync"

	"carillon/model"
	"carillon/objectives"
	"carillon/shard"
)

// References remembers the log-probabilities that DPO's reference model gives to the answers of each pair, so that later epochs and
// evaluations need not run that model. It implements engine.Memo, and is safe for concurrent use.
//
// It is only a cache. A value is what the lane of the pair's first draw gives (shard.Batch.FirstLane), and a node that lacks it runs
// that lane again. So the bits do not depend on which node has seen which pair.
type References struct {
	mu    sync.Mutex // guards the fields below
	step  uint64
	known map[int]reference // by the example's index in the shard
}

type reference struct {
	logProbs [2]float64 // of the chosen and the rejected answer
	step     uint64     // the step during which this node got them
}

// Begin implements engine.Memo.
func (r *References) Begin(step uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	// A step is repeated if a device may have computed wrongly. Its lanes may have started during the step before.
	if step <= r.step {
		maps.DeleteFunc(r.known, func(_ int, x reference) bool { return x.step+1 >= step })
	}
	r.step = step
}

// unknown stands for the log-probabilities of a pair that the node lacks.
var unknown = [2]float64{math.NaN(), math.NaN()}

func isKnown(logProbs [2]float64) bool { return !math.IsNaN(logProbs[0] - logProbs[1]) }

func (r *References) get(example int) [2]float64 {
	r.mu.Lock()
	defer r.mu.Unlock()

	if x, ok := r.known[example]; ok {
		return x.logProbs
	}
	return unknown
}

func (r *References) add(example int, logProbs [2]float64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.known == nil {
		r.known = map[int]reference{}
	}
	if _, ok := r.known[example]; !ok && isKnown(logProbs) {
		r.known[example] = reference{logProbs: logProbs, step: r.step}
	}
}

// wordsPerPair is the number of float32 that hold the bits of a pair's log-probabilities.
const wordsPerPair = 4

// Tell implements engine.Memo.
func (r *References) Tell(examples []int) (words []float32) {
	for _, example := range examples {
		for _, x := range r.get(example) {
			bits := math.Float64bits(x)
			words = append(words, math.Float32frombits(uint32(bits)), math.Float32frombits(uint32(bits>>32)))
		}
	}
	return words
}

// Learn implements engine.Memo.
func (r *References) Learn(examples []int, words []float32) {
	for i, example := range examples {
		var logProbs [2]float64
		for k := range logProbs {
			own := words[wordsPerPair*i+2*k:]
			logProbs[k] = math.Float64frombits(uint64(math.Float32bits(own[0])) | uint64(math.Float32bits(own[1]))<<32)
		}
		r.add(example, logProbs)
	}
}

// referenceModel returns the model.Session.ReferenceOutputs of a batch.
type referenceModel func(shard.Batch) ([]float32, error)

// fill sets the Reference of each row of a batch's groups. Without a cache, r is nil.
func (r *References) fill(s *model.Session, b *shard.Batch, groups []objectives.Group, run referenceModel) (err error) {
	var all [][2]float64
	if r == nil {
		all, err = referencesOf(s, b, run)
	} else {
		all, err = r.of(s, b, run)
	}

	for i, logProbs := range all {
		for k := range groups[i].Rows {
			groups[i].Rows[k].Reference = logProbs[k : k+1]
		}
	}
	return err
}

// of returns the log-probabilities of a batch's pairs. It runs the first lane of each pair that it lacks.
func (r *References) of(s *model.Session, b *shard.Batch, run referenceModel) (all [][2]float64, _ error) {
	for i, example := range b.Examples() {
		logProbs := r.get(example)
		if isKnown(logProbs) {
			all = append(all, logProbs)
			continue
		}

		lane := b.FirstLane(i)
		computed, err := referencesOf(s, lane, run)
		if err != nil {
			return nil, err
		}

		for k, other := range lane.Examples() {
			if !lane.IsFirstDraw(k) {
				continue
			}

			r.add(other, computed[k])
			if other == example {
				logProbs = computed[k]
			}
		}
		all = append(all, logProbs)
	}
	return all, nil
}

// referencesOf runs the reference model on a lane.
func referencesOf(s *model.Session, b *shard.Batch, run referenceModel) (all [][2]float64, _ error) {
	l := &Lane{session: s, groups: groupsOf(b)}
	l.layOut(s.Task())

	outputs, err := run(l.batch)
	if err != nil {
		return nil, err
	}

	// The sum is in the order of the loss's own, so that a model that equals its reference has exactly no advantage.
	var sums []float64
	l.eachRow(outputs, func(_ *objectives.Row, y []float32) {
		sum := 0.0
		for _, logProb := range y {
			sum += float64(logProb)
		}
		sums = append(sums, sum)
	})

	for pair := range slices.Chunk(sums, 2) {
		all = append(all, [2]float64(pair))
	}
	return all, nil
}
