package train

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/internal/floatbytes"
	"carillon/internal/parallel"
	"carillon/train/roster"
)

// A node that needs the full state gets it in slices, while the others train. Each slice is
// from the step that its sender had finished. After each step, the node also gets the step's
// sum, and applies it to the slices that it has. So it never has to catch up afterwards,
// however large the state is (cluster/PROTOCOL.md#a-joiner-listens).

const (
	// maxSlice is how many parameters, with their moments, one answer may hold: 384 KiB. That
	// is below the limit of a message, and so little that heartbeats are not delayed.
	maxSlice = 1 << 15
	// steadyTimeout is how long a request for a slice may wait for the end of a sum.
	steadyTimeout = 2 * time.Second
)

// sliceRequest asks for the elements [From, To) of the parameters and moments.
type sliceRequest struct {
	From int  `json:"from"`
	To   int  `json:"to"`
	Wait bool `json:"wait"` // for the end of a sum that is under way; else the answer is empty
}

// encodeSlice encodes the number of updates, and the elements [from, to) of the parameters
// and both moments.
func (s *State) encodeSlice(from, to int) []byte {
	n := to - from
	b := binary.LittleEndian.AppendUint64(make([]byte, 0, 8+12*n), s.Updates)
	b = b[:cap(b)]
	for i, vector := range [][]float32{s.W, s.M, s.V} {
		floatbytes.Put(b[8+4*n*i:], vector[from:to])
	}
	return b
}

// partialState is a state that this node collects slice by slice.
type partialState struct {
	State              // Step and Updates: of the oldest slice
	sliceSize int      // elements; the last slice may be shorter
	proof     proof    // identifies the newest state that a peer has named
	measured  transfer // the last attempt that received enough to tell the link speed
	mu        sync.Mutex
	steps     []int64 // each slice's step; missing: -1
	here      int     // slices that are not missing
	stepping  bool    // the sum of the step after Step is being applied
}

const missing = -1

func newPartialState(into State, sliceSize int) *partialState {
	return &partialState{State: into, sliceSize: sliceSize, steps: slices.Repeat([]int64{missing}, (len(into.W)+sliceSize-1)/sliceSize)}
}

// bounds returns the elements of slice i.
func (p *partialState) bounds(i int) (from, to int) {
	return i * p.sliceSize, min(len(p.W), (i+1)*p.sliceSize)
}

// missingSlices returns the numbers of the slices that are not here yet.
func (p *partialState) missingSlices() (out []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, step := range p.steps {
		if step == missing {
			out = append(out, i)
		}
	}
	return out
}

// isComplete reports whether all slices are here, and from the same step.
func (p *partialState) isComplete() bool {
	return !slices.ContainsFunc(p.steps, func(step int64) bool { return step != int64(p.proof.step) })
}

// add copies slice i from a peer's answer. It ignores a slice that is older than the others,
// because the sums that it lacks were applied already.
func (p *partialState) add(i int, at proof, data []byte) error {
	from, to := p.bounds(i)
	n := to - from
	if len(data) != 8+12*n {
		return fmt.Errorf("a slice of %d elements has %d bytes, expected %d", n, len(data), 8+12*n)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.here == 0:
		p.Step, p.Updates = at.step, binary.LittleEndian.Uint64(data)
	case at.step < p.Step || at.step == p.Step && p.stepping:
		return nil
	}
	for k, vector := range [][]float32{p.W, p.M, p.V} {
		floatbytes.Get(vector[from:to], data[8+4*n*k:])
	}
	p.steps[i] = int64(at.step)
	p.here++ // each slice is fetched once
	p.see(at)
	return nil
}

// see keeps the proof of the newest state.
func (p *partialState) see(at proof) {
	if at.step >= p.proof.step {
		p.proof = at
	}
}

// beginStep begins the step after p.Step. It returns a function that updates the slices in a range that lack its sum. Slices
// may be added meanwhile.
func (p *partialState) beginStep() (change func(from, to int, update func(from, to int))) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stepping = true
	steps := slices.Clone(p.steps)
	return func(from, to int, update func(from, to int)) {
		first := from / p.sliceSize
		end := (to + p.sliceSize - 1) / p.sliceSize
		parallel.Chunks(end-first, 1, func(i, _ int) {
			i += first
			if steps[i] == int64(p.Step) {
				sliceFrom, sliceTo := p.bounds(i)
				update(max(from, sliceFrom), min(to, sliceTo))
			}
		})
	}
}

// endStep ends that step, of which all slices have the sum now. at names the state after it.
func (p *partialState) endStep(at proof, updated bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, step := range p.steps {
		if step == int64(p.Step) {
			p.steps[i]++
		}
	}
	p.Step++
	p.stepping = false
	if updated {
		p.Updates++
	}
	p.see(at)
}

