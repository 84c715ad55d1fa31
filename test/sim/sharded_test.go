package sim

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/engine"
	"carillon/engine/enginetest"
	"carillon/job/rng"
	"carillon/train"
	"carillon/train/optim"
	"carillon/train/roster"
)

// This file is about an optimizer state on the devices (cluster/PROTOCOL.md#the-state-may-be-sharded).

// onDevices is the key that moves the state of a recipe with bf16 to the devices.
const onDevices = "offload_optimizer: false\n"

// toySharding gives a toy a second device, and keeps the state on the two.
type toySharding struct {
	toy    *toy
	second *enginetest.Device
}

func newToySharding(m *toy) *toySharding {
	before := func(call enginetest.Call) error {
		if m.node.fault.Load() == secondFails {
			return errToyFails
		}
		return m.before(call)
	}
	return &toySharding{toy: m, second: &enginetest.Device{ID: 1, Buckets: m.Buckets, Kind: m.Kind, Before: before}}
}

// Choose keeps the state of every fourth machine on the host, so that rosters are mixed.
func (s *toySharding) Choose(_, _, _ int) (bool, string) {
	name := s.toy.node.machine.name
	return !strings.HasSuffix(name, "4") && !strings.HasSuffix(name, "8"), "it is a toy"
}

func (s *toySharding) Load(g engine.Group, _ *optim.AdamW, w, m, v []float32) (train.DeviceState, error) {
	spec := s.toy.spec
	q, err := allreduce.NewQuantizer(allreduce.Codec(spec.Compression), spec.Lanes)

	return &toyState{
		toySharding: s,
		Group:       g,
		quantizer:   q,
		vectors:     [3][]float32{slices.Clone(w), slices.Clone(m), slices.Clone(v)},
		sums:        make([][]int32, s.toy.Buckets.Count()),
		exps:        make([][]byte, s.toy.Buckets.Count()),
	}, err
}

// toyState implements train.DeviceState with the host's arithmetic.
type toyState struct {
	*toySharding
	engine.Group
	quantizer allreduce.Quantizer

	vectors [3][]float32
	sums    [][]int32 // for each bucket
	exps    [][]byte
	lost    error
}

func (s *toyState) has(f fault) bool { return s.toy.node.fault.Load() == f }

// failIf lets the second device fail if the node has a fault.
func (s *toyState) failIf(f fault) error {
	return s.Each(func(i int) error {
		if i == 1 && s.has(f) {
			return errToyFails
		}
		return nil
	})
}

func (s *toyState) ReduceScatter(bucket int, partial engine.PartialSums, exps []byte) (func() error, error) {
	return func() error {
		all := []allreduce.DeviceSum{{Int32: partial.OnHost}}
		for _, sum := range partial.OnDevice {
			if sum != nil {
				values, _, _ := sum.Download()
				all = append(all, values)
			}
		}

		s.sums[bucket] = make([]int32, s.toy.Buckets.Size(bucket))
		s.exps[bucket] = slices.Clone(exps)
		if s.has(spoilsSums) {
			return engine.ErrBadCopy
		}

		allreduce.SumDevices(s.sums[bucket], all...)
		return s.failIf(secondFails)
	}, nil
}

func (s *toyState) DownloadSum(bucket int, sum []int32) error {
	copy(sum, s.sums[bucket])
	return nil
}

func (s *toyState) UploadSum(bucket int, sum []int32, exps []byte) error {
	copy(s.sums[bucket], sum)
	copy(s.exps[bucket], exps)
	return nil
}

func (s *toyState) packed(bucket int) allreduce.Packed {
	_, packed := allreduce.Pack(nil, s.exps[bucket], s.sums[bucket], allreduce.Counters{})
	return packed
}

func (s *toyState) FinishSum(bucket int, noise rng.Key, tokens int64) (float64, error) {
	s.quantizer.Requantize(s.sums[bucket], s.exps[bucket], noise, 0)
	mean := optim.NewMean(len(s.sums[bucket]), tokens)
	err := s.quantizer.Dequantize(s.packed(bucket), mean.Divide)
	return mean.Squares(), err
}

func (s *toyState) Update(step optim.Step) error {
	update := step.AdamW.Updater(s.vectors[0], s.vectors[1], s.vectors[2], step.Updates, step.LearningRate, step.Clip)

	for bucket, sum := range s.sums {
		s.quantizer.DequantizeRange(s.packed(bucket), 0, len(sum), func(at int, gradient []float32) {
			optim.Divide(gradient, step.Tokens)
			update(s.toy.Buckets[bucket]+at, gradient)
		})

		s.toy.convert(0, 0)
		if s.lost = s.failIf(secondFails); s.lost != nil {
			return s.lost
		}
	}

	s.toy.Updated = slices.Clone(s.vectors[0])
	s.second.Updated = slices.Clone(s.vectors[0])
	if s.has(spoilsWeights) {
		clear(s.second.Updated)
		return engine.ErrBadCopy
	}
	return nil
}

