package export

import (
	"errors"
	"math"
	"runtime"
	"sync"

	"carillon/internal/parallel"
	"carillon/internal/safetensors"
)

// update is the difference between the weights that an export writes and those that training has started from.
type update struct {
	tensors []safetensors.Info
	value   func(t safetensors.Info, dst []float32) error // gives a tensor's trained values, before any rounding

	baseDir  string // "" if the base model is unknown
	baseBits int    // the bits to which it was quantized in training, or 0
	fromZero bool   // there is no base model, so the update is all of each weight
}

// errBaseUnknown is why the update of a full model without its base model cannot be measured.
var errBaseUnknown = errors.New("the model that it was trained from is unknown, or not on this machine")

// chunkSize is the number of values that are compared at a time. It is a multiple of the block size of every quantization.
const chunkSize = 1 << 14

// A meter estimates, for each of some types, the share of an update that rounding to it loses. It is shown one tensor at a time.
type meter struct {
	base    startingWeights
	types   []weightType
	tallies []tally // one for each type
	unseen  int     // the number of elements that are still to be shown
	err     error   // why the loss cannot be measured
}

// newMeter returns a meter that must be closed.
func (u update) newMeter(types []weightType) *meter {
	m := &meter{types: types, tallies: make([]tally, len(types))}
	m.base, m.err = u.openBase()

	for _, t := range u.tensors {
		if !t.IsVerbatim() {
			m.unseen += t.Size()
		}
	}
	return m
}

func (m *meter) close() error { return m.base.close() }

// add measures the trained values of a tensor.
func (m *meter) add(t safetensors.Info, trained []float32) {
	m.unseen -= t.Size()
	if m.err != nil {
		return
	}

	readBefore, err := m.base.reader(t)
	if err != nil {
		m.err = err
		return
	}
	if readBefore == nil {
		return
	}

	var sums []roundingSums
	sums, m.err = roundingOf(t, trained, readBefore, m.types)
	for i := range m.tallies {
		m.tallies[i].add(sums[i])
	}
}

// rejectsFirstType reports whether the first type will not be chosen, whatever the unseen tensors hold.
func (m *meter) rejectsFirstType() bool {
	return m.err != nil || m.tallies[0].leastLost(m.unseen) > maxLost
}

// chunkBuffers holds memory for a chunk's starting values and for its rounded ones.
var chunkBuffers = sync.Pool{New: func() any { return new([2][chunkSize]float32) }}

// roundingOf returns a tensor's sums for each type. It uses all cores, but adds the sums of the chunks in order.
func roundingOf(
	t safetensors.Info, trained []float32, readBefore func(at int, dst []float32) error, types []weightType,
) ([]roundingSums, error) {
	ofChunks := make([][]roundingSums, (len(trained)+chunkSize-1)/chunkSize)

	err := parallel.Each(len(ofChunks), runtime.GOMAXPROCS(0), func(chunk int) error {
		buffers := chunkBuffers.Get().(*[2][chunkSize]float32)
		defer chunkBuffers.Put(buffers)

		at := chunk * chunkSize
		after := trained[at:min(at+chunkSize, len(trained))]
		before := buffers[0][:len(after)]
		rounded := buffers[1][:len(after)]
		if err := readBefore(at, before); err != nil {
			return err
		}

		ofChunks[chunk] = make([]roundingSums, len(types))
		for i, w := range types {
			if w.round != nil {
				copy(rounded, after)
				w.round(t, rounded)
				ofChunks[chunk][i] = compareRounding(before, after, rounded)
			}
		}
		return nil
	})

	sums := make([]roundingSums, len(types))
	for _, ofChunk := range ofChunks {
		for i, s := range ofChunk {
			sums[i].add(s)
		}
	}
	return sums, err
}

// roundingSums compares an update d = after - before with its rounding error e = rounded - after.
type roundingSums struct {
	update  float64 // d·d
	noise   float64 // e·e
	undone  float64 // -e·d
	changed int     // the number of elements of d that are not 0
}

// compareRounding returns the sums of some elements. The explicit conversions prevent fused multiply-adds, so that all machines
// choose alike.
func compareRounding(before, after, rounded []float32) (s roundingSums) {
	for i, x := range after {
		d := float64(x) - float64(before[i])
		e := float64(rounded[i]) - float64(x)

		s.update += float64(d * d)
		s.noise += float64(e * e)
		s.undone -= float64(e * d)
		if d != 0 {
			s.changed++
		}
	}
	return s
}

func (s *roundingSums) add(other roundingSums) {
	s.update += other.update
	s.noise += other.noise
	s.undone += other.undone
	s.changed += other.changed
}

// lost returns the share of the gain that rounding loses, in the worse of two simple cases. Early in training, the loss falls in
// proportion to the step along d, and rounding takes back -e·d / d·d of that step. At a minimum with the same curvature in all
// directions, the loss rises by e·e / d·d of what it had fallen.
func (s roundingSums) lost() float64 {
	if s.changed == 0 {
		return 0
	}

	share := max(s.undone, s.noise) / s.update
	if !(share < 1) { // It is NaN or infinite if a value is too large for the type.
		return 1
	}
	return share
}

// tally combines the sums of a model's tensors.
type tally struct {
	whole    roundingSums
	weighted float64 // the sum of each tensor's lost share, times its number of changed elements
}

func (t *tally) add(s roundingSums) {
	t.whole.add(s)
	t.weighted += float64(s.lost() * float64(s.changed))
}

// lost returns the larger of two shares. That of the whole model includes the noise in tensors that training has not changed. The
// mean over the tensors shows if a few large changes, such as the rows of new tokens, hide the loss of many small ones.
func (t tally) lost() float64 {
	return max(t.whole.lost(), t.weighted/float64(max(t.whole.changed, 1)))
}

// leastLost returns a lower bound of what lost will return once some more elements have been added.
func (t tally) leastLost(more int) float64 {
	hasOverflowed := math.IsInf(t.whole.noise, 0)
	if more == 0 || hasOverflowed {
		return t.lost()
	}
	return t.weighted / float64(t.whole.changed+more)
}

// startingWeights are the weights that training has started from.
type startingWeights struct {
	frozenBase
	files *safetensors.Dir // nil if the weights count as zeros
}

func (u update) openBase() (w startingWeights, err error) {
	if u.fromZero {
		return w, nil
	}
	if u.baseDir == "" {
		return w, errBaseUnknown
	}

	if w.frozenBase, err = readFrozenBase(u.baseDir, u.baseBits); err != nil {
		return w, err
	}
	w.files, err = safetensors.OpenDir(u.baseDir)
	return w, err
}

func (w startingWeights) close() error {
	if w.files == nil {
		return nil
	}
	return w.files.Close()
}

// reader returns a function that reads the starting values of a tensor, from the element at. It returns nil for a new head,
// whose rounding error is tiny beside its values.
func (w startingWeights) reader(t safetensors.Info) (func(at int, dst []float32) error, error) {
	if w.files == nil {
		return func(_ int, dst []float32) error {
			clear(dst)
			return nil
		}, nil
	}

	inBase, err := counterpart(w.files, w.traits, t)
	if err != nil {
		return nil, err
	}
	if inBase == "" {
		return nil, nil
	}

	name := w.traits.ParamName(t.Name)
	return func(at int, dst []float32) error {
		if err := w.files.Float32From(inBase, at, dst); err != nil {
			return err
		}

		w.quantize(name, dst)
		if w.traits.Tied && name == w.traits.LMHead+".weight" {
			foldTiedScale(dst, w.traits.HeadScale)
		}
		return nil
	}, nil
}