// fetchState returns the state of the given members, who may continue training, and its hash. It
// takes the memory of an empty state. After an error the next call continues.
func (f *fetcher) fetchState(ctx context.Context, from []roster.Member, into State) (_ State, hash [32]byte, _ error) {
	if f.partial == nil {
		f.partial = newPartialState(into, f.sliceSize)
	}
	p := f.partial
	defer f.activity.Begin("fetching the state", int64(p.here), int64(len(p.steps)))()

	if err := f.complete(ctx, from, p); err != nil {
		return State{}, hash, err
	}

	f.partial = nil // also if it is damaged: then all of it is fetched again
	if hash = checkpoint.StateHash(p.W, p.M, p.V); hash != p.proof.stateHash {
		return State{}, hash, fmt.Errorf(
			"the state of step %d is damaged: its hash is %.8x, expected %.8x; one of the machines has bad memory",
			p.Step, hash, p.proof.stateHash)
	}
	p.Digest, p.EvalDue = p.proof.digest, true // the nodes that know its evaluation may die
	return p.State, hash, nil
}

// complete fetches slices, and the sums of the steps that the members run meanwhile, until p is complete. It sets f.needsPause
// while that goes too slowly. If a sum is gone, all slices are worthless, and the error is errTooSlow.
func (f *fetcher) complete(ctx context.Context, from []roster.Member, p *partialState) error {
	began := time.Now()
	receivedBefore := f.received.Load()
	hereBefore := p.here
	sliceBytes := int64(8 + 12*min(p.sliceSize, len(p.W)))

	for !p.isComplete() {
		var err error
		if p.here > 0 && p.Step < p.proof.step {
			err = f.applyNewSums(ctx, from, p)
		} else {
			err = f.fetchSlices(ctx, from, p)
		}

		soFar := transfer{
			elapsed:  time.Since(began),
			received: f.received.Load() - receivedBefore,
			state:    int64(p.here-hereBefore) * sliceBytes,
		}
		if soFar.received >= sliceBytes {
			p.measured = soFar
		}

		if errors.Is(err, errNotKept) {
			f.partial = nil
			f.needsPause.Store(int64(p.measured.timeFor(int64(len(p.steps)) * sliceBytes)))
			return fmt.Errorf("%w: the sum of step %d is gone already", errTooSlow, p.Step+1)
		}
		if err != nil {
			f.needsPause.Store(0)
			return err
		}
		f.needsPause.Store(int64(soFar.neededPause(int64(len(p.steps)-p.here) * sliceBytes)))
	}
	return nil
}

// dropSlicesAfter forgets slices from a step later than the members' step, while they wait for this
// node: the nodes that ran the later step have died, so its other slices would never come.
func (f *fetcher) dropSlicesAfter(step uint64) {
	if f.partial != nil && f.partial.proof.step > step {
		f.partial = nil
	}
}

// fetchSlices gets missing slices from up to minRequests members at once. It stops when they begin a sum,
// because that is the time to fetch the sum of the step before, or when they are two steps ahead.
func (f *fetcher) fetchSlices(ctx context.Context, from []roster.Member, p *partialState) error {
	wanted := make(chan int, len(p.steps))
	for _, i := range p.missingSlices() {
		wanted <- i
	}
	close(wanted)

	var answered, enough atomic.Bool
	errs := make([]error, minRequests)
	f.window.run(func(worker int, isFirst bool) bool {
		i, ok := <-wanted
		if !ok || (enough.Load() && !isFirst) {
			return false
		}

		more, err := f.fetchSlice(ctx, from[worker%len(from)], p, i, isFirst) // only the first requests wait for the end of a sum
		if err == nil {
			answered.Store(true)
		}
		if err == nil && !more { // all workers end, or a few members would serve the whole rest
			enough.Store(true)
		}
		if isFirst {
			errs[worker] = err
		}
		return more
	})

	if answered.Load() { // one member is enough
		return ctx.Err()
	}
	return errors.Join(errs...)
}

// fetchSlice gets slice i from a member, unless a sum is under way there. It reports whether
// this is a good time for another slice.
func (f *fetcher) fetchSlice(ctx context.Context, peer roster.Member, p *partialState, i int, wait bool) (more bool, err error) {
	from, to := p.bounds(i)
	at, data, _, err := f.request(ctx, peer, verbState, sliceRequest{From: from, To: to, Wait: wait})
	if err != nil || len(data) == 0 {
		return false, err
	}
	if err := p.add(i, at, data); err != nil {
		return false, fmt.Errorf("fetch the state of %v: %w", peer.ID, err)
	}
	f.activity.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()

	applied := p.Step
	if p.stepping {
		applied++
	}
	return at.step <= applied+1, nil
}

// applyNewSums applies the sums up to the newest step that a member has named. Each takes as long as an update. The link carries
// the next sum meanwhile, and during the last one more slices.
func (f *fetcher) applyNewSums(ctx context.Context, from []roster.Member, p *partialState) error {
	var fetching sync.WaitGroup
	defer fetching.Wait()

	last := p.proof.step
	return f.eachSum(ctx, from, p.Step+1, last, func(fetched fetchedSum) error {
		change := p.beginStep()
		if fetched.at.step == last {
			fetching.Go(func() { _ = f.fetchSlices(ctx, from, p) }) // complete asks again for what is missing
		}

		sum, err := f.parse(fetched)
		if err != nil {
			return err
		}

		f.updater.apply(&p.State, sum, nil, change)
		p.endStep(fetched.at, sum.counters[allreduce.Tokens] > 0)
		return nil
	})
}
