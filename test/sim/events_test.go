package sim

import (
	"slices"
	"time"

	"carillon/allreduce"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train/nettest"
)

// moment is a phase of a job in which an event can happen.
type moment struct {
	name  string
	isNow func(*world) bool
}

// afterJoin names the only moment that the script must cause itself, by adding a machine.
const afterJoin = "when a node joins"

var moments = []moment{
	{"at any moment", func(*world) bool { return true }},
	{"while it trains", func(w *world) bool { return w.step() > 0 }},
	{"in an evaluation", func(w *world) bool { return w.isEvaluating() }},
	{"in the last evaluation", func(w *world) bool {
		j := w.cluster.current()
		return j != nil && w.isEvaluating() && w.step() == j.Info.Steps
	}},
	{"while a checkpoint is stored", func(w *world) bool {
		return w.anyMember(func(hb *wire.NodeHeartbeat) bool { return len(hb.Chunks) > 0 })
	}},
	{afterJoin, func(w *world) bool {
		j := w.cluster.current()
		return j != nil && j.Roster.Joiners > 0
	}},
}

func (w *world) isEvaluating() bool {
	return slices.ContainsFunc(w.members(), func(n *nodeProcess) bool { return n.evaluating.Load() })
}

func (w *world) anyMember(is func(*wire.NodeHeartbeat) bool) bool {
	return slices.ContainsFunc(w.members(), func(n *nodeProcess) bool { return is(n.lastHeartbeat()) })
}

// event is a fault or a user's action.
type event struct {
	name string

	// calm ends all active faults before the event, so that they cannot affect its outcome.
	calm bool

	// happen runs the event. m is a random live machine, for the events that need a victim.
	happen func(l *life, m *machine)
}

var events = slices.Concat(userEvents, machineEvents, networkEvents, serverEvents)

var userEvents = []event{
	{name: "a user submits a job", happen: func(l *life, _ *machine) {
		l.submitRandom()
	}},
	{name: "a user cancels a job", happen: func(l *life, _ *machine) {
		l.cancel(l.someJob())
	}},
	{name: "a user cancels the running job, and waits", calm: true, happen: func(l *life, _ *machine) {
		l.cancelAndWait()
	}},
	{name: "a user cancels the running job, whose batches take long", calm: true, happen: func(l *life, _ *machine) {
		l.slowDown()
		l.cancelAndWait()
	}},
	{name: "a user cancels the running job, and resumes it at once", calm: true, happen: func(l *life, _ *machine) {
		if name := l.cancelAndWait(); name != "" {
			_ = l.submit(name, l.submitted[name], l.otherKeys())
		}
	}},
	{name: "a user gives a job's name to another one", calm: true, happen: func(l *life, _ *machine) {
		if name := l.cancelAndWait(); name != "" && l.remove(name) == nil {
			l.deleteCheckpoints(name)
			l.submitted[name] = pick(l.random, shortest...)
			_ = l.submit(name, l.submitted[name], l.otherKeys())
		}
	}},
	{name: "a user removes a job", happen: func(l *life, _ *machine) {
		_ = l.remove(l.someJob())
	}},
	{name: "a user restores an older checkpoint", happen: func(l *life, _ *machine) {
		l.disturb()
		l.restore(l.someJob())
	}},
	{name: "a user trains a job of the same name on a laptop", happen: func(l *life, _ *machine) {
		name := l.someJob()
		r := pick(l.random, shortest...)
		keys := "save_steps: 5\n"

		l.disturb()
		l.judge.excuse(name, append(sharedName, "is damaged")...)
		l.laptops.Go(func() { l.trainLocally(name, r, keys) })
	}},
	{name: "a user resumes the running job on a laptop", happen: func(l *life, _ *machine) {
		if j := l.cluster.current(); j != nil {
			l.disturb()
			l.judge.excuse(j.ID, append(sharedName, "is damaged")...)
			l.laptops.Go(func() { l.trainLocally(j.ID, recipeOf[j.Info.Identity], "save_steps: 5\n") })
		}
	}},
	{name: "a user prunes a job's checkpoints", happen: func(l *life, _ *machine) {
		l.prune(l.someJob())
	}},
	{name: "a user changes a priority", happen: func(l *life, _ *machine) {
		l.update(l.someJob(), ledger.Update{Priority: new(l.random.IntN(3) - 1)})
	}},
	{name: "a user holds a job", happen: func(l *life, _ *machine) {
		name := l.someJob()
		l.update(name, ledger.Update{Held: new(true)})
		release := func() { l.update(name, ledger.Update{Held: new(false)}) }
		l.endLater(func() { l.spawn(release) })
	}},
	{name: "a user drains a machine", happen: func(l *life, m *machine) {
		l.drain(m)
	}},
}

