package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"carillon/allreduce"
	"carillon/cluster/agent"
	"carillon/cluster/node"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/diskspace"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/objstore"
	"carillon/train/nettest"
)

// machine runs a real Supervisor, with one node.
type machine struct {
	*agent.Supervisor
	w       *world
	name    string
	ctx     context.Context // ends when the machine is switched off, or has left
	off     context.CancelFunc
	process *nettest.Process
	control *control

	// Options of addMachine may set these fields.
	backend    string // the fingerprint; machines with different fingerprints compute different bits
	kind       string
	devices    int
	prepare    time.Duration // time to load and compile the model
	deviceTest time.Duration // time to open the devices
	maxFailing time.Duration

	// A script may change these fields at any time.
	wrong    atomic.Bool  // the device computes wrong results
	expired  atomic.Bool  // the store credentials have expired
	testTime atomic.Int64 // nanoseconds added to each test batch
	slowness atomic.Int64 // each batch takes 1+slowness times the usual time
	noDriver atomic.Bool  // nodes cannot start
	diskFull atomic.Bool  // nodes cannot fetch a base model
	leaving  atomic.Bool  // the machine has got a notice, or is being drained
}

// Only the supervisor sees these errors, because the node cannot send a heartbeat about them.
var (
	errNoDriver = errcode.New(errcode.MachineFault, "the GPU's driver is missing")
	errKilled   = errcode.New(errcode.Crashed, "signal: killed")
)

// addMachine starts a machine with a new name.
func (w *world) addMachine(changes ...func(*machine)) *machine {
	return w.startMachine(fmt.Sprintf("m%d", w.names.Add(1)), changes...)
}

// addMachines starts n machines.
func (w *world) addMachines(n int, changes ...func(*machine)) (all []*machine) {
	for range n {
		all = append(all, w.addMachine(changes...))
	}
	return all
}

// newMachine returns a machine without starting it. The number of devices depends on the name, so that machines
// get unequal shares of the lanes.
func (w *world) newMachine(name string, changes ...func(*machine)) *machine {
	m := &machine{
		w:       w,
		name:    name,
		backend: usualBackend,
		kind:    usualKind,
		devices: int(name[len(name)-1] % 3),
		prepare: w.prepare,
	}
	for _, change := range changes {
		change(m)
	}
	return m
}

func oneDevice(m *machine) { m.devices = 1 }

func (m *machine) fingerprint() string {
	if m.wrong.Load() {
		return "wrong"
	}
	return m.backend
}

// openDevices implements agent.SupervisorConfig.OpenDevices.
func (m *machine) openDevices(ctx context.Context) (schedule.Offer, error) {
	if m.deviceTest > 0 {
		sleep(ctx, m.deviceTest)
		if m.node() != nil {
			m.w.errorf("%s runs a node during its device test", m.name)
		}
	}

	if m.noDriver.Load() {
		return schedule.Offer{}, errNoDriver
	}
	return schedule.Offer{Kind: m.kind, Accelerators: m.devices}, nil
}

func (w *world) startMachine(name string, changes ...func(*machine)) *machine {
	m := w.newMachine(name, changes...)
	m.process = w.net.Start(job.NewNodeID(name), name)
	m.ctx, m.off = context.WithCancel(w.ctx)
	m.control = w.cluster.dial(m.process, "")
	m.Supervisor = agent.NewSupervisor(agent.SupervisorConfig{
		ID:            m.process.ID,
		Devices:       []string{"toy"},
		SendHeartbeat: m.control.SendMachineHeartbeat,
		RunNode:       m.runNode,
		TrimCache:     func(wire.JobInfo) {},
		Log:           w.log.With("machine", name),
		OpenDevices:   m.openDevices,
		MaxFailing:    m.maxFailing,
	})

	w.mu.Lock()
	defer w.mu.Unlock()
	w.machines = append(w.machines, m)

	w.spawn(func() {
		defer m.off()
		defer m.control.close()
		_ = m.Run(m.ctx) // Run has already logged the error.
	})
	return m
}

// node returns the machine's live node, or nil.
func (m *machine) node() *nodeProcess {
	for _, n := range m.w.liveNodes() {
		if n.machine == m {
			return n
		}
	}
	return nil
}

// losePower ends the machine's processes without notifying their peers.
func (m *machine) losePower() {
	if n := m.node(); n != nil {
		n.Vanish()
	}
	m.process.Vanish()
	m.off()
}

