package train

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/internal/parallel"
	"carillon/train/optim"
)

// gradientSum is the finished sum of a step. It is built part by part, the last one first. Only its
// canonical form is kept of all parts, because that is a quarter as large as the integers or the mean
// gradient.
type gradientSum struct {
	step      uint64
	counters  allreduce.Counters
	canonical []byte    // for each part: its length (8 bytes), and allreduce.Canonical
	begin     []int     // where the form of each part begins in canonical
	squares   []float64 // sum of the squares of each part's mean gradient
	mean      []float32 // the mean gradient of the first part
}

const lengthSize = 8

// updater builds and parses sums, and applies them to a state. Only the trainer's goroutine uses it.
type updater struct {
	quantizer   allreduce.Quantizer
	adam        optim.AdamW
	schedule    optim.Schedule
	steps       uint64 // length of the schedule
	maxGradNorm float64
	bounds      []int   // part i of the parameters is [bounds[i], bounds[i+1])
	sum         []int32 // [largest part] the sum of this node's lanes, then of all; then the mean gradient as float32
	exps        []byte  // [blocks] exponents
}

func newUpdater(cfg Config) (_ *updater, err error) {
	s := cfg.Spec
	u := &updater{steps: cfg.Steps, maxGradNorm: s.MaxGradNorm, bounds: []int{0, len(cfg.Start.W)}}
	if len(cfg.Parts) > 0 {
		u.bounds = append(slices.Clone(cfg.Parts), len(cfg.Start.W))
	}
	u.sum = make([]int32, u.largestPart())
	u.exps = make([]byte, allreduce.Blocks(u.largestPart()))
	u.adam = optim.AdamW{Beta1: s.AdamBeta1, Beta2: s.AdamBeta2, Epsilon: s.AdamEpsilon, WeightDecay: s.WeightDecay}
	for _, p := range cfg.Params {
		u.adam.Groups = append(u.adam.Groups, optim.ParamGroup{From: p.Offset, To: p.Offset + p.Size, Decay: p.Decay, Rate: p.Rate})
	}
	if u.quantizer, err = allreduce.NewQuantizer(allreduce.Codec(s.Compression), s.Lanes); err != nil {
		return nil, err
	}
	u.schedule, err = optim.NewSchedule(s.Optimization)
	return u, err
}

func (u *updater) newSum(step uint64, canonical []byte) *gradientSum {
	return &gradientSum{step: step, canonical: canonical, begin: make([]int, u.parts()), squares: make([]float64, u.parts())}
}

// reserve returns room for the widest sum, in b if that has it. Growing later would take twice the memory for a while.
// The system provides only the pages that are written.
func (u *updater) reserve(b []byte) []byte {
	_, bits := u.quantizer.SumBits()
	if room := (bits + 1) * u.size() / 8; u.parts() > 1 && cap(b) < room { // one bit for exponents, widths and counters
		return make([]byte, 0, room) // slices.Grow would write all pages
	}
	return b
}

// size returns the number of parameters.
func (u *updater) size() int { return u.bounds[u.parts()] }

// parts returns the number of parts of the flat vector.
func (u *updater) parts() int { return len(u.bounds) - 1 }

func (u *updater) partSize(part int) int { return u.bounds[part+1] - u.bounds[part] }

// largestPart returns the size of the largest part.
func (u *updater) largestPart() (size int) {
	for part := range u.parts() {
		size = max(size, u.partSize(part))
	}
	return size
}

// buffers returns memory for the integers and exponents of a part. All parts share it.
func (u *updater) buffers(part int) (sum []int32, exps []byte) {
	return u.sum[:u.partSize(part)], u.exps[:allreduce.Blocks(u.partSize(part))]
}

// addPart adds a part of the finished integers, whose memory it then uses for the mean gradient.
func (u *updater) addPart(g *gradientSum, part int, sum []int32, exps []byte, counters allreduce.Counters) error {
	at := len(g.canonical) + lengthSize
	g.canonical = allreduce.Canonical(append(g.canonical, make([]byte, lengthSize)...), exps, sum, counters)
	binary.LittleEndian.PutUint64(g.canonical[at-lengthSize:], uint64(len(g.canonical)-at))
	g.begin[part], g.counters = at, counters
	return u.addMean(g, part, sum, exps)
}

