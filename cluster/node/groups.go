package node

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"

	"carillon/internal/hostmemory"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/groups"
	"carillon/objectives/grader"
	"carillon/objstore"
	"carillon/shard"
	"carillon/train"
)

// objective implements train.Objective on a node's devices.
type objective struct {
	groups.Objective
	sessions *sessions
}

func newObjective(s *sessions, allowPrograms bool) (o objective, err error) {
	graders := grader.Set{Graders: s.settings.Graders, AllowPrograms: allowPrograms}
	o = objective{groups.Objective{Settings: s.settings, Graders: graders}, s}
	if s.settings.TaskType == tasks.GRPO { // the graders read the sampled answers as text
		o.Tokenizer, err = model.OpenTokenizer(s.settings.BaseModel)
	}
	return o, err
}

// keepReference makes the job's state at step 0 the reference, whatever step this node begins with.
func (o objective) keepReference(ctx context.Context, store objstore.Store) error {
	if _, err := o.sessions.Initial(ctx, store); err != nil {
		return err
	}
	return model.KeepReference(o.sessions.workingSessions()...)
}

func (o objective) Width() int {
	if !o.Settings.TaskType.Groups().InBatch {
		return 0
	}
	return o.sessions.first.Outputs()
}

func (o objective) Forward(b *shard.Batch, dropout rng.Key, yield func() error) (train.Paused, error) {
	s := o.sessions
	d := s.take()
	defer d.use()()
	var interrupted error
	l, err := o.Objective.Forward(d.Session, b, dropout, func() error {
		interrupted = yield()
		return interrupted
	})
	if err == nil && o.Width() > 0 && s.isShortOfMemory() {
		err = l.Free()
	}
	if err == nil {
		return &pausedLane{l, d, s.devices}, nil
	}
	s.release(d)
	if interrupted != nil || errors.Is(err, grader.ErrFailed) {
		return nil, err
	}
	return nil, s.failed(d, err)
}

// isShortOfMemory reports whether the host cannot keep the activations of further lanes.
func (s *sessions) isShortOfMemory() bool {
	return hostmemory.Available() < 2*int64(s.backend.Threads()+1)*s.activations
}

// pausedLane is a lane with groups on one of the devices.
type pausedLane struct {
	*groups.Lane
	device *device
	of     *devices
}

// resume returns the backward half. Its Backward is nil if the gradient is zero.
func (l *pausedLane) resume() (*lane, error) {
	defer l.device.use()()
	backward, err := l.Backward()
	return &lane{backward, l.device, l.of}, l.of.failed(l.device, err)
}

func (l *pausedLane) Next(add func(at int, piece []float32)) (float32, error) {
	resumed, err := l.resume()
	if err != nil || resumed.Backward == nil {
		return 0, err
	}
	return resumed.Next(add)
}

func (l *pausedLane) Close() error {
	defer l.device.use()()
	defer l.of.release(l.device)
	return l.of.failed(l.device, l.Free())
}

// fingerprintWithGraders adds the scores of fixed answers to a fingerprint, so that a machine whose interpreter or libraries
// grade differently is refused.
func fingerprintWithGraders(fingerprint string, graders grader.Set, data *shard.Set) (string, error) {
	var answers []grader.Answer
	for i := range min(data.Len(), 4) {
		g := data.Example(i).Group
		for _, text := range []string{"", "42", "Yes, it is.", g.Record} {
			answers = append(answers, grader.Answer{Completion: text, Ended: i%2 == 0, Record: json.RawMessage(g.Record)})
		}
	}
	grades, err := graders.Grade(answers, nil)
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, fingerprint, grades))), err
}
