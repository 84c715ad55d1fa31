package sim

import (
	"slices"
	"time"

	"carillon/allreduce"
	"carillon/cluster/ledger"
	"carillon/internal/cluster/wire"
	"carillon/internal/testing/nettest"
	"carillon/job"
)

// moment is a phase of a job in which an event can happen.
type moment struct {
	name  string
	isNow func(*world) bool
}

// afterJoin is a moment that the script brings about.
const afterJoin = "when a node joins"

var moments = []moment{
	{"at any moment", func(*world) bool { return true }},
	{"while it trains", func(w *world) bool { return w.step() > 0 }},
	{"in an evaluation", func(w *world) bool { return w.isEvaluating() }},
	{"in the last evaluation", func(w *world) bool {
		j := w.cluster.current()
		return j != nil && w.isEvaluating() && w.step() == j.Info.Steps
	}},
	{
		"while a checkpoint is stored",
		func(w *world) bool {
			return w.anyMember(func(hb *wire.NodeHeartbeat) bool { return len(hb.Chunks) > 0 })
		},
	},
	{afterJoin, func(w *world) bool { j := w.cluster.current(); return j != nil && j.Roster.Joiners > 0 }},
}

func (w *world) isEvaluating() bool {
	return slices.ContainsFunc(w.members(), func(n *nodeProcess) bool { return n.evaluating.Load() })
}

func (w *world) anyMember(is func(*wire.NodeHeartbeat) bool) bool {
	return slices.ContainsFunc(w.members(), func(n *nodeProcess) bool { return is(n.lastHeartbeat()) })
}

// event is a fault, or something that a user does. It may concern the machine m.
type event struct {
	name   string
	calm   bool // all faults end before it, and the next event waits for its verdict
	happen func(l *life, m *machine)
}

var events = slices.Concat(userEvents, machineEvents, networkEvents, serverEvents)

var userEvents = []event{
	{"a user submits a job", false, func(l *life, _ *machine) { l.submitRandom() }},
	{"a user cancels a job", false, func(l *life, _ *machine) { l.cancel(l.someJob()) }},
	{"a user cancels the running job, and waits", true, func(l *life, _ *machine) { l.cancelAndWait() }},
	{"a user cancels the running job, whose batches take long", true, func(l *life, _ *machine) { l.slowDown(); l.cancelAndWait() }},
	{"a user cancels the running job, and resumes it at once", true, func(l *life, _ *machine) {
		if name := l.cancelAndWait(); name != "" {
			_ = l.submit(name, l.submitted[name], l.otherKeys())
		}
	}},
	{"a user gives a job's name to another one", true, func(l *life, _ *machine) {
		if name := l.cancelAndWait(); name != "" && l.remove(name) == nil {
			l.deleteCheckpoints(name)
			l.submitted[name] = pick(l.random, shortest...)
			_ = l.submit(name, l.submitted[name], l.otherKeys())
		}
	}},
	{"a user removes a job", false, func(l *life, _ *machine) { _ = l.remove(l.someJob()) }},
	{"a user restores an older checkpoint", false, func(l *life, _ *machine) { l.disturb(); l.restore(l.someJob()) }},
	{"a user trains a job of the same name on a laptop", false, func(l *life, _ *machine) {
		name := l.someJob()
		r := pick(l.random, shortest...)
		keys := "save_steps: 5\n"
		l.disturb()
		l.judge.excuse(name, append(sharedName, "is damaged")...)
		l.laptops.Go(func() { l.trainLocally(name, r, keys) })
	}},
	{"a user changes a priority", false, func(l *life, _ *machine) {
		l.update(l.someJob(),
			ledger.Update{Priority: new(l.random.IntN(3) - 1)})
	}},
	{"a user holds a job", false, func(l *life, _ *machine) {
		name := l.someJob()
		l.update(name, ledger.Update{Held: new(true)})
		l.lasts(func() { l.spawn(func() { l.update(name, ledger.Update{Held: new(false)}) }) })
	}},
	{"a user drains a machine", false, func(l *life, m *machine) { l.drain(m) }},
}

