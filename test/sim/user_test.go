package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/node"
	"carillon/internal/cluster/leader"
	"carillon/internal/cluster/wire"
	"carillon/job"
)

// This file has what users do. Unlike the commands, they check nothing first: another user may
// always be faster than such a check.

var (
	admin   = leader.User{Name: "root", Admin: true}
	ownerOf = map[job.ID]string{"a": "ann", "b": "bob", "c": "ann"}
)

// update changes a job's scheduling, unless it has ended.
func (w *world) update(name job.ID, u ledger.Update) {
	_ = w.cluster.ask(func(l *leader.Leader) error { return l.Update(admin, api.UpdateRequest{Job: name, Update: u}) })
}

func (g *coordinators) submit(info wire.JobInfo) error {
	return g.ask(func(l *leader.Leader) error { return l.Submit(leader.User{Name: ownerOf[info.ID]}, info) })
}

// submit submits a job to the cluster, or resumes it.
func (w *world) submit(name job.ID, r *toyJob, otherKeys string) error {
	w.note("submit %s: %s %s", name, r.name, strings.Fields(otherKeys))
	if m := w.bucket.latest(name); m.Identity != "" && recipeOf[m.Identity] != r {
		w.judge.excuse(name, sharedName...)
	}
	return w.cluster.submit(r.submission(name, otherKeys))
}

func (w *world) mustSubmit(name job.ID, r *toyJob, otherKeys string) {
	w.t.Helper()
	if err := w.submit(name, r, otherKeys); err != nil {
		w.t.Fatal(err)
	}

	if w.shared && w.cluster.ledger().Jobs[neighbour] == nil {
		endless := &toyJob{name: "endless", keys: "method: lora\nmax_steps: 1000000\neval_steps: 0\nlanes: 12\n"}
		if w.apart {
			endless.keys += "device_kind: other\n"
			w.startMachine("z0", func(m *machine) { m.kind = "other" })
		}
		w.enqueue("zoe", neighbour, endless, 1, 12, job.Scheduling{Priority: -1})
	}
}

// neighbour is the job of another user; see setup.shared.
const neighbour job.ID = "neighbour"

// clear ends a machine's quarantine.
func (w *world) clear(machine string) {
	w.note("clear %s", machine)
	_ = w.cluster.ask(func(l *leader.Leader) error { return l.Clear(admin, machine) }) // The ledger may be a new one.
}

// cancel stops a job.
func (w *world) cancel(name job.ID) {
	w.note("cancel %s", name)
	w.judge.excuse(name, cancelled)
	_ = w.cluster.ask(func(l *leader.Leader) error {
		return l.Stop(admin, api.StopRequest{Job: name, Reason: cancelled})
	}) // it may be gone
}

// remove takes a job off the list.
func (w *world) remove(name job.ID) error {
	w.note("remove %s", name)
	return w.cluster.ask(func(l *leader.Leader) error { return l.Forget(admin, name) })
}

// drain tells a machine to leave, without a time limit. Like the real client, it repeats the request for a new leader.
func (w *world) drain(m *machine) {
	w.note("drain %s", m.name)
	request := func(l *leader.Leader) error { return l.Drain(leader.User{}, m.name) }
	if w.cluster.ask(request) != nil {
		return
	}
	m.leaving.Store(true)
	w.spawn(func() {
		for sleep(m.ctx, time.Second) && !m.control.lastOfMachine.Load().Leaving {
			if c := w.cluster.leading(); c != nil {
				_ = request(c.Leader) // it may not have heard of the machine yet
			}
		}
	})
}

// deleteCheckpoints deletes a job's folder in the store.
func (w *world) deleteCheckpoints(name job.ID) {
	w.note("delete the checkpoints of %s", name)
	w.judge.sawDamage(name)
	for _, key := range w.bucket.keys(string(name) + "/") {
		_ = w.bucket.Remove(w.ctx, key)
	}
}

// restore moves a job's HEAD to its oldest checkpoint.
func (w *world) restore(name job.ID) {
	if all, _ := checkpoint.List(w.ctx, w.bucket.Mem, name); len(all) > 0 {
		w.note("restore %s to %s: %v", name, all[0].Name(), checkpoint.RestoreTo(w.ctx, w.bucket.Mem, all[0]))
	}
}

// damage removes a chunk of a job's newest checkpoint.
func (w *world) damage(name job.ID) {
	if m := w.bucket.latest(name); m.Step > 0 {
		w.note("damage checkpoint %s of %s", m.Name(), name)
		w.judge.sawDamage(name)
		_ = w.bucket.Remove(w.ctx, fmt.Sprintf("%s/%s/%s", name, m.Name(), m.Chunks[0].SHA256))
	}
}

// end returns how a job has ended, or nil.
func (g *coordinators) end(name job.ID) *ledger.End {
	if j := g.ledger().Jobs[name]; j != nil {
		return j.End
	}
	return nil
}

// awaitEnd waits for a job's end. The judge looks at it.
func (w *world) awaitEnd(name job.ID, limit time.Duration) *ledger.End {
	w.t.Helper()
	w.until(fmt.Sprintf("the end of job %s", name), limit, func() bool { return w.cluster.end(name) != nil })
	return w.cluster.end(name)
}

// awaitStep waits until a member of the current job has finished a step.
func (w *world) awaitStep(step uint64) {
	w.t.Helper()
	w.until(fmt.Sprintf("step %d", step), time.Hour, func() bool { return w.step() >= step })
}

// trainLocally runs a job as carillon train does, on the cluster's store, and returns its end: nil
// if all its nodes have ended before.
func (w *world) trainLocally(name job.ID, r *toyJob, otherKeys string, changes ...func(*machine)) *ledger.End {
	w.note("train %s on a laptop: %s", name, r.name)
	laptop := w.newMachine(fmt.Sprintf("laptop%d", w.names.Add(1)), changes...)
	g := w.startCoordinators(laptop.name, 1, false)
	info := r.submission(name, otherKeys)
	defer g.list()[0].kill()
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	info.Model = ""
	_ = g.submit(wire.JobInfo{ID: name, Spec: info.Spec}) // fails only at the end of the world
	w.spawn(func() {
		for errors.Is(laptop.newNode(ctx, g, name, "n1").run(nil), node.ErrRestart) {
		}
		sleep(ctx, 10*time.Second)
		cancel()
	})
	sleep(ctx, w.prepare/2) // the data is being tokenized
	if g.end(name) == nil {
		_ = g.submit(info)
	}
	w.within(time.Hour, func() bool { return g.end(name) != nil || ctx.Err() != nil })
	return g.end(name)
}
