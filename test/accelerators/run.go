//go:build cgo && linux && amd64

package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/decoding"
	"carillon/model/devicequant"
	"carillon/plan/memory"
	"carillon/shard"
)

// result holds the measurements of one step of a case.
type result struct {
	cost
	programs       int     // number of distinct programs, including those for evaluation and generation
	weights        int64   // bytes on the device between steps
	peak           int64   // peak bytes on the device
	predicted      int64   // peak bytes as memory.Plan predicts them
	scratch        int64   // bytes that the largest call of cuDNN needs
	estimated      float64 // seconds on a GPU, as train --dry-run estimates them from the graphs
	downloads      int64   // number of blocking copies from the device
	aliasedCache   int64   // bytes of the KV cache that are updated in place
	copiedPerParam float64 // bytes uploaded and downloaded per trainable parameter
	peerBytes      int64   // bytes copied from other devices
}

// run holds the state of one case while it runs on the fake device.
type run struct {
	deviceMemory int64 // set only if the lanes run ahead, which the prediction then concludes from it

	spec    job.Spec
	device  *absent
	backend *backend.Backend
	session *model.Session
	machine *machine // nil unless the case has eight devices
}

func newRun(t *target) *run {
	device := newAbsent(t)
	return &run{device: device, backend: backend.OnDevice(device, backend.Choice{Kind: t.kind}, slog.Default())}
}

// runCase runs a training step with the real engine. It also evaluates and generates if the case's words ask for that.
func runCase(t *target, words []string) (res result, err error) {
	r := newRun(t)
	if err := r.load(t, words); err != nil {
		return res, err
	}

	res, err = r.measure(words)
	res.programs = len(r.device.programs)
	for p := range r.device.programs {
		res.scratch = max(res.scratch, p.scratch)
	}
	return res, errors.Join(err, r.check())
}

func (r *run) measure(words []string) (result, error) {
	res, err := r.measureStep()
	if err != nil {
		return res, err
	}

	if slices.Contains(words, "eval") {
		if _, _, err := r.session.Evaluate(r.input(), nil); err != nil {
			return res, err
		}
	}
	if slices.Contains(words, "generate") {
		res.aliasedCache, err = r.generate()
	}
	return res, err
}

// generate runs the prefill and one more token. It returns the bytes of the KV cache that are updated in place.
func (r *run) generate() (aliased int64, err error) {
	before := r.device.donated
	_, err = r.session.Generate([][]int32{{1, 2}, {3}}, decoding.Config{MaxNewTokens: 2, StopToken: -1})
	if err != nil {
		return 0, err
	}

	aliased = r.device.donated - before
	if aliased == 0 {
		return 0, errors.New("the KV cache is copied for each token; want it aliased")
	}
	return aliased, nil
}

func (r *run) load(t *target, words []string) (err error) {
	if r.spec, err = specOf(words, t.path(words[0])); err != nil {
		return err
	}

	if err := tokenizertest.Write(r.spec.BaseModel, "", 257, "</s>"); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(r.spec.BaseModel, "config.json"), []byte(configs[words[0]]), 0o644); err != nil {
		return err
	}

	if slices.Contains(words, "128lanes") {
		r.deviceMemory = int64(backend.UsableMemory(t.device.Memory))
	}

	options := model.SettingsOf(r.spec).Options()
	options.NoValues = true

	devices := []*backend.Backend{r.backend}
	if slices.Contains(words, "8gpus") {
		if err := r.newMachine(t); err != nil {
			return err
		}
		devices = r.machine.devices
		options.SpreadLimit = r.machine.spread.Limit
	}

	models, err := model.LoadOn(devices, r.spec.BaseModel, options)
	if err != nil {
		return err
	}
	if r.session, err = models[0].NewSession(model.SettingsOf(r.spec)); err != nil || r.machine == nil {
		return err
	}

	// The first step uploads the weights, and is not measured.
	if r.machine.plan.StateOnDevice > 0 {
		if err := r.machine.loadState(r.session); err != nil {
			return err
		}
	}
	err = r.step()
	r.device.cost = cost{}
	return err
}

// check returns an error if the executed programs contain something that is slow on a real device: a loop, or a
// float32 matmul in a bf16 job.
func (r *run) check() error {
	// Qwen3.5 is exempt, because its linear attention (the gated delta rule) is always computed in float32.
	bf16 := model.SettingsOf(r.spec).DeviceSettings().BF16
	wantsOnlyBF16 := bf16 && filepath.Base(r.spec.BaseModel) != "qwen3_5"

	switch c := r.device.cost; {
	case c.loops > 0:
		return fmt.Errorf("%d loops have run, for each of whose turns the device waits; want none", c.loops)
	case wantsOnlyBF16 && c.float32Matmuls > 0:
		return fmt.Errorf("%d float32 matmuls have run; want none with bf16", c.float32Matmuls)
	case !bf16 && c.float32Matmuls == 0:
		return errors.New("no float32 matmul was found in a job without bf16; so the check for them is broken")
	}
	return nil
}

