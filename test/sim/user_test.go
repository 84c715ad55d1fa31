package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/cluster/node"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/objstore"
)

// This file has the actions of users. Unlike the real commands, they check no preconditions, because another user
// can always act between a check and its request.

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
	if identity := w.bucket.head(name).Identity; identity != "" && recipeOf[identity] != r {
		w.judge.excuse(name, append(sharedName, forkHasNoStart)...)
	}

	info := r.submission(name, otherKeys)
	w.inherit(info, r)
	w.judge.sawCommand(name, w.cluster.ledger().ID)
	return w.cluster.submit(info)
}

// forkHasNoStart is the error of a fork that has no checkpoint, because all were destroyed or it got none.
const forkHasNoStart = "no intact checkpoint of this fork"

// inherit gives a fork that has no checkpoint that of its parent, as package launch does.
func (w *world) inherit(info wire.JobInfo, r *toyJob) {
	if r.parent == nil {
		return
	}

	// Like any resumed job, the fork must not replace a HEAD that a running job uses.
	j := w.cluster.ledger().Jobs[info.ID]
	isRunning := j != nil && j.End == nil
	if _, err := checkpoint.Latest(w.ctx, w.bucket.Mem, info.ID); isRunning || !errors.Is(err, objstore.ErrNotExist) {
		return
	}

	m, _ := checkpoint.Latest(w.ctx, &r.parent.store, "a")
	m.Identity = info.Identity
	m.Spec = info.Spec
	m.Steps = info.Steps
	m.Eval = nil

	// It may fail if a job on a laptop saves under this name meanwhile.
	err := checkpoint.Copy(w.ctx, &r.parent.store, m, w.bucket.Mem, info.ID)
	w.note("copy the parent's checkpoint to %s: %v", info.ID, err)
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

	// The request may fail if the ledger was lost in the meantime.
	_ = w.cluster.ask(func(l *leader.Leader) error { return l.Clear(admin, machine) })
}

// cancel stops a job.
func (w *world) cancel(name job.ID) {
	w.note("cancel %s", name)
	w.judge.excuse(name, cancelled)

	// The request fails if the job no longer exists.
	_ = w.cluster.ask(func(l *leader.Leader) error {
		return l.Stop(admin, api.StopRequest{Job: name, Reason: cancelled})
	})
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
		for sleep(m.ctx, time.Second) && !m.control.lastMachineHeartbeat.Load().Leaving {
			if c := w.cluster.leading(); c != nil {
				// A new leader may not have heard of the machine yet.
				_ = request(c.Leader)
			}
		}
	})
}

// deleteCheckpoints deletes a job's directory in the store.
func (w *world) deleteCheckpoints(name job.ID) {
	w.note("delete the checkpoints of %s", name)
	w.judge.sawDamage(name)
	for _, key := range w.bucket.keys(string(name) + "/") {
		_ = w.bucket.Remove(w.ctx, key)
	}
}

// restore moves a job's HEAD to its oldest checkpoint.
func (w *world) restore(name job.ID) {
	all, _ := checkpoint.List(w.ctx, w.bucket.Mem, name)
	if len(all) == 0 {
		return
	}

	err := checkpoint.RestoreTo(w.ctx, w.bucket.Mem, all[0])
	w.note("restore %s to %s: %v", name, all[0].Name(), err)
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

// awaitEnd waits for a job's end. The judge checks the result.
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

// trainLocally runs a job as carillon train does, but on the cluster's store. It returns how the job has ended, or
// nil if its node has exited without ending it.
func (w *world) trainLocally(name job.ID, r *toyJob, otherKeys string, changes ...func(*machine)) *ledger.End {
	w.note("train %s on a laptop: %s", name, r.name)
	laptop := w.newMachine(fmt.Sprintf("laptop%d", w.names.Add(1)), changes...)
	g := w.startCoordinators(laptop.name, 1, false, 0)
	defer g.list()[0].kill()

	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()

	// The job is first submitted without its data. The request fails only if the simulation has ended.
	info := r.submission(name, otherKeys)
	w.inherit(info, r)
	if r.parent != nil && w.bucket.latest(name).Identity == "" {
		// The fork got no checkpoint, because a job in the cluster or on another laptop uses its name.
		w.judge.excuse(name, forkHasNoStart)
	}
	info.Model = ""
	_ = g.submit(wire.JobInfo{ID: name, Spec: info.Spec})

	w.spawn(func() {
		for {
			err := laptop.newNode(ctx, g, name, "n1").run(nil)
			if !errors.Is(err, node.ErrRestart) {
				break
			}
		}
		sleep(ctx, 10*time.Second)
		cancel()
	})

	// The complete submission follows once the data is tokenized.
	sleep(ctx, w.prepare/2)
	if g.end(name) == nil {
		_ = g.submit(info)
	}

	w.within(time.Hour, func() bool { return g.end(name) != nil || ctx.Err() != nil })
	return g.end(name)
}