var machineEvents = []event{
	{"a machine joins", false, func(l *life, _ *machine) { l.addMachine() }},
	{"two machines join", false, func(l *life, _ *machine) { l.addMachines(2) }},
	{"a machine gets a notice", false, func(l *life, m *machine) {
		m.notice(30 * time.Second)
		l.after(l.between(0, 40*time.Second), func() { l.addMachine() })
	}},
	{"all machines get a notice", true, func(l *life, _ *machine) { l.takeAllMachines(); l.addMachines(1 + l.random.IntN(3)) }},
	{"all machines get a notice that is shorter than a batch", true, func(l *life, _ *machine) {
		l.slowDown()
		l.takeAllMachines()
		l.addMachines(1 + l.random.IntN(3))
	}},
	{"a machine is at risk", false, func(_ *life, m *machine) { m.AtRisk() }},
	{"a node is killed", false, func(l *life, m *machine) { l.withNode(m, func(n *nodeProcess) { n.kill() }) }},
	{"a node is killed in the middle of a sum", false, func(l *life, m *machine) {
		at := allreduce.Hop{
			Phase: pick(l.random, allreduce.PhaseExponents, allreduce.PhaseReduce, allreduce.PhaseGather, allreduce.PhaseEval),
			N:     uint16(l.random.IntN(2)),
		}
		l.withNode(m, func(n *nodeProcess) { l.lasts(n.killAt(at)) })
	}},
	{"a node is paused", false, func(l *life, m *machine) { l.withNode(m, func(n *nodeProcess) { l.lasts(n.Pause()) }) }},
	{"a machine loses power", false, func(l *life, m *machine) { l.reboot(m) }},
	{"all machines lose power", false, func(l *life, _ *machine) {
		for _, m := range l.liveMachines() {
			l.reboot(m)
		}
	}},
	{"a machine is slow", false, func(l *life, m *machine) {
		m.slowness.Add(3)
		l.lasts(func() { m.slowness.Store(0) })
	}},
	{"a machine is slow for minutes", false, func(l *life, m *machine) {
		m.slowness.Add(5)
		l.after(l.between(time.Minute, 3*time.Minute), func() { m.slowness.Store(0) })
	}},
	{"a device hangs", false, func(l *life, m *machine) {
		l.withNode(m, func(n *nodeProcess) {
			if n.lastHeartbeat().Pace.Lane > 0 && !l.hung[m] { // else the limit is an hour, or the machine is left out
				l.hung[m] = true
				n.fault.Store(hangs)
			}
		})
	}},
	{"a device fails", false, func(l *life, m *machine) {
		l.withNode(m, func(n *nodeProcess) { n.fault.CompareAndSwap(nil, fails) })
	}},
	{"a device fails its test", false, func(l *life, m *machine) {
		if l.wrongDevices < 2 { // A third could make the leader blame the job.
			l.wrongDevices++
			l.withNode(m, func(n *nodeProcess) { n.fault.CompareAndSwap(nil, failsItsTest) })
		}
	}},
	{"a node freezes", false, func(l *life, m *machine) {
		l.withNode(m, func(n *nodeProcess) { l.lastsFor(5*time.Minute, n.Pause()) })
	}},
	{"a disk is full", false, func(l *life, m *machine) {
		m.diskFull.Store(true)
		l.lasts(func() { m.diskFull.Store(false) })
	}},
	{"no machine can start a node", false, func(l *life, _ *machine) {
		for _, m := range l.liveMachines() {
			m.noDriver.Store(true)
			l.lasts(func() { m.noDriver.Store(false) })
		}
	}},
}

var networkEvents = []event{
	{
		"two machines lose all packets between them", false,
		func(l *life, m *machine) { l.breaks(nettest.Fault{Cut: true}, bothWays(m.name, l.other())...) },
	},
	{
		"packets in one direction are lost", false,
		func(l *life, m *machine) { l.breaks(nettest.Fault{Cut: true}, bothWays(m.name, l.other())[0]) },
	},
	{"a machine reaches the coordinators only", false, func(l *life, m *machine) {
		var ways []nettest.Way
		for _, o := range l.liveMachines() {
			ways = append(ways, bothWays(m.name, o.name)...)
		}
		l.breaks(nettest.Fault{Cut: true}, ways...)
	}},
	{
		"a machine reaches the other machines only", false,
		func(l *life, m *machine) { l.breaks(nettest.Fault{Cut: true}, bothWays(m.name, l.cluster.machine)...) },
	},
	{
		"new connections in one direction fail", false,
		func(l *life, m *machine) { l.breaks(nettest.Fault{Firewall: true}, bothWays(m.name, l.other())[0]) },
	},
	{"a link is slow", false, func(l *life, m *machine) {
		l.breaks(nettest.Fault{Delay: l.between(10*time.Millisecond, 300*time.Millisecond)}, bothWays(m.name, l.other())[0])
	}},
	{"a link has little bandwidth", false, func(l *life, m *machine) {
		l.breaks(nettest.Fault{PerKB: l.between(20*time.Millisecond, 500*time.Millisecond)}, bothWays(m.name, l.other())[1])
	}},
	{
		"a link loses some packets", false,
		func(l *life, m *machine) { l.breaks(nettest.Fault{Lossy: true}, bothWays(m.name, l.other())[0]) },
	},
}