func (s *toyState) Checksums() checkpoint.Checksums {
	return checkpoint.ChecksumsOf(s.vectors[0], s.vectors[1], s.vectors[2], 0)
}

func (s *toyState) Check() error {
	if s.lost != nil {
		return s.lost
	}
	return s.Group.Check()
}

func (s *toyState) Download(w, m, v []float32) error {
	copy(w, s.vectors[0])
	s.toy.node.compute(s.toy.node.machine.w.pace / 4)
	if err := s.failIf(failsToDownload); err != nil {
		return err
	}

	copy(m, s.vectors[1])
	copy(v, s.vectors[2])
	return nil
}

func (s *toyState) Close() {}

func isOnDevices(hb *wire.NodeHeartbeat) bool {
	return strings.Contains(hb.Placement, "on the devices")
}

// lastReported returns the last step that any node has reported.
func (w *world) lastReported() (last uint64) {
	for step := range w.judge.records() {
		last = max(last, step)
	}
	return last
}

func TestAFaultOfADeviceWithTheStateChangesNoBit(t *testing.T) {
	for _, f := range []fault{secondFails, failsToDownload, spoilsSums, spoilsWeights, fails, hangs} {
		for nodes := 1; nodes <= 2; nodes++ {
			t.Run(fmt.Sprintf("%s on one of %d nodes", f, nodes), func(t *testing.T) {
				scenario(t, usual, func(w *world) {
					n := w.train(sharded, nodes, onDevices+"min_nodes: 1\n", 10)[0].node()
					if !isOnDevices(n.lastHeartbeat()) {
						w.errorf("%s", n.lastHeartbeat().Placement)
					}

					n.fault.Store(f)
					w.awaitEnd("a", time.Hour)
					w.checkResult("a", sharded)

					if isSpoiled := f == spoilsSums || f == spoilsWeights; isSpoiled && isOnDevices(n.lastHeartbeat()) {
						w.errorf("the state is still on the devices")
					}
				})
			})
		}
	}
}

// The store takes a minute for the checkpoint of the first evaluation, which may turn out to be the best.
func slowStore(w *world, nodes int, r *toyJob) []*machine {
	w.bucket.delay.Store(int64(30 * time.Second))
	machines := w.train(r, nodes, onDevices+"min_nodes: 1\nsave_steps: 0\n", shardedEvalSteps)
	sleep(w.ctx, 20*time.Second)
	return machines
}

func TestStepsDoNotWaitForACheckpoint(t *testing.T) {
	scenario(t, setup{pace: usual.pace, large: true}, func(w *world) {
		slowStore(w, 2, sharded)
		if got, want := w.lastReported(), uint64(2*shardedEvalSteps-1); got != want || w.step() != shardedEvalSteps {
			w.errorf("step %d is done, and step %d confirmed; want %d and %d", got, w.step(), want, shardedEvalSteps)
		}

		w.bucket.delay.Store(0)
		w.awaitEnd("a", time.Hour)
		w.checkResult("a", sharded)
		w.checkEachBestIsCommitted()
	})
}

func TestStepsWaitForACheckpointThatMayEndTheJob(t *testing.T) {
	scenario(t, usual, func(w *world) {
		slowStore(w, 1, shardedPatient)
		if got := w.lastReported(); got != shardedEvalSteps {
			w.errorf("step %d is done, want %d", got, shardedEvalSteps)
		}
		w.bucket.delay.Store(0)
	})
}

// The fourth member has its state on the host, and waits for the commit while the others are in a tentative step.
func TestAMemberThatAwaitsACommitIsNotTakenForHung(t *testing.T) {
	scenario(t, usual, func(w *world) {
		slowStore(w, 4, sharded)
		w.bucket.down.Add(1)
		sleep(w.ctx, 15*time.Minute)

		w.bucket.down.Add(-1)
		w.bucket.delay.Store(0)
		w.awaitEnd("a", time.Hour)
		w.checkNoForcedRoster()
		w.checkResult("a", sharded)
	})
}