var machineEvents = []event{
	{name: "a machine joins", happen: func(l *life, _ *machine) {
		l.addMachine()
	}},
	{name: "two machines join", happen: func(l *life, _ *machine) {
		l.addMachines(2)
	}},
	{name: "a machine gets a notice", happen: func(l *life, m *machine) {
		m.notice(30 * time.Second)
		l.after(l.between(0, 40*time.Second), func() { l.addMachine() })
	}},
	{name: "all machines get a notice", calm: true, happen: func(l *life, _ *machine) {
		l.takeAllMachines()
		l.addMachines(1 + l.random.IntN(3))
	}},
	{name: "all machines get a notice that is shorter than a batch", calm: true, happen: func(l *life, _ *machine) {
		l.slowDown()
		l.takeAllMachines()
		l.addMachines(1 + l.random.IntN(3))
	}},
	{name: "a machine is at risk", happen: func(_ *life, m *machine) {
		m.AtRisk()
	}},
	{name: "a node is killed", happen: func(l *life, m *machine) {
		l.withNode(m, func(n *nodeProcess) { n.kill() })
	}},
	{name: "a node is killed in the middle of a sum", happen: func(l *life, m *machine) {
		at := allreduce.Hop{
			Phase: pick(l.random, allreduce.PhaseExponents, allreduce.PhaseReduce, allreduce.PhaseGather, allreduce.PhaseEval),
			N:     uint16(l.random.IntN(2)),
		}
		l.withNode(m, func(n *nodeProcess) { l.endLater(n.killAt(at)) })
	}},
	{name: "a node is paused", happen: func(l *life, m *machine) {
		l.withNode(m, func(n *nodeProcess) { l.endLater(n.Pause()) })
	}},
	{name: "a machine loses power", happen: func(l *life, m *machine) {
		l.reboot(m)
	}},
	{name: "all machines lose power", happen: func(l *life, _ *machine) {
		for _, m := range l.liveMachines() {
			l.reboot(m)
		}
	}},
	{name: "a machine is slow", happen: func(l *life, m *machine) {
		m.slowness.Add(3)
		l.endLater(func() { m.slowness.Store(0) })
	}},
	{name: "a machine is slow for minutes", happen: func(l *life, m *machine) {
		m.slowness.Add(5)
		l.after(l.between(time.Minute, 3*time.Minute), func() { m.slowness.Store(0) })
	}},
	{name: "a device hangs", happen: func(l *life, m *machine) {
		l.withNode(m, func(n *nodeProcess) {
			// The watchdog waits an hour for a node that has not measured its pace yet, and a machine that
			// hangs twice is left out of the job. Avoid both cases.
			if n.lastHeartbeat().Pace.Lane > 0 && !l.hung[m] {
				l.hung[m] = true
				n.fault.Store(hangs)
			}
		})
	}},
	{name: "a device fails", happen: func(l *life, m *machine) {
		l.withNode(m, func(n *nodeProcess) { n.fault.CompareAndSwap(nil, fails) })
	}},
	{name: "one of the devices with the state fails, or spoils a copy", happen: func(l *life, m *machine) {
		f := pick(l.random, secondFails, failsToDownload, spoilsSums, spoilsWeights)
		l.withNode(m, func(n *nodeProcess) { n.fault.CompareAndSwap(nil, f) })
	}},
	{name: "a device fails its test", happen: func(l *life, m *machine) {
		// A third wrong device could make the leader blame the job.
		if l.wrongDevices < 2 {
			l.wrongDevices++
			l.withNode(m, func(n *nodeProcess) { n.fault.CompareAndSwap(nil, failsItsTest) })
		}
	}},
	{name: "a node freezes", happen: func(l *life, m *machine) {
		l.withNode(m, func(n *nodeProcess) { l.endAfter(5*time.Minute, n.Pause()) })
	}},
	{name: "a disk is full", happen: func(l *life, m *machine) {
		m.diskFull.Store(true)
		l.endLater(func() { m.diskFull.Store(false) })
	}},
	{name: "no machine can start a node", happen: func(l *life, _ *machine) {
		for _, m := range l.liveMachines() {
			m.noDriver.Store(true)
			l.endLater(func() { m.noDriver.Store(false) })
		}
	}},
}

var networkEvents = []event{
	{name: "two machines lose all packets between them", happen: func(l *life, m *machine) {
		l.breakNetwork(nettest.Fault{Cut: true}, bothWays(m.name, l.randomMachine())...)
	}},
	{name: "packets in one direction are lost", happen: func(l *life, m *machine) {
		l.breakNetwork(nettest.Fault{Cut: true}, bothWays(m.name, l.randomMachine())[0])
	}},
	{name: "a machine reaches the coordinators only", happen: func(l *life, m *machine) {
		var ways []nettest.Way
		for _, o := range l.liveMachines() {
			ways = append(ways, bothWays(m.name, o.name)...)
		}
		l.breakNetwork(nettest.Fault{Cut: true}, ways...)
	}},
	{name: "a machine reaches the other machines only", happen: func(l *life, m *machine) {
		l.breakNetwork(nettest.Fault{Cut: true}, bothWays(m.name, l.cluster.machine)...)
	}},
	{name: "new connections in one direction fail", happen: func(l *life, m *machine) {
		l.breakNetwork(nettest.Fault{Firewall: true}, bothWays(m.name, l.randomMachine())[0])
	}},
	{name: "a link is slow", happen: func(l *life, m *machine) {
		l.breakNetwork(nettest.Fault{Delay: l.between(10*time.Millisecond, 300*time.Millisecond)}, bothWays(m.name, l.randomMachine())[0])
	}},
	{name: "a link has little bandwidth", happen: func(l *life, m *machine) {
		l.breakNetwork(nettest.Fault{PerKB: l.between(20*time.Millisecond, 500*time.Millisecond)}, bothWays(m.name, l.randomMachine())[1])
	}},
	{name: "a link loses some packets", happen: func(l *life, m *machine) {
		l.breakNetwork(nettest.Fault{Lossy: true}, bothWays(m.name, l.randomMachine())[0])
	}},
}