// notice gives the machine a spot notice, and switches it off after d.
func (m *machine) notice(d time.Duration) {
	m.leaving.Store(true)
	m.Leave("a notice")
	m.w.after(d, m.losePower)
}

// hasLeft reports whether the machine's agent has ended.
func (m *machine) hasLeft() bool { return m.ctx.Err() != nil }

// runNode implements agent.SupervisorConfig.RunNode.
func (m *machine) runNode(ctx context.Context, s agent.NodeStart) error {
	if m.noDriver.Load() {
		return errNoDriver
	}
	m.w.judge.sawNodeStart(m, s.Job.ID)

	leave := make(chan string, 1)
	defer context.AfterFunc(s.Leave, func() { leave <- "terminated" })()

	n := m.newNode(ctx, m.w.cluster, s.Job.ID, s.Name)
	m.w.mu.Lock()
	m.w.nodes = append(m.w.nodes, n)
	m.w.mu.Unlock()

	s.Started()
	return n.run(leave)
}

// nodeProcess runs a real node.
type nodeProcess struct {
	*nettest.Process
	*control
	machine    *machine
	ctx        context.Context // ends with the process
	kill       func()
	evaluating atomic.Bool                  // whether the most recent batch is a validation batch
	mayShard   atomic.Bool                  // whether the node can keep its state on its devices
	fault      atomic.Value                 // holds a value of type fault
	onUpdate   atomic.Pointer[func()]       // optional hook, called by toy.convert
	onExchange atomic.Pointer[exchangeHook] // optional hook
}

// exchangeHook is a hook that runs before each hop of an all-reduce. out holds the outgoing messages.
type exchangeHook func(step uint64, hop allreduce.Hop, out [][]byte)

func (m *machine) newNode(ctx context.Context, g *coordinators, id job.ID, name string) *nodeProcess {
	n := &nodeProcess{Process: m.w.net.Start(job.NewNodeID(name), m.name), machine: m}
	n.control = g.dial(n.Process, id)

	var cancel context.CancelFunc
	n.ctx, cancel = context.WithCancel(context.Background())
	n.kill = sync.OnceFunc(func() {
		n.close()
		cancel()
	})
	if f, ok := m.w.badJobs.Load(id); ok {
		n.fault.Store(f)
	}
	context.AfterFunc(ctx, n.kill)

	n.BeforeExchange = func(_ context.Context, step uint64, hop allreduce.Hop, out [][]byte) error {
		if f := n.onExchange.Load(); f != nil {
			(*f)(step, hop, out)
		}
		return nil
	}
	return n
}

// run returns when the node's process has ended.
func (n *nodeProcess) run(leave <-chan string) error {
	defer n.kill()

	w := n.machine.w
	env := node.Env{
		ID:      n.ID,
		Links:   links{n.Process},
		Control: n.control,
		Kill:    n.kill,
		Compile: n.compile,
		OpenStore: func(context.Context, string) (objstore.Store, error) {
			return w.bucket.open(n.Process, &n.machine.expired), nil
		},
	}
	env.Limits, env.MaxCopied = w.limits()
	if w.scale != nil {
		w.scale.slowDown(&env)
	}

	ended := make(chan error, 1)
	w.spawn(func() {
		ended <- node.Serve(n.ctx, node.Config{Job: n.job, Name: n.ID.Name(), Leave: leave, Cache: cacheDir, Log: w.log}, env)
	})

	select {
	case <-n.ctx.Done():
		return errKilled
	case err := <-ended:
		if errors.Is(err, node.ErrLeft) {
			return nil
		}
		return err
	}
}

// compile implements node.Env.Compile.
func (n *nodeProcess) compile(_ context.Context, spec job.Spec, _ wire.JobInfo, setState func(string)) (*node.Model, error) {
	if n.machine.diskFull.Load() {
		return nil, diskspace.ErrNoRoom
	}

	setState("compiling")
	n.compute(n.machine.prepare)
	return newModel(n, spec), nil
}

// compute simulates a computation that takes d. Only the end of the process interrupts it.
func (n *nodeProcess) compute(d time.Duration) {
	sleep(n.ctx, d)

	// Run blocks while the process is paused. Its error is ignored, because a dead node's results reach nobody.
	_ = n.Run(n.ctx)
}

// batchTime returns how long the machine needs for a batch now.
func (m *machine) batchTime() time.Duration {
	return m.w.pace * time.Duration(1+m.slowness.Load())
}