func TestANodeStopsInOrderIfItsWriteBackFails(t *testing.T) {
	scenario(t, usual, func(w *world) {
		n := w.train(sharded, 1, onDevices+"save_steps: 0\n", shardedEvalSteps+2)[0].node()
		n.fault.Store(failsToDownload)

		w.cancel("a")
		end := w.awaitEnd("a", time.Hour)
		if hb := n.lastHeartbeat(); end.Error != "" || hb.Error != "" || !hb.Stopped {
			w.errorf("the job has ended with %+v, and the node's last heartbeat is %+v", end, hb)
		}
	})
}

// The checkpoint of the tentative steps' start is never stored, and a machine that has joined meanwhile is the only one left.
// A shared cluster would give that machine to the neighbour.
func TestNoJoinerGetsATentativeStep(t *testing.T) {
	runUndisturbed(t)
	simulate(t, usual, func(w *world) {
		machines := slowStore(w, 2, sharded)
		joiner := w.addMachine()
		sleep(w.ctx, 15*time.Second)

		if got := joiner.node().lastHeartbeat().Step; got != shardedEvalSteps {
			w.errorf("the joiner is at step %d, want %d", got, shardedEvalSteps)
		}

		// It has not asked for this sum only because the members' handshakes hide the step.
		const answerHeader = 73
		request := fmt.Appendf(nil, `{"step": %d}`, shardedEvalSteps+1)
		answer, err := joiner.node().Request(w.ctx, roster.Member{ID: machines[0].node().ID}, "sum", request)
		if err != nil || len(answer) > answerHeader {
			w.errorf("a request for a tentative sum gets %d bytes, %v", len(answer), err)
		}

		for _, m := range machines {
			m.losePower()
		}
		w.bucket.delay.Store(0)
		w.awaitEnd("a", time.Hour)
		w.checkResult("a", sharded)
		w.checkEachBestIsCommitted()
	})
}

func TestANoticeSavesTheStateOfTheDevices(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(sharded, 1, onDevices+"save_steps: 0\n", shardedEvalSteps+2)
		want := w.step()

		w.noticeAll()
		if got := w.bucket.latest("a").Step; got < want {
			w.errorf("step %d is saved, want at least %d", got, want)
		}

		w.addMachine()
		w.awaitEnd("a", time.Hour)
		w.checkResult("a", sharded)
	})
}

func TestAJoinerGetsTheStateOfTheDevices(t *testing.T) {
	scenario(t, usual, func(w *world) {
		machines := w.train(sharded, 2, onDevices+"save_steps: 0\n", 2)
		member, other := machines[0].node(), machines[1].node()

		// The member cannot leave the write-back to its next step, because that waits for the other node.
		resume := w.holdUpdate(other)
		sleep(w.ctx, 2*time.Second)
		answer, err := other.Request(w.ctx, roster.Member{ID: member.ID}, "state", []byte(`{"from": 0, "to": 600}`))
		if want := member.lastHeartbeat().Step; err != nil || binary.LittleEndian.Uint64(answer[1:]) != want {
			w.errorf("the answer is %.9x, %v; want the state of step %d", answer, err, want)
		}

		resume()
		w.awaitEnd("a", time.Hour)
		w.checkResult("a", sharded)
	})
}

// A node that is alone on its devices has no packed sums, which a joiner needs to keep up.
func TestTheStateIsOnTheHostDuringAJoin(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.addMachine()
		w.mustSubmit("a", sharded, onDevices+"save_steps: 0\nmin_nodes: 1\nnodes: 2\n")
		w.awaitStep(2)

		member := w.members()[0]
		outsider := w.net.Start("outsider", "elsewhere")
		servesSum := func() bool {
			request := fmt.Appendf(nil, `{"step": %d}`, member.lastHeartbeat().Step)
			answer, err := outsider.Request(w.ctx, roster.Member{ID: member.ID}, "sum", request)
			return err == nil && len(answer) > modelSize/2
		}
		w.until("the node serves a sum", 10*time.Second, servesSum)
	})
}

func TestAWriteBackWaitsForTheUpload(t *testing.T) {
	scenario(t, setup{pace: usual.pace, large: true}, func(w *world) {
		// A checkpoint of save_steps would be committed before the next write-back, so these follow a timer.
		w.bucket.delay.Store(int64(2 * time.Second))
		w.train(sharded, 1, onDevices+"save_steps: 0\nsave_minutes: 0.001\n", 1)
		w.awaitEnd("a", time.Hour)
		w.checkResult("a", sharded)
	})
}

func (w *world) checkEachBestIsCommitted() {
	w.judge.locked(func() {
		for _, step := range sharded.newBests() {
			if _, ok := w.judge.committed[state{job: "a", identity: sharded.last.Identity, step: step}]; !ok {
				w.errorf("the checkpoint of step %d was never committed", step)
			}
		}
	})
}
