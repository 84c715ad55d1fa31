package model

import (
	"errors"
	"maps"
	"runtime"
	"slices"
	"sync"

	"github.com/gomlx/compute"

	"carillon/job"
	"carillon/methods"
	"carillon/model/backend"
	"carillon/model/precision"
	"carillon/nn"
)

// Param is a trainable tensor: elements [Offset, Offset+product of Shape) of the flat
// vector.
type Param struct {
	Name   string // Hugging Face's or PEFT's state-dict key
	Shape  []int
	Offset int
	Decay  bool    // subject to weight decay: neither a bias nor a norm's weight
	Rate   float64 // factor of the learning rate; 0 means 1
}

// Session is a model with a method in it, ready to train or to generate. All methods are
// safe for concurrent use; Upload waits until running calls have ended.
type Session struct {
	model  *Model
	method nn.Method
	task   task
	seed   uint64
	params []Param
	decls  []nn.Decl // one for each of params
	size   int
	packs  []pack
	parts  []part
	stacks []nn.Layers // the stacks of blocks
	lowest nn.Unit     // the first unit with trainable parameters
	terms  *terms      // nil: the task has the only loss

	frozenOf    map[nn.Unit][]nn.Decl // the frozen parameters that each unit reads
	frozenBytes int64                 // of all of them on the device

	mu      sync.RWMutex     // guards the fields below and their memory; read-locked while a program runs
	weights []compute.Buffer // the trainable parameters on the device, one buffer a pack
	flat    []float32        // see Memory
	pin     *runtime.Pinner  // keeps flat in its place, if weights are views of it; else nil

	building sync.Mutex // held while a graph is built: a method may note what the model asks of it

	caches   sync.Mutex // guards the fields below
	programs map[programKey]*programSet
	numbers  map[[2]uint32]compute.Buffer // see Session.number
}

// NewSession puts the method of a spec into the model, for the spec's task, with the
// initial trainable parameters. A spec without a task has the one that the base model was
// made for.
func (m *Model) NewSession(spec job.Spec) (*Session, error) { return m.NewSessionBeside(nil, spec) }

// NewSessionBeside is NewSession for the same model on a further device. It shares the Memory of the first device's
// session, unless that is nil.
func (m *Model) NewSessionBeside(first *Session, spec job.Spec) (*Session, error) {
	method, err := methods.New(spec)
	if err != nil {
		return nil, err
	}
	task, err := taskOf(spec, m.arch)
	if err != nil {
		return nil, err
	}
	s, err := m.sessionFor(method, task, spec.Seed, first)
	if err != nil {
		return nil, err
	}
	return s, s.addTerms(spec)
}

// sessionFor puts a method into the model for a task, with the initial trainable
// parameters.
func (m *Model) sessionFor(method nn.Method, t task, seed uint64, beside *Session) (*Session, error) {
	o, err := m.outline(method, t)
	if err != nil {
		return nil, err
	}
	s := m.newSession(method, t, o)
	s.seed = seed
	if s.size == 0 {
		return nil, errors.New("the method trains nothing in this model")
	}
	if err := m.moveFrozen(o.decls, t.bf16); err != nil {
		return nil, err
	}
	if beside != nil {
		s.flat = beside.flat
		return s, s.renew()
	}
	if err := s.allocate(); err != nil {
		return nil, err
	}
	return s, s.Reset()
}

// newSession returns a session whose parameters are not on the device yet.
func (m *Model) newSession(method nn.Method, t task, o outline) *Session {
	s := &Session{model: m, method: method, task: t, stacks: o.params.Stacks(), frozenOf: map[nn.Unit][]nn.Decl{}, programs: map[programKey]*programSet{}, numbers: map[[2]uint32]compute.Buffer{}}
	s.addParams(o)
	return s
}

// addParams lays out the trainable parameters in the flat vector.
func (s *Session) addParams(o outline) {
	for _, d := range o.decls {
		if d.Key != "" {
			s.decls = append(s.decls, d)
			continue
		}
		s.frozenBytes += precision.Bytes(s.model.formatOf(d, s.task.bf16), d.Shape)
		for _, u := range o.params.Users(d.Name) {
			s.frozenOf[u] = append(s.frozenOf[u], d)
		}
	}
	s.packs = packsOf(s.decls, o.params.Users)
	var keys []string
	for _, d := range s.decls {
		s.params, keys = append(s.params, Param{Name: d.Key, Shape: d.Shape, Offset: s.size, Decay: d.Decay}), append(keys, d.Key)
		s.size += d.Size()
	}
	if m, ok := s.method.(nn.Rates); ok {
		for i, rate := range m.Rates(keys) {
			s.params[i].Rate = rate
		}
	}
	size := partSize
	if s.size <= wholeLimit {
		size = s.size
	}
	s.parts = partsOf(s.packs, size)
	s.lowest = nn.Unit{Stack: len(s.stacks), Layer: nn.Between}
	if len(s.parts) > 0 {
		s.lowest = s.parts[0].unit
	}
	s.weights = make([]compute.Buffer, len(s.packs))
}

// Task returns the session's task: a task_type of a recipe.
func (s *Session) Task() job.Task { return s.task.name }

// Labels returns the names of a classifier's classes, by number.
func (s *Session) Labels() []string { return s.task.labels }

// Params returns the trainable tensors in flat order. The slice is the session's.
func (s *Session) Params() []Param { return s.params }

// Parts returns where the parts of the flat vector begin, whose gradients are computed one after the
// other (Backward).
func (s *Session) Parts() (begin []int) {
	for _, p := range s.parts {
		begin = append(begin, p.from)
	}
	return begin
}

// Size returns the length of the flat vector.
func (s *Session) Size() int { return s.size }

// Close frees the trainable parameters on the device and the compiled programs.
func (s *Session) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.caches.Lock()
	defer s.caches.Unlock()
	for _, set := range s.programs {
		set.free()
	}
	err := backend.Free(slices.AppendSeq(s.weights, maps.Values(s.numbers))...)
	if s.terms != nil {
		err = errors.Join(err, s.terms.base.Close())
	}
	if s.pin != nil {
		s.pin.Unpin()
		pins.Delete(s.pin)
	}
	clear(s.programs)
	clear(s.numbers)
	clear(s.weights)
	return err
}