var serverEvents = []event{
	{name: "the leader is killed", happen: func(l *life, _ *machine) {
		if i := slices.Index(l.cluster.list(), l.cluster.leading()); i >= 0 {
			l.cluster.list()[i].kill()
			l.endLater(func() { l.cluster.start(i) })
		}
	}},
	{name: "the leader is paused", happen: func(l *life, _ *machine) {
		if c := l.cluster.leading(); c != nil {
			l.endLater(c.Pause())
		}
	}},
	{name: "all coordinators are paused", happen: func(l *life, _ *machine) {
		for _, c := range l.cluster.list() {
			l.endLater(c.Pause())
		}
	}},
	{name: "the ledger is lost, and users submit their jobs again", happen: func(l *life, _ *machine) {
		before := l.cluster.ledger()
		l.disturb()
		l.cluster.loseLedger(ledger.State{})
		for _, name := range before.Order {
			if j := before.Jobs[name]; j.End == nil {
				_ = l.submit(name, recipeOf[j.Info.Identity], l.otherKeys())
			}
		}
	}},
	{name: "the ledger is recovered from an older backup", calm: true, happen: func(l *life, _ *machine) {
		// Wait for the requests that ended the faults, because the backup must contain them.
		sleep(l.ctx, 2*time.Second)
		backup := l.cluster.ledger()

		sleep(l.ctx, l.between(0, 10*time.Second))
		l.disturb()
		l.cluster.loseLedger(backup.Recovered())
	}},
	{name: "the store is full", happen: func(l *life, _ *machine) {
		l.bucket.full.Add(1)
		l.endLater(func() { l.bucket.full.Add(-1) })
	}},
	{name: "the store answers 503", happen: func(l *life, _ *machine) {
		l.bucket.down.Add(1)
		l.endLater(func() { l.bucket.down.Add(-1) })
	}},
	{name: "the store loses replies", happen: func(l *life, _ *machine) {
		l.bucket.flaky.Add(1)
		l.endLater(func() { l.bucket.flaky.Add(-1) })
	}},
	{name: "the store is slow", happen: func(l *life, _ *machine) {
		d := int64(l.between(100*time.Millisecond, 3*time.Second))
		l.bucket.delay.Add(d)
		l.endLater(func() { l.bucket.delay.Add(-d) })
	}},
	{name: "the newest checkpoint is damaged", happen: func(l *life, _ *machine) {
		l.disturb()
		l.damage(l.someJob())
	}},
}

// someJob returns a random job name, with a bias towards the running job.
func (l *life) someJob() job.ID {
	name := pick[job.ID](l.random, "a", "b", "c")
	if j := l.cluster.current(); l.random.IntN(2) == 0 && j != nil {
		return j.ID
	}
	return name
}

// randomMachine returns the name of a random live machine, which may be the event's victim.
func (l *life) randomMachine() string { return pick(l.random, l.liveMachines()...).name }

// bothWays returns the directions from a to b and from b to a. If a equals b, they affect no traffic, because
// a machine always reaches itself.
func bothWays(a, b string) []nettest.Way {
	if a == b {
		b = "nowhere"
	}
	return []nettest.Way{{From: a, To: b}, {From: b, To: a}}
}

// breakNetwork injects a network fault for a random time.
func (l *life) breakNetwork(f nettest.Fault, ways ...nettest.Way) {
	l.judge.locked(func() { l.judge.linkBrokeAt = time.Now() })
	l.endLater(l.net.Break(f, ways...))
}

// withNode lets a fault strike a machine's node, if it has one.
func (l *life) withNode(m *machine, strike func(*nodeProcess)) {
	l.world.withNode(m, func(n *nodeProcess) {
		l.disturb()
		strike(n)
	})
}

// killAt kills the node when it reaches the given hop of an all-reduce, unless disarm is called first.
func (n *nodeProcess) killAt(at allreduce.Hop) (disarm func()) {
	kill := exchangeHook(func(_ uint64, hop allreduce.Hop, _ [][]byte) {
		if hop == at {
			n.kill()
		}
	})

	n.onExchange.Store(&kill)
	return func() { n.onExchange.Store(nil) }
}

// reboot switches a machine off, and on again later.
func (l *life) reboot(m *machine) {
	m.losePower()
	l.endLater(func() { l.startMachine(m.name) })
}