var serverEvents = []event{
	{"the leader is killed", false, func(l *life, _ *machine) {
		if i := slices.Index(l.cluster.list(), l.cluster.leading()); i >= 0 {
			l.cluster.list()[i].kill()
			l.lasts(func() { l.cluster.start(i) })
		}
	}},
	{"the leader is paused", false, func(l *life, _ *machine) {
		if c := l.cluster.leading(); c != nil {
			l.lasts(c.Pause())
		}
	}},
	{"all coordinators are paused", false, func(l *life, _ *machine) {
		for _, c := range l.cluster.list() {
			l.lasts(c.Pause())
		}
	}},
	{"the ledger is lost, and users submit their jobs again", false, func(l *life, _ *machine) {
		before := l.cluster.ledger()
		l.disturb()
		l.cluster.loseLedger(ledger.State{})
		for _, name := range before.Order {
			if j := before.Jobs[name]; j.End == nil {
				_ = l.submit(name, recipeOf[j.Info.Identity], l.otherKeys())
			}
		}
	}},
	{"the ledger is recovered from an older backup", true, func(l *life, _ *machine) {
		sleep(l.ctx, 2*time.Second) // The requests that end the faults must not be lost.
		backup := l.cluster.ledger()
		sleep(l.ctx, l.between(0, 10*time.Second))
		l.disturb()
		l.cluster.loseLedger(backup.Recovered())
	}},
	{"the store is full", false, func(l *life, _ *machine) {
		l.bucket.full.Add(1)
		l.lasts(func() { l.bucket.full.Add(-1) })
	}},
	{"the store answers 503", false, func(l *life, _ *machine) {
		l.bucket.down.Add(1)
		l.lasts(func() { l.bucket.down.Add(-1) })
	}},
	{"the store loses replies", false, func(l *life, _ *machine) {
		l.bucket.flaky.Add(1)
		l.lasts(func() { l.bucket.flaky.Add(-1) })
	}},
	{"the store is slow", false, func(l *life, _ *machine) {
		d := int64(l.between(100*time.Millisecond, 3*time.Second))
		l.bucket.delay.Add(d)
		l.lasts(func() { l.bucket.delay.Add(-d) })
	}},
	{"the newest checkpoint is damaged", false, func(l *life, _ *machine) { l.disturb(); l.damage(l.someJob()) }},
}

// someJob returns the name of a job: mostly that of the running one.
func (l *life) someJob() job.ID {
	name := pick[job.ID](l.random, "a", "b", "c")
	if j := l.cluster.current(); l.random.IntN(2) == 0 && j != nil {
		return j.ID
	}
	return name
}

// other returns the name of a machine.
func (l *life) other() string { return pick(l.random, l.liveMachines()...).name }

// bothWays returns the ways between two machines. A machine always reaches itself.
func bothWays(a, b string) []nettest.Way {
	if a == b {
		b = "nowhere"
	}
	return []nettest.Way{{From: a, To: b}, {From: b, To: a}}
}

func (l *life) breaks(f nettest.Fault, ways ...nettest.Way) { l.lasts(l.net.Break(f, ways...)) }

// withNode lets a fault strike a machine's node, if it has one.
func (l *life) withNode(m *machine, strike func(*nodeProcess)) {
	l.world.withNode(m, func(n *nodeProcess) {
		l.disturb()
		strike(n)
	})
}

// killAt kills a node when it comes to a hop of a sum, unless disarm is called before.
func (n *nodeProcess) killAt(at allreduce.Hop) (disarm func()) {
	kill := exchange(func(_ uint64, hop allreduce.Hop, _ [][]byte) {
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
	l.lasts(func() { l.startMachine(m.name) })
}
