package infer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/hub"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/export"
)

// Base is the name of the base model alone, among adapters.
const Base = "base"

// Adapter is an adapter's directory and its name. At most one adapter has no name; it gets
// the requests that name none.
type Adapter struct{ Name, Dir string }

// Adapters are adapters of one base model, of any methods, and the base model itself,
// which is in memory once. Only one goroutine may use them at a time.
type Adapters struct {
	base     *sharedBase
	spec     job.Spec // for the base alone
	adapters map[string]*Model
	baseOnly *Model // the base alone; nil until it is used
}

// OpenAdapters opens a base model as Open does, and adapters, which must be for that
// model. Without adapters it opens the one that spec starts from (init_from), if any.
func OpenAdapters(ctx context.Context, be *backend.Backend, dir string, adapters []Adapter, spec job.Spec) (*Adapters, error) {
	if spec.InitFrom != "" {
		if len(adapters) == 0 {
			adapters = []Adapter{{Dir: spec.InitFrom}}
		}
		spec = spec.WithMethod(job.Spec{}) // the adapters name their own
		spec.InitFrom, spec.InitSHA256 = "", ""
	}
	all, err := readAdapters(ctx, adapters)
	if err != nil {
		return nil, err
	}
	dir = cmp.Or(dir, spec.BaseModel)
	if dir == "" && len(all) > 0 {
		dir = all[0].info.Base
	}
	if dir == "" {
		return nil, errors.New("no base model is named, and no adapter names its own")
	}
	if dir, err = hub.New(os.Stderr).Locate(ctx, dir); err != nil {
		return nil, err
	}
	b, err := openBase(ctx, be, dir, spec)
	if err != nil {
		return nil, err
	}
	s := &Adapters{base: b, spec: spec, adapters: map[string]*Model{}}
	if err := s.add(all); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// openedAdapter is an adapter and the contents of its directory.
type openedAdapter struct {
	Adapter
	info    export.AdapterInfo
	tensors []safetensors.Tensor
}

func readAdapters(ctx context.Context, adapters []Adapter) ([]openedAdapter, error) {
	all := make([]openedAdapter, len(adapters))
	for i, a := range adapters {
		dir, err := hub.New(os.Stderr).Locate(ctx, a.Dir)
		if err != nil {
			return nil, err
		}
		info, tensors, err := export.Open(dir)
		if err != nil {
			return nil, fmt.Errorf("adapter %s: %w", a.label(), err)
		}
		all[i] = openedAdapter{a, info, tensors}
	}
	return all, nil
}

// label returns the adapter's name in messages.
func (a Adapter) label() string { return cmp.Or(a.Name, a.Dir) }

// add checks that adapters belong to the base model, and adds them.
func (s *Adapters) add(all []openedAdapter) error {
	for _, r := range all {
		if err := s.base.checkBase(r.info, model.OptionsOf(s.spec)); err != nil {
			return fmt.Errorf("adapter %s: %w", r.label(), err)
		}
	}
	for _, r := range all {
		a, err := s.base.openAdapter(r, s.spec)
		if err != nil {
			return fmt.Errorf("adapter %s: %w", r.label(), err)
		}
		s.adapters[r.Name] = a
	}
	return nil
}

// checkBase returns an error if an adapter is for another base model, according to the
// hash that it has of its base, else to the hash of the directory that it names. If it
// has neither, checkBase returns nil: the tensors' shapes are checked later.
func (b *sharedBase) checkBase(info export.AdapterInfo, opts model.Options) error {
	if info.BaseSHA256 != "" {
		ours, err := b.model.Hash()
		if err != nil {
			return err
		}
		return info.CheckBase(b.dir, ours)
	}
	if err := info.CheckBase(b.dir, [32]byte{}); err != nil {
		return err
	}
	theirConfig, err := os.Stat(filepath.Join(info.Base, "config.json"))
	ourConfig, _ := os.Stat(filepath.Join(b.dir, "config.json"))
	if err != nil || info.Base == "" || os.SameFile(ourConfig, theirConfig) {
		return nil
	}
	hash, err := model.HashDir(info.Base, opts)
	if err != nil {
		return err
	}
	ours, err := b.model.Hash()
	if err == nil && hash != ours {
		err = fmt.Errorf("it is for the base model %s with hash %.6x…, and %s has %.6x…", info.Base, hash, b.dir, ours)
	}
	return err
}

// openAdapter returns the model with an adapter.
func (b *sharedBase) openAdapter(r openedAdapter, spec job.Spec) (*Model, error) {
	spec = spec.WithMethod(r.info.Spec)
	if spec.TaskType == "" {
		spec.TaskType, spec.Labels = r.info.Spec.TaskType, r.info.Spec.Labels
	}
	slot, err := b.slotFor(spec)
	if err != nil {
		return nil, err
	}
	a := &Model{sharedBase: b, name: r.label(), slot: slot, Input: r.info.Spec.Input, chatTemplate: r.info.Spec.ChatTemplate}
	a.trainables, err = a.flatten(r.tensors)
	return a, err
}

// Get returns the model with the named adapter, or for Base the base model alone. "" is the adapter
// without a name, or the only one, or else the base alone.
func (s *Adapters) Get(name string) (*Model, error) {
	if a, ok := s.adapters[name]; ok {
		return a, nil
	}
	if name != "" && name != Base {
		return nil, fmt.Errorf("there is no adapter %q; there are %s", name, s.names())
	}
	if name == "" && len(s.adapters) == 1 {
		return slices.Collect(maps.Values(s.adapters))[0], nil
	}
	if s.baseOnly == nil {
		a, err := s.base.openUntrained(s.spec)
		if err != nil {
			return nil, err
		}
		s.baseOnly = a
	}
	return s.baseOnly, nil
}

// names lists the names that Get accepts.
func (s *Adapters) names() string {
	list := []string{fmt.Sprintf("%q", Base)}
	for name := range s.adapters {
		if name != "" {
			list = append(list, fmt.Sprintf("%q", name))
		}
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

// openUntrained returns the base model with the initial values of spec's method, or
// without the method if these would change its output.
func (b *sharedBase) openUntrained(spec job.Spec) (*Model, error) {
	if job.MethodNamed(spec.Method).ChangesOutput {
		spec = spec.WithMethod(job.Spec{})
	}
	slot, err := b.slotFor(spec)
	if err != nil {
		return nil, err
	}
	input, err := export.ReadInputFormat(b.dir)
	return &Model{sharedBase: b, name: Base, slot: slot, Input: input}, err
}

// Close frees the base model on the device, and all models that share it.
func (s *Adapters) Close() error { return s.base.Close() }
