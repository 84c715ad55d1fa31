package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"carillon/backend"
	"carillon/cluster/client"
	"carillon/internal/hostmemory"
	"carillon/job"
	"carillon/objstore/open"
	"carillon/plan"
	"carillon/plan/estimate"
	"carillon/plan/memory"
	"carillon/run"
)

// Local trains on this machine, with the recipe's number of nodes. Nodes and coordinators are child processes, which
// work together as they would on several machines.
type Local struct {
	Drills       []job.Drill // failures to simulate
	Coordinators int         // 1 or 3; by default 1, or 3 if there are drills
	Force        bool        // start even if the job is predicted not to fit into memory
}

func (l Local) coordinators() int {
	if len(l.Drills) > 0 {
		return cmp.Or(l.Coordinators, 3)
	}
	return cmp.Or(l.Coordinators, 1)
}

func (Local) store(_ context.Context, spec job.Spec) (string, error) {
	address, err := open.Absolute(run.StoreOf(spec.Saving))
	return address, job.BadInput(err)
}

func (l Local) train(ctx context.Context, t *training) error {
	if t.spec.IsFitted() {
		return l.fit(ctx, t)
	}

	setup, err := l.check(ctx, t)
	if err != nil {
		return err
	}
	f, err := newFleet(t, l, setup)
	if err != nil {
		return err
	}
	defer f.ports.Release()

	if err := t.beginWithStore(ctx); err != nil {
		return err
	}
	t.startReporting(ctx)

	defer f.stop()
	if err := f.start(); err != nil {
		return err
	}
	return l.trainOn(ctx, t, f)
}

// trainOn submits the job to the fleet's coordinators, waits for its end, and exports the result.
func (l Local) trainOn(ctx context.Context, t *training, f *fleet) error {
	c, err := client.Dial(strings.Join(f.natsURLs, ","), nil)
	if err != nil {
		return err
	}
	defer c.Close()

	info, err := t.putInputs(ctx)
	if err != nil {
		return err
	}
	info.Drills = l.Drills
	info.Scheduling.Memory = f.setup.memory

	withQuorum, stop := f.withQuorum(ctx)
	err = submit(withQuorum, c, info)
	stop()
	if err != nil {
		return err
	}

	mon := &monitor{training: t, client: c, interval: localInterval, supervise: f.supervise}
	if err := mon.follow(ctx); err != nil {
		return err
	}
	if err := mon.unfiredDrill(f); err != nil {
		return err
	}

	t.run.PeakBytes = f.peakMemory()

	// If a node has lost a device, evaluate the model only on the devices that still work.
	for _, n := range mon.status.Nodes {
		if len(n.Working) > 0 {
			t.env.Devices = n.Working
		}
	}
	return mon.export(ctx)
}

// nodeSetup says how the nodes on this machine compute.
type nodeSetup struct {
	backend backend.Choice
	memory  job.NodeMemory
}

// check rejects an invalid job before anything is written or started. It records the chosen backend in the run,
// and returns the setup of the node processes.
func (l Local) check(ctx context.Context, t *training) (setup nodeSetup, err error) {
	if n := l.coordinators(); n != 1 && n != 3 {
		return setup, job.BadInput(fmt.Errorf("%d coordinators; expected 1 or 3", n))
	}
	if err := t.spec.CheckNodes(); err != nil {
		return setup, job.BadInput(err)
	}
	if err := checkDrills(t.spec.Batching, t.spec.Placement, l.Drills); err != nil {
		return setup, job.BadInput(err)
	}

	predicted, setup, err := l.predict(ctx, t.env, t.plan)
	t.run.Origin.Backend = cmp.Or(t.run.Origin.Backend, predicted.Platform)
	if _, tooLarge := errors.AsType[*memory.TooLargeError](err); !tooLarge {
		return setup, err
	}

	t.env.Note(predicted.Table())
	if l.Force {
		t.env.Note("started anyway: " + err.Error())
		return setup, nil
	}
	return setup, err
}

// PredictMemory returns the memory that a plan needs. If Train would reject the plan as too large, it also returns
// that *memory.TooLargeError. It writes and starts nothing.
func (l Local) PredictMemory(ctx context.Context, env run.Env, p *plan.Plan) (memory.Prediction, error) {
	if p.Spec.IsFitted() {
		return predictFit(ctx, env, p)
	}
	prediction, _, err := l.predict(ctx, env, p)
	return prediction, err
}

// predict chooses one backend for all nodes, predicts their memory, and returns their setup. If the
// error is a *memory.TooLargeError, the prediction and the setup are still valid, so that Force can start the job anyway.
func (l Local) predict(ctx context.Context, env run.Env, p *plan.Plan) (_ memory.Prediction, setup nodeSetup, err error) {
	if spec := p.Spec; spec.Nodes > spec.Lanes {
		env.Note(fmt.Sprintf("%d nodes for %d lanes: %d will be warm spares, which take over when another is lost; to train on all, %s",
			spec.Nodes, spec.Lanes, spec.Nodes-spec.Lanes, spec.LanesAdvice(spec.Nodes)))
	}

	j := memory.NewPlan(p.Spec, p.Base)
	j.Coordinators = l.coordinators()
	j.Drills = l.Drills
	j.Threads = cmp.Or(p.Spec.CPUThreads, backend.ShareOfCores(p.Spec.Nodes))

	choice, err := chooseBackend(ctx, env, p, j)
	if err != nil {
		return memory.Prediction{}, setup, err
	}
	j.Devices = len(choice.Devices)
	if j, err = j.On(choice, p.DeviceSettings); err != nil {
		return memory.Prediction{}, setup, err
	}

	if backend.IsDevice(choice.Kind) {
		env.Note("settings for this device: " + j.DeviceSettings().String())
	}
	if j.UsesIntegers() {
		env.Note("settings for this device: int16")
	}

	if j.FlashFailure != "" {
		env.Note(j.FlashFailure)
		choice.FlashKernels = 0
	}
	choice.FlashFailure = "" // The nodes need not repeat it.

	// A resumed job cannot change its settings.
	if backend.IsDevice(choice.Kind) && !p.Resume {
		for _, text := range estimate.LocalWarnings(p, j, choice) {
			env.Note(text)
		}
	}

	fitted, fitErr := j.Fit(hostmemory.Total())
	fitErr = j.AdviseLength(fitErr, p, func(shorter memory.Plan) error {
		_, err := shorter.Fit(hostmemory.Total())
		return err
	})
	if advice := memory.SlowLengthAdvice(choice.Kind, p); advice != "" && fitErr == nil {
		env.Note(advice)
	}

	prediction := fitted.Predict()
	prediction.Platform = choice.Platform()
	prediction.Reading = p.ReadingBytes
	env.Detail(prediction.String(), "")

	setup = nodeSetup{backend: choice, memory: j.ForNodes()}
	if fitted.DeviceDefaults != j.DeviceDefaults {
		env.Note("this machine has too little memory to keep all activations for the backward pass: " +
			"nodes recompute them, which is slower and gives the same result")
	}
	return prediction, setup, fitErr
}