func (r *run) measureStep() (res result, err error) {
	before := r.backend.Offload().Stats()
	if err := r.step(); err != nil {
		return res, err
	}
	after := r.backend.Offload().Stats()
	res = result{cost: r.device.cost, weights: after.Used, peak: after.Peak, downloads: after.Downloads - before.Downloads}
	res.copiedPerParam = float64(after.Up+after.Down-before.Up-before.Down) / float64(r.session.Size())
	res.peerBytes = after.Peer - before.Peer

	if r.machine != nil {
		res.predicted = r.machine.plan.Predict().Node.Device()

		const gradientBytes = 2.1 // for each parameter, if the state is on the host
		if res.predicted < res.peak || res.copiedPerParam > gradientBytes {
			return res, fmt.Errorf("%v; want at least the compiler's memory, and nothing offloaded", res)
		}
		return res, nil
	}

	facts, err := model.Inspect(model.SettingsOf(r.spec))
	if err != nil {
		return res, err
	}
	plan := memory.NewPlan(r.spec, facts)
	plan.Kind = r.backend.Kind()
	plan.DeviceMemory = r.deviceMemory
	plan, err = plan.OnBackend()
	if err != nil {
		return res, err
	}
	res.predicted = plan.Predict().Node.Device()
	if r.backend.Kind() != backend.CUDA {
		return res, nil
	}

	if res.predicted < res.peak {
		return res, fmt.Errorf("the memory table predicts %d bytes; want at least the compiler's %d", res.predicted, res.peak)
	}

	kernels, err := model.Kernels(backend.CUDA, model.SettingsOf(r.spec))
	for _, k := range kernels {
		res.estimated += float64(r.spec.Lanes) * r.device.target.device.Roofline(k)
	}
	return res, err
}

// step computes the lanes' gradients bucket by bucket, as package train does.
func (r *run) step() error {
	if err := r.gradient(); err != nil || !r.isSharded() {
		return err
	}
	return r.machine.update()
}

func (r *run) gradient() (err error) {
	if r.deviceMemory > 0 {
		return r.runAhead()
	}

	lanes := make([]*model.Backward, r.spec.Lanes)
	for i := range lanes {
		if lanes[i], err = r.session.Start(r.input(), rng.Key{1, 2}); err != nil {
			return err
		}
		defer lanes[i].Close()
	}

	finish := nothing
	for bucket := r.session.Buckets().Count() - 1; bucket >= 0; bucket-- {
		if finish, err = r.bucket(lanes, bucket, finish); err != nil {
			return err
		}
	}
	return finish()
}

func (r *run) isSharded() bool { return r.machine != nil && r.machine.state != nil }

func nothing() error { return nil }

// bucket runs each lane's backward pass for a gradient bucket. finishPrevious and finish are what is left to do of the previous
// bucket and of this one.
func (r *run) bucket(lanes []*model.Backward, bucket int, finishPrevious func() error) (finish func() error, err error) {
	if !r.session.QuantizesOnDevice() {
		for _, lane := range lanes {
			if _, err := lane.Next(func(int, []float32) {}); err != nil {
				return nil, err
			}
		}
		return nothing, nil
	}

	kept := make([]*devicequant.Lane, len(lanes))
	for i, lane := range lanes {
		if kept[i], _, err = lane.Keep(); err != nil {
			return nil, err
		}
	}

	if err := finishPrevious(); err != nil {
		return nil, err
	}
	if r.isSharded() {
		return r.machine.reduce(bucket, kept)
	}
	return nothing, r.sum(bucket, kept)
}

// sum quantizes and adds the lanes' gradients of a bucket, and frees them.
func (r *run) sum(bucket int, kept []*devicequant.Lane) error {
	q, err := allreduce.NewQuantizer(allreduce.Codec(r.spec.Compression), len(kept))
	if err != nil {
		return err
	}

	size := r.session.Buckets().Size(bucket)
	return devicequant.SumLanes(q, make([]int32, size), make([]byte, allreduce.Blocks(size)), kept, make([]rng.Key, len(kept)))
}

// runAhead is gradient for lanes that run one at a time, and keep only their gradients.
func (r *run) runAhead() error {
	kept := make([][]*devicequant.Lane, r.session.Buckets().Count())

	for range r.spec.Lanes {
		lane, err := r.session.Start(r.input(), rng.Key{1, 2})
		if err != nil {
			return err
		}

		for bucket := range slices.Backward(kept) {
			gradient, _, err := lane.Keep()
			if err != nil {
				return errors.Join(err, lane.Close())
			}
			kept[bucket] = append(kept[bucket], gradient)
		}

		if err := lane.Close(); err != nil {
			return err
		}
	}

	for bucket := range slices.Backward(kept) {
		if err := r.sum(bucket, kept[bucket]); err != nil {
			return err
		}
	}
	return nil
}

// input returns a batch in which every token has a loss.
func (r *run) input() shard.Batch {
	rows := r.spec.MicroBatchSize
	length := r.spec.SequenceLen
	ones := slices.Repeat([]int32{1}, rows*length)
	in := shard.Batch{Rows: rows, Len: length, Tokens: ones, Labels: ones, Mask: ones}
	if r.session.Task().Output() == tasks.TargetTokens {
		in.DecoderTokens = ones
		in.Targets = ones
		in.TargetLen = length
	}
	return in
}
