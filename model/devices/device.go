package devices

import (
	"bytes"
	"fmt"
	"slices"

	"carillon/allreduce"
	"carillon/engine"
	"carillon/internal/hostmemory"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/decoding"
	"carillon/model/devicequant"
	"carillon/shard"
)

// device implements engine.Device.
type device struct {
	set      *Set
	session  *model.Session
	expected []byte // the result of the test batch when the node started

	// keeping lists the passes whose gradients wait on the device for Quantize. It needs no lock, because gradients
	// are kept only on devices that run one pass at a time.
	keeping []*pass
}

func (d *device) Number() int { return d.session.Backend().Number() }

// Concurrency returns how many lanes can run at once, which is 1 on an accelerator. The CPU runs one lane per
// core, as long as the lanes fit into half of the available memory. The remaining cores help with the matmuls.
func (d *device) Concurrency() int {
	threads := int64(d.session.Backend().Threads())
	if threads < 2 || d.set.activations == 0 {
		return 1
	}

	lanesInMemory := hostmemory.Available() / 2 / d.set.activations
	return int(max(1, min(threads, lanesInMemory)))
}

// isShortOfMemory reports whether the host cannot keep the activations of further lanes.
func (d *device) isShortOfMemory() bool {
	return hostmemory.Available() < 2*int64(d.session.Backend().Threads()+1)*d.set.activations
}

func (d *device) Upload(weights []float32) ([]float32, error) {
	d.set.freeMemory()
	memory := d.session.Memory()
	err := d.session.Upload(weights)
	return memory, err
}

func (d *device) Unload() error { return d.session.Unload() }

func (d *device) ReadBack(name string) ([]float32, error) { return d.session.ReadBack(name) }

// prepareSelfTest runs the test batch, and records the result that each later SelfTest must reproduce. If gradients
// are quantized on the device, it first checks that the device rounds them exactly as the host does.
func (d *device) prepareSelfTest(q allreduce.Quantizer) (err error) {
	if d.set.Model.QuantizesOnDevice {
		if err := d.session.CheckQuantizer(q); err != nil {
			return err
		}
	}

	d.expected, err = d.runTestBatch()
	return err
}

func (d *device) SelfTest() error {
	got, err := d.runTestBatch()
	if err != nil {
		return err
	}

	if !bytes.Equal(got, d.expected) {
		return fmt.Errorf("%w: the result is not the one from when the node started", engine.ErrWrongResults)
	}
	return d.testUpdate()
}

// runTestBatch returns the result of the shortest test batch.
func (d *device) runTestBatch() ([]byte, error) {
	return d.session.SelfTest(d.session.Shapes()[0], d.set.seed)
}

func (d *device) Start(b *shard.Batch, dropout rng.Key, yield func() error) (_ engine.Pass, err error) {
	p := &pass{device: d, batch: b, kept: map[int]keptGradient{}}
	if d.set.objective == nil {
		p.backward, err = d.session.Open(*b, dropout)
		return p, err
	}

	if p.groups, err = d.set.objective.Forward(d.session, b, dropout, yield); err != nil {
		return nil, err
	}

	// With in-batch negatives, the loss needs the outputs of all lanes, so this lane must wait for the others. If
	// memory is short, it frees its activations now, and recomputes them for the backward pass.
	if d.set.Model.BatchLoss != nil && d.isShortOfMemory() {
		err = p.groups.Free()
	}
	return p, err
}

func (d *device) Evaluate(b *shard.Batch, yield func() error) (engine.Result, error) {
	if b.Task == tasks.SeqCls {
		return d.evaluateClassifier(b, yield)
	}
	if d.set.objective == nil {
		loss, _, err := d.session.Loss(*b, yield)
		return engine.ResultOf(b, loss), err
	}

	p, err := d.Start(b, rng.Key{}, yield)
	if err != nil {
		return engine.Result{}, err
	}
	result := p.Result()
	return result, p.Close()
}

// evaluateClassifier counts the correct predictions besides the loss. The loss alone misleads, because it rises as a
// classifier grows confident, while its accuracy still improves.
func (d *device) evaluateClassifier(b *shard.Batch, yield func() error) (engine.Result, error) {
	loss, logits, err := d.session.Loss(*b, yield)
	if err != nil {
		return engine.Result{}, err
	}

	result := engine.ResultOf(b, loss)
	result.Counters[allreduce.Classified] = int64(b.Real)

	classes := len(logits) / b.Rows
	for row, label := range b.Targets[:b.Real] {
		predicted := decoding.Argmax(logits[row*classes : (row+1)*classes])
		if predicted == int(label) {
			result.Counters[allreduce.Correct]++
		}
	}
	return result, nil
}

func (d *device) Quantize(bucket int, q allreduce.Quantizer, exps []byte, onHost func(allreduce.Lane)) (engine.Sum, error) {
	var lanes []*devicequant.Lane
	var noise []rng.Key
	for _, p := range d.keeping {
		lanes = append(lanes, p.kept[bucket].gradient)
		noise = append(noise, p.kept[bucket].noise)
		delete(p.kept, bucket)
	}
	d.keeping = slices.DeleteFunc(d.keeping, func(p *pass) bool { return len(p.kept) == 0 })

	sum, err := devicequant.Quantize(q, exps, lanes, noise, onHost)
	if err != nil {
		return nil, err
	}
	return sum, nil
}