// addMean computes the mean gradient of a part, over all target tokens of all lanes.
func (u *updater) addMean(g *gradientSum, part int, sum []int32, exps []byte) (err error) {
	mean := optim.NewMean(len(sum), max(1, g.counters[allreduce.Tokens]))
	if g.mean, err = u.quantizer.Dequantize(sum, exps, mean.Divide); err != nil {
		return fatal(fmt.Errorf("step %d: %w; try a lower learning_rate (the loss of %d lanes is not finite)",
			g.step, err, g.counters[allreduce.BadLoss]))
	}
	g.squares[part] = mean.Squares()
	return nil
}

// parseSum checks the canonical form of a step's sum from another node.
func (u *updater) parseSum(step uint64, canonical []byte) (*gradientSum, error) {
	g := u.newSum(step, canonical)
	at := 0
	for part := u.parts() - 1; part >= 0; part-- {
		if len(canonical)-at < lengthSize {
			return nil, errors.New("the sum ends early")
		}
		n := binary.LittleEndian.Uint64(canonical[at:])
		at += lengthSize
		if n > uint64(len(canonical)-at) {
			return nil, fmt.Errorf("part %d of the sum has %d bytes, but only %d came", part, n, len(canonical)-at)
		}
		exps, sum, counters, err := allreduce.ParseCanonical(canonical[at:at+int(n)], u.partSize(part))
		if err != nil {
			return nil, err
		}
		g.begin[part], g.counters = at, counters
		if err := u.addMean(g, part, sum, exps); err != nil {
			return nil, err
		}
		at += int(n)
	}
	if at != len(canonical) {
		return nil, fmt.Errorf("%d bytes are left after the sum", len(canonical)-at)
	}
	return g, nil
}

// norm returns the norm of the mean gradient.
func (g *gradientSum) norm() float64 {
	total := 0.0
	for _, s := range g.squares {
		total += s
	}
	return math.Sqrt(total)
}

// apply applies the optimizer's update to s, part by part. change gets a range of the flat vector, and
// the function that updates a part of it. A sum without tokens changes nothing.
func (u *updater) apply(s *State, g *gradientSum, change func(from, to int, update func(from, to int))) error {
	clip := optim.ClipFactor(g.norm(), u.maxGradNorm)
	rate := u.schedule.At(s.Step, u.steps)
	for part := range u.parts() {
		from, to := u.bounds[part], u.bounds[part+1]
		if part > 0 { // the first part was added last, and its mean gradient is still here
			if err := u.readMean(g, part); err != nil {
				return err
			}
		}
		update := u.adam.Updater(from, s.W, g.mean, s.M, s.V, s.Updates, rate, clip)
		if g.counters[allreduce.Tokens] == 0 {
			update = func(int, int) {}
		}
		change(from, to, update)
	}
	return nil
}

// readMean recomputes the mean gradient of a part from its canonical form.
func (u *updater) readMean(g *gradientSum, part int) error {
	sum, exps := u.buffers(part)
	at := g.begin[part]
	length := binary.LittleEndian.Uint64(g.canonical[at-lengthSize:])
	if err := allreduce.ReadCanonical(g.canonical[at:at+int(length)], sum, exps); err != nil {
		return fatal(err)
	}
	return u.addMean(g, part, sum, exps)
}

// updateState updates s with a sum, and returns the hash of its vectors. They must have had the hash before, or a bit has
// flipped since the last update (docs/internals/protocol.md#a-node-checks-its-own-state).
func (u *updater) updateState(s *State, before [32]byte, g *gradientSum) ([32]byte, error) {
	old, next := checkpoint.NewStateHasher(s.W, s.M, s.V), checkpoint.NewStateHasher(s.W, s.M, s.V)
	err := u.apply(s, g, updateAndHash(old, next, len(s.W)))
	if err == nil && old.Sum() != before {
		err = badMemory(s.Step)
	}
	return next.Sum(), err
}

// updateAndHash returns a function that updates one range after the other of vectors of a size, and
// hashes them block by block before and after, on all cores. A block is hashed while it is still in the cache, so a
// large state is read from memory only once.
func updateAndHash(old, next *checkpoint.StateHasher, size int) func(from, to int, update func(from, to int)) {
	const block = checkpoint.HashBlock
	return func(from, to int, update func(from, to int)) {
		first, end := from/block, (to+block-1)/block
		parallel.Chunks(end-first, 1, func(i, _ int) {
			blockFrom := (first + i) * block
			blockTo := min(blockFrom+block, size)
			if blockFrom >= from { // else the range before has begun with this block
				old.HashRange(blockFrom, blockTo)
			}
			update(max(from, blockFrom), min(to, blockTo))
			if blockTo <= to { // else the next range continues with this block
				next.HashRange(blockFrom, blockTo)
			}
		})
	}
}
