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

// A node that needs the full training state fetches it in slices, which are ranges of the weights and of AdamW's
// moments. The members keep training meanwhile, so the slices come from different steps. After each step, the node
// also fetches that step's gradient sum, and applies the update to the slices that it already has. It is therefore
// up to date when the last slice arrives, however large the state is (cluster/PROTOCOL.md#a-joiner-listens).

const (
	// maxSlice is the maximum number of parameters in one answer. With their moments they take 384 KiB, which is
	// below the message size limit, and small enough not to delay heartbeats.
	maxSlice = 1 << 15
	// resumeTimeout is how long a request for a slice may wait for the end of an all-reduce or an update.
	resumeTimeout = 2 * time.Second
)

// sliceRequest asks for the elements [From, To) of the parameters and moments.
type sliceRequest struct {
	From int  `json:"from"`
	To   int  `json:"to"`
	Wait bool `json:"wait"` // if the member is in an all-reduce or an update, wait instead of getting an empty answer
}

// encodedSliceSize returns the size in bytes of an encoded slice of n parameters: a uint64, and three float32 for
// each parameter.
func encodedSliceSize(n int) int { return 8 + 12*n }

// encodeSlice encodes the number of optimizer steps so far, and the elements [from, to) of the parameters
// and both moments.
func (s *State) encodeSlice(from, to int) []byte {
	n := to - from
	b := make([]byte, encodedSliceSize(n))
	binary.LittleEndian.PutUint64(b, s.Updates)

	for i, vector := range [][]float32{s.W, s.M, s.V} {
		floatbytes.Put(b[8+4*n*i:], vector[from:to])
	}
	return b
}

// partialState is a state that this node collects slice by slice.
type partialState struct {
	State              // Step and Updates are those of the oldest slice
	sliceSize int      // elements per slice; the last slice may be shorter
	proof     proof    // step and hashes of the newest state that a peer has reported
	measured  transfer // the last measurement that covers enough bytes to estimate the link speed
	mu        sync.Mutex
	steps     []int64 // the step that each slice is at, or the constant missing
	arrived   int     // number of slices that have arrived
	stepping  bool    // the gradient sum of step Step+1 is being applied
}

// missing stands in for the step of a slice that has not arrived.
const missing = -1

func newPartialState(into State, sliceSize int) *partialState {
	count := (len(into.W) + sliceSize - 1) / sliceSize
	return &partialState{State: into, sliceSize: sliceSize, steps: slices.Repeat([]int64{missing}, count)}
}

// bounds returns the range of elements in slice i.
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

// add copies slice i from a peer's answer. It ignores a slice that is older than the others, because the gradient
// sums that would bring it up to date have already been consumed. Such a slice is fetched again later.
func (p *partialState) add(i int, at proof, data []byte) error {
	from, to := p.bounds(i)
	n := to - from
	if len(data) != encodedSliceSize(n) {
		return fmt.Errorf("a slice of %d elements has %d bytes, expected %d", n, len(data), encodedSliceSize(n))
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	isOutdated := at.step < p.Step || (at.step == p.Step && p.stepping)
	if p.arrived > 0 && isOutdated {
		return nil
	}
	if p.arrived == 0 {
		p.Step = at.step
		p.Updates = binary.LittleEndian.Uint64(data)
	}

	for k, vector := range [][]float32{p.W, p.M, p.V} {
		floatbytes.Get(vector[from:to], data[8+4*n*k:])
	}

	p.steps[i] = int64(at.step)
	p.arrived++ // Each slice is fetched only once.
	p.noteProof(at)
	return nil
}

// noteProof records the step and hashes that a peer has reported, unless newer ones are known. The complete state is
// verified against them.
func (p *partialState) noteProof(at proof) {
	if at.step >= p.proof.step {
		p.proof = at
	}
}

// beginStep prepares to apply the gradient sum of step p.Step+1. The returned function restricts the optimizer's
// update to the slices that are at p.Step: the others have not arrived, or already include that update. More slices
// may be added concurrently.
func (p *partialState) beginStep() rangeUpdater {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.stepping = true
	steps := slices.Clone(p.steps)

	return func(from, to int, update func(from, to int)) {
		first := from / p.sliceSize
		end := (to + p.sliceSize - 1) / p.sliceSize

		parallel.Chunks(end-first, 1, func(k, _ int) {
			i := first + k
			if steps[i] == int64(p.Step) {
				sliceFrom, sliceTo := p.bounds(i)
				update(max(from, sliceFrom), min(to, sliceTo))
			}
		})
	}
}

// endStep records that the gradient sum has been applied to all slices that lacked it. result identifies the new
// state. updated is false if the step had no target tokens, so that the optimizer skipped it.
func (p *partialState) endStep(result proof, updated bool) {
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
	p.noteProof(result)
}

// fetchState fetches the state of the given members, which may continue training, and returns it with its checksums.
// It reuses the memory of dst, which must be an empty state. After an error, the next call resumes the transfer.
func (f *fetcher) fetchState(ctx context.Context, from []roster.Member, dst State) (_ State, checksums checkpoint.Checksums, _ error) {
	if f.partial == nil {
		f.partial = newPartialState(dst, f.sliceSize)
	}
	p := f.partial
	defer f.activity.Begin("fetching the state", int64(p.arrived), int64(len(p.steps)))()

	if err := f.complete(ctx, from, p); err != nil {
		return State{}, checksums, err
	}

	f.partial = nil // If the state turns out to be damaged, all of it is fetched again.
	checksums = p.checksums()
	if checksums != p.proof.checksums {
		return State{}, checksums, fmt.Errorf(
			"the state of step %d is damaged: its checksums are %x, expected %x; one of the machines has bad memory",
			p.Step, checksums, p.proof.checksums)
	}

	p.Digest = p.proof.digest

	// The result of the state's evaluation is not transferred, and the nodes that know it may die. Treat any
	// evaluation of this step as not yet done.
	p.EvalDue = true
	return p.State, checksums, nil
}

// complete fetches slices, and the sums of the steps that the members run meanwhile, until p is complete. It sets
// f.needsPause while the transfer is too slow. If the members have already dropped a required sum, it discards
// all slices and returns errTooSlow.
func (f *fetcher) complete(ctx context.Context, from []roster.Member, p *partialState) error {
	began := time.Now()
	receivedBefore := f.received.Load()
	arrivedBefore := p.arrived
	sliceBytes := int64(encodedSliceSize(min(p.sliceSize, len(p.W))))

	for !p.isComplete() {
		var err error
		if p.arrived > 0 && p.Step < p.proof.step {
			err = f.applyNewSums(ctx, from, p)
		} else {
			err = f.fetchSlices(ctx, from, p)
		}

		// Measure the transfer before checking err. If it failed for being too slow, the link's speed determines
		// how long a pause to ask the members for.
		soFar := transfer{
			elapsed:  time.Since(began),
			received: f.received.Load() - receivedBefore,
			state:    int64(p.arrived-arrivedBefore) * sliceBytes,
		}
		if soFar.received >= sliceBytes {
			p.measured = soFar
		}

		if errors.Is(err, errNotKept) {
			f.partial = nil
			stateBytes := int64(len(p.steps)) * sliceBytes
			f.needsPause.Store(int64(p.measured.timeFor(stateBytes)))
			return fmt.Errorf("%w: the sum of step %d is gone already", errTooSlow, p.Step+1)
		}
		if err != nil {
			f.needsPause.Store(0)
			return err
		}

		missingBytes := int64(len(p.steps)-p.arrived) * sliceBytes
		f.needsPause.Store(int64(soFar.neededPause(missingBytes)))
	}

	return nil
}

// dropSlicesAfter discards the partial state if it is ahead of the given step, at which the members wait for this
// node. That happens if the nodes that ran a later step have died. The missing slices of that later step would
// never arrive.
func (f *fetcher) dropSlicesAfter(step uint64) {
	if f.partial != nil && f.partial.proof.step > step {
		f.partial = nil
	}
}

// fetchSlices fetches missing slices from up to minRequests members concurrently. It returns early when it is time
// to fetch a gradient sum instead: when the members begin an all-reduce, during which they serve no slices, or when
// they are two steps ahead of p.
func (f *fetcher) fetchSlices(ctx context.Context, from []roster.Member, p *partialState) error {
	wanted := make(chan int, len(p.steps))
	for _, i := range p.missingSlices() {
		wanted <- i
	}
	close(wanted)

	var anyAnswered, timeForSum atomic.Bool
	errs := make([]error, minRequests)
	f.window.run(func(worker int, isFirstRequest bool) (continues bool) {
		i, ok := <-wanted
		if !ok {
			return false
		}

		// Every worker makes at least one request.
		if timeForSum.Load() && !isFirstRequest {
			return false
		}

		// Members serve no slices during an all-reduce. A worker's first request waits for its end. Later requests do
		// not wait, so that the caller can use that time to fetch a gradient sum.
		wait := isFirstRequest
		more, err := f.fetchSlice(ctx, from[worker%len(from)], p, i, wait)
		if err != nil {
			if isFirstRequest {
				errs[worker] = err
			}
			return false
		}

		anyAnswered.Store(true)
		if !more {
			// This member is in an all-reduce, or two steps ahead. Stop all workers, or the members that still answer
			// would have to serve all remaining slices.
			timeForSum.Store(true)
		}
		return more
	})

	// Ignore errors as long as some member answers. The caller requests the slices that are still missing again.
	if anyAnswered.Load() {
		return ctx.Err()
	}
	return errors.Join(errs...)
}

// fetchSlice fetches slice i from a member, and reports whether the caller should go on to the next slice. The
// result is false if the member is in an all-reduce or an update and has sent nothing, or if it is two steps ahead of p.
func (f *fetcher) fetchSlice(ctx context.Context, peer roster.Member, p *partialState, i int, wait bool) (more bool, err error) {
	from, to := p.bounds(i)
	answer, err := f.request(ctx, peer, verbState, sliceRequest{From: from, To: to, Wait: wait})
	if err != nil {
		return false, err
	}
	if len(answer.data) == 0 {
		return false, nil
	}

	if err := p.add(i, answer.at, answer.data); err != nil {
		return false, fmt.Errorf("fetch the state of %v: %w", peer.ID, err)
	}
	f.activity.Add(1)

	p.mu.Lock()
	defer p.mu.Unlock()

	applied := p.Step
	if p.stepping {
		applied++
	}
	return answer.at.step <= applied+1, nil
}

// applyNewSums applies the sums up to the newest step that a member has reported. To keep the link busy, it
// fetches the next sum during each update, and more slices during the last update.
func (f *fetcher) applyNewSums(ctx context.Context, from []roster.Member, p *partialState) error {
	var fetching sync.WaitGroup
	defer fetching.Wait()

	last := p.proof.step
	return f.eachSum(ctx, from, p.Step+1, last, func(fetched fetchedSum) error {
		updateRange := p.beginStep()
		if fetched.at.step == last {
			// An error can be ignored, because fetcher.complete requests the missing slices again.
			fetching.Go(func() { _ = f.fetchSlices(ctx, from, p) })
		}

		sum, err := f.parse(fetched)
		if err != nil {
			return err
		}

		f.updater.apply(&p.State, sum, nil, updateRange)
		p.endStep(fetched.at, sum.counters[allreduce.Tokens] > 0)
		return nil
	})
}
